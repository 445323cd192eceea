//! The surroundings of an adversary: the group, the network, the load, and what befalls correct members.

use std::time::Duration;

use fastrand::Rng;
use mod_smart::{GroupId, Limits, ReplicaId, View, Voters};

#[derive(Clone, Copy, Debug)]
pub(super) struct Setting {
    pub group: Group,
    pub adversary: ReplicaId,
    /// Of a message between correct parties. The adversary's links take half as long.
    pub delay: Duration,
    pub window: u64,
    pub requests_per_s: u32,
    /// The frontends are idle until then.
    pub load_from: Duration,
    pub mishap: Option<(Mishap, Duration)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    Flat(usize),
    /// It tolerates one fault, and has so many spare members.
    Weighted(usize),
    CrashOnly(usize),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Mishap {
    /// A correct member is down for [`RESTART_TAKES`].
    Restart(ReplicaId),
    /// The same, and it comes back empty.
    LostDisk(ReplicaId),
    /// Only these members go on. They are a quorum, and none of them can be spared.
    Outage(Voters),
    /// The member's first commit is torn by a loss of power. The others' links to each other come up a little later
    /// than its own.
    TornFirstCommit(ReplicaId),
}

pub(super) const GROUP: GroupId = GroupId([5; 32]);
pub(super) const RESTART_TAKES: Duration = Duration::from_secs(1);

impl Setting {
    pub fn draw(group: Group, random: &mut Rng) -> Self {
        Self::around(group, ReplicaId(random.u16(..group.view().n() as u16)), random)
    }

    pub fn around(group: Group, adversary: ReplicaId, random: &mut Rng) -> Self {
        let view = group.view();
        let member = ReplicaId((adversary.0 + random.u16(1..view.n() as u16)) % view.n() as u16);
        let mishap = match group {
            Group::Flat(4) => random.bool().then_some(Mishap::Restart(member)),
            Group::Flat(7) => Some(Mishap::LostDisk(member)),
            Group::CrashOnly(_) if random.bool() => Some(Mishap::TornFirstCommit(member)),
            _ => Some(Mishap::Outage(smallest_quorum(&view, random))),
        };
        let is_heavy = group == Group::Flat(4) && random.u8(..32) == 0;
        Self {
            group,
            adversary,
            delay: Duration::from_millis(random.u64(5..=25)),
            window: pick(&[1, 1, 1, 4], random),
            requests_per_s: if is_heavy { 2_000 } else { pick(&[20, 50, 50, 200], random) },
            load_from: Duration::from_secs(pick(&[0, 0, 4], random)),
            mishap: mishap.map(|mishap| (mishap, Duration::from_millis(random.u64(3_000..5_000)))),
        }
    }

    /// Whether the group has a fault to spare for an adversary.
    pub const fn has_adversary(&self) -> bool {
        !matches!(self.mishap, Some((Mishap::Outage(_) | Mishap::TornFirstCommit(_), _)))
    }

    /// The defaults, except that a readmission waits neither most of the run for its checkpoint, nor minutes because
    /// its member has needed one as a late founder.
    pub fn limits(&self) -> Limits {
        let limits = Limits { instances_open_max: self.window, ..Limits::default() };
        match self.mishap {
            Some((Mishap::LostDisk(_), _)) => {
                Limits { checkpoint_interval: 4, readmission_interval: Duration::from_secs(10), ..limits }
            }
            _ => limits,
        }
    }
}

impl Group {
    /// Any other than the usual four members.
    pub fn draw_other(random: &mut Rng) -> Self {
        let without_adversary = [
            Self::Flat(6),
            Self::Flat(9),
            Self::Weighted(1),
            Self::Weighted(2),
            Self::CrashOnly(3),
            Self::CrashOnly(5),
        ];
        pick(&[Self::Flat(7), pick(&without_adversary, random)], random)
    }

    #[expect(clippy::expect_used, reason = "all that are drawn are views")]
    pub fn view(self) -> View {
        match self {
            Self::Flat(n) => View::flat(GROUP, n),
            Self::Weighted(spare) => View::weighted(GROUP, 1, spare, (1..=2).map(ReplicaId).collect()),
            Self::CrashOnly(n) => View::crash_only(GROUP, n),
        }
        .expect("a view")
    }
}

fn smallest_quorum(view: &View, random: &mut Rng) -> Voters {
    let mut members: Vec<_> = view.replicas().collect();
    random.shuffle(&mut members);
    members.into_iter().fold(view.replicas().collect(), |left: Voters, member| {
        let fewer = left.iter().filter(|other| *other != member).collect();
        if view.is_quorum(fewer) { fewer } else { left }
    })
}

pub(super) fn pick<T: Copy>(choices: &[T], random: &mut Rng) -> T {
    choices[random.usize(..choices.len())]
}
