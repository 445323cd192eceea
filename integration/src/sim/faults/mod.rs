//! What disturbs a run besides liars.

mod early_disk_loss;
mod hand_overs;
mod kind;
mod nemesis;
mod upgrade;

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
    /// Of the members that were upgraded, in their order.
    consents: Vec<Bytes>,
    gone_back: Option<Place>,
    /// The instance that ordered the first command to rise.
    raised_by: Option<InstanceId>,
    random: Rng,
}
