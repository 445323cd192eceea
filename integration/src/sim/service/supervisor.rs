//! Takes a node from one membership to the next, by the steps of the supervisor of `replicated-service`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mod_smart::Manifest;
use mod_smart::checkpoint::split_state;
use replica_host::checkpoint::{CheckpointStore, SharedCheckpoint};
use service_protocol::executor::Image;
use service_protocol::identity::{Caller, Peer};
use service_protocol::membership::Membership;
use service_protocol::message::{Status, ToClient, ToMember};
use service_protocol::server::Server;
use service_protocol::succession::{Lineage, Successor, has_begun};

use super::World;
use super::happening::{Frame, Happening, Link};
use super::map::Map;
use super::node::{FOUNDING_INSTANCE, Founding, Inquiry, Job, Process};
use super::plan::{key_of, places};
use crate::sim::node::disk::SimDisk;
use crate::sim::queue::Place;

impl World {
    /// Starts the node's process, and the replicas that its folder has the state for.
    pub(super) fn start(&mut self, place: Place) {
        let node = &self.nodes[place];
        if node.process.is_some() {
            return;
        }
        let stored = node.folder.lineage.clone().map_or_else(|| Ok(Lineage::new(node.given.clone())), Lineage::decode);
        let Some(lineage) = self.expect(stored) else { return };
        let (newest, life) = (lineage.newest(), self.next_number());
        self.nodes[place].process = Some(Process {
            life,
            server: Server::new(Map::new(self.checks.witness()), lineage.get(0).unwrap_or(newest).clone()),
            jobs: VecDeque::new(),
            changed: None,
            lineage: lineage.clone(),
            founding: None,
            current: None,
            retiring: None,
            inquiry: Inquiry::of(&lineage),
            sessions: BTreeMap::new(),
        });
        let founding = self.load_founding(place, newest);
        let is_founded = founding.is_some();
        founding.into_iter().for_each(|image| self.begin(place, image));
        let groups = &mut self.nodes[place].folder.groups;
        groups.retain(|number, _| number + 1 >= newest.number());
        if let Some(previous) = lineage.previous().filter(|previous| groups.contains_key(&previous.number())) {
            let image = if is_founded { None } else { self.load_founding(place, previous) };
            if is_founded || image.is_some() {
                let retiring = self.start_replica(place, previous, image);
                self.nodes[place].process.iter_mut().for_each(|process| process.retiring = retiring);
            }
        }
        self.execute(place);
        self.queue.after(self.now, PROBE_INTERVAL, Happening::Probe(place, life));
        self.on_reachable(place, true);
    }

    fn load_founding(&mut self, place: Place, membership: &Membership) -> Option<Image> {
        let node = &mut self.nodes[place];
        let process = node.process.as_mut()?;
        if membership.number() == 0 {
            return Some(process.server.image());
        }
        let disk = Arc::new(node.folder.foundings.get(&membership.number())?.clone());
        let (store, opened) = CheckpointStore::open(disk, membership.view().group()).ok()?;
        let found = opened.newest?;
        process.founding = Some(Founding { membership: membership.number(), manifest: found.manifest, store });
        self.expect(Image::decode(vec![found.checkpoint.application]))
    }

    pub(super) fn on_changed(&mut self, place: Place) {
        if let Some(image) = self.nodes[place].process.as_mut().and_then(|process| process.changed.take()) {
            self.on_founded(place, image);
        }
    }

