//! The statistics of a run.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::time::Duration;

use mod_smart::limits::CLIENTS_MAX;
use mod_smart::replica::StopReason;
use mod_smart::{Client, Decision, FaultModel, InstanceId, Message, Regency, ReplicaId, Time};

use super::checkers::Observation;
use super::plan::{Plan, is_weighted};

/// Figures of one run, or of many added up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Instances delivered by a correct replica.
    pub decisions: u64,
    /// The highest regency that a correct replica entered, which is the number of replaced leaders.
    pub regency_changes: u64,
    /// Runs with at least one change of regency.
    pub runs_with_regency_change: u64,
    /// Requests that were submitted.
    pub requests: u64,
    /// Requests that were acknowledged.
    pub acknowledged: u64,
    /// Requests that found no capacity at a frontend.
    pub refused: u64,
    /// Envelopes in requests.
    pub envelopes: u64,
    /// Blocks certified, over all frontends.
    pub certified: u64,
    /// Blocks signed before their decision, over all replicas.
    pub foretold: u64,
    /// Times that a replica rolled back tentative executions.
    pub retractions: u64,
    /// Checkpoints saved, over all replicas.
    pub checkpoints: u64,
    /// Completed state transfers.
    pub transfers: u64,
    /// Replicas that found votes of their own missing from their journals.
    pub forgetful: u64,
    /// Chunks served for state transfers.
    pub chunks: u64,
    /// Replicas that vote again after the loss of their disk.
    pub readmitted: u64,
    /// Processes that started again.
    pub restarts: u64,
    /// Restarts of a leader whose journal lacked a proposal that it had sent.
    pub proposals_lost: u64,
    /// Journals that ended in a torn write.
    pub torn: u64,
    /// Disks that lost what they had reported to be synced.
    pub syncs_lost: u64,
    /// Messages that failed decoding or verification.
    pub rejected: u64,
    /// Misbehaviour that replicas reported.
    pub reports: u64,
    /// Messages that the network lost.
    pub messages_lost: u64,
    /// Messages that the network repeated.
    pub messages_repeated: u64,
    /// Faults by kind; adversaries count once each.
    pub faults: BTreeMap<&'static str, u64>,
    /// What adversaries tried to smuggle into the chain, by kind.
    pub tricks: BTreeMap<&'static str, u64>,
    /// Configurations that came into force.
    pub configurations: u64,
    /// Sessions of honest frontends that ended because the group had too many clients.
    pub forgotten: u64,
    /// Hand-overs that a leader asked for.
    pub hand_overs: u64,
    /// Worlds by their special features.
    pub worlds: BTreeMap<&'static str, u64>,
    /// What happened in worlds of a replicated service, by kind. Empty for other worlds.
    pub service: BTreeMap<&'static str, u64>,
    /// Virtual time in nanoseconds.
    pub time: u64,
    /// The part of that time from the end of the faults until the group had settled.
    pub settling: u64,
    /// The longest settling time of a run.
    pub settling_max: u64,
    /// The greatest length of the event queue.
    pub queue_max: usize,
    /// Events that went into the trace's hash.
    pub events: u64,
    last: InstanceId,
    regency: Regency,
}

impl Counts {
    pub(crate) fn on_delivered(&mut self, decision: &Decision) {
        if decision.instance > self.last {
            self.last = decision.instance;
            self.decisions += 1;
        }
    }

    pub(crate) fn on_regency(&mut self, regency: Regency) {
        if regency > self.regency {
            self.regency_changes += regency.0 - self.regency.0;
            self.regency = regency;
            self.runs_with_regency_change = 1;
        }
    }

    pub(crate) fn fault(&mut self, kind: &'static str) {
        *self.faults.entry(kind).or_default() += 1;
    }

    pub(crate) fn adversaries(&mut self, count: u64) {
        if count > 0 {
            *self.faults.entry("liar").or_default() += count;
        }
    }

    /// Counts the special features of a world.
    pub(crate) fn world(&mut self, plan: &Plan) {
        let Plan { view, limits, .. } = plan;
        let is_special = [
            ("crash-only", view.fault_model() == FaultModel::Crash),
            ("weighted", is_weighted(view)),
            (WIDE, limits.instances_open_max > 1),
            ("tentative", limits.tentative),
            ("doors that differ", plan.access.differ()),
            ("lying client of many names", plan.liar_names > 1),
            ("more clients than are remembered", plan.liar_names > CLIENTS_MAX),
            ("disks lost from the beginning", plan.loses_young),
            ("order of leaders", view.replicas().any(|one| view.leader(Regency(one.0.into())) != one)),
        ];
        for (what, _) in is_special.into_iter().filter(|(_, is_so)| *is_so) {
            self.feature(what);
        }
    }

    /// Once in a world.
    pub(crate) fn feature(&mut self, what: &'static str) {
        *self.worlds.entry(what).or_default() += 1;
    }

    pub(crate) fn note(&mut self, what: &'static str) {
        *self.service.entry(what).or_default() += 1;
    }

    pub(crate) fn trick(&mut self, kind: &'static str) {
        *self.tricks.entry(kind).or_default() += 1;
    }

