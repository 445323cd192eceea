//! A member that the campaign plays: the real core on real links, and a tactic beside it.
//!
//! It votes, but stores nothing, executes nothing and signs no block. Its core hears of no request but those that a
//! proposal names, so as a leader it orders only what the tactic gives it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::ensure;
use mod_smart::{Action, Decision, Digest, Event, Limits, Message, Recipients, Replica, Sealed, Time};
use replica_host::mesh::MeshEvent;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tokio_util::task::AbortOnDropHandle;

use super::links::Links;
use crate::campaign::figures::Figures;
use crate::site::{NodeId, Site};

/// An attack, with the evidence that it has taken place.
pub(super) trait Tactic: Send + 'static {
    /// Does what is due. Called all the time, once the member has caught up.
    fn act(&mut self, member: &mut Member) -> anyhow::Result<()>;

    /// May the load begin?
    fn is_prepared(&self, member: &Member) -> bool;

    /// The load begins.
    fn on_load(&mut self);

    /// A quorum has decided this.
    fn on_decision(&mut self, member: &Member, decision: &Decision);

    /// Notes the evidence, and fails if it is too little.
    fn prove(&self, member: &Member, figures: &mut Figures) -> anyhow::Result<()>;
}

/// It runs until it is dropped.
pub(super) struct Played<T> {
    state: Arc<Mutex<(T, Member)>>,
    task: AbortOnDropHandle<()>,
}

impl<T: Tactic> Played<T> {
    /// Takes the place of a node that does not run, in a group that has delivered so many instances.
    pub(super) async fn start(site: &Site, id: NodeId, delivered: u64, tactic: T) -> anyhow::Result<Self> {
        let (links, events) = Links::open(site, id).await?;
        let core = Replica::new(links.me, links.view.clone(), Limits::default());
        let member = Member {
            links,
            core,
            since: Instant::now(),
            missed: delivered,
            asked: BTreeSet::new(),
            decisions: Vec::new(),
        };
        let state = Arc::new(Mutex::new((tactic, member)));
        let task = AbortOnDropHandle::new(tokio::spawn(play(Arc::clone(&state), events)));
        Ok(Self { state, task })
    }

    /// Calls a function between two steps of the member.
    pub(super) fn with<R>(&self, call: impl FnOnce(&mut T, &Member) -> R) -> anyhow::Result<R> {
        ensure!(!self.task.is_finished(), "the faulty member has ended");
        let (tactic, member) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(call(tactic, member))
    }
}

async fn play(state: Arc<Mutex<(impl Tactic, Member)>>, mut events: mpsc::Receiver<MeshEvent>) {
    let mut tick = tokio::time::interval(TICK);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let event = tokio::select! {
            Some(event) = events.recv() => Some(event),
            _ = tick.tick() => None,
        };
        let (tactic, member) = &mut *state.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(error) = member.step(event, tactic) {
            eprintln!("the faulty member ends: {error:#}");
            return;
        }
    }
}

/// The core and its host.
pub(super) struct Member {
    pub(super) links: Links,
    pub(super) core: Replica,
    since: Instant,
    /// The last instance before it began.
    missed: u64,
    /// The bodies that the core waits for.
    asked: BTreeSet<Digest>,
    /// Those that the tactic has not seen yet.
    decisions: Vec<Decision>,
}

impl Member {
    pub(super) fn has_caught_up(&self) -> bool {
        self.core.delivered().0 >= self.missed
    }

    /// Sends a message past the core.
    pub(super) fn tell_others(&self, message: &Message) {
        self.links.mesh.send_others(&message.encode());
    }

    /// Gives the core an event, and those that follow from it.
    pub(super) fn handle(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let mut actions = Vec::new();
            self.core.handle(self.now(), event, &mut actions);
            events.extend(actions.into_iter().filter_map(|action| self.perform(action)));
        }
    }

    fn step(&mut self, event: Option<MeshEvent>, tactic: &mut impl Tactic) -> anyhow::Result<()> {
        match event {
            Some(MeshEvent::Connected(peer)) => self.handle(Event::Connected(peer)),
            Some(MeshEvent::Frame { from, message, .. }) => {
                // A proof may come before the vote keys in it. The core asks again.
                let opened = Sealed::<Message>::open(message, from, &self.links.view, &*self.links.keyring);
                if let Some(message) = opened.ok().filter(|message| self.lets_through(message.value())) {
                    self.handle(Event::Message(message));
                }
            }
            Some(MeshEvent::Disconnected(_)) | None => {}
        }
        if self.now() >= self.core.deadline() {
            self.handle(Event::Wake);
        }
        for decision in std::mem::take(&mut self.decisions) {
            tactic.on_decision(self, &decision);
        }
        if self.has_caught_up() { tactic.act(self) } else { Ok(()) }
    }

    fn lets_through(&mut self, message: &Message) -> bool {
        match message {
            Message::Offer(_) => false,
            Message::Bodies(bodies) => bodies.iter().filter(|body| self.asked.remove(&body.digest())).count() > 0,
            _ => true,
        }
    }

    fn perform(&mut self, action: Action) -> Option<Event> {
        match action {
            Action::Send(to, message) => self.send(to, message),
            Action::Sign(to, statement) => {
                self.send(to, statement.sign(self.links.view.group(), self.links.me, &self.links.vote_key))
            }
            Action::InstallState { checkpoint, .. } => Some(Event::StateInstalled(checkpoint.instance())),
            Action::Deliver(decision) => {
                self.decisions.push(decision);
                None
            }
            _ => None,
        }
    }

    /// Returns the member's own copy, if it gets one.
    fn send(&mut self, to: Recipients, message: Message) -> Option<Event> {
        if let Message::FetchBodies(digests) = &message {
            self.asked.extend(digests);
        }
        match to {
            Recipients::One(peer) => self.links.mesh.send(peer, &message.encode()),
            Recipients::All | Recipients::Others => self.tell_others(&message),
        }
        let me = self.links.me;
        [Recipients::All, Recipients::One(me)].contains(&to).then(|| Event::Message(message.loop_back(me)))
    }

    fn now(&self) -> Time {
        Time(0).after(self.since.elapsed())
    }
}

const TICK: Duration = Duration::from_millis(5);
