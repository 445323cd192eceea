//! Runs one plan: replicas that start together, two frontends, and links that lose nothing.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use frontend_client::message::RequestAnswer;
use mod_smart::id::Sponsor;
use mod_smart::replica::Founding;
use mod_smart::{
    Action, Client, Event, FrontendId, InstanceId, Message, Recipients, Replica, ReplicaId, Request, Sealed, SessionId,
    Time, View,
};
use replica_host::replica::actions::name_open_sessions;
use replica_host::replica::own_requests::OwnRequests;

use super::adversary::Adversary;
use super::frontend::Frontend;
use super::judge::{Harm, HarmMonitor};
use super::setting::{GROUP, Mishap, RESTART_TAKES, Setting};
use super::strategy::{Deed, Plan, Topic};
use crate::keys::{Key, Keys};
use crate::queue::Queue;
use crate::store::{Effect, Store};

struct World {
    setting: Setting,
    view: View,
    now: Duration,
    queue: Queue<Happening>,
    nodes: Vec<Node>,
    frontends: Vec<Frontend>,
    adversary: Adversary,
    judge: HarmMonitor,
}

#[derive(Default)]
struct Node {
    store: Store,
    /// When its disk was new.
    born: Duration,
    process: Option<Process>,
}

struct Process {
    replica: Replica,
    own_requests: OwnRequests,
    wake_at: Option<Time>,
    /// The delivery after which it has last asked for a no-op, as a non-voting replica does.
    no_op_at: InstanceId,
}

enum Happening {
    Tick,
    Start(ReplicaId),
    Mishap(Mishap),
    Wake(ReplicaId),
    Event(ReplicaId, Event),
    Answer(usize, ReplicaId, RequestAnswer),
}

/// How long a run lasts at least. Most strategies do no harm, and a search that drops those early tries more.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Founding,
    Screening,
    Lasting,
}

impl Stage {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Founding => "foundings",
            Self::Screening => "strategies screened",
            Self::Lasting => "variations run to the end",
        }
    }

    fn length_min(self, setting: &Setting) -> Duration {
        match self {
            Self::Founding => Duration::ZERO,
            Self::Screening => setting.mishap.map_or(SCREENING, |(_, at)| at).max(setting.load_from) + SCREENING,
            Self::Lasting => LENGTH,
        }
    }
}

pub(super) fn run(plan: &Plan, stage: Stage) -> Harm {
    let view = plan.setting.group.view();
    let mut world = World {
        setting: plan.setting,
        now: Duration::ZERO,
        queue: Queue::default(),
        nodes: view.replicas().map(|_| Node::default()).collect(),
        frontends: (0..FRONTENDS).map(|at| Frontend::new(FrontendId([at; 32]), &view)).collect(),
        adversary: Adversary::new(plan, view.clone()),
        judge: HarmMonitor::default(),
        view,
    };
    match plan.setting.mishap {
        Some((mishap @ Mishap::TornFirstCommit(_), _)) => world.befall(mishap),
        Some((mishap, at)) => world.after(at, Happening::Mishap(mishap)),
        None => {}
    }
    world.view.replicas().for_each(|member| world.after(Duration::ZERO, Happening::Start(member)));
    world.after(TICK, Happening::Tick);
    while let Some((now, happening)) = world.queue.pop().filter(|(now, _)| *now < Time(0).after(LENGTH)) {
        world.now = Duration::from_nanos(now.0);
        world.happen(happening);
        if world.judge.is_calm() && world.now >= stage.length_min(&plan.setting) {
            return world.judge.cut_short();
        }
    }
    world.judge.finish()
}

impl World {
    fn after(&mut self, wait: Duration, happening: Happening) {
        self.queue.at(Time(0).after(self.now + wait), happening);
    }

    fn process(&mut self, at: ReplicaId) -> Option<&mut Process> {
        self.nodes[at.index()].process.as_mut()
    }

    fn happen(&mut self, happening: Happening) {
        match happening {
            Happening::Tick => self.tick(),
            Happening::Start(at) => self.start(at),
            Happening::Mishap(mishap) => self.befall(mishap),
            Happening::Wake(at) => {
                let now = Time(0).after(self.now);
                if self.process(at).is_some_and(|process| process.wake_at.take_if(|due| *due == now).is_some()) {
                    self.work(at, [Event::Wake].into());
                }
            }
            Happening::Event(at, event) => self.work(at, [event].into()),
            Happening::Answer(to, from, answer) => {
                for number in self.frontends[to].on_answer(from, &answer, self.now) {
                    self.judge.acknowledged(number, self.now);
                }
            }
        }
    }

    #[expect(clippy::expect_used, reason = "nothing damages a store here")]
    fn recover(&self, me: ReplicaId) -> (Replica, Vec<Action>) {
        let (view, limits, nonce) = (self.view.clone(), self.setting.limits(), || self.now.as_secs() + 1);
        self.nodes[me.index()].store.start(me, view, limits, Founding::Unknown, nonce).expect("a replica")
    }

