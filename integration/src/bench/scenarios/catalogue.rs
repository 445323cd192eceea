//! Every scenario of `bench targets`, in the order of a run.
//!
//! Scenarios whose rows form a ratio stand close together, so that the machine drifts little between them.

use blockcutter::Level;
use blockcutter::limits::ORDERED_DIGESTS_MAX;
use orderer_node::dev::VerificationOption;

use super::measures::{
    BUSY_SHARE, BYTE_RATE, COST, DISK, FRONTEND_COST, GROWTH, HASHES, MEMORY, Measure, P50, P99, RATE, RECEIVERS_SHARE,
    SERIAL, VERIFICATION_GROWTH, WAITING,
};
use super::scenario::{Figure, Scenario, System};
use crate::bench::load::{Content, Crowd, Data, Extent, LoadPlan, Pace};
use crate::bench::network::NetworkPlan;
use crate::bench::stock::StockKind::{Etcdraft, SmartBft};
use crate::bench::table::Goal::{self, AtLeast, AtMost};
use crate::loadgen::Submit;

/// Everything that there is to measure.
pub(in crate::bench) fn all() -> Vec<Scenario> {
    [saturation(), smartbft(), stages(), far(), paced(), alone(), costs(), standalone(), long()].concat()
}

fn saturation() -> Vec<Scenario> {
    let (ours, etcdraft) = (System::Ours(DEFAULT), System::Stock(Etcdraft, 100));
    let highest = System::Ours(NetworkPlan { level: Some(Level::HIGHEST), ..DEFAULT });
    let frontends = System::Ours(NetworkPlan::USUAL);
    let of_three = LoadPlan { receivers: 3, ..once(HEADLINE) };
    vec![
        new("etcdraft", "etcdraft, long-lived streams", etcdraft, BUSY).with(&[COST, RATE, P50]),
        new("etcdraft-once", "etcdraft, sent once", etcdraft, once(BUSY)).with(&[RATE, COST, DISK]),
        new("etcdraft-headline", "etcdraft, headline load, sent once", etcdraft, of_three).with(&[RATE, COST]),
        new("headline", "headline load", ours, HEADLINE).with(&[RATE, COST, DISK]),
        new("system-nodes", "long-lived streams", ours, BUSY).with_row("system-nodes", RATE).with(&[COST]),
        new("once", "sent once", ours, once(BUSY)).with(&[RATE, COST, DISK]),
        new("all", "sent to all", ours, to_all(BUSY)).with(&[RATE, COST, DISK]),
        new("steady", "1,000/s in blocks of 100, sent once", ours, once(PACED)).with(&[COST]),
        new("highest", "sent once, highest level", highest, once(BUSY)).with(&[RATE, COST, DISK]).at_most(FEW_RUNS),
        new("system-frontends", "long-lived streams, only the frontend verifies", frontends, BUSY)
            .with_row("system-frontends", RATE),
    ]
}

fn smartbft() -> Vec<Scenario> {
    let system = System::Stock(SmartBft, 100);
    // A follower holds an envelope for seconds before it forwards it, so a short window would see none arrive.
    let long = LoadPlan { extent: Extent::Seconds(LONG_TIMES), ..once(BUSY) };
    // Fabric remembers 100 signers, so it would gain nothing from ten seconds in which each signs once.
    let headline = LoadPlan { warmup_count: BUSY.warmup_count, ..HEADLINE };
    vec![
        new("smartbft-headline", "SmartBFT, headline load", system, headline).with(&[RATE, COST]),
        new("smartbft", "SmartBFT, long-lived streams", system, BUSY).with(&[COST, RATE, P50]).at_most(FEW_RUNS),
        new("smartbft-all", "SmartBFT, sent to all", system, to_all(BUSY)).with(&[RATE, COST]).at_most(FEW_RUNS),
        new("smartbft-once", "SmartBFT, sent once", system, long).with(&[RATE, COST]).at_most(1),
    ]
}

fn stages() -> Vec<Scenario> {
    let timed = System::Ours(NetworkPlan { is_timed: true, ..DEFAULT });
    let small = |signers| LoadPlan {
        content: Content::Crowd(Crowd { signers, is_skewed: false, data: Data::Random(200) }),
        warmup_count: HEADLINE.warmup_count,
        ..BUSY
    };
    let of_small = new("small", "1.3 KB, long-lived streams", timed, small(1)).unpaired();
    let large = new("large", "headline load", timed, HEADLINE).unpaired();
    vec![
        Scenario { loads: vec![small(1), small(SIGNERS)], ..of_small }.with(&[SERIAL]).with_target(
            "signers-vs-one",
            VERIFICATION_GROWTH,
            AtMost(1.5),
        ),
        large.with(&[SERIAL]).with_target("hash-passes", HASHES, AtMost(3.0)),
    ]
}

