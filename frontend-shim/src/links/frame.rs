//! The messages of a frontend's session with a node, `ordering-frontend/1`.
//!
//! The frontend sends [`Hello`] first; the node answers [`Welcome`] or [`ToFrontend::Refused`]. After that either side
//! may send at any time. The link authenticates its ends, so only what third parties must verify is signed: requests
//! carry the frontend's signature, their *seal*, and block headers carry the node's block signature.
//!
//! Over `ordering-frontend/2` a frontend also sends a [`crate::release::Notice`], at first and with each ping, and the
//! node answers with its own. Over `ordering-frontend/3` the hello also carries an [`EnrolmentProof`]. A frontend that
//! wants the bodies of blocks is refused without one, whichever version it speaks.
//!
//! **Credit.** A frontend limits which blocks a node may push to it. The node pushes a channel's blocks from the number
//! `from` of the first subscription, and below `until`. A later [`ToNode::Subscribe`] of the same session only moves
//! both forward, unless [`ToNode::Unsubscribe`] came between. So the frontend bounds what it must hold.

mod codec;
mod proof;

use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_client::message::{Bodies, Push, RequestAnswer};
use mod_smart::{GroupId, ReplicaId};
use replica_host::keys::frontend::Credential;
use replica_host::settings::handshake::HandshakeParameters;

pub use self::proof::{EnrolmentProof, Statement};

/// The version number in the handshake of a session between a frontend and a node.
pub const VERSION: u16 = 2;

/// From a frontend to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToNode {
    /// The first frame, which identifies the frontend.
    Hello(Hello),
    /// A consensus request with envelopes, signed by the frontend. `Sealed::<Request>::open` verifies and decodes it.
    Submit(Bytes),
    /// Asks the node to push a channel's blocks with numbers from `from` up to, but not including, `until`.
    Subscribe {
        channel: ChannelId,
        /// The first block that the frontend wants. Only a session's first subscription to the channel sets the start.
        from: u64,
        /// The node pushes only blocks below this number, so that the frontend controls how many it must buffer.
        until: u64,
    },
    /// Stops the pushing of a channel's blocks. The next subscription to the channel sets a new first block.
    Unsubscribe { channel: ChannelId },
    /// Requests a block again, with its body. A node that lacks it does nothing.
    FetchBlock { channel: ChannelId, number: u64 },
    /// A liveness probe, answered by [`ToFrontend::Pong`] with the same number.
    Ping(u64),
    /// Sent instead of a Hello by a caller that is no frontend and only reads blocks. See [`block_store::fetch`].
    Read(Read),
}

/// The first frame of a caller that only reads blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    /// The version of the session protocol that the caller speaks, see [`VERSION`].
    pub version: u16,
    /// The ordering group whose blocks the reader wants.
    pub group: GroupId,
}

/// The first frame of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The version of the session protocol that the frontend speaks, see [`VERSION`].
    pub version: u16,
    /// The ordering group that the frontend wants a session with.
    pub group: GroupId,
    /// The public key with which the frontend signs requests, certified by its TLS identity.
    pub credential: Credential,
    /// Whether the frontend wants the bodies of blocks, or only signed headers because it shares a node's ledger.
    pub bodies: Bodies,
    /// The group's parameters as the frontend knows them, for the node to compare with its own.
    pub terms: Box<HandshakeParameters>,
    /// The proof that the frontend holds the MSP identity with which the frontend reads blocks. Only a node that speaks
    /// `ordering-frontend/3` can decode a hello with a proof.
    pub proof: Option<EnrolmentProof>,
}

/// From a node to a frontend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToFrontend {
    /// The node accepts the session.
    Welcome(Welcome),
    /// The node refuses the session for this reason, and closes the connection.
    Refused(String),
    /// The node's answer to a submitted request.
    Answer(RequestAnswer),
    /// A block as this node signed it.
    Push(Push),
    /// A channel has begun to take envelopes at this node since the session's [`Welcome`].
    Opened(Opened),
    /// The answer to [`ToNode::Ping`].
    Pong(u64),
}

/// A node's answer to [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// The version of the session protocol that the node speaks, see [`VERSION`].
    pub version: u16,
    /// The node's replica number in the group.
    pub replica: ReplicaId,
    /// The channels of the group that are open at the node.
    pub channels: Vec<Opened>,
}

/// A node's report that one of its channels is open, and so takes envelopes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opened {
    pub channel: ChannelId,
    /// The header hash of the channel's block 0 at this node. Two channels of one name may be different chains.
    pub genesis: [u8; 32],
    /// The number of the channel's blocks at this node.
    pub height: u64,
}

/// The most channels that a node may list in a [`Welcome`]. This is more than one ordering group serves.
pub const CHANNELS_MAX: usize = 4096;

/// A [`ToNode::Ping`] with this number asks the node to send heartbeats until the session ends. Unlike answers to
/// pings, heartbeats do not queue behind the requests that were sent before.
pub const HEARTBEATS_WANTED: u64 = u64::MAX;

/// A [`ToFrontend::Pong`] with this number is a heartbeat, and answers no ping.
pub const HEARTBEAT: u64 = u64::MAX - 1;

/// The interval between heartbeats.
pub const HEARTBEAT_INTERVAL: std::time::Duration = std::time::Duration::from_millis(250);
