//! Worlds of a replicated map, whose clients' histories must be linearizable.
//!
//! Nodes run the real core, journal and checkpoint store, and the real server and supervisor of `service-protocol`.
//! Clients run its client. What `replicated-service` does with tasks is done here in virtual time: `replica` stands
//! for the host, `node` for the sessions and the service's thread, and `supervisor` for the data folder. `faults` and
//! `changes` of the members end after a while, `adversaries` do not, and then all clients and members must go on.

mod adversaries;
mod averages;
mod changes;
mod checks;
mod clients;
mod faults;
mod happening;
mod isolator;
mod linearizability;
mod map;
mod node;
mod plan;
mod recovery;
mod replica;
pub mod scripts;
mod state;
mod supervisor;

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use mod_smart::Time;
use service_protocol::membership::Membership;

pub(crate) use self::averages::check_averages;
use self::happening::{Frame, Happening, Run};
use self::plan::{CLIENTS, NODES_MAX, Plan};
use self::state::checks::Checks;
use self::state::node::Node;
use self::state::replica::Hosted;
use self::state::user::User;
use crate::checkers::Violation;
use crate::counts::Counts;
use crate::keys::checksum;
use crate::network::Network;
use crate::outcome::Outcome;
use crate::plan::Options;
use crate::queue::{Place, Queue};
use crate::trace::Trace;
use crate::world::panic_of;

struct World {
    plan: Plan,
    now: Time,
    queue: Queue<Happening>,
    network: Network,
    random: Rng,
    /// By their places, which are also their ids as members.
    nodes: Vec<Node>,
    /// The replicas that run, on all nodes.
    replicas: BTreeMap<Run, Hosted>,
    /// Their places follow [`NODES_MAX`]. The first is the administrator.
    users: Vec<User>,
    /// All that a node has reached by execution, by their numbers.
    memberships: Vec<Membership>,
    /// The one that the administrator wants, until it has the result or gives up.
    proposed: Option<Membership>,
    /// Since when no fault is injected.
    calm_since: Option<Time>,
    is_settled: bool,
    /// The last number that was given to a run, a caller, an operation or a moment of the history.
    last_number: u64,
    checks: Checks,
    counts: Counts,
    trace: Trace,
    violation: Option<Violation>,
}

/// Runs the world of a seed to its end.
pub(super) fn run(options: &Options) -> anyhow::Result<Outcome> {
    let mut random = Rng::with_seed(options.seed ^ 0x5e21_71ce);
    let mut world = World::new(Plan::of(options, &mut random)?, random, options.lines)?;
    world.queue.after(world.now, Duration::from_millis(600), Happening::Fault);
    world.plan_change();
    world.pass(world.plan.safety);
    Ok(world.finish())
}

impl World {
    fn new(plan: Plan, mut random: Rng, lines: usize) -> anyhow::Result<Self> {
        let first = plan.membership(None, &(0..plan.n).collect::<Vec<_>>(), &mut random)?;
        let mut world = Self {
            network: Network::new(NODES_MAX + CLIENTS, plan.delays, plan.distances, random.fork()),
            plan,
            now: Time(1_000_000),
            queue: Queue::default(),
            random,
            nodes: Vec::new(),
            replicas: BTreeMap::new(),
            users: Vec::new(),
            memberships: vec![first.clone()],
            proposed: None,
            calm_since: None,
            is_settled: false,
            last_number: 0,
            checks: Checks::default(),
            counts: Counts::default(),
            trace: if lines > 0 { Trace::written(lines) } else { Trace::hashed() },
            violation: None,
        };
        // The report tells a service's counts from others by their not being empty.
        world.counts.note("memberships");
        for place in world.enlist(&first, &first) {
            let wait = Duration::from_micros(world.random.u64(..20_000));
            world.queue.after(world.now, wait, Happening::Start(place));
        }
        for at in 0..CLIENTS {
            let user = world.new_user(at, first.clone());
            world.users.push(user);
            world.queue.after(world.now, Duration::from_millis(30), Happening::Invoke(at));
        }
        Ok(world)
    }

