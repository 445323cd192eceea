//! What the adversary does for the whole run.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;
use mod_smart::certificate::VoteKind;
use mod_smart::{Message, ReplicaId};

use super::setting::{Group, Setting, pick};

/// One run.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub setting: Setting,
    pub habits: Vec<Habit>,
}

/// Something that the adversary does to some of the others, from some time on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Habit {
    pub deed: Deed,
    /// A bit for each member. Frontends are always among them.
    peers: u16,
    from: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deed {
    Drop(Topic),
    Delay(Topic, Duration),
    /// Passes on one item in each such period.
    Drip(Topic, Duration),
    /// Brings so many empty requests a second.
    Flood {
        per_s: u32,
        under_new_names: bool,
        /// As a frontend does, not over the links between members.
        in_sessions: bool,
    },
    Claim(Claim),
    /// Sends nothing.
    Leave,
}

/// A kind of message that the adversary's replica sends, or of one that it gets and would act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    Propose,
    Write,
    Accept,
    Status,
    LeaderChange,
    Checkpoint,
    Bodies,
    CatchUp,
    Request,
    Offer,
    Probe,
}

/// An untrue statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// It has delivered far more than anybody.
    Ahead,
    /// While it does not lead, it waits for a readmission in the next regency that it would lead.
    Readmission,
    /// The same, in a regency far ahead.
    FarReadmission,
    /// Votes take a long time.
    SlowVotes,
    /// It has seen votes of whoever probes it, and has asked for a regency far ahead.
    Acquainted,
}

impl Plan {
    pub fn draw(group: Group, random: &mut Rng) -> Self {
        let (setting, mut deeds) = (Setting::draw(group, random), Vec::new());
        if !setting.has_adversary() {
            return Self { setting, habits: Vec::new() };
        }
        // Habits that are drawn one by one seldom work together. So half of all adversaries do one thing, to the same
        // peers.
        let manner = random.bool().then(|| random.fork());
        let draw = |random: &mut Rng| manner.clone().unwrap_or_else(|| random.fork());
        // Much harm needs an adversary that takes its part in the instances, and so is not found out.
        let is_discreet = random.bool();
        for topic in TOPICS {
            let sixths = if is_discreet { 4 * u8::from(topic >= Topic::CatchUp) } else { 2 };
            deeds.extend((random.u8(..6) < sixths).then(|| Deed::hinder(topic, &mut draw(random))));
        }
        deeds.extend(CLAIMS.map(Deed::Claim).into_iter().filter(|_| random.bool()));
        deeds.extend(random.bool().then(|| Deed::flood(random)));
        deeds.extend((random.u8(..3) == 0).then_some(Deed::Leave));
        Self {
            setting,
            habits: deeds.into_iter().map(|deed| Habit::of(deed, group, &mut draw(random).fork())).collect(),
        }
    }

    pub fn without_heavy_floods(mut self) -> Self {
        self.habits.retain(|habit| !matches!(habit.deed, Deed::Flood { per_s: 100.., .. }));
        self
    }

    /// The same with one habit more, one less, one changed, or in another setting.
    pub fn vary(&self, random: &mut Rng) -> Self {
        let Setting { group, adversary, .. } = self.setting;
        let (mut plan, other) = (self.clone(), Self::draw(group, random));
        if !plan.setting.has_adversary() {
            return other;
        }
        let at = random.choice(0..plan.habits.len());
        match (random.u8(..6), at) {
            (0, _) => plan.setting = Setting::around(group, adversary, random),
            (1, Some(at)) => drop(plan.habits.remove(at)),
            (2 | 3, Some(at)) => plan.habits[at] = Habit::of(plan.habits[at].deed.vary(random), group, random),
            _ => plan.habits.splice(..0, random.choice(other.habits)).for_each(drop),
        }
        plan
    }
}

impl Habit {
    fn of(deed: Deed, group: Group, random: &mut Rng) -> Self {
        let view = group.view();
        let few = (0..view.f()).fold(0, |peers, _| peers | 1 << random.usize(..view.n()));
        let peers = pick(&[u16::MAX, u16::MAX, few, !few], random);
        let is_late = deed == Deed::Leave || random.u8(..4) == 0;
        let from = if is_late { pick(&[100, 300, 1_000, 3_000, 10_000], random) } else { 0 };
        Self { deed, peers, from: Duration::from_millis(from) }
    }

    /// `None` stands for a frontend.
    pub fn applies(&self, peer: Option<ReplicaId>, now: Duration) -> bool {
        now >= self.from && peer.is_none_or(|peer| self.peers >> peer.0 & 1 == 1)
    }
}

impl Deed {
    /// Most times lie just below a limit of the replicas.
    fn hinder(topic: Topic, random: &mut Rng) -> Self {
        let time = Duration::from_millis(pick(&[40, 90, 180, 380, 550, 700, 1_400], random));
        pick(&[Self::Drop(topic), Self::Delay(topic, time), Self::Drip(topic, time)], random)
    }

    fn flood(random: &mut Rng) -> Self {
        let (under_new_names, in_sessions) = pick(&[(false, false), (true, false), (true, true)], random);
        Self::Flood { per_s: pick(&[3, 30, 500], random), under_new_names, in_sessions }
    }

    fn vary(self, random: &mut Rng) -> Self {
        match self {
            Self::Drop(topic) | Self::Delay(topic, _) | Self::Drip(topic, _) => Self::hinder(topic, random),
            Self::Flood { .. } => Self::flood(random),
            Self::Claim(_) | Self::Leave => self,
        }
    }
}

impl Topic {
    pub const fn of_sent(message: &Message) -> Option<Self> {
        Some(match message {
            Message::Propose(_) => Self::Propose,
            Message::Vote(signed) if matches!(signed.vote.kind, VoteKind::Write) => Self::Write,
            Message::Vote(_) => Self::Accept,
            Message::Status(_) => Self::Status,
            Message::Stop(_) | Message::StopData(_) | Message::Sync(_) => Self::LeaderChange,
            Message::Checkpoint(_) => Self::Checkpoint,
            Message::Bodies(_) | Message::Batch(..) => Self::Bodies,
            Message::Decisions(_) | Message::Stable(..) | Message::Chunk(..) => Self::CatchUp,
            _ => return None,
        })
    }

    pub const fn of_received(message: &Message) -> Option<Self> {
        match message {
            Message::Offer(_) => Some(Self::Offer),
            Message::Probe(_) => Some(Self::Probe),
            _ => None,
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.setting)?;
        for Habit { deed, peers, from } in &self.habits {
            let peers: Vec<_> =
                self.setting.group.view().replicas().map(|it| it.0).filter(|it| peers >> it & 1 == 1).collect();
            write!(f, "; {deed:?} at {peers:?} from {from:?}")?;
        }
        Ok(())
    }
}

const TOPICS: [Topic; 11] = {
    use Topic::{Accept, Bodies, CatchUp, Checkpoint, LeaderChange, Offer, Probe, Propose, Request, Status, Write};
    [Propose, Write, Accept, Status, LeaderChange, Checkpoint, Bodies, CatchUp, Request, Offer, Probe]
};
const CLAIMS: [Claim; 5] =
    [Claim::Ahead, Claim::Readmission, Claim::FarReadmission, Claim::SlowVotes, Claim::Acquainted];
