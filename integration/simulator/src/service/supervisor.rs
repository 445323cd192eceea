//! Performs the steps of a node's [`Supervisor`], and asks other nodes for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mod_smart::checkpoint::split_chunks;
use mod_smart::{InstanceId, Manifest};
use replica_host::checkpoint::{CheckpointStore, SharedCheckpoint};
use service_protocol::executor::Image;
use service_protocol::folder::{Folder, FolderId};
use service_protocol::identity::{Caller, Peer};
use service_protocol::membership::Membership;
use service_protocol::message::{ToClient, ToMember};
use service_protocol::server::Server;
use service_protocol::succession::Lineage;
use service_protocol::supervisor::{Found, Founding, INQUIRY_INTERVAL, Step, Supervisor};

use super::World;
use super::happening::{Frame, Happening, Link};
use super::map::Map;
use super::plan::key_of;
use super::state::node::{Download, FOUNDING_INSTANCE, Job, Process, StoredFounding};
use crate::node::disk::SimDisk;
use crate::queue::Place;

impl World {
    /// Starts the node's process.
    pub(super) fn start(&mut self, place: Place) {
        if self.nodes[place].process.is_some() {
            return;
        }
        let recovered = self.recover_process(place);
        let Some(steps) = self.expect(recovered) else { return };
        self.perform_steps(place, steps);
        self.execute(place);
        if let Some(process) = &self.nodes[place].process {
            self.queue.after(self.now, INQUIRY_INTERVAL, Happening::Probe(place, process.life));
            self.on_reachable(place, true);
        }
    }

    fn recover_process(&mut self, place: Place) -> anyhow::Result<Vec<Step>> {
        let (life, id) = (self.next_number(), FolderId(std::array::from_fn(|_| self.random.u8(..))));
        let node = &mut self.nodes[place];
        let folder = *node.disks.folder.get_or_insert(Folder::new(id));
        let lineage = Lineage::resume(node.disks.lineage.clone().map(Lineage::decode).transpose()?, &node.given)?;
        let server = Server::new(Map::new(self.checks.witness()), lineage.get(0).unwrap_or(lineage.newest()).clone());
        let mut stored = None;
        let founding = lineage.last_two().find_map(|membership| {
            if membership.number() == 0 {
                return Some((0, Founding::InMemory(server.image())));
            }
            stored = StoredFounding::open(node.disks.foundings.get(&membership.number())?, membership);
            stored.as_ref().map(|stored| (stored.membership, Founding::Stored))
        });
        let has_previous_group = lineage.previous().is_some_and(|it| node.disks.groups.contains_key(&it.number()));
        let found = Found { lineage: lineage.clone(), folder, founding, has_previous_group };
        let (supervisor, steps) = Supervisor::recover(key_of(place), found)?;
        node.process = Some(Process {
            life,
            server,
            jobs: VecDeque::new(),
            changed: None,
            supervisor,
            folder: folder.id,
            lineage,
            founding: stored,
            replicas: BTreeMap::new(),
            download: Download::default(),
            sessions: BTreeMap::new(),
        });
        Ok(steps)
    }

    pub(super) fn on_changed(&mut self, place: Place) {
        if let Some(image) = self.nodes[place].process.as_mut().and_then(|process| process.changed.take()) {
            self.supervise(place, |supervisor| supervisor.on_founded(image));
        }
    }

    fn supervise(&mut self, place: Place, input: impl FnOnce(&mut Supervisor) -> Vec<Step>) {
        let Some(process) = &mut self.nodes[place].process else { return };
        let steps = input(&mut process.supervisor);
        if !steps.is_empty() {
            process.download = Download::default();
            self.perform_steps(place, steps);
            self.ask_for_founding(place);
        }
    }

    fn perform_steps(&mut self, place: Place, steps: Vec<Step>) {
        for step in steps {
            if self.dies_now(place) {
                return;
            }
            let performed = self.perform_step(place, step);
            self.expect(performed.map_err(|error| format!("node {place} fails: {error:#}")));
        }
    }

    fn perform_step(&mut self, place: Place, step: Step) -> anyhow::Result<()> {
        let node = &mut self.nodes[place];
        let Some(process) = &mut node.process else { return Ok(()) };
        let image_of = |founding| match founding {
            Founding::InMemory(image) => Ok(image),
            Founding::Stored => process.founding.as_ref().map_or(Err(anyhow::anyhow!("no state")), |it| it.image()),
        };
        match step {
            Step::BeginAsNew(membership) => self.begin_as_new(place, &membership)?,
            Step::StoreFolder(folder) => node.disks.folder = Some(folder),
            Step::StoreFounding(image) => {
                let (disk, number) = (SimDisk::default(), image.membership().number());
                let stored = StoredFounding::write(&disk, &image)?;
                let manifest = stored.manifest.clone();
                node.disks.foundings.insert(number, disk);
                process.founding = Some(stored);
                self.check_state(place, (number, InstanceId(0)), &manifest);
            }
            Step::StoreLineage(lineage) => {
                let newest = lineage.newest().clone();
                (node.disks.lineage, process.lineage) = (Some(lineage.encode()), lineage);
                let number = newest.number();
                self.trace.note(self.now, [4, place as u64, number, 0], || format!("{place} stores m{number}"));
                self.check_membership(place, &newest);
                self.push_statuses(place);
            }
            Step::Start(membership, founding) => {
                let image = image_of(founding)?;
                self.start_replica(place, &membership, Some(image))?;
            }
            Step::Assist(membership) => self.start_replica(place, &membership, None)?,
            Step::Serve(number) => self.push_job(place, Job::Recovered(number)),
            Step::Restore(founding) => {
                let image = image_of(founding)?;
                self.push_job(place, Job::Restore(image));
            }
            Step::Stop(number) => {
                let run = process.replicas.remove(&number);
                self.trace.note(self.now, [5, place as u64, number, 0], || format!("{place} retires m{number}"));
                run.into_iter().for_each(|run| self.stop_replica(run));
            }
            Step::RemoveGroupsBefore(number) => node.disks.groups = node.disks.groups.split_off(&number),
            Step::RemoveFoundingsBefore(number) => node.disks.foundings = node.disks.foundings.split_off(&number),
        }
        Ok(())
    }

