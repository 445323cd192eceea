//! The application's own messages between members, which the mesh carries without reading them.

use std::fmt::Debug;

use bytes::Bytes;
use mod_smart::ReplicaId;
use mod_smart::codec::CodecError;
use tokio::sync::watch;

use crate::net::framing::Frame;

/// The application's control messages, by which each member tells the others facts about itself outside the consensus.
/// `()` announces nothing and ignores what it receives.
pub trait Announcements: Debug + Send + Sync + 'static {
    /// This member's current control messages, as frames whose kind is [`crate::net::framing::FIRST_NOTICE`] or higher.
    /// Each link sends those that have changed with its next ping.
    fn notices(&self, _me: ReplicaId) -> Vec<Bytes> {
        Vec::new()
    }

    /// Signals changes of [`Self::notices`] that must not wait for the next ping.
    fn urgent_notices(&self) -> Option<watch::Receiver<u64>> {
        None
    }

    /// Takes a control message of another member. If it shows that a setting which must be equal at both members
    /// differs, returns a description for the log.
    ///
    /// # Errors
    /// The control message is malformed, which closes the link. One of an unknown kind is no error.
    fn on_notice(&self, _me: ReplicaId, _from: ReplicaId, _message: Frame) -> Result<Option<String>, CodecError> {
        Ok(None)
    }

    /// Forgets the control messages of a member. Called when the member has dialled again, because it may run another
    /// release than before.
    fn forget_notices(&self, _from: ReplicaId) {}
}

impl Announcements for () {}