    /// The number of faults of all kinds.
    #[must_use]
    pub fn faults_total(&self) -> u64 {
        self.faults.values().sum()
    }
}

impl AddAssign<&Self> for Counts {
    fn add_assign(&mut self, other: &Self) {
        self.decisions += other.decisions;
        self.regency_changes += other.regency_changes;
        self.runs_with_regency_change += other.runs_with_regency_change;
        self.requests += other.requests;
        self.acknowledged += other.acknowledged;
        self.refused += other.refused;
        self.envelopes += other.envelopes;
        self.certified += other.certified;
        self.checkpoints += other.checkpoints;
        self.transfers += other.transfers;
        self.forgetful += other.forgetful;
        self.chunks += other.chunks;
        self.foretold += other.foretold;
        self.retractions += other.retractions;
        self.readmitted += other.readmitted;
        self.restarts += other.restarts;
        self.proposals_lost += other.proposals_lost;
        self.torn += other.torn;
        self.syncs_lost += other.syncs_lost;
        self.rejected += other.rejected;
        self.reports += other.reports;
        self.messages_lost += other.messages_lost;
        self.messages_repeated += other.messages_repeated;
        for (kind, count) in &other.tricks {
            *self.tricks.entry(kind).or_default() += count;
        }
        self.configurations += other.configurations;
        self.forgotten += other.forgotten;
        self.hand_overs += other.hand_overs;
        for (kind, count) in &other.worlds {
            *self.worlds.entry(kind).or_default() += count;
        }
        for (kind, count) in &other.faults {
            *self.faults.entry(kind).or_default() += count;
        }
        for (kind, count) in &other.service {
            *self.service.entry(kind).or_default() += count;
        }
        self.time += other.time;
        self.settling += other.settling;
        self.settling_max = self.settling_max.max(other.settling_max);
        self.queue_max = self.queue_max.max(other.queue_max);
        self.events += other.events;
    }
}

/// The label of worlds in which several instances are open at once.
pub(crate) const WIDE: &str = "window above 1";

/// Deliveries and requests for another leader over time.
#[derive(Clone, Debug)]
pub struct Timeline {
    interval: Duration,
    /// For each interval, the clients' requests that a correct replica first delivered in it.
    delivered: Vec<u64>,
    last: InstanceId,
    /// The reason that each replica reports for its last STOP.
    reasons: BTreeMap<ReplicaId, StopReason>,
    /// The time and reason of each replica's STOP for each regency.
    asked: BTreeMap<(Regency, ReplicaId), (Time, StopReason)>,
    /// When a correct replica first entered each regency.
    entered: BTreeMap<Regency, Time>,
}

impl Timeline {
    pub(crate) const fn new(interval: Duration) -> Self {
        Self {
            interval,
            delivered: Vec::new(),
            last: InstanceId(0),
            reasons: BTreeMap::new(),
            asked: BTreeMap::new(),
            entered: BTreeMap::new(),
        }
    }

    pub(crate) fn observe(&mut self, now: Time, seen: &Observation<'_>) {
        match seen {
            Observation::Delivered(_, decision) if decision.instance > self.last => {
                self.last = decision.instance;
                let at = (u128::from(now.0) / self.interval.as_nanos()) as usize;
                if self.delivered.len() <= at {
                    self.delivered.resize(at + 1, 0);
                }
                let is_clients = |client| matches!(client, Client::Frontend(_));
                let requests = decision.requests.iter().filter(|request| is_clients(request.value().id.client));
                self.delivered[at] += requests.count() as u64;
            }
            Observation::Stepped(id, replica) => {
                if let Some(reason) = replica.last_stop_reason() {
                    self.reasons.insert(*id, reason);
                }
                self.entered.entry(replica.regency()).or_insert(now);
            }
            Observation::Sent(id, Message::Stop(regency)) => {
                if let Some(reason) = self.reasons.get(id) {
                    self.asked.entry((*regency, *id)).or_insert((now, *reason));
                }
            }
            _ => {}
        }
    }

    /// Requests delivered per second between two times, rounded to whole intervals.
    #[must_use]
    pub fn rate(&self, from: Duration, to: Duration) -> f64 {
        let at = |time: Duration| (time.as_nanos() / self.interval.as_nanos()) as usize;
        let (from, to) = (at(from), at(to));
        let delivered: u64 = self.delivered.iter().skip(from).take(to.saturating_sub(from)).sum();
        delivered as f64 / (self.interval.as_secs_f64() * to.saturating_sub(from).max(1) as f64)
    }

    /// When a correct replica first entered this regency.
    #[must_use]
    pub fn entered(&self, regency: Regency) -> Option<Duration> {
        self.entered.get(&regency).map(|at| Duration::from_nanos(at.0))
    }

    /// The correct replicas' requests for another regency, each with its time and reason.
    pub fn asked(&self) -> impl Iterator<Item = (Regency, ReplicaId, Duration, StopReason)> {
        self.asked.iter().map(|((regency, id), (at, reason))| (*regency, *id, Duration::from_nanos(at.0), *reason))
    }
}
