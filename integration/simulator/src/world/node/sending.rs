//! Sends a node's output, through its actor if it is an adversary.

use std::time::Duration;

use mod_smart::{
    Answer, Client, Digest, Event, Message, Recipients, ReplicaId, Request, RequestId, Sealed, Statement, Time,
};
use replica_host::replica::actions::{Links, Peers};

use super::lifecycle::TICK;
use crate::actor::{Actor, ActorContext, BlockPush, Outgoing};
use crate::checkers::{Health, Observation};
use crate::keys::Key;
use crate::node::describe::describe;
use crate::plan::GROUP;
use crate::queue::{Frame, Happening, Life, Place};
use crate::world::World;

struct NodeLinks<'a> {
    world: &'a mut World,
    place: Place,
}

impl Links for NodeLinks<'_> {
    fn me(&self) -> ReplicaId {
        self.world.nodes[self.place].me
    }

    fn transmit(&mut self, peers: Peers, message: &Message) {
        self.world.send_to_peers(self.place, peers, message);
    }

    fn loop_back(&mut self, event: Event) {
        self.world.loop_back(self.place, event);
    }
}

impl World {
    pub fn sign(&mut self, place: Place, to: Recipients, statement: Statement) {
        let me = self.nodes[place].me;
        let message = statement.sign(GROUP, me, &Key::vote(me));
        self.send(place, to, message);
    }

    pub fn send(&mut self, place: Place, to: Recipients, message: Message) {
        NodeLinks { world: self, place }.send(to, message);
    }

    fn send_to_peers(&mut self, place: Place, peers: Peers, message: &Message) {
        let me = self.nodes[place].me;
        let peers: Vec<_> = self.plan.view.replicas().filter(|peer| peers.contains(*peer)).collect();
        if !self.is_honest(place) {
            for peer in peers {
                self.with_actor(place, |actor, context| actor.on_send(peer, message.clone(), context));
            }
            return;
        }
        self.observe(&Observation::Sent(me, message));
        self.trace.say(self.now, || {
            let to: Vec<String> = peers.iter().map(ToString::to_string).collect();
            format!("{place} > {}  {}", if to.len() > 1 { "*".to_owned() } else { to.join(",") }, describe(message))
        });
        let frame = Frame::Message(message.encode());
        for peer in peers {
            self.observe(&Observation::Transmitted(me, peer, message, frame.size()));
            self.transmit(place, peer.index(), &frame);
        }
    }

    fn loop_back(&mut self, place: Place, event: Event) {
        if let Some(process) = &mut self.nodes[place].process {
            process.own.push_back(event);
        }
    }

    pub fn answer(&mut self, place: Place, id: RequestId, digest: Digest, answer: Answer) {
        let me = self.nodes[place].me;
        if answer == Answer::Held && self.is_honest(place) {
            self.observe(&Observation::Held(me, id, digest));
        }
        if let Some(process) = &mut self.nodes[place].process
            && process.own_requests.on_answer(id, answer)
        {
            let session = self.plan.clocks.session(place, self.now);
            let requests = process.own_requests.begin_session(session, GROUP, &Key::vote(me));
            self.ask_again(place, requests);
        }
        let Client::Frontend(frontend) = id.client else { return };
        if let Some(at) = self.frontends.iter().position(|known| known.id() == frontend) {
            self.transmit(place, self.nodes.len() + at, &Frame::Answer(id, digest, answer));
        }
    }

    /// Retries the node's own requests that its replica does not hold. The product does so once a second.
    pub fn ask_for_what_is_not_held(&mut self, place: Place) {
        if !self.nodes[place].is_up() {
            return;
        }
        let requests = self.nodes[place].process.as_ref().map(|process| process.own_requests.not_held());
        let requests = requests.unwrap_or_default();
        if !requests.is_empty() {
            requests.into_iter().for_each(|request| self.loop_back(place, Event::Request(request)));
            self.work(place);
        }
    }

    /// Resubmits acknowledged requests of evicted clients under the node's own name.
    pub fn take_over(&mut self, place: Place, orphans: &[Sealed<Request>]) {
        self.trace
            .say(self.now, || format!("{place} takes over {} requests of clients that are forgotten", orphans.len()));
        let node = &mut self.nodes[place];
        let Some(process) = &mut node.process else { return };
        let requests = process.own_requests.take_over(GROUP, &Key::vote(node.me), orphans);
        self.ask_again(place, requests);
    }

