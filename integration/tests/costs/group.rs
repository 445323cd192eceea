//! Four replicas without disk or network. Their messages and records are still encoded, as in the product.

use std::collections::VecDeque;
use std::hint::black_box;
use std::time::Duration;

use bytes::Bytes;
use mod_smart::{
    Action, Event, Limits, Message, Replica, ReplicaId, Request, RequestId, Sealed, Sequence, SessionId, Time, View,
};
use replica_host::replica::actions::{Links, Peers};
use simulator::keys::{Key, Keys};

use super::input::{FRONTEND, GROUP};

/// A request of the frontend with that number.
pub fn request(number: u64, body: Bytes) -> Request {
    Request { id: RequestId { client: FRONTEND, session: SessionId(1), sequence: Sequence(number) }, body }
}

/// What is on its way to a replica.
enum Arriving {
    Request(Bytes),
    Message(ReplicaId, Bytes),
}

/// Four replicas and what is on its way between them.
pub struct Group {
    view: View,
    replicas: Vec<Replica>,
    // These have enough capacity from the start: what is measured are the replicas.
    arriving: VecDeque<(ReplicaId, Arriving)>,
    /// What replicas say to themselves, which is there before anything else.
    own: VecDeque<(ReplicaId, Event)>,
    actions: Vec<Action>,
    now: Time,
    delivered: usize,
}

impl Group {
    /// A group that has decided nothing.
    pub fn new() -> Self {
        let view = View::flat(GROUP, 4).unwrap();
        let replica = |me| Replica::new(me, view.clone(), Limits::default());
        Self {
            replicas: view.replicas().map(replica).collect(),
            view,
            arriving: VecDeque::with_capacity(4096),
            own: VecDeque::with_capacity(64),
            actions: Vec::with_capacity(4096),
            now: Time(0),
            delivered: 0,
        }
    }

    /// Has every replica hear of a request and deliver it.
    pub fn decide(&mut self, request: &Bytes) {
        self.delivered = 0;
        for index in 0..self.replicas.len() {
            self.arriving.push_back((ReplicaId(index as u16), Arriving::Request(request.clone())));
        }
        while let Some((to, event)) = self.next_event() {
            self.now = self.now.after(Duration::from_micros(10));
            let mut actions = std::mem::take(&mut self.actions);
            self.replicas[to.index()].handle(self.now, event, &mut actions);
            actions.drain(..).for_each(|action| self.perform(to, action));
            self.actions = actions;
        }
        assert_eq!(self.delivered, self.replicas.len(), "each replica delivers the request");
    }

    fn next_event(&mut self) -> Option<(ReplicaId, Event)> {
        if let Some(own) = self.own.pop_front() {
            return Some(own);
        }
        let (to, arriving) = self.arriving.pop_front()?;
        let event = match arriving {
            Arriving::Request(bytes) => Event::Request(Sealed::<Request>::open(bytes, GROUP, &Keys).unwrap()),
            Arriving::Message(from, bytes) => {
                Event::Message(Sealed::<Message>::open(bytes, from, &self.view, &Keys).unwrap())
            }
        };
        Some((to, event))
    }

    fn perform(&mut self, me: ReplicaId, action: Action) {
        match action {
            Action::Persist(record) => drop(black_box(record.encode_in_parts())),
            Action::Sign(to, statement) => {
                let message = statement.sign(GROUP, me, &Key::vote(me));
                MemberLinks { group: self, me }.send(to, message);
            }
            Action::Send(to, message) => MemberLinks { group: self, me }.send(to, message),
            Action::Answer(..) => {}
            Action::Deliver(decision) => self.delivered += black_box(decision).requests.len(),
            other => panic!("not of the normal phase: {other:?}"),
        }
    }
}

struct MemberLinks<'a> {
    group: &'a mut Group,
    me: ReplicaId,
}

impl Links for MemberLinks<'_> {
    fn me(&self) -> ReplicaId {
        self.me
    }

    fn transmit(&mut self, peers: Peers, message: &Message) {
        let bytes = message.encode();
        for peer in self.group.view.replicas().filter(|peer| peers.contains(*peer)) {
            self.group.arriving.push_back((peer, Arriving::Message(self.me, bytes.clone())));
        }
    }

    fn loop_back(&mut self, event: Event) {
        self.group.own.push_back((self.me, event));
    }
}