    fn on_founded(&mut self, place: Place, image: Image) {
        let (Some(process), next) = (&mut self.nodes[place].process, image.membership().clone()) else { return };
        process.inquiry = Inquiry::of(&process.lineage);
        let (newest, number) = (process.lineage.newest(), next.number());
        let is_stored = process.founding.as_ref().is_some_and(|founding| founding.membership == number);
        if is_stored || !(next == *newest || next.follows(newest)) {
            return;
        }
        let (disk, application) = (SimDisk::default(), image.encode());
        let checkpoint = SharedCheckpoint { instance: FOUNDING_INSTANCE, sessions: Bytes::new(), application };
        let opened = CheckpointStore::open(Arc::new(disk.clone()), next.view().group());
        let Some((store, _)) = self.expect(opened) else { return };
        let Some(manifest) = self.expect(store.save_shared(&checkpoint)) else { return };
        self.check_state(place, (number, mod_smart::InstanceId(0)), &manifest);
        self.nodes[place].folder.foundings.insert(number, disk);
        if let Some(process) = &mut self.nodes[place].process {
            process.founding = Some(Founding { membership: number, manifest, store });
        }
        if self.dies_now(place) {
            return;
        }
        self.adopt(place, &next);
        if !self.dies_now(place) {
            self.nodes[place].folder.foundings.retain(|earlier, _| *earlier >= number);
            self.begin(place, image);
        }
    }

    fn adopt(&mut self, place: Place, next: &Membership) {
        self.check_membership(place, next);
        let node = &mut self.nodes[place];
        let Some(process) = &mut node.process else { return };
        if !process.lineage.extend(next) {
            return;
        }
        self.trace.note(self.now, [4, place as u64, next.number(), 0], || format!("{place} adopts m{}", next.number()));
        (node.folder.lineage, process.inquiry) = (Some(process.lineage.encode()), Inquiry::of(&process.lineage));
        let older = std::mem::replace(&mut process.retiring, process.current.take());
        self.stop_replica(older);
        self.nodes[place].folder.groups.retain(|number, _| number + 1 >= next.number());
        self.push_statuses(place);
        self.ask_for_founding(place);
    }

    fn begin(&mut self, place: Place, founding: Image) {
        let membership = founding.membership().clone();
        if membership.replica_of(key_of(place)).is_some() {
            let current = self.start_replica(place, &membership, Some(founding));
            self.nodes[place].process.iter_mut().for_each(|process| process.current = current);
            self.push_job(place, Job::Recovered(membership.number()));
        } else if membership.number() > 0 {
            self.push_job(place, Job::Restore(founding));
        }
    }

    fn retire(&mut self, place: Place) {
        let Some(process) = &mut self.nodes[place].process else { return };
        let (retiring, newest) = (process.retiring.take(), process.lineage.newest().number());
        self.trace.note(self.now, [5, place as u64, newest, 0], || format!("{place} retires m{}", newest - 1));
        self.stop_replica(retiring);
        self.nodes[place].folder.groups.retain(|number, _| *number >= newest);
    }

    /// Asks for what the supervisor waits for.
    pub(super) fn probe(&mut self, place: Place, life: u64) {
        let Some(process) = self.nodes[place].process.as_ref().filter(|process| process.life == life) else { return };
        let progressed = process.current.and_then(|run| self.replicas.get(&run)?.work.progressed);
        let is_deciding = progressed.is_some_and(|at| self.now < at.after(STALL));
        let newest = (!is_deciding || is_retiring(place, process)).then(|| process.lineage.newest().clone());
        let retiring = process.lineage.previous().filter(|_| is_retiring(place, process)).cloned();
        for asked in newest.into_iter().chain(retiring) {
            let ping = ToMember::Ping { membership: asked.number(), awaited: None };
            places(&asked).into_iter().for_each(|member| self.ask(place, member, asked.number(), &ping));
        }
        self.ask_for_founding(place);
        self.queue.after(self.now, PROBE_INTERVAL, Happening::Probe(place, life));
    }

    fn ask_for_founding(&mut self, place: Place) {
        let Some(process) = self.nodes[place].process.as_ref().filter(|it| is_waiting(place, it)) else { return };
        let (lineage, inquiry, membership) = (&process.lineage, &process.inquiry, process.lineage.newest().number());
        let mut helpers: Vec<_> = lineage.previous().into_iter().chain([lineage.newest()]).flat_map(places).collect();
        helpers.sort_unstable();
        helpers.dedup();
        let questions: Vec<_> = match lineage.believed_manifest(&inquiry.manifests) {
            None => vec![ToMember::FetchManifest { membership }],
            Some(manifest) => (0..manifest.chunks() as u32)
                .filter(|index| !inquiry.chunks.contains_key(index))
                .map(|index| ToMember::FetchChunk { membership, index })
                .collect(),
        };
        for helper in helpers.into_iter().filter(|helper| *helper != place) {
            questions.iter().for_each(|question| self.ask(place, helper, membership, question));
        }
    }