fn far() -> Vec<Scenario> {
    let system = System::Ours(NetworkPlan { round_trip_ms: Some(150), ..DEFAULT });
    let content = Content::Crowd(Crowd { signers: 1, is_skewed: false, data: Data::Random(100_000) });
    // Enough in flight for the target, and a warm-up that lasts for several decisions.
    let load = LoadPlan { content, pace: Pace::Outstanding(200), warmup_count: Some(400), ..BUSY };
    let far = new("far", "envelopes of 100 KB, a round trip of 150 ms", system, load).unpaired();
    vec![far.with_target("far-bytes", BYTE_RATE, AtLeast(FAR_MIB_PER_S)).with(&[BUSY_SHARE])]
}

fn paced() -> Vec<Scenario> {
    let plan = NetworkPlan { block_envelopes_max: 10, ..DEFAULT };
    let (ours, single) = (System::Ours(plan), System::Ours(NetworkPlan { nodes: 1, ..plan }));
    let etcdraft = System::Stock(Etcdraft, 10);
    let measures = &[P50, P99, COST, WAITING];
    vec![
        new("etcdraft-paced", "etcdraft, 1,000/s in blocks of 10, sent once", etcdraft, once(PACED)).with(measures),
        new("paced-once", "1,000/s in blocks of 10, sent once", ours, once(PACED)).with(measures),
        new("paced-all", "1,000/s in blocks of 10, sent to all", ours, to_all(PACED)).with(measures),
        new("single-paced", "a single node, 1,000/s in blocks of 10", single, once(PACED))
            .with(&[P50, P99])
            .at_most(FEW_RUNS),
    ]
}

fn alone() -> Vec<Scenario> {
    let plan = NetworkPlan { block_envelopes_max: 1, ..DEFAULT };
    let (ours, single) = (System::Ours(plan), System::Ours(NetworkPlan { nodes: 1, ..plan }));
    let etcdraft = System::Stock(Etcdraft, 1);
    let lone = LoadPlan { pace: Pace::Outstanding(1), peers: 1, ..LoadPlan::USUAL };
    // Each envelope finds the processors idle, where one that follows at once meets the rest of the last one's work.
    let light = once(LoadPlan { pace: Pace::PerSecond(40), ..lone });
    vec![
        new("etcdraft-light", "etcdraft, 40/s in blocks of 1, sent once", etcdraft, light)
            .with(&[P50])
            .at_most(FEW_RUNS),
        new("etcdraft-alone", "etcdraft, one envelope at a time, sent once", etcdraft, once(lone)).with(&[P50]),
        new("alone-once", "one envelope at a time, sent once", ours, once(lone)).with(&[P50, WAITING]),
        new("alone-all", "one envelope at a time, sent to all", ours, to_all(lone)).with(&[P50]),
        new("light", "40/s in blocks of 1, sent once", ours, light).with(&[P50]).at_most(FEW_RUNS),
        new("single-alone", "a single node, one envelope at a time", single, once(lone)).with(&[P50]).at_most(FEW_RUNS),
    ]
}

fn costs() -> Vec<Scenario> {
    let unsigned = |name, setting, bytes| {
        let load = LoadPlan { content: Content::Unsigned(bytes), pace: Pace::Outstanding(4000), ..LoadPlan::USUAL };
        new(name, setting, System::Ours(BARE), load).with_row(name, COST)
    };
    let by_nodes = System::Ours(NetworkPlan { verification: VerificationOption::Full, ..NetworkPlan::ONE_FRONTEND });
    let by_frontend = System::Ours(NetworkPlan::ONE_FRONTEND);
    let large = LoadPlan { content: Content::Real(1024), ..BUSY_FRONTEND };
    let receivers = new("receivers", "1 KiB payload, standalone frontend", by_frontend, large);
    vec![
        unsigned("opaque-40", "unsigned envelopes of 40 B", 40),
        unsigned("opaque-1k", "unsigned envelopes of 1 KiB", 1024),
        new("real-nodes", "standalone frontend, every node verifies", by_nodes, BUSY_FRONTEND)
            .with_row("real-nodes", COST),
        new("real-frontends", "standalone frontend, which alone verifies", by_frontend, BUSY_FRONTEND)
            .with_row("real-frontends", COST)
            .with_row("frontend-admits", FRONTEND_COST),
        Scenario { loads: vec![large, LoadPlan { receivers: 32, ..large }], ..receivers }
            .with_row("receivers", RECEIVERS_SHARE),
    ]
}

fn standalone() -> Vec<Scenario> {
    let system = |block_envelopes_max| System::Ours(NetworkPlan { block_envelopes_max, ..NetworkPlan::ONE_FRONTEND });
    let lone = LoadPlan { pace: Pace::Outstanding(1), is_to_one_endpoint: true, ..LoadPlan::USUAL };
    vec![
        new("latency", "1,000/s in blocks of 10, standalone frontend, which alone verifies", system(10), PACED)
            .with_row("latency-p50", P50)
            .with_row("latency-p99", P99),
        new("idle", "one envelope at a time, standalone frontend, which alone verifies", system(1), lone)
            .with_row("idle", P50),
    ]
}

