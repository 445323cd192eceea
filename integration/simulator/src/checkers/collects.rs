//! A new regency preserves every decision, whichever STOPDATA it starts from.
//!
//! Its leader waits for only some of them, and timing or an adversary determines which. So the selection is run on
//! every possible set, and compared with every decision of an earlier epoch that can be proven at any time.

use std::collections::BTreeMap;

use fastrand::Rng;
use mod_smart::synchronization::SignedStopData;
use mod_smart::{Digest, InstanceId, Message, Regency, ReplicaId, View, selection};

use super::checker::{Checker, Observation, Scene};
use super::provable::Provable;
use super::sets::{ReplicaStatement, each_set};
use crate::keys::Keys;

pub(super) struct Collects {
    provable: Provable,
    /// Every STOPDATA of each regency. A replica may have sent several, and any of them may arrive.
    signed: BTreeMap<Regency, Vec<SignedStopData>>,
    random: Rng,
}

impl ReplicaStatement for SignedStopData {
    fn speaker(&self) -> usize {
        self.sender.index()
    }
}

impl Collects {
    pub fn new(random: Rng) -> Self {
        Self { provable: Provable::default(), signed: BTreeMap::new(), random }
    }

    /// Remembers a STOPDATA that is new and that a leader would take.
    fn receive(&mut self, scene: &Scene<'_>, collect: &SignedStopData) -> Result<(), String> {
        let known = self.signed.entry(collect.data.regency).or_default();
        let of_sender = || known.iter().filter(|other| other.sender == collect.sender);
        let is_known = of_sender().any(|other| other.data == collect.data);
        let is_taken = || collect.data.is_grounded(scene.window) && collect.verify(scene.view, &Keys).is_ok();
        if is_known || of_sender().count() >= STATEMENTS_MAX || !is_taken() {
            return Ok(());
        }
        known.push(collect.clone());
        self.closes_nothing_open(collect)
    }

    /// What lies below a delivery may not be proposed any more, so somebody must have it to give away.
    fn closes_nothing_open(&self, collect: &SignedStopData) -> Result<(), String> {
        let last = selection::base(std::slice::from_ref(collect)).0;
        let below = last.saturating_sub(mod_smart::limits::INSTANCES_OPEN_MAX as u64).max(1)..last;
        match below.map(InstanceId).find(|instance| self.provable.of(*instance).is_empty()) {
            Some(open) => Err(format!(
                "with the STOPDATA of replica {} for regency {} nobody may propose for instance {open}, which is not decided",
                collect.sender, collect.data.regency
            )),
            None => Ok(()),
        }
    }

    /// Looks at every set of the STOPDATA of each regency.
    fn judge_all(&mut self, view: &View) -> Result<(), String> {
        let size = view.n() - view.f();
        for (regency, collects) in &mut self.signed {
            let doubtful = doubtful(&self.provable, *regency, collects, size);
            if !doubtful.is_empty() {
                let mut look = |set: &[SignedStopData]| judge(*regency, set, &doubtful);
                each_set(collects, size, SETS_MAX, &mut self.random, &mut look)?;
            }
        }
        Ok(())
    }
}

/// What was decided before this regency and is not out of the question in every set: some STOPDATA makes a claim about
/// it, or a set may know of nothing that late.
fn doubtful(
    provable: &Provable,
    regency: Regency,
    collects: &[SignedStopData],
    size: usize,
) -> Vec<(InstanceId, Digest)> {
    let mut bases: Vec<InstanceId> = collects.chunks(1).map(selection::base).collect();
    bases.sort_unstable();
    let (Some(lowest), Some(lowest_base)) = (bases.first(), bases.get(size - 1)) else { return Vec::new() };
    let is_claimed = |instance| {
        let mut claims = collects.iter().flat_map(|collect| &collect.data.claims);
        claims.any(|claim| claim.instance() == instance)
    };
    let before = provable.after(*lowest).filter(|(_, (_, epoch))| *epoch < regency.into());
    let doubtful = before.filter(|(instance, _)| instance > lowest_base || is_claimed(*instance));
    doubtful.map(|(instance, (digest, _))| (instance, digest)).collect()
}

/// Does this set leave every one of these instances as it was decided?
fn judge(regency: Regency, set: &[SignedStopData], decided: &[(InstanceId, Digest)]) -> Result<(), String> {
    let base = selection::base(set);
    for (instance, digest) in decided {
        let bound = selection::binding(*instance, set).digest();
        let what = match bound {
            Some(bound) if bound != *digest => format!("is bound to {bound}"),
            None if *instance > base => "is free".to_owned(),
            _ => continue,
        };
        let mut senders: Vec<ReplicaId> = set.iter().map(|collect| collect.sender).collect();
        senders.sort_unstable();
        let senders: Vec<String> = senders.iter().map(ToString::to_string).collect();
        return Err(format!(
            "with the STOPDATA of replicas {} for regency {regency} instance {instance} {what}, and {digest} is decided",
            senders.join(", ")
        ));
    }
    Ok(())
}

impl Checker for Collects {
    fn name(&self) -> &'static str {
        "collects"
    }

    fn observe(&mut self, scene: &Scene<'_>, seen: &Observation<'_>) -> Result<(), String> {
        self.provable.observe(scene, seen);
        match seen {
            Observation::Sent(_, Message::StopData(collect)) => self.receive(scene, collect),
            Observation::Shown(collect) => self.receive(scene, collect),
            Observation::Ended(_) => self.judge_all(scene.view),
            _ => Ok(()),
        }
    }
}

/// More sets than ten replicas have that each say one thing. Of more, so many are looked at.
const SETS_MAX: u64 = 200;

/// STOPDATA that are kept per replica and regency: adversaries can send any number.
const STATEMENTS_MAX: usize = 8;
