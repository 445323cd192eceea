//! Hosts one replica.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use blockcutter::{Command, Level, command};
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_client::dispatch::Dispatcher;
use mod_smart::{
    Action, Answer, Client, Event, InstanceId, Limits, Message, Recipients, ReplicaId, Request, Sealed, SessionId,
    Time, Voters,
};
use replica_host::replica::actions::name_open_sessions;
use replica_host::replica::own_requests::OwnRequests;

use super::state::faulty::Misconduct;
use super::state::memory::{BacklogEntry, Hosted, Run, State};
use super::state::node::Node;
use super::{Happening, HostedId, World};
use crate::keys::{Key, Keys};
use crate::queue::Place;
use crate::store::Effect;

impl World {
    pub(super) fn run_of(&self, hosted_id: HostedId) -> Option<&Run> {
        self.hosted(hosted_id)?.run.as_ref()
    }

    pub(super) fn run_mut(&mut self, hosted_id: HostedId) -> Option<&mut Run> {
        self.hosted_mut(hosted_id)?.run.as_mut()
    }

    /// Does nothing while groups are gathered, or if it runs.
    pub(super) fn start_replica(&mut self, hosted_id: HostedId, founders: Option<Voters>) {
        if self.process(hosted_id.0).is_some_and(|process| !process.is_gathering) && self.run_of(hosted_id).is_none() {
            self.note(|| format!("{} starts group {}", hosted_id.0, hosted_id.1));
            if let Err(error) = self.recover(hosted_id, founders) {
                self.violate("recovery", format!("node {} cannot start group {}: {error:#}", hosted_id.0, hosted_id.1));
            }
        }
    }

    fn recover(&mut self, hosted_id @ (place, group): HostedId, founders: Option<Voters>) -> anyhow::Result<()> {
        let Some(Hosted { group: ordering, members, .. }) = self.hosted(hosted_id) else { return Ok(()) };
        let (view, members, state) = (ordering.view().clone(), members.clone(), State::first(ordering));
        let me = ordering.replica_of(place as u32 + 1).ok_or_else(|| anyhow::anyhow!("it is no member"))?;
        let disk = &mut self.nodes[place].disk;
        let founding = disk.notes.founding(&view, founders);
        let folder = disk.groups.entry(group).or_default();
        let (instance, backlog) = (folder.store.checkpoint(), folder.spool.clone());
        let (replica, actions) = folder.store.start(me, view, limits(place), founding, || self.random.u64(..))?;
        let run = Run {
            me,
            replica,
            since: self.now,
            own_requests: OwnRequests::new(me, SessionId(self.now.0 / 1000 + 1)),
            dispatcher: Dispatcher::new(me, members.len()),
            calls: BTreeMap::new(),
            claims: BTreeMap::new(),
            asked: BTreeMap::new(),
            wake_at: None,
            state,
            backlog,
            links: 0,
            is_noted: false,
            witnessed: 0,
            no_op_at: InstanceId(0),
            trials: 0,
            report: None,
        };
        self.hosted_mut(hosted_id).into_iter().zip([run]).for_each(|(hosted, run)| hosted.run = Some(run));
        instance.into_iter().for_each(|instance| self.restore_state(hosted_id, instance));
        let mut events = VecDeque::from([Event::Wake]);
        actions.into_iter().for_each(|action| self.act(hosted_id, action, &mut events));
        for (other, at) in members.into_iter().zip(0..).filter(|(other, _)| *other != place) {
            let Some(theirs) = self.run_mut((other, group)) else { continue };
            theirs.links += 1;
            self.run_mut(hosted_id).into_iter().for_each(|run| run.links += 1);
            self.work((other, group), [Event::Connected(me)].into());
            events.push_back(Event::Connected(ReplicaId(at)));
        }
        self.work(hosted_id, events);
        Ok(())
    }

    pub(super) fn is_cut(&self, one: Place, other: Place) -> bool {
        [[one, other], [other, one]].map(Some).contains(&self.cut_link)
    }