fn long() -> Vec<Scenario> {
    let unsigned = LoadPlan { content: Content::Unsigned(40), pace: Pace::Outstanding(2000), ..LoadPlan::USUAL };
    let filled = |name, setting, channels: u16| {
        let system = System::Ours(NetworkPlan { channels, level: Some(Level::HIGHEST), ..BARE });
        let load = LoadPlan {
            // Two blocks for each of a hundred channels, and as many with one, so that batches are alike.
            pace: Pace::Outstanding(20_000),
            warmup_count: Some(u64::from(channels) * FILLING_ENVELOPES),
            extent: Extent::Seconds(LONG_TIMES),
            ..unsigned
        };
        new(name, setting, system, load).with(&[COST, DISK]).at_most(1)
    };
    let many = LoadPlan { extent: Extent::Count(10_000_000), ..unsigned };
    let memory = new("memory", "ten million unsigned envelopes", System::Ours(BARE), many);
    vec![
        filled("channels-100", "100 channels with full de-duplication memories, unsigned 40 B, highest level", 100)
            .with_target("channels-100-memory", MEMORY, AtMost(400.0)),
        filled("channels-1", "one channel with a full de-duplication memory, unsigned 40 B, highest level", 1),
        memory.with_row("memory-growth", GROWTH).with_row("memory-max", MEMORY).at_most(1),
    ]
}

fn new(name: &'static str, setting: &'static str, system: System, load: LoadPlan) -> Scenario {
    Scenario { name, setting, system, loads: vec![load], figures: Vec::new(), runs_max: u32::MAX, is_unpaired: false }
}

impl Scenario {
    /// Adds rows without a target, named after the scenario.
    fn with(mut self, measures: &[Measure]) -> Self {
        for &measure in measures {
            self.figures.push(Figure { name: format!("{}-{}", self.name, measure.suffix), measure, goal: None });
        }
        self
    }

    fn with_row(mut self, name: &str, measure: Measure) -> Self {
        self.figures.push(Figure { name: name.to_owned(), measure, goal: None });
        self
    }

    fn with_target(mut self, name: &str, measure: Measure, goal: Goal) -> Self {
        self.figures.push(Figure { name: name.to_owned(), measure, goal: Some(goal) });
        self
    }

    fn at_most(self, runs_max: u32) -> Self {
        Self { runs_max, ..self }
    }

    fn unpaired(self) -> Self {
        Self { is_unpaired: true, ..self }
    }
}

const fn once(load: LoadPlan) -> LoadPlan {
    LoadPlan { submit: Some(Submit::One), ..load }
}

const fn to_all(load: LoadPlan) -> LoadPlan {
    LoadPlan { submit: Some(Submit::All), ..load }
}

/// The settings that a node has by default: an embedded frontend, and every node verifies.
const DEFAULT: NetworkPlan = NetworkPlan { verification: VerificationOption::Full, ..NetworkPlan::USUAL };
const BARE: NetworkPlan = NetworkPlan { is_bare: true, ..NetworkPlan::USUAL };
/// Enough in flight that blocks fill and no node waits. The first ones come in one burst, which is not measured.
const BUSY: LoadPlan = LoadPlan { pace: Pace::Outstanding(250), warmup_count: Some(1000), ..LoadPlan::USUAL };
/// The same through one endpoint.
const BUSY_FRONTEND: LoadPlan = LoadPlan { streams: 4, ..BUSY };
const PACED: LoadPlan = LoadPlan { pace: Pace::PerSecond(1000), ..LoadPlan::USUAL };
const SIGNERS: usize = 2000;
/// What a network with Fabric 3's gateways sends, with a reader at each node. The warm-up makes every signer known.
const HEADLINE: LoadPlan = LoadPlan {
    content: Content::Crowd(Crowd { signers: SIGNERS, is_skewed: true, data: Data::Endorsed }),
    receivers: 4,
    warmup_count: Some(SIGNERS as u64 + 500),
    ..to_all(BUSY)
};
/// Four times the 37 MB that a window of one batch carries at that round trip.
const FAR_MIB_PER_S: f64 = 141.0;
/// For scenarios on which no target depends.
const FEW_RUNS: u32 = 3;
/// How many times longer than the others a load is that must span slow events, such as checkpoints.
const LONG_TIMES: u64 = 5;
/// Fills the de-duplication memory of a channel, even of one that lags by some blocks.
const FILLING_ENVELOPES: u64 = ORDERED_DIGESTS_MAX as u64 + 1000;
