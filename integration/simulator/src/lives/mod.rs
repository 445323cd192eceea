//! Worlds in which an operator works on channels: he creates, moves and removes them, restores nodes, and makes
//! mistakes.
//!
//! Four nodes run the real `Life`, `Replica`, block cutter and verdict on serving, from the first founding on. A node
//! may crash between any two steps, and one may lie. Every fourth world has two standalone frontends too. Ledgers,
//! journals, certificates and sessions are models (docs/internals/testing.md#worlds-of-channels).
//!
//! These worlds also leave out the following. Only in the last procedures are several nodes no consenters. The faulty member gives blocks slowly
//! only if a correct node has them too, and never claims a block to hold back a fast-forward. The fetching of
//! certificates, the proof of a move and the folder of a recovery are models. Between procedures the operator waits for
//! checks that look inside the nodes. The operator uses no genesis block again where the manual rules that out. After a
//! recovery the operator marks a new channel unasked if no chain has begun in its group, because the nodes may have
//! forgotten that group.

mod certificates;
mod chain;
mod checks;
mod clients;
mod dispatch;
mod faults;
mod follower;
mod group;
mod node;
mod operator;
mod performer;
mod pruning;
mod replica;
mod resubmission;
mod serving;
mod state;
mod takeover;
mod trial;
mod upkeep;

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime};

use blockcutter::Level;
use bytes::Bytes;
use channel_life::life::Input;
use fabric_proto::ChannelId;
use mod_smart::{GroupId, ReplicaId, Time};

use self::chain::Block;
use self::state::faulty::Faulty;
use self::state::memory::{Admitted, History};
use self::state::node::Node;
use self::state::peer::Peer;
use self::state::submission::Submission;
use crate::checkers::Violation;
use crate::queue::{Place, Queue};
use crate::series::{Outcome, Worlds};
use crate::trace::Trace;

/// These worlds.
pub const WORLDS: Worlds = Worlds { flag: "--lives", run };

fn run(seed: u64, tells_story: bool) -> Outcome {
    let trace = if tells_story { Trace::written(usize::MAX) } else { Trace::hashed() };
    let mut world = World::new(seed, trace, BTreeMap::new());
    let mut result = world.operate(seed % 4 == 3);
    if result.is_ok() && world.violation.is_none() {
        // It has draws of its own, so a change of it leaves a seed what it has found in the long world.
        world = World::new(!seed, world.trace, world.counts);
        result = world.operate_briefly();
    }
    if result.is_ok() && world.violation.is_none() {
        world = World::new(seed ^ (1 << 63), world.trace, world.counts);
        result = world.stall_under_a_gateway();
    }
    let violation = world.violation.or(result.err());
    let (counts, hash) = (world.counts, world.trace.hash());
    Outcome { counts, violation, hash, story: world.trace.into_lines().collect(), ..Outcome::default() }
}

const NODES: usize = 4;

/// The places of the standalone frontends.
const FRONTENDS: Range<Place> = NODES..NODES + 2;

/// The date at which a world begins.
const BEGAN_UNIX_S: u64 = 1_800_000_000;

struct World {
    random: fastrand::Rng,
    now: Time,
    /// An arbitrary origin, for rules that take instants and see only the time since then.
    began: Instant,
    queue: Queue<Happening>,
    trace: Trace,
    /// The level to which the operator of each node consents.
    consents: [Level; NODES],
    quiescence_time: Duration,
    /// Frontends forward only in a group that is near.
    delay_max_us: u64,
    nodes: [Node; FRONTENDS.end],
    /// Every block that was ever made, by its hash.
    blocks: BTreeMap<[u8; 32], Rc<Block>>,
    histories: BTreeMap<GroupId, History>,
    /// The nodes that have lost their disks while no chain named the group.
    forgotten_at: BTreeMap<GroupId, Vec<Place>>,
    /// One for each channel that exists.
    peers: BTreeMap<ChannelId, Peer>,
    /// A node that the operator has not joined to this channel yet.
    late: Option<(Place, ChannelId)>,
    faulty: Option<Faulty>,
    /// A node whose replicas get no message and no request.
    hanging: Option<Place>,
    /// Nodes whose replicas get nothing from others but STATUS.
    stalled: Vec<Place>,
    /// Two nodes whose replicas have no link with each other.
    cut_link: Option<[Place; 2]>,
    submissions: BTreeMap<u64, Submission>,
    numbers: u64,
    counts: BTreeMap<&'static str, u64>,
    violation: Option<Violation>,
}

/// Names a replica by its node and its group.
type HostedId = (Place, GroupId);

