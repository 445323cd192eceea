//! What disturbs a run besides adversaries.

mod early_disk_loss;
mod hand_overs;
mod kind;
pub(crate) mod nemesis;
mod upgrade;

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
    is_founded: bool,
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
    key: Member,
    /// The levels that the group is to reach, one after the other.
    levels: &'static [Level],
    /// To the next level, of the members that were upgraded for it, in their order.
    consents: Vec<Bytes>,
    gone_back: Option<Place>,
    /// For each level that was reached, the instance that ordered the first command to rise to it.
    raised_by: Vec<InstanceId>,
    random: Rng,
}