    /// Submits own requests. Unlike the product, it sends them to the others in one message.
    fn ask_again(&mut self, place: Place, requests: Vec<Sealed<Request>>) {
        for request in &requests {
            self.observe(&Observation::Submitted(request));
        }
        self.send(place, Recipients::Others, Message::Bodies(requests.clone()));
        for request in requests {
            self.loop_back(place, Event::Request(request));
        }
    }

    /// Calls the node's actor, if it has one, and sends the output.
    pub fn with_actor<T: Default>(
        &mut self,
        place: Place,
        act: impl FnOnce(&mut dyn Actor, &mut ActorContext<'_>) -> T,
    ) -> T {
        let Some(mut actor) = self.nodes[place].actor.take() else { return T::default() };
        let (mut sent, mut shown, mut tricks) = (Vec::new(), Vec::new(), Vec::new());
        let node = &self.nodes[place];
        let mut context = ActorContext {
            now: self.now,
            me: node.me,
            view: &self.plan.view,
            group: GROUP,
            random: &mut self.random,
            coalition: self.coalition,
            requests: node.seen(),
            configurations: &self.configurations,
            sent: &mut sent,
            shown: &mut shown,
            tricks: &mut tricks,
        };
        let result = act(&mut *actor, &mut context);
        self.nodes[place].actor = Some(actor);
        for collect in &shown {
            self.observe(&Observation::Shown(collect));
        }
        for trick in tricks {
            self.trace.say(self.now, || format!("{place} smuggles: {trick}"));
            self.counts.trick(trick);
        }
        let life = self.nodes[place].life;
        for outgoing in sent {
            let (Outgoing::Message { delay, .. } | Outgoing::Push { delay, .. }) = &outgoing;
            let delay = *delay;
            if delay.is_zero() {
                self.leave(place, outgoing);
            } else {
                self.queue.after(self.now, delay, Happening::Leaving(place, life, outgoing));
            }
        }
        result
    }

    /// Transmits an adversary's frame, within its rate limit.
    pub fn leave(&mut self, place: Place, outgoing: Outgoing) {
        if !may_adversary_send(&mut self.nodes[place].sent_lately, self.now) {
            return;
        }
        match outgoing {
            Outgoing::Message { to, bytes, .. } if to.index() < self.nodes.len() && to.index() != place => {
                self.transmit(place, to.index(), &Frame::Message(bytes));
            }
            Outgoing::Message { .. } => {}
            Outgoing::Push { push, .. } if push.frontend < self.frontends.len() => {
                self.transmit(place, self.nodes.len() + push.frontend, &Frame::Push(push));
            }
            Outgoing::Push { .. } => {}
        }
    }

    /// Whether the actor lets this message through to its honest replica.
    pub fn ask_actor(&mut self, place: Place, from: ReplicaId, message: &Message) -> bool {
        self.with_actor(place, |actor, context| actor.on_receive(from, message, context))
    }

    pub fn tick(&mut self, place: Place, life: Life) {
        if self.is_alive(place, life) && self.health[place] == Health::Liar {
            self.with_actor(place, |actor, context| actor.on_tick(context));
            self.queue.after(self.now, TICK, Happening::Tick(place, life));
        }
    }

    /// Pushes a block to one frontend.
    pub fn push(&mut self, place: Place, push: BlockPush) {
        if self.is_honest(place) {
            self.transmit(place, self.nodes.len() + push.frontend, &Frame::Push(push));
        } else {
            self.with_actor(place, |actor, context| actor.on_push(push, context));
        }
    }
}

/// Counts an adversary's frame in its current rate window. Returns whether it is within the limit.
pub(crate) fn may_adversary_send((since, count): &mut (Time, u32), now: Time) -> bool {
    if since.after(ADVERSARY_SPAN) <= now {
        (*since, *count) = (now, 0);
    }
    *count += 1;
    *count <= ADVERSARY_FRAMES_MAX
}

/// An adversary's rate limit. Two adversaries that answer each other would otherwise flood the world.
const ADVERSARY_FRAMES_MAX: u32 = 1_000;
const ADVERSARY_SPAN: Duration = Duration::from_millis(100);
