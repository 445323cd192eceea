//! Draws the parameters and the memberships of a service's world from its seed.

use std::time::Duration;

use fastrand::Rng;
use mod_smart::settings::WrittenSettings;
use mod_smart::{FaultModel, FrontendId, Limits, ReplicaId};
use service_protocol::identity::PublicKey;
use service_protocol::membership::Membership;

use super::isolator;
use crate::actors::{self, Make};
use crate::faults::FaultKind;
use crate::keys::Key;
use crate::network::Delays;
use crate::plan::{Options, draw_alpha, micros, millis};
use crate::queue::Place;

/// Most nodes of a world, over all its memberships.
pub(super) const NODES_MAX: usize = 24;

#[derive(Debug)]
pub(super) struct Plan {
    /// The size of the first membership.
    pub n: usize,
    pub model: FaultModel,
    /// What adversaries may do in the consensus. Without any, nobody lies.
    pub actors: Vec<Make>,
    pub delays: Delays,
    pub distances: Duration,
    /// How long a sync, and the service's thread, take at most.
    pub work: Duration,
    /// How long the phase with faults is.
    pub safety: Duration,
    /// The mean times between two operations of a client, two faults, and two changes of the members.
    pub invoke_every: Duration,
    pub fault_every: Duration,
    pub change_every: Duration,
    pub faults: Vec<FaultKind>,
}

impl Plan {
    pub fn of(options: &Options, random: &mut Rng) -> anyhow::Result<Self> {
        let may_only_crash = options.n.is_none() && options.actor.is_none();
        let is_crash_only = options.is_crash_only || random.u8(..4) == 0 && may_only_crash;
        let n = options.n.unwrap_or(if is_crash_only { 3 } else { [4, 4, 4, 5, 5, 7][random.usize(..6)] });
        anyhow::ensure!((3..=7).contains(&n), "the world of a service begins with 3 to 7 members");
        let mut actors: Vec<Make> = actors::all().iter().copied().filter(|make| !is_for_blocks(*make)).collect();
        // It aims at reads, so it comes as often as several others together.
        actors.extend([isolator::make as Make; 6]);
        if let Some(name) = &options.actor {
            actors.retain(|make| make(0).name() == name);
            anyhow::ensure!(!actors.is_empty(), "no actor of a service's world is called {name}");
        } else if is_crash_only || random.u8(..3) == 0 {
            actors.clear();
        }
        let stragglers = [0, 5, 30][random.usize(..3)];
        Ok(Self {
            n,
            model: if is_crash_only { FaultModel::Crash } else { FaultModel::Byzantine },
            actors,
            delays: Delays { min: micros(random, 50..2_000), spread: micros(random, 100..4_000), stragglers },
            distances: [Duration::ZERO, micros(random, 1_000..20_000)][random.usize(..2)],
            work: micros(random, 200..4_000),
            safety: millis(random, 9_000..13_000),
            invoke_every: millis(random, 80..160),
            fault_every: millis(random, 300..900),
            change_every: millis(random, 1_500..6_000),
            faults: FAULTS.into_iter().filter(|_| random.u8(..3) > 0).collect(),
        })
    }

    /// The membership after `last`, with the nodes at these places and settings of its own.
    pub fn membership(
        &self,
        last: Option<&Membership>,
        places: &[Place],
        random: &mut Rng,
    ) -> anyhow::Result<Membership> {
        let first = || Membership::builder("map").administrator(key_of(NODES_MAX)).any_client();
        let empty = |last: &Membership| last.members().iter().fold(last.next(), |next, it| next.without_member(it.id));
        let mut next = last.map_or_else(first, empty);
        for place in places {
            next = next.member(*place as u32, format!("node{place}:1"), key_of(*place));
        }
        let mut ids: Vec<u32> = places.iter().map(|place| *place as u32).collect();
        random.shuffle(&mut ids);
        let is_weighted = self.model == FaultModel::Byzantine && matches!(ids.len(), 5 | 6) && random.u8(..4) > 0;
        let settings = WrittenSettings {
            fault_model: (self.model == FaultModel::Crash).then_some(mod_smart::settings::FaultModel::Crash),
            delta: is_weighted.then(|| ids.len() - 4),
            heavy: is_weighted.then(|| ids[..2].to_vec()),
            leaders: random.bool().then(|| ids.iter().rev().copied().collect()),
            window: Some(draw_alpha(random)),
            tentative: None,
        };
        Ok(next.ordering(settings.try_into()?).checkpoint_interval(random.u64(8..=20)).build()?)
    }
}

/// These attack a channel or its blocks, and a service has neither.
fn is_for_blocks(make: Make) -> bool {
    ["smuggler", "early-cutter", "wrong-block-signer", "any"].contains(&make(0).name())
}

/// The membership's limits, with the longest waits cut to the length of a world.
pub(super) fn limits(membership: &Membership) -> Limits {
    Limits {
        request_timeout_max: Duration::from_secs(3),
        founding_timeout: Duration::from_millis(300),
        readmission_interval: Duration::from_secs(1),
        ..membership.limits()
    }
}

/// The long-term key of the node or client at this place.
pub(super) const fn key_of(place: Place) -> PublicKey {
    PublicKey([place as u8; 32])
}

/// The private half of a long-term key, or of a caller's.
pub(super) fn signer(key: [u8; 32]) -> Key {
    Key::frontend(FrontendId(key))
}

/// The places of the members, in the order of the view.
pub(super) fn places(membership: &Membership) -> Vec<Place> {
    membership.members().iter().map(|member| member.id as Place).collect()
}

pub(super) fn place_of(membership: &Membership, replica: ReplicaId) -> Option<Place> {
    membership.members().get(replica.index()).map(|member| member.id as Place)
}

const FAULTS: [FaultKind; 16] = [
    FaultKind::Kill,
    FaultKind::PowerLoss,
    FaultKind::PowerLossBetween,
    FaultKind::PowerLossOfAll,
    FaultKind::Partition,
    FaultKind::OneWay,
    FaultKind::LeaderCut,
    FaultKind::Clog,
    FaultKind::Loss,
    FaultKind::Repeat,
    FaultKind::Reorder,
    FaultKind::SlowLinks,
    FaultKind::SlowDisk,
    // Twice, because most attempts would exceed what the group tolerates.
    FaultKind::WipedDisk,
    FaultKind::WipedDisk,
    FaultKind::FrontendRestart,
];

pub(super) const CLIENTS: usize = 3;