    fn befall(&mut self, mishap: Mishap) {
        match mishap {
            Mishap::Restart(at) => {
                self.nodes[at.index()].process = None;
                self.after(RESTART_TAKES, Happening::Start(at));
            }
            Mishap::LostDisk(at) => {
                self.nodes[at.index()] = Node { born: self.now + RESTART_TAKES, ..Node::default() };
                self.after(RESTART_TAKES, Happening::Start(at));
            }
            Mishap::Outage(left) => {
                self.view
                    .replicas()
                    .filter(|at| !left.contains(*at))
                    .for_each(|at| self.nodes[at.index()].process = None);
            }
            Mishap::TornFirstCommit(at) => {
                let first = self.recover(at).1.into_iter().find(|action| matches!(action, Action::Persist(_)));
                first.and_then(|record| self.nodes[at.index()].store.perform(GROUP, at, record));
            }
        }
    }

    fn start(&mut self, me: ReplicaId) {
        let (replica, actions) = self.recover(me);
        let node = &mut self.nodes[me.index()];
        let own_requests = OwnRequests::new(me, SessionId(self.now.as_secs() + 1));
        node.process = Some(Process { replica, own_requests, wake_at: None, no_op_at: InstanceId(0) });
        let mut events = VecDeque::from([Event::Wake]);
        actions.into_iter().for_each(|action| self.act(me, action, &mut events));
        self.work(me, events);
        for peer in self.view.replicas().filter(|peer| *peer != me) {
            for (at, to) in [(me, peer), (peer, me)] {
                self.after(self.delay(at, to), Happening::Event(at, Event::Connected(to)));
            }
        }
        self.frontends.iter_mut().for_each(|frontend| frontend.connect(me, self.now));
        self.judge.forgive(self.now);
    }

    fn tick(&mut self) {
        self.after(TICK, Happening::Tick);
        let due =
            |time: Duration| (time.saturating_sub(self.setting.load_from) * self.setting.requests_per_s).as_secs();
        for _ in due(self.now - TICK)..due(self.now) {
            let number = self.judge.submit();
            self.frontends[(number % u64::from(FRONTENDS)) as usize].submit(number, self.now);
        }
        for at in 0..self.frontends.len() {
            self.frontends[at].tick(self.now);
            self.frontends[at].take_sent().into_iter().for_each(|(to, request)| self.submit(to, request));
        }
        self.attack();
        self.view.replicas().for_each(|at| _ = self.ask_for_progress(at));
        let correct = self.view.replicas().filter(|at| *at != self.adversary.me || !self.setting.has_adversary());
        let nodes = correct.map(|at| &self.nodes[at.index()]);
        let replicas = nodes.filter_map(|node| Some((&node.process.as_ref()?.replica, node.born)));
        self.judge.look(replicas, self.now);
    }

    fn submit(&mut self, to: ReplicaId, request: Bytes) {
        let held = if to == self.adversary.me {
            self.adversary.hold(Some(Topic::Request), None, self.now)
        } else {
            Some(Duration::ZERO)
        };
        if let (Some(held), Ok(request)) = (held, Sealed::<Request>::trusted(request)) {
            self.after(self.setting.delay + held, Happening::Event(to, Event::Request(request)));
        }
    }

    /// What the adversary does of its own accord. It knows how far everybody is.
    fn attack(&mut self) {
        let (adversary, now) = (self.adversary.me, self.now);
        let peers = self.view.replicas().filter(move |peer| *peer != adversary);
        for peer in peers {
            let next = self.process(peer).map(|process| process.replica.delivered().next());
            if let Some(message) = next.and_then(|next| self.adversary.feed(peer, next, now)) {
                self.post(adversary, peer, &message, Duration::ZERO);
            }
        }
        let stranger = Client::Frontend(FrontendId([FRONTENDS; 32]));
        let floor = self.process(adversary).map(|process| process.replica.lowest_session(stranger)).unwrap_or_default();
        let Some((requests, habit)) = self.adversary.flood(now - TICK, now, floor) else { return };
        for peer in self.view.replicas().filter(|peer| *peer != adversary && habit.applies(Some(*peer), now)) {
            if !matches!(habit.deed, Deed::Flood { in_sessions: true, .. }) {
                self.post(adversary, peer, &Message::Bodies(requests.clone()), Duration::ZERO);
                continue;
            }
            for request in requests.iter().map(|request| request.clone().sponsored_by(Sponsor::named(["liar"]))) {
                self.after(self.delay(adversary, peer), Happening::Event(peer, Event::Request(request)));
            }
        }
        self.work(adversary, requests.into_iter().map(Event::Request).collect());
    }

