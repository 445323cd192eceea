//! The simulated world, which advances one event at a time.

mod clients;
pub(crate) mod faults;
pub(crate) mod node;
mod settling;
mod traffic;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fastrand::Rng;
use mod_smart::{Digest, Event, InstanceId, Regency, ReplicaId, RequestId, Time, Voters};

use crate::channel::genesis;
use crate::checkers::{self, Checker, Health, Observation, Scene, Violation};
use crate::clients::adversary::AdversaryClient;
use crate::clients::frontend::Frontend;
use crate::counts::{Counts, Timeline};
use crate::faults::{Nemesis, Upgrade};
use crate::network::Network;
use crate::node::Node;
use crate::outcome::Outcome;
use crate::plan::{Options, Plan};
use crate::queue::{Happening, Life, Place, Queue, SharedBlock};
use crate::trace::Trace;

pub(crate) struct World {
    pub plan: Plan,
    pub now: Time,
    pub queue: Queue,
    pub network: Network,
    pub nodes: Vec<Node>,
    pub health: Vec<Health>,
    pub frontends: Vec<Frontend>,
    pub adversary_client: Option<AdversaryClient>,
    pub nemesis: Nemesis,
    pub upgrade: Option<Upgrade>,
    pub coalition: Voters,
    pub phase: Phase,
    /// The blocks that correct replicas have cut, for nodes that lack them.
    pub chain: BTreeMap<u64, SharedBlock>,
    /// The application before anything was ordered.
    pub beginning: blockcutter::Ordering,
    /// The first block of the channel.
    pub genesis: Bytes,
    /// The configurations that correct replicas put in force, by their sequence.
    pub configurations: Vec<Arc<ChannelConfig>>,
    /// Whether the configuration of a sequence permits a body. The same everywhere, so it is found out once.
    pub verdicts: BTreeMap<(Digest, u64), bool>,
    pub random: Rng,
    pub counts: Counts,
    pub trace: Trace,
    checkers: Vec<Box<dyn Checker>>,
    timeline: Option<Timeline>,
    /// Requests of correct clients that no correct replica has executed, with the checksums of their bodies.
    pub outstanding: BTreeMap<RequestId, u64>,
    /// The decision and the height that all must reach.
    pub goal: Option<(InstanceId, u64)>,
    /// Frames in flight, and their bytes.
    pub load: (usize, usize),
    pub violation: Option<Violation>,
}

/// The phases of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Faults are injected.
    Safety,
    /// Since this time no faults are injected; adversaries continue.
    Liveness(Time),
    /// The goal is reached.
    Settled,
}

impl World {
    /// The world of a seed.
    pub fn new(options: &Options) -> anyhow::Result<Self> {
        let mut random = Rng::with_seed(options.seed ^ 0x00b1_7e5a_dd1e_5eed);
        let plan = Plan::of(options, &mut random)?;
        let mut world = Self::of(plan, random, options.lines)?;
        world.plan_upgrade(options.seed)?;
        Ok(world)
    }

    /// The world of a plan. All further randomness comes from `random`.
    pub fn of(plan: Plan, mut random: Rng, lines: usize) -> anyhow::Result<Self> {
        let fork = |random: &mut Rng| Rng::with_seed(random.u64(..));
        let n = plan.view.n();
        // The last place is the lying client's.
        let places = n + plan.frontends + 1;
        let network = Network::new(places, plan.delays, plan.distances, fork(&mut random));
        let coalition = plan.liars.iter().map(|(id, _)| *id).collect::<Voters>();
        let mut nodes = Vec::new();
        for me in plan.view.replicas() {
            let make = plan.liars.iter().find(|(id, _)| *id == me).map(|(_, make)| *make);
            nodes.push(Node::new(me, make.map(|make| make(random.u64(..)))));
        }
        let beginning = genesis::opened(&plan.view, plan.writers)?;
        let first_block = genesis::first_block(plan.writers)?;
        let configurations: Vec<_> = beginning.configurations().into_values().collect();
        let config = configurations.first().context("a channel has a configuration")?;
        let checkers = checkers::all(Arc::clone(config), fork(&mut random));
        let genesis = beginning.tip(&genesis::channel()).context("the channel is open")?.header_hash;
        let beginning_at = Time(1_000_000);
        let frontend = |at| {
            let session = plan.clocks.session(n + at, beginning_at);
            Frontend::new(at, plan.view.clone(), genesis, session, plan.frontend_window)
        };
        let health = |me| if coalition.contains(me) { Health::Liar } else { Health::Correct };
        let mut world = Self {
            health: plan.view.replicas().map(health).collect(),
            frontends: (0..plan.frontends).map(frontend).collect(),
            adversary_client: (random.u8(..4) == 0 && plan.may_client_lie || plan.liar_names > 1)
                .then(|| AdversaryClient::new(plan.liar_names, fork(&mut random))),
            nemesis: Nemesis::new(fork(&mut random)),
            timeline: plan.interval.map(Timeline::new),
            plan,
            now: beginning_at,
            queue: Queue::default(),
            network,
            nodes,
            coalition,
            phase: Phase::Safety,
            chain: BTreeMap::new(),
            random,
            counts: Counts::default(),
            trace: if lines > 0 { Trace::written(lines) } else { Trace::hashed() },
            checkers,
            verdicts: BTreeMap::new(),
            configurations,
            beginning,
            genesis: first_block,
            outstanding: BTreeMap::new(),
            goal: None,
            upgrade: None,
            load: (0, 0),
            violation: None,
        };
        world.begin();
        Ok(world)
    }

