//! Draws the parameters of a world from its seed: group, limits, environment, adversaries, faults.

use std::time::Duration;

use fastrand::Rng;
use mod_smart::limits::CLIENTS_MAX;
use mod_smart::{FaultModel, GroupId, Limits, ReplicaId, View, Voters};
use replica_host::journal::{Format, JournalOptions};

use crate::actors::{self, Make};
use crate::channel::genesis::Writers;
use crate::clocks::Clocks;
use crate::faults::FaultKind;
use crate::frontend_access::FrontendAccess;
use crate::network::Delays;

/// The group identifier of every world.
pub const GROUP: GroupId = GroupId([0x5e; 32]);

/// The seed of a run, with overrides of what it would draw.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The source of all randomness.
    pub seed: u64,
    /// This many replicas, instead of the drawn number.
    pub n: Option<usize>,
    /// Use the crash fault model, instead of the drawn one.
    pub is_crash_only: bool,
    /// As many adversaries of this kind as the group tolerates, instead of the drawn ones.
    pub actor: Option<String>,
    /// Execute tentatively in every world, instead of in every second one.
    pub tentative: bool,
    /// A lying client has more names than replicas remember, in every world and not in few.
    pub has_crowd: bool,
    /// A world of a replicated service, not of the ordering service.
    pub is_service: bool,
    /// How many lines of the trace to keep; none if 0.
    pub lines: usize,
}

/// The parameters of a world.
#[derive(Debug)]
pub(crate) struct Plan {
    pub view: View,
    pub limits: Limits,
    /// Do some nodes propose less at once than others?
    pub has_batches_of_its_own: bool,
    pub journal: JournalOptions,
    pub host: Host,
    /// Each adversary with its strategy.
    pub liars: Vec<(ReplicaId, Make)>,
    pub delays: Delays,
    /// How far apart places are at most.
    pub distances: Duration,
    /// How long a sync takes: at least, and up to so much more.
    pub sync: (Duration, Duration),
    /// How long the phase with faults is.
    pub safety: Duration,
    /// Between two requests of one frontend, on average.
    pub request_every: Duration,
    pub rhythm: Rhythm,
    /// No more requests than this in all.
    pub requests_max: u64,
    /// Envelopes in a request: from, to.
    pub envelopes: (usize, usize),
    /// Whose signatures the channel's policies require.
    pub writers: Writers,
    /// Between two updates of the configuration, on average; none if never.
    pub update_every: Option<Duration>,
    pub frontends: usize,
    /// How far a frontend numbers beyond its lowest request that is not held: beyond that it refuses.
    pub frontend_window: u64,
    /// Which nodes take no requests of which frontends, and when.
    pub access: FrontendAccess,
    /// What the clocks of nodes and frontends show.
    pub clocks: Clocks,
    /// Whether an additional, malicious client may exist.
    pub may_client_lie: bool,
    /// How many identities that client has.
    pub liar_names: usize,
    /// Bytes that every state is padded with.
    pub padding: usize,
    /// Which faults happen in this world, and how often on average.
    pub faults: Vec<FaultKind>,
    pub fault_every: Duration,
    /// Are disks lost from the first moments on?
    pub loses_young: bool,
    /// Between two hand-overs, on average; none if never.
    pub hand_over_every: Option<Duration>,
    /// Deliveries are counted over so long each; not at all if none.
    pub interval: Option<Duration>,
}

/// How a node's host runs its replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Host {
    /// See [`replica_host::replica::disk_thread::commit_queue::CommitQueue::new`].
    pub commit_requests_bytes_max: usize,
    /// How long an action usually waits for the executor at most.
    pub execution_lag: Duration,
    /// What it measures to a correct member, if anything. Pings can take longer than messages.
    pub round_trip: Option<Duration>,
}

impl Host {
    /// No limit of its own shows.
    pub const PROMPT: Self =
        Self { commit_requests_bytes_max: usize::MAX, execution_lag: Duration::ZERO, round_trip: None };

    fn draw(random: &mut Rng) -> Self {
        Self {
            commit_requests_bytes_max: [0, 1_000, usize::MAX][random.usize(..3)],
            execution_lag: if random.bool() { micros(random, 100..20_000) } else { Duration::ZERO },
            round_trip: random
                .bool()
                .then(|| [micros(random, 100..10_000), millis(random, 10..150)][random.usize(..2)]),
        }
    }
}

/// When the clients of a frontend ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rhythm {
    /// At random times.
    Random,
    /// At equal distances.
    Steady,
    /// Whenever the frontend has capacity, as far as it looks.
    Full,
}

