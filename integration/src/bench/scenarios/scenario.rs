//! What a scenario consists of, and the rows that it adds to the table of targets.

use blockcutter::Level;
use orderer_node::dev::VerificationOption;

use super::measures::Measure;
use crate::bench::load::{Content, Extent, LoadPlan};
use crate::bench::network::{BLOCK_TIMEOUT_MS, NetworkPlan};
use crate::bench::stock::StockKind;
use crate::bench::table::{Circumstances, Conditions, Goal, Row, Unit};

/// A network and what is done to it.
#[derive(Clone, Debug)]
pub(in crate::bench) struct Scenario {
    pub(in crate::bench) name: &'static str,
    /// What sets it apart from four nodes with default settings, saturated with blocks of 100.
    pub(super) setting: &'static str,
    pub(in crate::bench) system: System,
    /// One after the other on the same network. Their seconds are multiples of those asked for.
    pub(in crate::bench) loads: Vec<LoadPlan>,
    pub(in crate::bench) figures: Vec<Figure>,
    /// It is left out of later runs.
    pub(in crate::bench) runs_max: u32,
    /// No ratio compares it with another network, so its runs follow each other on one.
    pub(in crate::bench) is_unpaired: bool,
}

/// What orders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::bench) enum System {
    Ours(NetworkPlan),
    /// Fabric's own orderer, with blocks of so many envelopes.
    Stock(StockKind, u32),
}

/// What is taken from the loads of a run.
#[derive(Clone, Debug)]
pub(in crate::bench) struct Figure {
    pub(in crate::bench) name: String,
    pub(in crate::bench) measure: Measure,
    pub(in crate::bench) goal: Option<Goal>,
}

impl Scenario {
    /// A row for each figure, without figures.
    pub(in crate::bench) fn rows(&self, seconds: u64) -> Vec<Row> {
        let of_load = self.loads.first().map(|load| load.lasting(seconds).extent);
        let circumstances = Circumstances {
            seconds: of_load.and_then(|extent| match extent {
                Extent::Seconds(seconds) => Some(seconds),
                Extent::Count(_) => None,
            }),
            ..Circumstances::default()
        };
        let row = |figure: &Figure| Row {
            name: figure.name.clone(),
            what: format!("{}: {}", figure.measure.what, self.setting),
            unit: figure.measure.unit,
            goal: figure.goal,
            values: Vec::new(),
            spread: None,
            conditions: self.conditions(),
            circumstances,
            failures: Vec::new(),
        };
        self.figures.iter().map(row).collect()
    }

    /// The same with this window, and at this level unless it has its own, if it is this service that orders.
    pub(in crate::bench) fn with_settings(mut self, window: u64, level: Option<Level>) -> Self {
        if let System::Ours(plan) = &mut self.system {
            plan.window = window;
            plan.level = plan.level.or(level);
        }
        self
    }

    /// Is it, or one of its rows, called so?
    pub(in crate::bench) fn is_called(&self, name: &str) -> bool {
        self.name == name || self.figures.iter().any(|figure| figure.name == name)
    }

    /// Whether the two can follow each other on one network. An unsigned load would first collect the whole chain.
    pub(in crate::bench) fn shares_network_with(&self, other: &Self) -> bool {
        self.system == other.system && !self.is_unsigned() && !other.is_unsigned()
    }

    pub(in crate::bench) fn measures_latency(&self) -> bool {
        self.figures.iter().any(|figure| figure.measure.unit == Unit::Milliseconds)
    }

    fn is_unsigned(&self) -> bool {
        self.loads.iter().any(|load| matches!(load.content, Content::Unsigned(_)))
    }

