//! A node of a service: its folder, the jobs of the service's thread, and its sessions with clients.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::id::Sponsor;
use mod_smart::{Decision, Event, InstanceId, Manifest, Request, Sealed, Time};
use replica_host::checkpoint::CheckpointStore;
use service_protocol::command::validate;
use service_protocol::executor::Image;
use service_protocol::folder::{Folder, FolderId};
use service_protocol::identity::{Caller, Peer, PublicKey};
use service_protocol::membership::Membership;
use service_protocol::message::{Status, ToClient, ToMember};
use service_protocol::server::{Messages, Query, Server, last_accepted};
use service_protocol::succession::Lineage;
use service_protocol::supervisor::Supervisor;

use super::World;
use super::adversaries::Adversary;
use super::happening::{Frame, Happening, Link, Run};
use super::map::Map;
use super::plan::NODES_MAX;
use crate::clocks::TODAY_US;
use crate::keys::Keys;
use crate::node::disk::SimDisk;
use crate::queue::Place;

/// A node, running or not.
pub(super) struct Node {
    /// The membership that its operator starts it with.
    pub given: Membership,
    pub disks: Disks,
    pub process: Option<Process>,
    pub adversary: Option<Adversary>,
    /// How far its clock is ahead, in microseconds.
    pub skew: u64,
    /// How much longer than usual its disk and its service take.
    pub slowness: Duration,
    /// Its replicas hear no others, while its sessions work.
    pub is_deaf: bool,
    /// The power fails after so many more steps.
    pub dies_in: Option<u32>,
    /// Its disk came back empty, and it has not made up for that yet.
    pub has_lost_disk: bool,
}

/// What survives a restart, by the numbers of the memberships.
#[derive(Default)]
pub(super) struct Disks {
    pub folder: Option<Folder>,
    pub lineage: Option<Bytes>,
    pub foundings: BTreeMap<u64, SimDisk>,
    /// The journal and the checkpoints.
    pub groups: BTreeMap<u64, [SimDisk; 2]>,
}

pub(super) struct Process {
    pub life: u64,
    pub server: Server<Map>,
    pub jobs: VecDeque<Job>,
    /// The state after a change, until the supervisor takes it.
    pub changed: Option<Image>,
    pub supervisor: Supervisor,
    pub folder: FolderId,
    /// What it tells others.
    pub lineage: Lineage,
    pub founding: Option<StoredFounding>,
    /// By the numbers of their memberships.
    pub replicas: BTreeMap<u64, Run>,
    pub download: Download,
    pub sessions: BTreeMap<Caller, Link>,
}

/// What a node has fetched of the founding state of its newest membership.
#[derive(Default)]
pub(super) struct Download {
    pub manifests: Vec<(PublicKey, Manifest)>,
    pub chunks: BTreeMap<u32, Bytes>,
}

/// A stored founding state.
pub(super) struct StoredFounding {
    pub membership: u64,
    pub manifest: Manifest,
    pub store: CheckpointStore,
}

/// The instance under which a founding state is stored.
pub(super) const FOUNDING_INSTANCE: InstanceId = InstanceId(1);

/// Work for the service's thread.
pub(super) enum Job {
    Deliver(u64, Decision),
    Query(Query, Option<InstanceId>),
    Reply(Peer, u64),
    Restore(Image),
    Recovered(u64),
}

impl Node {
    /// What its clock shows.
    pub const fn micros(&self, now: Time) -> u64 {
        TODAY_US + self.skew + now.0 / 1000
    }

    /// What it says that its clock shows.
    pub fn claimed_micros(&self, now: Time) -> u64 {
        self.micros(now).saturating_add_signed(self.adversary.as_ref().map_or(0, |adversary| adversary.clock_error))
    }
}

impl Process {
    pub fn status(&self, membership: u64) -> Status {
        self.lineage.status(membership, self.serving(), self.server.calls(), self.folder)
    }

    /// The replica of its newest membership.
    pub fn current(&self) -> Option<Run> {
        self.replicas.get(&self.lineage.newest().number()).copied()
    }

    fn serving(&self) -> Option<u64> {
        self.server.is_serving().then(|| self.server.membership().number())
    }

    fn founding_for(&self, membership: u64, peer: Peer) -> Option<&StoredFounding> {
        self.lineage.get(membership)?.replica_of(peer.client)?;
        self.founding.as_ref().filter(|founding| founding.membership == membership)
    }
}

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