impl Plan {
    pub fn of(options: &Options, random: &mut Rng) -> anyhow::Result<Self> {
        let view = draw_view(options, random)?;
        let liars = draw_adversaries(options, &view, random)?;
        let frontends = random.usize(2..=3);
        let batch_requests_max = [1, 2, 3, 5, 8][random.usize(..5)];
        let mut limits = Limits {
            batch_requests_max,
            batch_bytes_max: [600, 2_000, 60_000][random.usize(..3)],
            pending_bytes_max: 2 << 20,
            client_pending_bytes_max: 750 << 10,
            fetched_bytes_reserve: 250 << 10,
            session_window: [16, 64, 256][random.usize(..3)],
            instances_open_max: draw_alpha(random),
            instances_early_max: [2, 32][random.usize(..2)],
            // Tentative execution needs the WRITE phase.
            tentative: view.has_writes() && (options.tentative || random.bool()),
            request_timeout: millis(random, 200..400),
            status_interval: millis(random, 200..500),
            fetch_interval: millis(random, 80..200),
            checkpoint_interval: random.u64(8..=20),
            request_timeout_max: Duration::from_secs(3),
            founding_timeout: Duration::from_millis(150),
            readmission_interval: Duration::from_secs(1),
            hand_over_interval: millis(random, 100..2_000),
            ..Limits::default()
        };
        let frontend_window = limits.session_window;
        // Real signatures cost real time: some worlds are enough. Smugglers need rules to break.
        let is_strict = random.u8(..8) == 0 || liars.iter().any(|(_, make)| make(0).name() == "smuggler");
        let journal = JournalOptions {
            segment_bytes: 1 << random.u32(12..=16),
            bodies_waiting_max: [4, 100, 10_000][random.usize(..3)],
            bodies_recent_max: [4, 100, 10_000][random.usize(..3)],
            decisions_indexed_max: [4, 100, 10_000][random.usize(..3)],
            // The choice draws no random number, and leaves the worlds that once failed as they were.
            format: if matches!(options.seed % 13, 6..=8 | 11..) { Format::Packed } else { Format::Plain },
            ..JournalOptions::default()
        };
        let faults = FaultKind::ALL.iter().copied().filter(|_| random.u8(..3) > 0);
        let faults = faults.filter(|fault| may_happen(*fault, &view)).collect();
        // These use a separate generator, so that they do not shift the other draws of a seed.
        let mut apart = Rng::with_seed(options.seed ^ 0x000d_00e5_0f4a_11d0);
        let access = match apart.u8(..4) {
            0 => FrontendAccess::draw(&view, liars.iter().map(|(id, _)| *id).collect(), frontends, &mut apart),
            _ => FrontendAccess::default(),
        };
        let clocks = Clocks::draw(view.n() + frontends, &mut apart);
        let liar_names = draw_names(options.has_crowd, &mut apart);
        if liar_names > CLIENTS_MAX {
            // Or they would come to their turns so slowly that none of them is forgotten.
            (limits.batch_requests_max, limits.batch_bytes_max) = (150, 30_000);
        }
        // A replica that lost its disk does the most harm where quorums share the fewest replicas.
        let is_thin = view.fault_model() == FaultModel::Crash || is_weighted(&view);
        let loses_young = is_thin && apart.bool();
        let delays = Delays {
            min: micros(random, 50..2_000),
            spread: micros(random, 100..4_000),
            stragglers: [0, 0, 5, 30][random.usize(..4)],
        };
        Ok(Self {
            view,
            limits,
            has_batches_of_its_own: true,
            journal,
            host: Host::draw(&mut apart),
            liars,
            delays,
            distances: [Duration::ZERO, micros(random, 1_000..20_000)][usize::from(random.u8(..4) == 0)],
            sync: (micros(random, 100..1_000), micros(random, 100..4_000)),
            safety: millis(random, 7_000..11_000),
            request_every: millis(random, 35..70) * frontends as u32,
            rhythm: Rhythm::Random,
            requests_max: u64::MAX,
            envelopes: (1, 3),
            writers: if is_strict { Writers::Members } else { Writers::Anybody },
            update_every: (is_strict || random.u8(..8) == 0).then(|| millis(random, 1_000..4_000)),
            frontends,
            frontend_window,
            access,
            clocks,
            may_client_lie: true,
            liar_names,
            padding: if random.u8(..10) == 0 { random.usize(300..600) << 10 } else { 0 },
            faults,
            loses_young,
            hand_over_every: (random.u8(..3) == 0).then(|| millis(random, 500..3_000)),
            fault_every: millis(random, 200..600),
            interval: None,
        })
    }
}

