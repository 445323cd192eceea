//! The links between the replicas of an ordering group.
//!
//! Every node dials every other. The dialer sends and the acceptor receives, so two nodes have two connections and need
//! no tie-break. An inbound link shows that the peer is up, so a waiting dialer retries at once. Both sides are
//! authenticated by the TLS keys that the configurations name at that moment ([`crate::net::directory`]), and exchange
//! their vote key bindings first. A frame names its group. Known vote keys are sent on every new connection and on
//! every change, straight from [`crate::keys::VoteKeys`].
//!
//! Links may lose messages: the core, which is the consensus in `mod-smart`, resends on [`MeshEvent::Connected`], or on
//! its slow timer. So nothing here waits for a peer. Outgoing frames are queued within bounds, and the oldest are
//! dropped. Unconsumed incoming frames stop the reading from that one peer. A replica's messages to itself do not pass
//! through here.

mod acceptor;
mod announcements;
mod counters;
mod dialer;
mod duplicates;
mod event;
pub mod frame;
mod gossip;
mod handle;
mod inbound;
mod limits;
mod peer;
mod round_trips;
mod shared;
#[cfg(test)]
pub(crate) mod tests;

pub use self::acceptor::{MeshAcceptor, MeshAcceptorCounters};
pub use self::announcements::Announcements;
pub use self::counters::PeerCounters;
pub use self::event::{Credit, MeshEvent};
pub use self::frame::MESH_VERSION;
pub use self::handle::{Mesh, MeshError, MeshHandle, MeshSetup};
pub use self::limits::MeshLimits;
