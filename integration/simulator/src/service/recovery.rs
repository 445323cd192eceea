//! Starts a replica from its disks, by the host's own rules in [`past`], and stops it.

use std::sync::Arc;

use anyhow::{Context as _, anyhow, ensure};
use mod_smart::{Action, Event, Recovered, SessionId};
use replica_host::checkpoint::CheckpointStore;
use replica_host::disk::Disk;
use replica_host::journal::JournalOptions;
use replica_host::replica::own_requests::OwnRequests;
use replica_host::replica::past::{self, Unusable};
use service_protocol::checkpoints::dissent::DivergenceTracker;
use service_protocol::executor::Image;
use service_protocol::membership::Membership;

use super::World;
use super::averages::BEGUN_AS_NEW;
use super::happening::{Happening, Run};
use super::plan::{key_of, limits, places};
use super::state::node::Job;
use super::state::replica::{Hosted, Work};
use crate::queue::Place;
use crate::world::node::lifecycle::interrupt_commit;

impl World {
    pub(super) fn begin_as_new(&mut self, place: Place, membership: &Membership) -> anyhow::Result<()> {
        let [journal, _] = self.nodes[place].disks.groups.entry(membership.number()).or_default().clone();
        self.check_uniqueness(place, membership.number());
        self.counts.note(BEGUN_AS_NEW);
        Ok(past::begin_as_new(&(Arc::new(journal) as Arc<dyn Disk>), membership.view().group(), journal_options())?)
    }

    /// Recovers the node's replica in this membership. Its first tick sets it to work.
    pub(super) fn start_replica(
        &mut self,
        place: Place,
        membership: &Membership,
        founding: Option<Image>,
    ) -> anyhow::Result<()> {
        let run = self.next_number();
        self.recover(place, run, membership, founding)?;
        self.checks.on_started(place, membership.number());
        self.nodes[place].process.iter_mut().for_each(|process| _ = process.replicas.insert(membership.number(), run));
        self.queue.at(self.now, Happening::Tick(run));
        for other in places(membership) {
            let Some(there) = self.run_at(other, membership.number()) else { continue };
            self.connect(run, other);
            self.connect(there, place);
        }
        Ok(())
    }

    fn recover(
        &mut self,
        place: Place,
        run: Run,
        membership: &Membership,
        founding: Option<Image>,
    ) -> anyhow::Result<()> {
        let (view, node) = (membership.view(), &mut self.nodes[place]);
        let (me, group) = (membership.replica_of(key_of(place)).context("it is no member")?, view.group());
        let [journal_disk, states_disk] = node.disks.groups.entry(membership.number()).or_default().clone();
        let disk: Arc<dyn Disk> = Arc::new(journal_disk);
        let options = journal_options();
        let (store, states) = CheckpointStore::open(Arc::new(states_disk), group)?;
        let newest = states.newest.as_ref();
        let mut recovered = Recovered::new(me, view.clone(), limits(membership), newest.map(past::restored))?;
        let (mut replayed, mut said) = (Vec::new(), Vec::new());
        let (journal, mut replica) = match past::open(&disk, group, options, newest)? {
            Ok((journal, replay)) => {
                for record in replay {
                    recovered.replay(record?, &mut replayed)?;
                }
                (journal, recovered.finish(&mut said))
            }
            Err(unusable) => {
                ensure!(unusable == Unusable::Empty, "its disk is sound, and its journal is unusable: {unusable:?}");
                let journal = past::begin_anew(&disk, group, options, &store, newest, &unusable, |_, _| {})?;
                (journal, recovered.finish_silent(self.random.u64(..), &mut said))
            }
        };
        replica.enable_early_proposals();
        replica.enable_chunk_reuse();
        self.trace.note(self.now, [3, place as u64, membership.number(), replica.delivered().0], || {
            let (number, silent) = (membership.number(), if replica.is_silent() { ", silent" } else { "" });
            format!("{place} starts replica {me} of m{number}: delivered {}{silent}", replica.delivered())
        });
        let passed = replayed.iter().rev().find_map(|action| match action {
            Action::TakeCheckpoint { instance, .. } => Some(*instance),
            _ => None,
        });
        let passed = passed.filter(|instance| past::may_save(&journal, *instance));
        let own_requests = OwnRequests::new(me, SessionId(node.micros(self.now)));
        let actor = node.adversary.as_ref().map(|adversary| (adversary.actor)(self.random.u64(..)));
        let (membership, since, work) = (membership.clone(), self.now, Work::default());
        let dissent = DivergenceTracker::new(store.stable_instance());
        let mut hosted =
            Hosted { place, me, membership, replica, since, journal, store, own_requests, actor, dissent, work };
        hosted.enqueue(said);
        self.replicas.insert(run, hosted);
        let checkpoint = newest.map(|found| Image::decode(vec![found.checkpoint.application.clone()])).transpose();
        if let Some(image) = checkpoint.map_err(|error| anyhow!("{error}"))?.or(founding) {
            self.push_job(place, Job::Restore(image));
        }
        for action in replayed {
            match action {
                Action::Deliver(decision) => self.deliver(run, decision),
                Action::TakeCheckpoint { instance, sessions } if Some(instance) == passed => {
                    self.take_checkpoint(run, instance, sessions);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Tells a replica, by its next step, that its link to this node is up.
    pub(super) fn connect(&mut self, run: Run, other: Place) {
        if let Some(hosted) = self.replicas.get_mut(&run) {
            hosted.work.events.extend(hosted.membership.replica_of(key_of(other)).map(Event::Connected));
        }
    }

    pub(super) fn stop_replica(&mut self, run: Run) {
        let Some(mut hosted) = self.replicas.remove(&run) else { return };
        let Some([disk, _]) = self.nodes[hosted.place].disks.groups.get(&hosted.membership.number()) else { return };
        if !hosted.work.syncing.is_empty() {
            interrupt_commit(&mut hosted.journal, disk, &hosted.work.syncing, &mut self.random);
        }
        drop(hosted);
        disk.memory().heal();
    }
}

fn journal_options() -> JournalOptions {
    JournalOptions { segment_bytes: 16 << 10, ..JournalOptions::default() }
}