fn draw_view(options: &Options, random: &mut Rng) -> anyhow::Result<View> {
    let flat = |n| View::flat(GROUP, n);
    let drawn = random.u32(..100);
    let view = match (options.is_crash_only, options.n, drawn) {
        (true, n, _) => draw_crash_only(n, random)?,
        (false, Some(n @ 4..=7), 0..50) => draw_weighted(1, n - 4, random)?,
        (false, Some(n), _) => flat(n)?,
        (false, None, 0..32) => flat(4)?,
        (false, None, 32..36) => flat(5)?,
        (false, None, 36..40) => flat(6)?,
        (false, None, 40..56) => draw_weighted(1, random.usize(0..=3), random)?,
        (false, None, 56..66) => flat(7)?,
        (false, None, 66..74) => draw_weighted(2, random.usize(0..=3), random)?,
        (false, None, 74..78) => flat(10)?,
        (false, None, _) => draw_crash_only(None, random)?,
    };
    if random.u8(..3) > 0 {
        return Ok(view);
    }
    let mut leaders: Vec<ReplicaId> = view.replicas().collect();
    random.shuffle(&mut leaders);
    leaders.truncate(random.usize(1..=leaders.len()));
    Ok(view.with_leaders(&leaders)?)
}

fn draw_weighted(f: usize, delta: usize, random: &mut Rng) -> anyhow::Result<View> {
    Ok(View::weighted(GROUP, f, delta, draw_heavy(3 * f + 1 + delta, 2 * f, random))?)
}

fn draw_crash_only(n: Option<usize>, random: &mut Rng) -> anyhow::Result<View> {
    let n = n.unwrap_or_else(|| random.usize(3..=7));
    if n < 3 || random.bool() {
        return Ok(View::crash_only(GROUP, n)?);
    }
    let f = if n < 5 { 1 } else { random.usize(1..=2) };
    Ok(View::crash_only_weighted(GROUP, f, n - 2 * f - 1, draw_heavy(n, f, random))?)
}

fn draw_heavy(n: usize, count: usize, random: &mut Rng) -> Voters {
    let mut ids: Vec<ReplicaId> = (0..n as u16).map(ReplicaId).collect();
    random.shuffle(&mut ids);
    ids.into_iter().take(count).collect()
}

/// The window of open instances: one, a few, or up to sixteen.
pub(crate) fn draw_alpha(random: &mut Rng) -> u64 {
    match random.u8(..5) {
        0 | 1 => 1,
        2 => random.u64(2..=4),
        _ => random.u64(2..=16),
    }
}

/// The names of a lying client: one, some, or in a few worlds more than replicas remember.
fn draw_names(has_crowd: bool, random: &mut Rng) -> usize {
    match random.u16(..1000) {
        _ if has_crowd => random.usize(CLIENTS_MAX + 100..CLIENTS_MAX + 500),
        // Rare, because such a world takes as long as a hundred others.
        0 => random.usize(CLIENTS_MAX + 100..CLIENTS_MAX + 500),
        1..150 => random.usize(2..=60),
        _ => 1,
    }
}

/// Do some members weigh more than others?
pub(crate) fn is_weighted(view: &View) -> bool {
    view.replicas().any(|one| view.weight(one) != view.weight(ReplicaId(0)))
}

/// Under the crash fault model no disk loses data unnoticed: a replica that is unaware of its loss is Byzantine.
fn may_happen(fault: FaultKind, view: &View) -> bool {
    let is_lie = matches!(fault, FaultKind::LostSync | FaultKind::CorruptDisk | FaultKind::MisdirectedWrite);
    view.fault_model() == FaultModel::Byzantine || !is_lie
}

fn draw_adversaries(options: &Options, view: &View, random: &mut Rng) -> anyhow::Result<Vec<(ReplicaId, Make)>> {
    let kinds = actors::all();
    let named = match &options.actor {
        None => None,
        Some(name) => {
            let at = kinds.iter().position(|make| make(0).name() == name);
            let known = || kinds.iter().map(|make| make(0).name()).collect::<Vec<_>>().join(", ");
            Some(at.ok_or_else(|| anyhow::anyhow!("no actor is called {name}; there are: {}", known()))?)
        }
    };
    let count = match named {
        _ if view.fault_model() == FaultModel::Crash => 0,
        Some(_) => view.f(),
        None if view.f() == 0 || random.u8(..10) < 3 => 0,
        None => random.usize(1..=view.f()),
    };
    let mut ids: Vec<ReplicaId> = view.replicas().collect();
    random.shuffle(&mut ids);
    let mut draw = || kinds[named.unwrap_or_else(|| random.usize(..kinds.len()))];
    Ok(ids.into_iter().take(count).map(|id| (id, draw())).collect())
}

pub(crate) fn millis(random: &mut Rng, range: std::ops::Range<u64>) -> Duration {
    Duration::from_millis(random.u64(range))
}

pub(crate) fn micros(random: &mut Rng, range: std::ops::Range<u64>) -> Duration {
    Duration::from_micros(random.u64(range))
}