    fn begin(&mut self) {
        let plan = &self.plan;
        let adversaries: Vec<String> =
            plan.liars.iter().map(|(id, make)| format!("{id}: {}", make(0).name())).collect();
        self.trace.say(self.now, || {
            format!(
                "{} replicas, {:?} faults, f = {}, quorum {}, first leader {}, alpha {}, adversaries [{}], checkpoint every {}, \
                 timeout {:?}",
                plan.view.n(),
                plan.view.fault_model(),
                plan.view.f(),
                plan.view.quorum_weight().0,
                plan.view.leader(Regency(0)),
                plan.limits.instances_open_max,
                adversaries.join(", "),
                plan.limits.checkpoint_interval,
                plan.limits.request_timeout
            )
        });
        self.counts.adversaries(adversaries.len() as u64);
        self.counts.world(plan);
        for place in 0..self.nodes.len() {
            let wait = Duration::from_micros(self.random.u64(..STARTS_WITHIN_US));
            self.queue.after(self.now, wait, Happening::Start(place));
        }
        for frontend in 0..self.frontends.len() {
            self.queue.after(self.now, Duration::from_millis(60), Happening::Submit(frontend));
            self.queue.after(self.now, Duration::from_millis(50), Happening::FrontendWake(frontend));
        }
        if let Some(every) = self.plan.update_every {
            self.queue.after(self.now, every, Happening::Administer);
        }
        if let Some(every) = self.plan.hand_over_every {
            self.queue.after(self.now, every, Happening::HandOver);
        }
        if self.adversary_client.is_some() {
            self.counts.fault("lying client");
            self.queue.after(self.now, Duration::from_millis(500), Happening::ClientLies);
        }
        self.queue.after(self.now, Duration::from_millis(600), Happening::Fault);
        if self.plan.loses_young {
            self.queue.after(self.now, Duration::from_millis(25), Happening::YoungLoss(None));
        }
    }

    /// Runs until both phases have passed or a property is violated. A panic is a violation.
    pub fn run(&mut self) {
        if let Some(text) = panic_of(|| self.live()) {
            self.fail("no panic", text);
        }
    }

    fn live(&mut self) {
        let end_of_safety = self.now.after(self.plan.safety);
        let (mut second, mut happened) = (self.now, 0_u64);
        while self.violation.is_none() && self.phase != Phase::Settled {
            let Some((at, happening)) = self.queue.pop() else { return };
            if self.phase == Phase::Safety && at >= end_of_safety {
                self.end_faults(end_of_safety);
            }
            self.now = self.now.max(at);
            if self.now >= second.after(Duration::from_secs(1)) {
                (second, happened) = (self.now, 0);
            }
            happened += 1;
            if happened > HAPPENINGS_PER_SECOND_MAX {
                return self.fail("bounds", format!("{happened} things happened in less than a second"));
            }
            self.happen(happening);
        }
    }

