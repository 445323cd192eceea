//! What a frontend and a node say to each other over `ordering-frontend/1`, and its bytes.
//!
//! The frontend speaks first: [`Hello`], answered by [`Welcome`] or [`ToFrontend::Refused`]. After that either side sends
//! what it likes. A frontend's numbers come over one link, so nothing here is signed except what third parties must
//! believe: requests carry their seal, block headers their block signature.
//!
//! Over `ordering-frontend/2` a frontend also sends a [`crate::release::Notice`], at first and with each ping, and the node answers with its own.
//!
//! **Credit.** A node pushes blocks of a channel from the number first subscribed and below `until`; a later
//! [`ToNode::Subscribe`] of the same session only moves `until` forward, unless [`ToNode::Unsubscribe`] came between. So the
//! frontend bounds what it must hold.

mod codec;

use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_client::message::{Bodies, Push, RequestAnswer};
use mod_smart::{GroupId, ReplicaId};
use replica_host::keys::frontend::Credential;
use replica_host::settings::handshake::HandshakeParameters;

/// The version of the protocol that this crate speaks.
pub const VERSION: u16 = 2;

/// From a frontend to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToNode {
    /// Who is calling; the first frame.
    Hello(Hello),
    /// A request under the frontend's seal, to be opened by `Sealed::<Request>::open`.
    Submit(Bytes),
    /// "Push the blocks of this channel from `from` on, below `until`."
    Subscribe {
        /// Which channel.
        channel: ChannelId,
        /// The first block wanted; counts in the first subscription only.
        from: u64,
        /// The first block not to be pushed yet.
        until: u64,
    },
    /// "Push no more of this channel." The next subscription to it begins anew.
    Unsubscribe {
        /// Which channel.
        channel: ChannelId,
    },
    /// "Push this block again, with its body." A node that lacks it does nothing.
    FetchBlock {
        /// Which channel.
        channel: ChannelId,
        /// Which block.
        number: u64,
    },
    /// "Are you there?" To be answered by [`ToFrontend::Pong`] with the same number.
    Ping(u64),
    /// In the place of a Hello: the caller is no frontend and only reads blocks, see [`block_store::fetch`].
    Read(Read),
}

/// The first frame of a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    /// [`VERSION`] of the caller.
    pub version: u16,
    /// The ordering group whose blocks it wants.
    pub group: GroupId,
}

/// The first frame of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// [`VERSION`] of the caller.
    pub version: u16,
    /// The ordering group it means.
    pub group: GroupId,
    /// Who it is.
    pub credential: Credential,
    /// Does it want the bodies of blocks?
    pub bodies: Bodies,
    /// What it takes the group for.
    pub terms: Box<HandshakeParameters>,
}

/// From a node to a frontend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToFrontend {
    /// The session stands.
    Welcome(Welcome),
    /// It does not, and why. The node closes the connection.
    Refused(String),
    /// What became of a request.
    Answer(RequestAnswer),
    /// A block as this node signed it.
    Push(Push),
    /// A channel has opened at this node since [`Welcome`].
    Opened(Opened),
    /// The answer to [`ToNode::Ping`].
    Pong(u64),
}

/// A node's answer to [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// [`VERSION`] of the node.
    pub version: u16,
    /// Its place in the view.
    pub replica: ReplicaId,
    /// The channels of the group that are open at it.
    pub channels: Vec<Opened>,
}

/// A channel that takes envelopes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Opened {
    /// Which one.
    pub channel: ChannelId,
    /// Header hash of the block it began with here (block 0): two channels of one name are not the same channel.
    pub genesis: [u8; 32],
    /// Number of its blocks at this node.
    pub height: u64,
}

/// Most channels a node may name: more than one ordering group serves.
pub const CHANNELS_MAX: usize = 4096;