    /// Makes the supervisor's inquiries.
    pub(super) fn probe(&mut self, place: Place, life: u64) {
        let Some(process) = self.nodes[place].process.as_ref().filter(|process| process.life == life) else { return };
        let progressed = process.current().and_then(|run| self.replicas.get(&run)?.work.progressed);
        let idle = progressed.map(|at| Duration::from_nanos(self.now.0 - at.0));
        for (membership, member) in process.supervisor.inquiries(idle) {
            self.ask(place, member.id as Place, membership, &ToMember::Ping { membership, awaited: None });
        }
        self.ask_for_founding(place);
        self.queue.after(self.now, INQUIRY_INTERVAL, Happening::Probe(place, life));
    }

    fn ask_for_founding(&mut self, place: Place) {
        let Some(process) = self.nodes[place].process.as_ref().filter(|it| it.supervisor.lacks_founding()) else {
            return;
        };
        let (lineage, download, membership) = (&process.lineage, &process.download, process.lineage.newest().number());
        let questions: Vec<_> = match lineage.believed_manifest(&download.manifests) {
            None => vec![ToMember::FetchManifest { membership }],
            Some(manifest) => (0..manifest.chunks() as u32)
                .filter(|index| !download.chunks.contains_key(index))
                .map(|index| ToMember::FetchChunk { membership, index })
                .collect(),
        };
        for helper in process.supervisor.helpers() {
            questions.iter().for_each(|question| self.ask(place, helper.id as Place, membership, question));
        }
    }

    fn ask(&mut self, place: Place, member: Place, membership: u64, question: &ToMember) {
        let peer = Peer { caller: Caller(key_of(place).0), client: key_of(place) };
        self.transmit(place, member, &Frame::ToMember(Link { place, peer, membership }, question.encode()));
    }

    pub(super) fn supervisor_hears(&mut self, from: Place, Link { place, membership, .. }: Link, bytes: Bytes) {
        let Some(process) = &self.nodes[place].process else { return };
        let is_fetching = process.supervisor.lacks_founding() && membership == process.lineage.newest().number();
        match ToClient::decode(bytes) {
            Ok(ToClient::Status(status)) => self.supervise(place, |it| it.on_status(membership, key_of(from), &status)),
            Ok(ToClient::Manifest(Some(manifest))) if is_fetching => self.on_manifest(place, from, manifest),
            Ok(ToClient::Chunk(Some(chunk))) if is_fetching => self.on_chunk(place, &chunk),
            _ => {}
        }
    }

    fn on_manifest(&mut self, place: Place, from: Place, manifest: Manifest) {
        let Some(Process { lineage, download, .. }) = &mut self.nodes[place].process else { return };
        let is_first = download.manifests.iter().all(|(key, _)| *key != key_of(from));
        if is_first && lineage.believed_manifest(&download.manifests).is_none() {
            download.manifests.push((key_of(from), manifest));
            if lineage.believed_manifest(&download.manifests).is_some() {
                self.ask_for_founding(place);
            }
        }
    }

    fn on_chunk(&mut self, place: Place, chunk: &Bytes) {
        let Some(Process { lineage, download, .. }) = &mut self.nodes[place].process else { return };
        let Some(manifest) = lineage.believed_manifest(&download.manifests) else { return };
        let fitting = (0..manifest.chunks() as u32).filter(|index| manifest.has(*index, chunk));
        download.chunks.extend(fitting.map(|index| (index, chunk.clone())));
        if download.chunks.len() < manifest.chunks() {
            return;
        }
        let image = image_of_chunks(std::mem::take(&mut download.chunks).into_values().collect());
        if let Some(image) = self.expect(image) {
            self.counts.note("founding states fetched");
            self.supervise(place, |supervisor| supervisor.on_founded(image));
        }
    }
}

impl StoredFounding {
    fn open(disk: &SimDisk, membership: &Membership) -> Option<Self> {
        let (store, opened) = CheckpointStore::open(Arc::new(disk.clone()), membership.view().group()).ok()?;
        Some(Self { membership: membership.number(), manifest: opened.newest?.manifest, store })
    }

    fn write(disk: &SimDisk, image: &Image) -> anyhow::Result<Self> {
        let (store, _) = CheckpointStore::open(Arc::new(disk.clone()), image.membership().view().group())?;
        let state =
            SharedCheckpoint { instance: FOUNDING_INSTANCE, sessions: Bytes::new(), application: image.encode() };
        Ok(Self { membership: image.membership().number(), manifest: store.save_shared(&state)?, store })
    }

    fn image(&self) -> anyhow::Result<Image> {
        let chunks = (0..).map_while(|index| self.store.read_chunk(FOUNDING_INSTANCE, index).transpose());
        image_of_chunks(chunks.collect::<Result<_, _>>()?)
    }
}

fn image_of_chunks(chunks: Vec<Bytes>) -> anyhow::Result<Image> {
    Image::decode(split_chunks(chunks)?.1).map_err(|error| anyhow::anyhow!("{error}"))
}
