//! The synchronization phase as `docs/internals/leader-change.md` states it.
//!
//! Of the normal phase it models only what that needs.
//!
//! *What is said exists.* No message is in flight: whoever could hear something may act on it at once, late or never.
//! The adversary signs whatever it likes. Nobody leads: any SYNC that can be made may be shown to anyone.
//!
//! *One step* is all that is said about an instance in one regency, and the regencies come one after the other. That
//! loses nothing: who has entered a regency says nothing in an earlier one, and any two quorums share a correct
//! replica, so none can write a second batch in the same regency, or build on what a later one decides. (Where replicas
//! only crash the leader proposes one batch.)
//!
//! *Left out*: evidence by a stable checkpoint (a quorum has delivered what it covers, so that can be fetched, and no
//! other quorum votes on it); where replicas only crash, a slow leader that proposes in its old regency what a later
//! one opened.

use stateright::{Model, Property, Representative};

/// Most instances that are explored.
const INSTANCES_MAX: usize = 3;
const REGENCIES: usize = 3;

/// Batches are named by the regency that brought them up. Epochs are regencies, and instances are numbered from 1.
type Batch = usize;

/// A rule that a group may do without, to see what it is good for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule {
    /// STOPDATA: the proof of the last delivery comes with those of the instances that were open beside it.
    ProofsBeside,
    /// Selection: up to the base no certificate binds.
    BaseBeforeCertificates,
    /// SYNC: its parts are those of a quorum. Without it, one vote less is enough.
    QuorumOfParts,
    /// A lost disk: its replica is silent until it has delivered `H + 2 alpha`.
    Silence,
    /// A lost disk: nobody is a newcomer twice.
    NewcomerOnce,
}

#[derive(Clone, Debug)]
pub struct Group {
    /// What each replica weighs, and what a quorum does.
    pub weights: &'static [usize],
    pub quorum: usize,
    /// What the writers of a certificate weigh: a quorum, or where replicas only crash the leader alone.
    pub certificate: usize,
    pub fault: Fault,
    /// How many instances may be open at once: `alpha`.
    pub window: usize,
    pub instances: usize,
    pub without: &'static [Rule],
    pub promises: &'static [Promise],
}

/// What the one fault at a time is spent on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Messages are late, no more.
    None,
    /// This replica lies.
    Adversary(usize),
    /// Disks are lost, the next one when the last replica that lost its own speaks again.
    LostDisks,
}

/// What holds in every state.
pub type Promise = (&'static str, fn(&Group, &State) -> bool);

/// No instance has two decisions.
pub const AGREEMENT: Promise = ("agreement", |_, state| {
    state.decided.iter().all(|batches| batches.iter().filter(|is_decided| **is_decided).count() <= 1)
});

/// No instance is stuck: a correct replica has delivered it, or whatever SYNC comes next proves it or lets it be
/// proposed.
pub const PROGRESS: Promise = ("progress", |group, state| {
    let is_missing = |claim: &Claim| matches!(claim, Claim::Delivered | Claim::DeliveredUnlessCertified);
    (1..=group.instances).all(|instance| {
        state.replicas.iter().any(|replica| !replica.lies && replica.delivered >= instance)
            || !group.selections(state, instance).iter().any(is_missing)
    })
});

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct State {
    regency: usize,
    replicas: Vec<Replica>,
    /// The batch that a quorum wrote, by instance and epoch: a certificate that the adversary can show.
    written: [[Option<Batch>; REGENCIES]; INSTANCES_MAX + 1],
    /// Whether a quorum accepted, by instance and batch: a proof that anybody can show.
    decided: [[bool; REGENCIES]; INSTANCES_MAX + 1],
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Replica {
    weight: usize,
    lies: bool,
    /// Set if the replica's disk was lost: it votes again only once it has delivered this instance.
    silent_until: Option<usize>,
    /// The last instance delivered.
    delivered: usize,
    /// For each instance after that the highest epoch of which it holds a WRITE certificate.
    certificates: [Option<usize>; INSTANCES_MAX + 1],
}

/// What can happen, with the names that `docs/internals/leader-change.md` has for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// STOP, STOPDATA: the next regency begins.
    Stop,
    /// SYNC, PROPOSE, WRITE: a quorum writes a batch. ACCEPT: these replicas see the certificate before they leave the
    /// regency.
    Vote { instance: usize, batch: Batch, accepted_by: Vec<usize> },
    /// Decision: a replica sees the proof of its next instance.
    Deliver(usize),
    /// A lost disk.
    LoseDisk(usize),
}

/// What a STOPDATA says of one instance, the weakest first: selection goes by the strongest claim in the SYNC.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Claim {
    Nothing,
    /// As [`Claim::Delivered`], in a group without [`Rule::BaseBeforeCertificates`].
    DeliveredUnlessCertified,
    Certificate {
        epoch: usize,
        batch: Batch,
    },
    /// The instance is not above the base, but the STOPDATA has no proof of it.
    Delivered,
    Proof,
}

