//! The interface of a Byzantine replica.
//!
//! An adversary contains a complete honest replica. An [`Actor`] filters that replica's input, decides which of its
//! messages are sent, and adds others. It can sign as itself and as every other adversary of its world, but never holds
//! the key of an honest replica or of a frontend. Its messages pass through the same encoding, seals and network as all
//! others.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::common::BlockHeader;
use fastrand::Rng;
use frontend_client::finality::Finality;
use mod_smart::synchronization::SignedStopData;
use mod_smart::{GroupId, Message, ReplicaId, Request, Sealed, Signature, Signer as _, Time, View, Voters};

use super::keys::Key;

/// A Byzantine strategy, wrapped around an honest replica.
pub trait Actor {
    /// A short, unique name, which selects the actor on the command line and appears in traces.
    fn name(&self) -> &'static str;

    /// The honest replica sends the signed `message` to `to`. Only what is put into `context` is really sent.
    fn on_send(&mut self, to: ReplicaId, message: Message, context: &mut ActorContext<'_>);

    /// Intercepts a message from another replica. Returns whether the honest replica gets it.
    fn on_receive(&mut self, _from: ReplicaId, _message: &Message, _hand: &mut ActorContext<'_>) -> bool {
        true
    }

    /// Called about every 10 ms of virtual time.
    fn on_tick(&mut self, _hand: &mut ActorContext<'_>) {}

    /// The honest replica pushes a block signature. Only what is put into `context` is really sent.
    fn on_push(&mut self, push: BlockPush, context: &mut ActorContext<'_>) {
        context.push(push);
    }
}

/// What a replica tells a frontend about a block: a signed header, and from one of the replicas the whole block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockPush {
    /// The index of the receiving frontend.
    pub frontend: usize,
    /// Whether the block is decided or tentative at the sender.
    pub finality: Finality,
    /// The header that is signed.
    pub header: BlockHeader,
    /// What the signature covers beside the header.
    pub metadata_value: Bytes,
    /// The envelopes, if the whole block is sent.
    pub data: Option<Vec<Bytes>>,
    /// The replica's signature; see [`BlockPush::sign`].
    pub signature: Signature,
}

impl BlockPush {
    /// Signs header and metadata value as `signer`, replacing any earlier signature.
    pub fn sign(&mut self, signer: ReplicaId) {
        self.signature = Key::block(signer).sign(&self.preimage());
    }

    /// Whether the signature verifies under this replica's block key.
    #[must_use]
    pub fn is_signed_by(&self, signer: ReplicaId) -> bool {
        self.signature == Key::block(signer).sign(&self.preimage())
    }

    fn preimage(&self) -> Vec<u8> {
        [&self.header.der()[..], &self.metadata_value].concat()
    }
}

/// An actor's access to the world: what it knows, and its outbox.
#[derive(Debug)]
pub struct ActorContext<'a> {
    /// The current virtual time.
    pub now: Time,
    /// The replica that this actor controls.
    pub me: ReplicaId,
    /// The members of the group with their weights.
    pub view: &'a View,
    /// Which group every signature is made for.
    pub group: GroupId,
    /// The only source of randomness, derived from the seed.
    pub random: &'a mut Rng,
    /// All adversaries of this world, this one included. Each holds the keys of all.
    pub coalition: Voters,
    /// The clients' requests it has seen lately, oldest first, at most [`REQUESTS_SEEN_MAX`].
    pub requests: &'a [Sealed<Request>],
    /// The configurations that were in force, the present one last.
    pub configurations: &'a [Arc<ChannelConfig>],
    pub(crate) sent: &'a mut Vec<Outgoing>,
    /// The STOPDATA that it has sent, signed by itself or by other adversaries.
    pub(crate) shown: &'a mut Vec<SignedStopData>,
    /// The attacks that it has tried, for the statistics.
    pub(crate) tricks: &'a mut Vec<&'static str>,
}

/// How many requests an adversary remembers.
pub const REQUESTS_SEEN_MAX: usize = 64;

/// Something that an adversary sends.
#[derive(Clone, Debug)]
pub(crate) enum Outgoing {
    Message { delay: Duration, to: ReplicaId, bytes: Bytes },
    Push { delay: Duration, push: BlockPush },
}

impl ActorContext<'_> {
    /// The vote key of this adversary.
    #[must_use]
    pub fn key(&self) -> Key {
        Key::vote(self.me)
    }

    /// The vote key of an adversary of this world; none of an honest replica.
    #[must_use]
    pub fn key_of(&self, replica: ReplicaId) -> Option<Key> {
        self.coalition.contains(replica).then(|| Key::vote(replica))
    }

    /// Every replica but this one, in order.
    #[must_use]
    pub fn others(&self) -> Vec<ReplicaId> {
        self.view.replicas().filter(|replica| *replica != self.me).collect()
    }

    /// Sends a message now.
    pub fn send(&mut self, to: ReplicaId, message: Message) {
        self.send_later(Duration::ZERO, to, message);
    }

    /// Sends a message after a delay, if the adversary still runs then.
    pub fn send_later(&mut self, delay: Duration, to: ReplicaId, message: Message) {
        let collects = match &message {
            Message::StopData(signed) => std::slice::from_ref(signed),
            Message::Sync(sync) => &sync.collects[..],
            _ => &[],
        };
        self.shown.extend(collects.iter().filter(|collect| self.coalition.contains(collect.sender)).cloned());
        self.sent.push(Outgoing::Message { delay, to, bytes: message.encode() });
    }

    /// Sends any bytes as if they were a message.
    pub fn send_bytes(&mut self, to: ReplicaId, bytes: Bytes) {
        self.sent.push(Outgoing::Message { delay: Duration::ZERO, to, bytes });
    }

    /// Tells a frontend about a block.
    pub fn push(&mut self, push: BlockPush) {
        self.push_later(Duration::ZERO, push);
    }

    /// Tells a frontend about a block after a delay, if the adversary still runs then.
    pub fn push_later(&mut self, delay: Duration, push: BlockPush) {
        self.sent.push(Outgoing::Push { delay, push });
    }
}

/// Makes an actor from a seed.
pub type Make = fn(u64) -> Box<dyn Actor>;