    pub(super) fn mend_link(&mut self) {
        let Some([one, other]) = self.cut_link.take() else { return };
        let groups: Vec<_> = self.process(one).into_iter().flat_map(|it| it.groups.keys().copied()).collect();
        for group in groups {
            for (here, there) in [(one, other), (other, one)] {
                let connected = self.run_of((there, group)).map(|theirs| Event::Connected(theirs.me));
                self.work((here, group), connected.into_iter().collect());
            }
        }
    }

    pub(super) fn sleep(&mut self, hosted_id @ (place, group): HostedId, settled: InstanceId, is_on_call: bool) {
        self.count("groups that fell asleep");
        let now = self.now;
        match self.hosted_mut(hosted_id) {
            Some(hosted) if is_on_call => {
                (hosted.run, hosted.slept) = (None, (now, settled));
                hosted.channels.values_mut().for_each(|channel| channel.vote = None);
            }
            _ => self.process_mut(place).into_iter().for_each(|process| drop(process.groups.remove(&group))),
        }
    }

    /// A member or a frontend asks for a group, which wakes if it is on call and has not just fallen asleep.
    pub(super) fn knock(&mut self, hosted_id: HostedId) {
        if self
            .hosted(hosted_id)
            .is_some_and(|it| it.run.is_none() && self.now >= it.slept.0.after(self.quiescence_time / 4))
        {
            self.count("groups woken");
            self.start_replica(hosted_id, None);
        }
    }

    pub(super) fn wake(&mut self, hosted_id: HostedId) {
        let now = self.now;
        if self.run_mut(hosted_id).is_some_and(|run| run.wake_at.take_if(|at| *at == now).is_some()) {
            self.work(hosted_id, [Event::Wake].into());
        }
    }

    pub(super) fn take_message(&mut self, to: HostedId, from: Place, bytes: Bytes) {
        let Some(Hosted { group, run: Some(_), .. }) = self.hosted(to) else { return };
        let Some(sender) = group.replica_of(from as u32 + 1) else { return };
        let Ok(message) = Sealed::<Message>::open(bytes, sender, group.view(), &Keys) else { return };
        let now = self.now;
        if let (Message::Status(status), Some(run)) = (message.value(), self.run_mut(to)) {
            run.claims.insert(sender, (status.delivered, now));
        }
        if from == to.0 || !self.stalled.contains(&to.0) || matches!(message.value(), Message::Status(_)) {
            self.work(to, [Event::Message(message)].into());
        }
    }

    /// Has the replica submit this in its own name, unless it has just done so.
    pub(super) fn ask(&mut self, hosted_id: HostedId, body: Bytes, pause: Duration) {
        let now = self.now;
        let Some(run) =
            self.run_mut(hosted_id).filter(|run| run.asked.get(&body).is_none_or(|at| now >= at.after(pause)))
        else {
            return;
        };
        run.asked.insert(body.clone(), now);
        let requests = run.own_requests.ask(hosted_id.1, &Key::vote(run.me), body);
        let mut events = VecDeque::new();
        self.submit_own(hosted_id, requests, &mut events);
        self.work(hosted_id, events);
    }

    /// Gives the replica again what it has not taken of its own requests.
    pub(super) fn ask_again(&mut self, hosted_id: HostedId) {
        let requests = self.run_of(hosted_id).map(|run| run.own_requests.not_held());
        self.work(hosted_id, requests.into_iter().flatten().map(Event::Request).collect());
    }

    pub(super) fn vote_on_closing(&mut self, hosted_id: HostedId, id: &ChannelId, closes: bool) {
        let Some(Run { state, me, .. }) = self.run_of(hosted_id) else { return };
        let closings = state.rules.closings();
        if state.rules.level() >= Level::GUARDED && closings.voters(id).contains(*me) != closes {
            let vote = Command::CloseChain { channel: id.clone(), base: closings.base(id), closes };
            self.ask(hosted_id, command::encode(&[vote]), Duration::from_secs(5));
        }
    }