    /// Runs for so long, unless it settles or a property is violated first. A panic is a violation.
    fn pass(&mut self, span: Duration) {
        let end = self.now.after(span);
        self.queue.at(end, Happening::Pause);
        let live = || {
            while self.violation.is_none() && !self.is_settled && self.now < end {
                let Some((at, happening)) = self.queue.pop() else { return };
                self.now = self.now.max(at);
                self.happen(happening);
            }
        };
        if let Some(text) = panic_of(live) {
            self.fail("no panic", text);
        }
    }

    /// Ends the faults, waits until all is well, and judges the history.
    fn finish(mut self) -> Outcome {
        self.end_faults();
        self.pass(LIVENESS);
        self.check_history();
        if !self.is_settled {
            self.fail("liveness", self.unsettled().join("; "));
        }
        self.counts.settling = self.now.0 - self.calm_since.map_or(0, |since| since.0);
        (self.counts.settling_max, self.counts.time) = (self.counts.settling, self.now.0);
        self.counts.events = self.trace.events();
        let (hash, story) = (self.trace.hash(), self.trace.into_lines().collect());
        Outcome { counts: self.counts, violation: self.violation, hash, story, timeline: None }
    }

    fn happen(&mut self, happening: Happening) {
        match happening {
            Happening::Frame { from, to, frame } => self.arrive(from, to, frame),
            Happening::Start(place) => self.start(place),
            Happening::Execute(place) => self.execute(place),
            Happening::Changed(place) => self.on_changed(place),
            Happening::Probe(place, life) => self.probe(place, life),
            Happening::Wake(run) => self.wake(run),
            Happening::Tick(run) => self.tick(run),
            Happening::Synced(run) => self.synced(run),
            Happening::Stored(run, stored) => self.stored(run, *stored),
            Happening::Leaving(run, to, bytes) => self.leave(run, to, bytes),
            Happening::Invoke(at) => self.invoke_any(at),
            Happening::UserWake(at) => self.poll_user(at, None),
            Happening::Change => self.change(),
            Happening::Survey(before) => self.survey(&before),
            Happening::Fault => self.strike_again(),
            Happening::FaultAt(place) => self.strike(place),
            Happening::Relief(relief) => self.relieve(relief),
            Happening::Look => self.look(),
            Happening::Pause => {}
        }
    }

    fn transmit(&mut self, from: Place, to: Place, frame: &Frame) {
        for at in self.network.arrivals(self.now, from, to).into_iter().flatten() {
            self.queue.at(at, Happening::Frame { from, to, frame: frame.clone() });
        }
        self.counts.queue_max = self.counts.queue_max.max(self.queue.len());
    }

    fn arrive(&mut self, from: Place, to: Place, frame: Frame) {
        let (Frame::Message(_, bytes) | Frame::ToMember(_, bytes) | Frame::ToClient(_, bytes)) = &frame;
        let sum = checksum(0, &bytes[..bytes.len().min(64)]);
        if !matches!(frame, Frame::Message(..)) {
            self.trace.note(self.now, [1, from as u64, to as u64, sum], || format!("{to} < {from}  {frame}"));
        }
        match frame {
            Frame::Message(membership, bytes) => self.take_message(to, from, membership, bytes),
            Frame::ToMember(link, bytes) => self.serve(to, link, bytes),
            Frame::ToClient(link, bytes) if to < NODES_MAX => self.supervisor_hears(from, link, bytes),
            Frame::ToClient(link, bytes) => self.user_hears(from, link, bytes),
        }
    }

    fn newest(&self) -> &Membership {
        &self.memberships[self.memberships.len() - 1]
    }

    const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn fail(&mut self, property: &'static str, what: String) {
        if self.violation.is_none() {
            self.trace.say(self.now, || format!("VIOLATION of {property}: {what}"));
            self.violation = Some(Violation { property, what });
        }
    }

    /// A step that cannot fail on a sound disk, or with the bytes of a correct sender.
    fn expect<T>(&mut self, result: Result<T, impl std::fmt::Display>) -> Option<T> {
        result.map_err(|error| self.fail("no error", error.to_string())).ok()
    }
}

/// How long after the last fault all must be well.
const LIVENESS: Duration = Duration::from_secs(45);