    fn conditions(&self) -> Conditions {
        let ours = if let System::Ours(plan) = self.system { Some(plan) } else { None };
        let by_frontend = if self.is_unsigned() { NOBODY } else { FRONTEND };
        let (orderer, nodes, block_envelopes_max, block_timeout_ms, verification, durability, frontends) =
            match self.system {
                System::Ours(plan) => (
                    "orderer-node",
                    plan.nodes,
                    plan.block_envelopes_max,
                    BLOCK_TIMEOUT_MS,
                    match plan.verification {
                        VerificationOption::Full => EVERYBODY,
                        VerificationOption::Frontends => by_frontend,
                    },
                    "journal synced to disk before a node's word leaves it",
                    match (self.is_unsigned(), plan.frontends) {
                        (true, _) => "the load generator is the frontend".to_owned(),
                        (false, 0) => "frontends embedded in the nodes".to_owned(),
                        (false, 1) => "one frontend, a process of its own".to_owned(),
                        (false, count) => format!("{count} frontends, processes of their own"),
                    },
                ),
                System::Stock(kind, block_envelopes_max) => (
                    kind.orderer(),
                    kind.nodes(),
                    block_envelopes_max,
                    kind.block_timeout_ms(),
                    kind.verification(),
                    "as Fabric does it",
                    "Broadcast at every node".to_owned(),
                ),
            };
        Conditions {
            orderer: orderer.to_owned(),
            nodes,
            envelope: words(&self.loads, |load| load.content.to_string()),
            block_envelopes_max,
            block_timeout_ms,
            verification: verification.to_owned(),
            durability: durability.to_owned(),
            instances_open_max: ours.map(|plan| plan.window),
            level: ours.and_then(|plan| plan.level).map(|level| level.0),
            channels: ours.map(|plan| plan.channels).filter(|channels| *channels > 1),
            frontends,
            receivers: words(&self.loads, |load| match (load.content, load.receivers) {
                (Content::Unsigned(_), _) => "blocks collected by the load generator".to_owned(),
                (_, 1) => "1 Deliver stream".to_owned(),
                (_, count) => format!("{count} Deliver streams"),
            }),
            pace: words(&self.loads, LoadPlan::describe_pace),
        }
    }
}

/// What is said of each load, once if it is the same of all.
fn words(loads: &[LoadPlan], say: impl Fn(&LoadPlan) -> String) -> String {
    let mut said: Vec<String> = loads.iter().map(say).collect();
    said.dedup();
    said.join(", then ")
}

const EVERYBODY: &str = "client signatures checked by the frontend and by every node";
const FRONTEND: &str = "client signatures checked by the frontend alone";
const NOBODY: &str = "no client signatures";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::catalogue::all;
    use super::*;

    #[test]
    fn every_row_has_a_name_of_its_own() {
        let names: Vec<_> = all().into_iter().flat_map(|scenario| scenario.figures).map(|figure| figure.name).collect();
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len(), "{names:?}");
    }

    #[test]
    fn every_target_of_a_scenario_has_its_row() {
        let rows: Vec<Row> = all().iter().flat_map(|scenario| scenario.rows(10)).collect();
        for (name, goal) in [
            ("signers-vs-one", Goal::AtMost(1.5)),
            ("hash-passes", Goal::AtMost(3.0)),
            ("far-bytes", Goal::AtLeast(141.0)),
            ("channels-100-memory", Goal::AtMost(400.0)),
        ] {
            assert_eq!(rows.iter().find(|row| row.name == name).unwrap().goal, Some(goal), "{name}");
        }
    }

    #[test]
    fn conditions_say_what_is_done() {
        let of = |name: &str| all().iter().find(|scenario| scenario.is_called(name)).unwrap().conditions();
        let system = of("system-nodes");
        assert_eq!((system.nodes, system.block_envelopes_max, system.verification.as_str()), (4, 100, EVERYBODY));
        assert_eq!(system.frontends, "frontends embedded in the nodes");
        assert_eq!(of("receivers").receivers, "1 Deliver stream, then 32 Deliver streams");
        assert_eq!(of("receivers").envelope, "signed by a client, 1024 B payload");
        assert_eq!((of("opaque-40").verification.as_str(), of("etcdraft-cost").nodes), (NOBODY, 3));
        assert!(of("all-rate").pace.contains("sent to all") && of("etcdraft-paced").pace.contains("sent once"));
        assert_eq!((of("paced-all").verification.as_str(), of("channels-100").channels), (EVERYBODY, Some(100)));
        assert!(of("latency-p99").pace.contains("1000"), "{}", of("latency-p99").pace);
    }

    #[test]
    fn rows_that_form_a_ratio_are_loaded_equally_long() {
        let of = |name: &str| all().iter().find(|scenario| scenario.is_called(name)).unwrap().rows(10);
        assert_eq!(of("system-nodes")[0].circumstances.seconds, of("etcdraft")[0].circumstances.seconds);
        assert_eq!(of("channels-1")[0].circumstances.seconds, of("channels-100")[0].circumstances.seconds);
        assert_eq!(of("idle")[0].circumstances.seconds, Some(10));
        assert_eq!(of("memory")[0].circumstances.seconds, None);
    }
}