#[derive(Debug)]
enum Happening {
    Start(Place),
    Crash(Place),
    /// For the process with this number.
    Tick(Place, u64),
    /// Likewise. It has waited for the lock of the `Life`.
    Tell(Place, u64, Box<Input>),
    Wake(HostedId),
    Message {
        to: HostedId,
        from: Place,
        bytes: Bytes,
    },
    Request(HostedId, u64),
    Resend(u64),
    Broadcast(ChannelId, Bytes),
    /// From the frontend of this member to that of the leader.
    Forward(HostedId, ReplicaId, Admitted),
}

impl World {
    fn new(seed: u64, trace: Trace, counts: BTreeMap<&'static str, u64>) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        Self {
            consents: [if random.u8(..4) == 0 { Level(4) } else { Level::HIGHEST }; NODES],
            quiescence_time: Duration::from_secs(random.u64(5..15)),
            delay_max_us: if random.bool() { 1_500 } else { 10_000 },
            random,
            now: Time(0),
            began: Instant::now(),
            queue: Queue::default(),
            trace,
            nodes: Default::default(),
            blocks: BTreeMap::new(),
            histories: BTreeMap::new(),
            forgotten_at: BTreeMap::new(),
            peers: BTreeMap::new(),
            late: None,
            faulty: None,
            hanging: None,
            stalled: Vec::new(),
            cut_link: None,
            submissions: BTreeMap::new(),
            numbers: 0,
            counts,
            violation: None,
        }
    }

    /// Lets time pass until the condition holds. Returns whether it does.
    fn run_until(&mut self, limit: Duration, mut is_done: impl FnMut(&mut Self) -> bool) -> bool {
        let end = self.now.after(limit);
        while !is_done(self) {
            if self.now >= end || self.violation.is_some() {
                return false;
            }
            let next_look = self.now.after(Duration::from_millis(100));
            while self.now < next_look && self.violation.is_none() {
                let Some((now, happening)) = self.queue.pop() else { return false };
                self.now = now;
                self.happen(happening);
            }
        }
        true
    }

    fn happen(&mut self, happening: Happening) {
        let is_of = |world: &Self, place: Place, number| world.process(place).is_some_and(|it| it.number == number);
        match happening {
            Happening::Start(place) => self.start(place),
            Happening::Crash(place) => self.crash(place),
            Happening::Tick(place, number) if is_of(self, place, number) => self.tick(place, number),
            Happening::Tell(place, number, input) if is_of(self, place, number) => drop(self.tell(place, *input, None)),
            Happening::Tick(..) | Happening::Tell(..) => {}
            Happening::Wake(hosted_id) => self.wake(hosted_id),
            Happening::Message { to, .. } | Happening::Request(to, _) if self.hanging == Some(to.0) => {}
            Happening::Message { to, from, .. } if self.is_cut(from, to.0) => {}
            Happening::Message { to, from, bytes } => self.take_message(to, from, bytes),
            Happening::Request(to, number) if self.lacks_session(number, to.0) || self.stalled.contains(&to.0) => {}
            Happening::Request(hosted_id, number) => self.take_request(hosted_id, number),
            Happening::Forward(hosted_id, from, envelope) => self.take_forwarded(hosted_id, from, envelope),
            Happening::Broadcast(id, envelope) => self.broadcast(&id, &envelope),
            Happening::Resend(number) => self.send_submission(number),
        }
    }

    fn after_delay(&mut self, happening: Happening) {
        self.after_pause(Duration::ZERO, happening);
    }

    fn after_pause(&mut self, pause: Duration, happening: Happening) {
        let micros = if self.random.u8(..50) == 0 {
            self.random.u64(..300_000)
        } else {
            self.random.u64(200..self.delay_max_us)
        };
        self.queue.after(self.now, pause + Duration::from_micros(micros), happening);
    }

    /// The level that a group of these nodes rises to.
    fn agreed_level(&self, places: impl IntoIterator<Item = Place>) -> Level {
        places.into_iter().filter_map(|place| self.consents.get(place).copied()).min().unwrap_or(Level::FIRST)
    }

    /// Whether some node still keeps to the rules of an earlier release.
    fn is_below_guard(&self) -> bool {
        self.agreed_level(0..NODES) < Level::GUARDED
    }

    fn instant(&self) -> Instant {
        self.began + Duration::from_nanos(self.now.0)
    }

    fn date(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(BEGAN_UNIX_S) + Duration::from_nanos(self.now.0)
    }

    const fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn note(&mut self, line: impl FnOnce() -> String) {
        self.trace.note(self.now, [self.numbers, self.queue.len() as u64, 0, 0], line);
    }

    fn violate(&mut self, property: &'static str, what: String) {
        self.violation.get_or_insert(Violation { property, what });
    }
}
