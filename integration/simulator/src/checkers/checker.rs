//! The trait of all checkers, and what a world shows to them.

use blockcutter::CutBlock;
use mod_smart::synchronization::SignedStopData;
use mod_smart::{
    Decision, Digest, InstanceId, Message, Misbehaviour, Record, Replica, ReplicaId, Request, RequestId, Sealed, Time,
    View,
};

use crate::actor::BlockPush;

/// Whether a replica is correct, or in which way it is faulty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// It follows the protocol, and its disk keeps all synced data.
    #[default]
    Correct,
    /// It is Byzantine.
    Liar,
    /// It has detected that its disk lost synced data, and does not vote until it is readmitted.
    Silenced,
    /// Its disk lost synced data, and it cannot detect that.
    Amnesiac,
}

/// The context of an observation.
#[derive(Clone, Copy, Debug)]
pub struct Scene<'a> {
    /// The members of the group with their weights.
    pub view: &'a View,
    /// How many instances may be open at once.
    pub window: u64,
    /// The current virtual time.
    pub now: Time,
    /// The health of each replica, by its index.
    pub health: &'a [Health],
}

impl Scene<'_> {
    /// Does this replica count towards `f`?
    #[must_use]
    pub fn is_faulty(&self, replica: ReplicaId) -> bool {
        self.health[replica.index()] != Health::Correct
    }
}

/// An externally visible event. Of the adversaries' messages, only those that others could use are reported.
#[derive(Debug)]
pub enum Observation<'a> {
    /// A client asks for this to be ordered.
    Submitted(&'a Sealed<Request>),
    /// A replica tells a client that it holds a request.
    Held(ReplicaId, RequestId, Digest),
    /// Enough replicas have told a frontend so, and it answers SUCCESS.
    Acknowledged(RequestId, Digest),
    /// A record is durable.
    Durable(ReplicaId, &'a Record),
    /// A message leaves a replica.
    Sent(ReplicaId, &'a Message),
    /// The same message leaves for one other replica, as so many bytes.
    Transmitted(ReplicaId, ReplicaId, &'a Message, usize),
    /// A message has come to a replica, or to an adversary, and was opened there.
    Received(ReplicaId, &'a Sealed<Message>),
    /// An adversary shows a STOPDATA that an adversary signed. It need not be valid.
    Shown(&'a SignedStopData),
    /// The application of a replica is given a decision.
    Delivered(ReplicaId, &'a Decision),
    /// A replica has cut a block.
    Cut(ReplicaId, &'a CutBlock),
    /// A replica signs a block that is tentative.
    SignedTentatively(ReplicaId, &'a CutBlock),
    /// A frontend has enough signatures on a block.
    Certified(usize, &'a [(ReplicaId, BlockPush)]),
    /// The process of a replica begins from the state after this instance.
    Started(ReplicaId, InstanceId),
    /// A replica goes on from a state that others gave it.
    Installed(ReplicaId, InstanceId),
    /// A disk has lost what it had synced.
    Lost(ReplicaId),
    /// The state of a replica after an instance.
    State(ReplicaId, InstanceId, Digest),
    /// A replica has handled an event.
    Stepped(ReplicaId, &'a Replica),
    /// A replica reports misbehaviour of another, or of itself.
    Reported(ReplicaId, Misbehaviour),
    /// How full the world is: frames in flight and their bytes.
    Load(usize, usize),
    /// The end of the liveness phase, with a description of each participant that has not settled.
    Ended(&'a [String]),
}

/// A property of every run.
pub trait Checker {
    /// The name under which violations are reported.
    fn name(&self) -> &'static str;

    /// Checks one observation.
    ///
    /// # Errors
    /// A description of the violation.
    fn observe(&mut self, scene: &Scene<'_>, seen: &Observation<'_>) -> Result<(), String>;
}
