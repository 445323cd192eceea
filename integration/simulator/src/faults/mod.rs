//! The kinds of faults, and the state of their injection. `crate::world::faults` injects them.

mod kind;

use blockcutter::Level;
use blockcutter::level::Members;
use bytes::Bytes;
use fastrand::Rng;
use mod_smart::InstanceId;

pub use self::kind::FaultKind;
use super::channel::members::Member;
use super::queue::Place;

/// The state of the fault injector, with its own random generator.
#[derive(Debug)]
pub(crate) struct Nemesis {
    pub random: Rng,
    /// Whether all correct replicas have started to vote.
    pub is_founded: bool,
}

impl Nemesis {
    pub const fn new(random: Rng) -> Self {
        Self { random, is_founded: false }
    }
}

/// How far an upgrade has come.
pub(crate) struct Upgrade {
    pub members: Members,
    /// A consent names its member, so one key does for all.
    pub key: Member,
    /// The levels that the group is to reach, one after the other.
    pub levels: &'static [Level],
    /// To the next level, of the members that were upgraded for it, in their order.
    pub consents: Vec<Bytes>,
    pub gone_back: Option<Place>,
    /// For each level that was reached, the instance that ordered the first command to rise to it.
    pub raised_by: Vec<InstanceId>,
    pub random: Rng,
}
