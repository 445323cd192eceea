//! What the mesh passes to its replica: changes of links, and messages with their flow-control credit.

use bytes::Bytes;
use mod_smart::ReplicaId;
use tokio::sync::OwnedSemaphorePermit;

/// What the mesh reports to the replica: a change of a link, or a message from a peer.
#[derive(Debug)]
pub enum MeshEvent {
    /// The outbound link to this replica has come up, for the first time or again. The replica may have missed any
    /// earlier message.
    Connected(ReplicaId),
    /// The outbound link to this replica has gone down.
    Disconnected(ReplicaId),
    /// A message from a replica.
    Frame {
        /// The sender, authenticated by its pinned TLS key.
        from: ReplicaId,
        /// The encoded consensus message, not yet verified. `Sealed::<Message>::open` decodes and verifies it.
        message: Bytes,
        /// The message's share of the sender's quota of unprocessed bytes. Keep it until the message has been
        /// processed.
        credit: Credit,
    },
}

/// One message's share of the bytes that a peer may have received but not yet processed here. It is returned when
/// dropped. While the peer's quota is used up, the mesh reads nothing more from that peer.
#[derive(Debug)]
#[must_use = "dropping the credit allows the peer to send more"]
pub struct Credit {
    pub(super) _share: OwnedSemaphorePermit,
}