impl Group {
    fn has(&self, rule: Rule) -> bool {
        !self.without.contains(&rule)
    }

    /// STOPDATA: the first of the instances whose proofs are shown when `last` is the last delivery.
    fn first_proven(&self, last: usize) -> usize {
        if self.has(Rule::ProofsBeside) { (last + 1).saturating_sub(self.window).max(1) } else { last }
    }

    /// STOPDATA: what the evidence of the last delivery says of an instance up to there.
    fn evidence(&self, last: usize, instance: usize) -> Claim {
        match instance >= self.first_proven(last) {
            true => Claim::Proof,
            false if self.has(Rule::BaseBeforeCertificates) => Claim::Delivered,
            false => Claim::DeliveredUnlessCertified,
        }
    }

    /// STOPDATA: all that a replica can say of an instance. Only the adversary has a choice.
    fn claims(&self, state: &State, replica: &Replica, instance: usize) -> Vec<Claim> {
        let certificate = |epoch: usize| Some(Claim::Certificate { epoch, batch: state.written[instance][epoch]? });
        if replica.lies {
            let is_provable = |last: &usize| (self.first_proven(*last)..=*last).all(|one| state.is_decided(one));
            let lasts = (instance..=self.instances).filter(is_provable);
            let evidence = lasts.map(|last| self.evidence(last, instance));
            return evidence.chain((0..REGENCIES).filter_map(certificate)).chain([Claim::Nothing]).collect();
        }
        if instance <= replica.delivered {
            return vec![self.evidence(replica.delivered, instance)];
        }
        vec![replica.certificates[instance].and_then(certificate).unwrap_or(Claim::Nothing)]
    }

    /// Selection: all that can come out for an instance, depending on whose STOPDATA make the SYNC. A claim is the
    /// strongest of some SYNC if enough replicas can say nothing stronger.
    fn selections(&self, state: &State, instance: usize) -> Vec<Claim> {
        let speaking = state.replicas.iter().filter(|replica| replica.silent_until.is_none());
        let said: Vec<_> = speaking.map(|replica| (replica.weight, self.claims(state, replica, instance))).collect();
        let yields_to = |claim: &Claim| -> usize {
            said.iter().filter(|(_, claims)| claims.iter().any(|other| other <= claim)).map(|(weight, _)| weight).sum()
        };
        let parts = self.quorum - usize::from(!self.has(Rule::QuorumOfParts));
        said.iter().flat_map(|(_, claims)| claims).copied().filter(|claim| yields_to(claim) >= parts).collect()
    }

    /// PROPOSE: what may be written for an instance in this regency. Unbound, it is any batch, whether known or new.
    fn proposals(&self, state: &State, instance: usize) -> Vec<Batch> {
        let selections = if state.regency == 0 { vec![Claim::Nothing] } else { self.selections(state, instance) };
        let is_known = |batch: &Batch| *batch == state.regency || state.written[instance].contains(&Some(*batch));
        let allows = |selected: &Claim, proposed: &Batch| match selected {
            Claim::Nothing => true,
            Claim::Certificate { batch, .. } => batch == proposed,
            _ => false,
        };
        let is_allowed = |batch: &Batch| selections.iter().any(|selected| allows(selected, batch));
        (0..=state.regency).filter(is_known).filter(is_allowed).collect()
    }

