//! The inputs of a replica: the events that its host reports.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::checkpoint::Manifest;
use crate::id::{Digest, InstanceId, Regency, ReplicaId};
use crate::message::Message;
use crate::request::Request;
use crate::seal::Sealed;

/// An input of [`crate::Replica::handle`].
#[derive(Clone, Debug)]
pub enum Event {
    /// A request, signed by its client.
    Request(Sealed<Request>),
    /// A message of a replica of the group, this one included.
    Message(Sealed<Message>),
    /// The link to the named peer is up, perhaps after a reconnection. Any earlier message to that peer may have been
    /// lost.
    Connected(ReplicaId),
    /// The checkpoint that [`crate::Action::TakeCheckpoint`] asked for is durable, and this is its manifest.
    CheckpointTaken {
        /// The instance after which the state was taken.
        instance: InstanceId,
        /// The digests of the chunks of the stored state, which is the table of client sessions plus the application's
        /// snapshot.
        manifest: Manifest,
    },
    /// The answer to [`crate::Action::FindChunks`].
    ChunksFound {
        /// The instance that [`crate::Action::FindChunks`] named.
        instance: InstanceId,
        /// The state chunks that the host found locally, by their digests. The host has verified them, and the replica
        /// does not hash them again.
        chunks: BTreeMap<Digest, Bytes>,
    },
    /// The state that [`crate::Action::InstallState`] or [`crate::Action::InstallPieces`] gave is durable, and the
    /// application continues from it.
    StateInstalled(InstanceId),
    /// The application has executed the leader's command to hand over leadership. A repeated or late event does
    /// nothing.
    HandOver {
        /// The regency whose leader asked for the hand-over.
        regency: Regency,
        /// The replica that is to lead next.
        to: ReplicaId,
    },
    /// The deadline that [`crate::Replica::deadline`] named has passed.
    Wake,
}