    pub(super) fn work(&mut self, hosted_id: HostedId, mut events: VecDeque<Event>) {
        let now = self.now;
        while let Some(run) = self.run_mut(hosted_id) {
            let Some(event) = events.pop_front() else {
                let deadline = Time(run.replica.deadline().0.saturating_add(run.since.0)).max(now);
                if run.wake_at.is_none_or(|planned| deadline < planned) {
                    run.wake_at = Some(deadline);
                    self.queue.at(deadline, Happening::Wake(hosted_id));
                }
                return;
            };
            let mut actions = Vec::new();
            run.replica.handle(Time(now.0 - run.since.0), event, &mut actions);
            name_open_sessions(|client| run.replica.next_session(client), &mut actions);
            let orphans = run.replica.take_orphans(usize::from(run.own_requests.has_room()));
            let taken = run.own_requests.take_over(hosted_id.1, &Key::vote(run.me), &orphans);
            actions.into_iter().for_each(|action| self.act(hosted_id, action, &mut events));
            self.submit_own(hosted_id, taken, &mut events);
        }
    }

    fn act(&mut self, hosted_id @ (place, group): HostedId, action: Action, events: &mut VecDeque<Event>) {
        let session = SessionId(self.now.0 / 1000 + 1);
        let Node { disk, process, .. } = &mut self.nodes[place];
        let Some(run) = process.as_mut().and_then(|it| it.groups.get_mut(&group)?.run.as_mut()) else { return };
        let (me, folder) = (run.me, disk.groups.entry(group).or_default());
        if matches!(action, Action::TakeCheckpoint { .. }) {
            folder.spool = run.backlog.iter().map(BacklogEntry::spooled).collect();
        }
        match action {
            Action::Deliver(decision) => {
                let is_own = |request: &Request| request.id.client == Client::Replica(me) && request.body.is_empty();
                run.witnessed += u64::from(decision.requests.iter().any(|request| is_own(request.value())));
                self.deliver(hosted_id, &decision);
            }
            Action::Answer(id, _, answer) if run.own_requests.on_answer(id, answer) => {
                let requests = run.own_requests.begin_session(session, group, &Key::vote(me));
                self.submit_own(hosted_id, requests, events);
            }
            Action::Answer(id, _, Answer::Held) => self.on_held(id.client, me),
            // The faulty member of these worlds signs nothing false.
            Action::Report(report) => self.violate("accusation", format!("node {place} reports {report:?}")),
            action => match folder.store.perform(group, me, action) {
                Some(Effect::Send(to, message)) => self.send(hosted_id, to, &message),
                Some(Effect::Tell(event)) => {
                    if let Event::StateInstalled(instance) = event {
                        self.count("state transfers");
                        self.restore_state(hosted_id, instance);
                    }
                    events.push_back(event);
                }
                None => {}
            },
        }
    }

    fn submit_own(&mut self, hosted_id: HostedId, requests: Vec<Sealed<Request>>, events: &mut VecDeque<Event>) {
        for request in requests {
            self.send(hosted_id, Recipients::Others, &Message::Bodies(vec![request.clone()]));
            events.push_back(Event::Request(request));
        }
    }

    fn send(&mut self, hosted_id @ (from, group): HostedId, to: Recipients, message: &Message) {
        let (members, bytes) = (self.hosted(hosted_id).map(|hosted| hosted.members.clone()), message.encode());
        for (at, place) in members.into_iter().flatten().enumerate() {
            let is_meant = match to {
                Recipients::All => true,
                Recipients::Others => place != from,
                Recipients::One(one) => one.index() == at,
            };
            if is_meant
                && (place == from || !self.does(hosted_id, Misconduct::Mute))
                && self.run_of((place, group)).is_some()
            {
                self.after_delay(Happening::Message { to: (place, group), from, bytes: bytes.clone() });
            }
        }
    }
}

/// An operator of these worlds loses disks more often than a real one, and has given one node another size of batches.
fn limits(place: Place) -> Limits {
    let batch_requests_max = if place == 1 { 2 } else { 400 };
    Limits {
        batch_requests_max,
        checkpoint_interval: 10,
        readmission_interval: Duration::from_secs(1),
        ..Limits::default()
    }
}
