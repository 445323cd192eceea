//! What the liar does for the whole run, and in which surroundings.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;
use mod_smart::certificate::VoteKind;
use mod_smart::{Message, ReplicaId};

/// One run.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub setting: Setting,
    pub habits: Vec<Habit>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Setting {
    pub liar: ReplicaId,
    /// Of a message between correct parties. The liar's links take half as long.
    pub delay: Duration,
    pub window: u64,
    pub requests_per_s: u32,
    /// The frontends are idle until then.
    pub load_from: Duration,
    /// A correct member that is down for [`RESTART_TAKES`], and from when.
    pub restart: Option<(ReplicaId, Duration)>,
}

/// Something that the liar does to some of the others, from some time on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Habit {
    pub deed: Deed,
    /// A bit for each member. Frontends are always among them.
    peers: u8,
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
    },
    Claim(Claim),
    /// Sends nothing.
    Leave,
}

/// A kind of message that the liar's replica sends, or of one that it gets and would act on.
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
    /// Votes take a long time.
    SlowVotes,
    /// It has seen votes of whoever probes it.
    Acquainted,
}

pub(super) const MEMBERS: u16 = 4;
pub(super) const RESTART_TAKES: Duration = Duration::from_secs(1);

impl Plan {
    pub fn draw(random: &mut Rng) -> Self {
        let mut deeds = Vec::new();
        for topic in TOPICS {
            deeds.extend((random.u8(..4) == 0).then(|| Deed::hinder(topic, random)));
        }
        deeds.extend(CLAIMS.map(Deed::Claim).into_iter().filter(|_| random.bool()));
        deeds.extend(random.bool().then(|| Deed::flood(random)));
        deeds.extend((random.u8(..4) == 0).then_some(Deed::Leave));
        Self { setting: Setting::draw(random), habits: deeds.into_iter().map(|deed| Habit::of(deed, random)).collect() }
    }

    pub fn without_floods(mut self) -> Self {
        self.habits.retain(|habit| !matches!(habit.deed, Deed::Flood { .. }));
        self
    }

    /// The same with one habit more, one less, one changed, or in another setting.
    pub fn vary(&self, random: &mut Rng) -> Self {
        let (mut plan, other) = (self.clone(), Self::draw(random));
        let at = random.choice(0..plan.habits.len());
        match (random.u8(..6), at) {
            (0, _) => plan.setting = Setting { liar: plan.setting.liar, ..other.setting }.without_restart_of_the_liar(),
            (1, Some(at)) => drop(plan.habits.remove(at)),
            (2 | 3, Some(at)) => plan.habits[at] = Habit::of(plan.habits[at].deed.vary(random), random),
            _ => plan.habits.splice(..0, random.choice(other.habits)).for_each(drop),
        }
        plan
    }
}

impl Setting {
    fn draw(random: &mut Rng) -> Self {
        let restart = (ReplicaId(random.u16(..MEMBERS)), Duration::from_millis(random.u64(3_000..8_000)));
        Self {
            liar: ReplicaId(random.u16(..MEMBERS)),
            delay: Duration::from_millis(random.u64(5..=25)),
            window: pick(&[1, 1, 1, 4], random),
            requests_per_s: pick(&[20, 50, 50, 200], random),
            load_from: Duration::from_secs(pick(&[0, 0, 4], random)),
            restart: random.bool().then_some(restart),
        }
        .without_restart_of_the_liar()
    }

    fn without_restart_of_the_liar(self) -> Self {
        Self { restart: self.restart.filter(|(member, _)| *member != self.liar), ..self }
    }
}

impl Habit {
    fn of(deed: Deed, random: &mut Rng) -> Self {
        let peers = pick(&[u8::MAX, u8::MAX, 1 << random.u16(..MEMBERS), !(1 << random.u16(..MEMBERS))], random);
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
        Self::Flood { per_s: pick(&[3, 30, 500], random), under_new_names: random.bool() }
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
            let peers: Vec<_> = (0..MEMBERS).filter(|it| peers >> it & 1 == 1 && *it != self.setting.liar.0).collect();
            write!(f, "; {deed:?} at {peers:?} from {from:?}")?;
        }
        Ok(())
    }
}

fn pick<T: Copy>(choices: &[T], random: &mut Rng) -> T {
    choices[random.usize(..choices.len())]
}

const TOPICS: [Topic; 11] = {
    use Topic::{Accept, Bodies, CatchUp, Checkpoint, LeaderChange, Offer, Probe, Propose, Request, Status, Write};
    [Propose, Write, Accept, Status, LeaderChange, Checkpoint, Bodies, CatchUp, Request, Offer, Probe]
};
const CLAIMS: [Claim; 4] = [Claim::Ahead, Claim::Readmission, Claim::SlowVotes, Claim::Acquainted];