    /// WRITE, ACCEPT: how the vote on an instance can go in this regency. Only those vote for whom it is open.
    fn votes(&self, state: &State, instance: usize) -> Vec<Step> {
        let is_open = |replica: &Replica| replica.delivered < instance && instance <= replica.delivered + self.window;
        let may_vote = |replica: &Replica| !replica.lies && replica.silent_until.is_none() && is_open(replica);
        let voters: Vec<usize> = (0..self.weights.len()).filter(|at| may_vote(&state.replicas[*at])).collect();
        if state.written[instance][state.regency].is_some() || state.weight(&voters) < self.certificate {
            return Vec::new();
        }
        let mut steps = Vec::new();
        for batch in self.proposals(state, instance) {
            for chosen in 0..1 << voters.len() {
                let accepted_by = (0..voters.len()).filter(|at| chosen >> at & 1 == 1).map(|at| voters[at]).collect();
                steps.push(Step::Vote { instance, batch, accepted_by });
            }
        }
        steps
    }

    /// A lost disk: what its replica must deliver before it speaks. It hears so many others that the rest with it are
    /// no quorum (a quorum of answers is enough for that), and one of them reports `H` or more, whoever they are.
    fn silence(&self, state: &State, lost: usize) -> usize {
        let delivered = |at: usize| state.replicas[at].delivered;
        let others = || (0..self.weights.len()).filter(|at| *at != lost);
        if !self.has(Rule::Silence) || !self.has(Rule::NewcomerOnce) && others().all(|at| delivered(at) == 0) {
            return 0;
        }
        let with_it = |last| others().filter(|at| delivered(*at) >= last).chain([lost]).collect::<Vec<_>>();
        let is_heard = |last: &usize| state.weight(&with_it(*last)) >= self.quorum;
        (1..=self.instances).take_while(is_heard).count() + 2 * self.window
    }
}

impl State {
    fn is_decided(&self, instance: usize) -> bool {
        self.decided[instance].contains(&true)
    }

    /// The total weight of these voters and the adversary.
    fn weight(&self, voters: &[usize]) -> usize {
        let counts = |at: &usize| self.replicas[*at].lies || voters.contains(at);
        (0..self.replicas.len()).filter(counts).map(|at| self.replicas[at].weight).sum()
    }
}

impl Model for Group {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let replica = |(at, weight): (usize, &usize)| Replica {
            weight: *weight,
            lies: self.fault == Fault::Adversary(at),
            silent_until: None,
            delivered: 0,
            certificates: Default::default(),
        };
        let replicas = self.weights.iter().enumerate().map(replica).collect();
        vec![State { regency: 0, replicas, written: Default::default(), decided: Default::default() }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let correct = || (0..self.weights.len()).filter(|at| !state.replicas[*at].lies);
        let next = |at: usize| state.replicas[at].delivered + 1;
        steps.extend((1..=self.instances).flat_map(|instance| self.votes(state, instance)));
        steps.extend(
            correct().filter(|at| next(*at) <= self.instances && state.is_decided(next(*at))).map(Step::Deliver),
        );
        if self.fault == Fault::LostDisks && correct().all(|at| state.replicas[at].silent_until.is_none()) {
            steps.extend(correct().map(Step::LoseDisk));
        }
        if state.regency + 1 < REGENCIES {
            steps.push(Step::Stop);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::Stop => {
                next.regency += 1;
                for replica in &mut next.replicas {
                    replica.silent_until = replica.silent_until.filter(|until| replica.delivered < *until);
                }
            }
            Step::Vote { instance, batch, accepted_by } => {
                next.written[instance][state.regency] = Some(batch);
                next.decided[instance][batch] |= state.weight(&accepted_by) >= self.quorum;
                for at in accepted_by {
                    next.replicas[at].certificates[instance] = Some(state.regency);
                }
            }
            Step::Deliver(at) => {
                let replica = &mut next.replicas[at];
                replica.delivered += 1;
                replica.certificates[replica.delivered] = None;
            }
            Step::LoseDisk(at) => {
                let replica = &mut next.replicas[at];
                replica.silent_until = Some(self.silence(state, at));
                replica.delivered = 0;
                replica.certificates = Default::default();
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        self.promises.iter().map(|(name, holds)| Property::always(name, *holds)).collect()
    }
}

/// Replicas that weigh the same are interchangeable.
impl Representative for State {
    fn representative(&self) -> Self {
        let mut state = self.clone();
        state.replicas.sort_unstable();
        state
    }
}
