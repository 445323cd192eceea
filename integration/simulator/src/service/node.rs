//! Runs a node of a service: the jobs of the service's thread, and its sessions with clients.

use bytes::Bytes;
use mod_smart::id::Sponsor;
use mod_smart::{Decision, Event, Request, Sealed};
use service_protocol::command::validate;
use service_protocol::identity::Caller;
use service_protocol::message::{ToClient, ToMember};
use service_protocol::server::{Messages, Query, last_accepted};

use super::World;
use super::happening::{Frame, Happening, Link};
use super::plan::NODES_MAX;
use super::state::node::{FOUNDING_INSTANCE, Job, StoredFounding};
use crate::keys::Keys;
use crate::queue::Place;

impl World {
    /// Plans what happens once the node's disk or its service's thread has done something.
    pub(super) fn after_work(&mut self, place: Place, happening: Happening) {
        let wait = self.plan.work.mul_f64(self.random.f64()) + self.nodes[place].slowness;
        self.queue.after(self.now, wait, happening);
    }

    pub(super) fn push_job(&mut self, place: Place, job: Job) {
        let Some(process) = &mut self.nodes[place].process else { return };
        process.jobs.push_back(job);
        if process.jobs.len() == 1 {
            self.after_work(place, Happening::Execute(place));
        }
    }

    /// Does all jobs that wait.
    pub(super) fn execute(&mut self, place: Place) {
        while let Some(process) = &mut self.nodes[place].process
            && let Some(job) = process.jobs.pop_front()
        {
            let (served, server, mut messages) = (process.serving(), &mut process.server, Messages::new());
            let (mut restored, mut next, is_asked) = (Ok(()), None, matches!(job, Job::Reply(..)));
            match job {
                Job::Deliver(number, Decision { instance, requests, .. }) => {
                    if server.deliver(number, instance, requests.iter().map(Sealed::value), &mut messages) {
                        (next, process.changed) = (Some(server.membership().clone()), Some(server.image()));
                    }
                }
                Job::Query(query, accepted) => server.query(query, accepted, &mut messages),
                Job::Reply(peer, number) => messages.extend(server.reply(peer, number).map(|reply| (peer, reply))),
                Job::Restore(image) => restored = server.restore(image, &mut messages),
                Job::Recovered(number) => server.on_recovered(number),
            }
            let is_news = process.serving() != served;
            self.expect(restored);
            self.check_executions(place);
            messages.retain(|(peer, it)| {
                is_asked || !matches!(it, ToClient::Reply { .. }) || self.is_subscribed(*peer, place)
            });
            messages.into_iter().for_each(|(peer, message)| self.tell_caller(place, peer.caller, message));
            if is_news {
                self.push_statuses(place);
            }
            if let Some(next) = next {
                self.on_change_executed(place, next);
                self.after_work(place, Happening::Changed(place));
            }
        }
    }

    /// Takes a message of a client, or of a node that asks as one.
    pub(super) fn serve(&mut self, place: Place, link: Link, bytes: Bytes) {
        let Some(message) = self.expect(ToMember::decode(bytes)) else { return };
        let Some(process) = &mut self.nodes[place].process else { return };
        if link.place >= NODES_MAX {
            process.sessions.insert(link.peer.caller, link);
        }
        self.lie_ahead(place, link, &message);
        let (Some(process), peer) = (&self.nodes[place].process, link.peer) else { return };
        let group = |number| {
            let hosted = self.replicas.get(&process.current()?)?;
            (hosted.membership.number() == number).then_some(hosted)
        };
        match message {
            ToMember::Ping { membership, awaited } => {
                self.tell(place, link, ToClient::Status(process.status(membership)));
                awaited.into_iter().for_each(|number| self.push_job(place, Job::Reply(peer, number)));
            }
            ToMember::Unsubscribe => self.set_subscribed(link, place, false),
            ToMember::Subscribe { awaited } => {
                self.set_subscribed(link, place, true);
                self.push_job(place, Job::Reply(peer, awaited));
            }
            ToMember::Request { membership, request } if process.status(membership).is_serving => {
                let Some((run, hosted)) = process.current().zip(group(membership)) else { return };
                let Ok(request) = Sealed::<Request>::open(request, hosted.membership.view().group(), &Keys) else {
                    return;
                };
                if self.expect(validate(request.value(), &hosted.membership, &Keys, &mut None)).is_some() {
                    self.receive(run, Event::Request(request.sponsored_by(Sponsor::of_key(peer.client.0))));
                }
            }
            ToMember::Query { membership, id, operation } => {
                let accepted = group(membership)
                    .and_then(|it| last_accepted(it.replica.is_silent(), it.replica.delivered(), it.work.accepted));
                self.push_job(place, Job::Query(Query { peer, membership, id, operation }, accepted));
            }
            ToMember::FetchManifest { membership } => {
                let manifest = process.founding_for(membership, peer).map(|founding| founding.manifest.clone());
                self.tell(place, link, ToClient::Manifest(manifest));
            }
            ToMember::FetchChunk { membership, index } => {
                let read = |founding: &StoredFounding| founding.store.read_chunk(FOUNDING_INSTANCE, index).ok()?;
                self.tell(place, link, ToClient::Chunk(process.founding_for(membership, peer).and_then(read)));
            }
            _ => {}
        }
    }

    pub(super) fn push_statuses(&mut self, place: Place) {
        let Some(process) = &self.nodes[place].process else { return };
        let statuses: Vec<_> = process.sessions.values().map(|link| (*link, process.status(link.membership))).collect();
        statuses.into_iter().for_each(|(link, status)| self.tell(place, link, ToClient::Status(status)));
    }

    pub(super) fn tell_caller(&mut self, place: Place, caller: Caller, message: ToClient) {
        if let Some(link) = self.nodes[place].process.as_ref().and_then(|process| process.sessions.get(&caller)) {
            self.tell(place, *link, message);
        }
    }

    fn tell(&mut self, place: Place, link: Link, message: ToClient) {
        if let Some(message) = self.distort(place, message) {
            self.transmit(place, link.place, &Frame::ToClient(link, message.encode()));
        }
    }
}