    fn ask(&mut self, place: Place, member: Place, membership: u64, question: &ToMember) {
        let peer = Peer { caller: Caller(key_of(place).0), client: key_of(place) };
        self.transmit(place, member, &Frame::ToMember(Link { place, peer, membership }, question.encode()));
    }

    pub(super) fn supervisor_hears(&mut self, from: Place, Link { place, membership, .. }: Link, bytes: Bytes) {
        let Some(process) = &self.nodes[place].process else { return };
        let is_fetching = is_waiting(place, process) && membership == process.lineage.newest().number();
        match ToClient::decode(bytes) {
            Ok(ToClient::Status(status)) => self.on_status(place, from, membership, &status),
            Ok(ToClient::Manifest(Some(manifest))) if is_fetching => self.on_manifest(place, from, manifest),
            Ok(ToClient::Chunk(Some(chunk))) if is_fetching => self.on_chunk(place, &chunk),
            _ => {}
        }
    }

    fn on_status(&mut self, place: Place, from: Place, asked: u64, status: &Status) {
        let Some(process) = &mut self.nodes[place].process else { return };
        let Some(member) = process.lineage.get(asked).and_then(|it| it.replica_of(key_of(from))) else { return };
        let (is_retiring, newest, inquiry) =
            (is_retiring(place, process), process.lineage.newest(), &mut process.inquiry);
        if asked == newest.number() {
            if let Some(next) = inquiry.successor.on_status(member, status) {
                return self.adopt(place, &next);
            }
            if status.is_serving {
                inquiry.begun.insert(member);
            }
        } else if let Some(known) = inquiry.known.as_mut().filter(|_| asked + 1 == newest.number()) {
            known.on_status(member, status);
        }
        let is_known = inquiry.known.as_ref().is_some_and(Successor::is_widely_known);
        if is_retiring && is_known && has_begun(newest, inquiry.begun) {
            self.retire(place);
        }
    }

    fn on_manifest(&mut self, place: Place, from: Place, manifest: Manifest) {
        let Some(Process { lineage, inquiry, .. }) = &mut self.nodes[place].process else { return };
        let is_first = inquiry.manifests.iter().all(|(key, _)| *key != key_of(from));
        if is_first && lineage.believed_manifest(&inquiry.manifests).is_none() {
            inquiry.manifests.push((key_of(from), manifest));
            if lineage.believed_manifest(&inquiry.manifests).is_some() {
                self.ask_for_founding(place);
            }
        }
    }

    fn on_chunk(&mut self, place: Place, chunk: &Bytes) {
        let Some(Process { lineage, inquiry, .. }) = &mut self.nodes[place].process else { return };
        let Some(manifest) = lineage.believed_manifest(&inquiry.manifests) else { return };
        let fitting = (0..manifest.chunks() as u32).filter(|index| manifest.has(*index, chunk));
        inquiry.chunks.extend(fitting.map(|index| (index, chunk.clone())));
        if inquiry.chunks.len() < manifest.chunks() {
            return;
        }
        let whole = std::mem::take(&mut inquiry.chunks).into_values().collect::<Vec<_>>().concat();
        let Some((_, state)) = self.expect(split_state(whole.into())) else { return };
        if let Some(image) = self.expect(Image::decode(vec![state])) {
            self.counts.note("founding states fetched");
            self.on_founded(place, image);
        }
    }
}

/// Whether it is a member of its newest membership, and lacks the founding state.
fn is_waiting(place: Place, process: &Process) -> bool {
    process.current.is_none() && process.lineage.newest().replica_of(key_of(place)).is_some()
}

/// Whether it waits to stop the replica of the membership before.
fn is_retiring(place: Place, process: &Process) -> bool {
    process.retiring.is_some() && !is_waiting(place, process)
}

/// As in `replicated-service`.
const STALL: Duration = Duration::from_secs(2);
const PROBE_INTERVAL: Duration = Duration::from_millis(400);