    fn ask_for_progress(&mut self, at: ReplicaId) -> Option<()> {
        let now = Time(0).after(self.now);
        let process = self.process(at)?;
        let delivered = process.replica.delivered();
        let waits = process.replica.is_silent() && std::mem::replace(&mut process.no_op_at, delivered) < delivered;
        (waits || process.replica.take_leader_test(now)).then_some(())?;
        let (requests, mut events) = (process.own_requests.ask(GROUP, &Key::vote(at), Bytes::new()), VecDeque::new());
        self.submit_own(at, requests, &mut events);
        self.work(at, events);
        Some(())
    }

    fn work(&mut self, at: ReplicaId, mut events: VecDeque<Event>) {
        let now = Time(0).after(self.now);
        while let Some(Process { replica, own_requests, wake_at, .. }) = self.process(at) {
            let Some(event) = events.pop_front() else {
                let deadline = replica.deadline().max(now);
                if wake_at.is_none_or(|planned| deadline < planned) {
                    *wake_at = Some(deadline);
                    self.queue.at(deadline, Happening::Wake(at));
                }
                return;
            };
            let mut actions = Vec::new();
            replica.handle(now, event, &mut actions);
            name_open_sessions(|client| replica.next_session(client), &mut actions);
            let orphans = replica.take_orphans(usize::from(own_requests.has_room()));
            let taken = own_requests.take_over(GROUP, &Key::vote(at), &orphans);
            actions.into_iter().for_each(|action| self.act(at, action, &mut events));
            self.submit_own(at, taken, &mut events);
        }
    }

    fn act(&mut self, me: ReplicaId, action: Action, events: &mut VecDeque<Event>) {
        match action {
            Action::Deliver(decision) if me == self.adversary.me => self.adversary.remember(&decision),
            Action::Deliver(decision) => self.judge.delivered(&decision, self.now),
            Action::Answer(id, digest, answer) => match id.client {
                Client::Frontend(FrontendId([to, ..])) if to < FRONTENDS => {
                    let answer = RequestAnswer { session: id.session, sequence: id.sequence, digest, answer };
                    self.after(self.setting.delay, Happening::Answer(to.into(), me, answer));
                }
                _ => {
                    let Some(Process { own_requests, .. }) = self.process(me) else { return };
                    if own_requests.on_answer(id, answer) {
                        let requests = own_requests.begin_session(SessionId(1), GROUP, &Key::vote(me));
                        self.submit_own(me, requests, events);
                    }
                }
            },
            action => match self.nodes[me.index()].store.perform(GROUP, me, action) {
                Some(Effect::Send(to, message)) => self.send(me, to, &message, events),
                Some(Effect::Tell(event)) => events.push_back(event),
                None => {}
            },
        }
    }

    fn submit_own(&mut self, me: ReplicaId, requests: Vec<Sealed<Request>>, events: &mut VecDeque<Event>) {
        for request in requests {
            self.send(me, Recipients::Others, &Message::Bodies(vec![request.clone()]), events);
            events.push_back(Event::Request(request));
        }
    }

    fn send(&mut self, from: ReplicaId, to: Recipients, message: &Message, own: &mut VecDeque<Event>) {
        for peer in self.view.replicas() {
            match to {
                Recipients::Others if peer == from => {}
                Recipients::One(one) if peer != one => {}
                _ if peer == from => own.push_back(Event::Message(message.clone().loop_back(from))),
                _ if from == self.adversary.me => {
                    if let Some((held, message)) = self.adversary.send(peer, message.clone(), self.now) {
                        self.post(from, peer, &message, held);
                    }
                }
                _ if peer == self.adversary.me => {
                    if let Some(held) = self.adversary.hold(Topic::of_received(message), Some(from), self.now) {
                        self.post(from, peer, message, held);
                    }
                }
                _ => self.post(from, peer, message, Duration::ZERO),
            }
        }
    }

    fn post(&mut self, from: ReplicaId, to: ReplicaId, message: &Message, held: Duration) {
        if let Ok(message) = Sealed::<Message>::open(message.encode(), from, &self.view, &Keys) {
            self.after(held + self.delay(from, to), Happening::Event(to, Event::Message(message)));
        }
    }

    fn delay(&self, one: ReplicaId, other: ReplicaId) -> Duration {
        let is_late = matches!(self.setting.mishap, Some((Mishap::TornFirstCommit(at), _)) if at != one && at != other);
        let until_up = if is_late { LATE_LINKS_FROM.saturating_sub(self.now) } else { Duration::ZERO };
        until_up + if [one, other].contains(&self.adversary.me) { self.setting.delay / 2 } else { self.setting.delay }
    }
}

const LATE_LINKS_FROM: Duration = Duration::from_millis(300);
const FRONTENDS: u8 = 2;
const TICK: Duration = Duration::from_millis(10);
const SCREENING: Duration = Duration::from_secs(2);
const LENGTH: Duration = Duration::from_secs(25);