    fn happen(&mut self, happening: Happening) {
        match happening {
            Happening::Frame { from, to, frame } => self.arrive(from, to, frame),
            Happening::Reconnected(a, b) => {
                for (here, there) in [(a, b), (b, a)] {
                    let peer = ReplicaId(there as u16);
                    if self.nodes[here].is_up() && self.nodes[there].is_up() {
                        self.receive(here, Event::Connected(peer));
                    }
                }
            }
            Happening::Start(place) => self.start(place),
            Happening::Resume(place) => self.resume(place),
            Happening::Wake(place, life) => self.wake(place, life),
            Happening::Tick(place, life) => self.tick(place, life),
            Happening::Synced(place, life) => self.synced(place, life),
            Happening::Executed(place, life) => self.executed(place, life),
            Happening::Saved(place, life, saving) => self.saved(place, life, *saving),
            Happening::Installing(place, life, installing) => self.install(place, life, *installing),
            Happening::CutTimer(place, life) => self.cut_timer(place, life),
            Happening::Leaving(place, life, outgoing) => {
                if self.is_alive(place, life) {
                    self.leave(place, outgoing);
                }
            }
            Happening::Submit(frontend) => self.submit(frontend),
            Happening::FrontendWake(frontend) => self.frontend_wake(frontend),
            Happening::Administer => self.administer(),
            Happening::HandOver => self.hand_over(),
            Happening::Upgrade => self.upgrade_next(),
            Happening::ClientLies => self.client_lies(),
            Happening::Fault => self.strike(),
            Happening::YoungLoss(victim) => self.lose_young(victim),
            Happening::Relief(relief) => self.relieve(relief),
            Happening::Settled => self.look_whether_settled(),
        }
    }

    /// Whether this incarnation of the process is running and not paused. A paused one catches up on missed events when
    /// it resumes.
    pub fn is_alive(&self, place: Place, life: Life) -> bool {
        self.nodes[place].life == life && self.nodes[place].is_up()
    }

    pub fn scene(&self) -> Scene<'_> {
        let (view, window) = (&self.plan.view, self.plan.limits.instances_open_max);
        Scene { view, window, now: self.now, health: &self.health }
    }

    /// Shows something to the checkers.
    pub fn observe(&mut self, seen: &Observation<'_>) {
        if self.violation.is_some() {
            return;
        }
        if let Some(timeline) = &mut self.timeline {
            timeline.observe(self.now, seen);
        }
        let (view, window) = (&self.plan.view, self.plan.limits.instances_open_max);
        let scene = Scene { view, window, now: self.now, health: &self.health };
        if let Some(violation) = checkers::observe(&mut self.checkers, &scene, seen) {
            self.fail(violation.property, violation.what);
        }
    }

    /// Shows the checkers how full the world is.
    pub fn observe_load(&mut self) {
        self.counts.queue_max = self.counts.queue_max.max(self.queue.len());
        self.observe(&Observation::Load(self.load.0, self.load.1));
    }

    pub fn fail(&mut self, property: &'static str, what: String) {
        if self.violation.is_none() {
            self.trace.say(self.now, || format!("VIOLATION of {property}: {what}"));
            self.violation = Some(Violation { property, what });
        }
    }

    pub fn into_outcome(mut self) -> Outcome {
        self.counts.time = self.now.0;
        self.counts.events = self.trace.events();
        (self.counts.messages_lost, self.counts.messages_repeated) = (self.network.lost, self.network.repeated);
        let (violation, hash) = (self.violation, self.trace.hash());
        let story = self.trace.into_lines().collect();
        Outcome { counts: self.counts, violation, hash, story, timeline: self.timeline }
    }

    /// Whether the node is no adversary. It may have lost its disk.
    pub fn is_honest(&self, place: Place) -> bool {
        self.health[place] != Health::Liar
    }
}

/// Runs `work`, and returns the text of its panic, if it has one.
pub(crate) fn panic_of(work: impl FnOnce()) -> Option<String> {
    let panic = catch_unwind(AssertUnwindSafe(work)).err()?;
    let text = panic.downcast_ref::<String>().cloned();
    Some(text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default())
}

/// Ten replicas under load, adversaries among them, reach a tenth of this.
const HAPPENINGS_PER_SECOND_MAX: u64 = 1_000_000;

/// Nodes of a new group start within so many microseconds.
const STARTS_WITHIN_US: u64 = 20_000;
