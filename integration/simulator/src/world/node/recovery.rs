//! Rebuilds a node's process from its disks, by the host's own rules in [`past`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mod_smart::own_votes::OwnVotes;
use mod_smart::replica::LargeBatches;
use mod_smart::{Action, Decision, Recovered, Replica, ReplicaId};
use replica_host::checkpoint::{CheckpointStore, Found, SharedCheckpoint};
use replica_host::disk::Disk;
use replica_host::journal::{Journal, Replay};
use replica_host::replica::actions::LastDecision;
use replica_host::replica::disk_thread::commit_queue::CommitQueue;
use replica_host::replica::own_requests::OwnRequests;
use replica_host::replica::past::{self, Unusable};

use crate::checkers::{Health, Observation};
use crate::node::Process;
use crate::node::application::Application;
use crate::node::ledger::NodeLedger;
use crate::plan::GROUP;
use crate::queue::{Place, SharedBlock};
use crate::world::World;

/// A replica with its application, from a checkpoint on.
struct Replayed {
    recovered: Recovered,
    application: Application,
    votes: OwnVotes,
    /// The newest checkpoint that the replay passed.
    passed: Option<SharedCheckpoint>,
}

/// The parts of a process, besides its replica, that are rebuilt from the node's disks.
struct Reopened {
    journal: Journal,
    store: CheckpointStore,
    application: Application,
    ledger: NodeLedger,
    votes: OwnVotes,
}

impl World {
    /// Starts the node's process. Returns the actions that it performs first.
    pub(super) fn recover(&mut self, place: Place) -> Result<Vec<Action>, String> {
        let ledger = self.open_ledger(place)?;
        let (node, options) = (&self.nodes[place], self.plan.journal);
        let disk: Arc<dyn Disk> = Arc::new(node.journal_disk.clone());
        let (store, states) = CheckpointStore::open(Arc::new(node.states_disk.clone()), GROUP).map_err(text)?;
        let (newest, mut blocks) = (states.newest.as_ref(), node.blocks.clone());
        let opened = match node.has_forgotten {
            true => Err(Unusable::lost_votes()),
            false => past::open(&disk, GROUP, options, newest).map_err(text)?,
        };
        let summary = opened.as_ref().ok().map(|(_, replay)| replay.summary());
        let replayed = match opened {
            Err(unusable) => Err(unusable),
            Ok((journal, replay)) => {
                let mut state = self.restore(place, newest, blocks)?;
                let fits = self.replay(place, &mut state, replay)?;
                // The blocks that the replay has cut stay, even if the rest of it is discarded.
                blocks = if fits.is_ok() { Vec::new() } else { std::mem::take(&mut state.application.blocks) };
                fits.map(|()| (journal, state))
            }
        };
        let is_silenced = replayed.is_err();
        let (journal, Replayed { recovered, application, votes, passed }) = match replayed {
            Ok(replayed) => replayed,
            Err(unusable) => {
                let is_new = unusable == Unusable::Empty && newest.is_none();
                if self.health[place] == Health::Correct && !is_new {
                    return Err(format!("its disk is sound, and its journal is unusable: {unusable:?}"));
                }
                let say = |what: &str, _: &str| self.trace.say(self.now, || format!("{place}: {what}"));
                let journal = past::begin_anew(&disk, GROUP, options, &store, newest, &unusable, say);
                (journal.map_err(text)?, self.restore(place, newest, blocks)?)
            }
        };
        let mut said = Vec::new();
        let mut replica = match is_silenced {
            true => recovered.finish_silent(self.random.u64(..), &mut said),
            false => recovered.finish(&mut said),
        };
        replica.enable_early_proposals();
        replica.enable_chunk_reuse();
        replica.enable_checkpoint_backoff();
        replica.set_round_trips(self.round_trips_at(place));
        self.update_health(place, replica.is_silent());
        let (records, torn) = summary.map_or((0, None), |summary| (summary.records, summary.torn));
        self.trace.note(self.now, [3, place as u64, replica.delivered().0, records], || {
            let (after, delivered) = (past::instance_of(newest), replica.delivered());
            let torn = torn.map(|torn| format!(", {} torn bytes", torn.bytes)).unwrap_or_default();
            let silenced = if is_silenced { ", silenced" } else { "" };
            format!("{place} starts: checkpoint {after}, {records} records{torn}, delivered {delivered}{silenced}")
        });
        self.counts.restarts += u64::from(self.nodes[place].life > 0);
        self.counts.proposals_lost += u64::from(self.nodes[place].unsynced_proposal.take().is_some() && !is_silenced);
        self.counts.torn += u64::from(torn.is_some());
        self.nodes[place].has_forgotten = false;
        let passed = passed.filter(|checkpoint| past::may_save(&journal, checkpoint.instance));
        self.host(place, replica, Reopened { journal, store, application, ledger, votes });
        if let Some(checkpoint) = passed {
            self.trace.say(self.now, || format!("{place} takes checkpoint {} again", checkpoint.instance));
            self.save_later(place, checkpoint);
        }
        Ok(said)
    }

    /// What a node measures. A liar answers its pings as late as it likes.
    fn round_trips_at(&self, place: Place) -> Vec<(ReplicaId, Duration)> {
        let Some(round_trip) = self.plan.host.round_trip else { return Vec::new() };
        let others = self.plan.view.replicas().filter(|peer| peer.index() != place);
        others.map(|peer| (peer, round_trip * if self.is_honest(peer.index()) { 1 } else { 1000 })).collect()
    }

    /// The state at the checkpoint, before any replay.
    fn restore(&mut self, place: Place, newest: Option<&Found>, blocks: Vec<SharedBlock>) -> Result<Replayed, String> {
        let mut application = match newest {
            Some(found) => self.restored_application(&found.checkpoint.application)?,
            None => Application::new(self.beginning.clone(), Vec::new(), self.plan.padding, self.now),
        };
        application.blocks = blocks;
        if application.height() < application.tip() && !application.fill(&self.chain) {
            return Err("blocks that the checkpoint speaks of are nowhere".to_owned());
        }
        let (me, mut limits) = (self.nodes[place].me, self.plan.limits.clone());
        if self.plan.has_batches_of_its_own {
            // Each operator chooses the size of the node's proposals.
            limits.batch_requests_max = limits.batch_requests_max.saturating_sub(place % 3).max(1);
        }
        let recovered = Recovered::new(me, self.plan.view.clone(), limits, newest.map(past::restored)).map_err(text)?;
        // Some have not executed the rise of the level yet.
        let recovered = recovered.allowing([LargeBatches::Proposed, LargeBatches::Accepted][place % 3 / 2]);
        self.observe(&Observation::Started(me, past::instance_of(newest)));
        Ok(Replayed { recovered, application, votes: OwnVotes::new(me), passed: None })
    }

    /// The outer error fails the run. The inner one means that the records are intact but do not fit together.
    fn replay(&mut self, place: Place, state: &mut Replayed, replay: Replay) -> Result<Result<(), Unusable>, String> {
        let mut actions = Vec::new();
        for record in replay {
            let record = record.map_err(text)?;
            if self.is_honest(place) {
                // Whatever of an interrupted commit is found again was made durable by the opening.
                self.observe(&Observation::Durable(self.nodes[place].me, &record));
            }
            self.nodes[place].unsynced_proposal.take_if(|proposal| *proposal == record);
            state.votes.note(&record);
            if let Err(error) = state.recovered.replay(record, &mut actions) {
                return Ok(Err(Unusable::Damaged(text(error))));
            }
            for action in actions.drain(..) {
                match action {
                    Action::Deliver(decision) => self.deliver_again(place, &mut state.application, &decision)?,
                    Action::TakeCheckpoint { instance, sessions } => {
                        let application = state.application.snapshot();
                        state.passed = Some(SharedCheckpoint { instance, sessions, application });
                    }
                    _ => {}
                }
            }
        }
        Ok(Ok(()))
    }

    fn deliver_again(
        &mut self,
        place: Place,
        application: &mut Application,
        decision: &Decision,
    ) -> Result<(), String> {
        if self.is_honest(place) {
            self.observe(&Observation::Delivered(self.nodes[place].me, decision));
            // All nodes may have crashed while delivering it, on a full disk.
            self.note_ordered(decision);
        }
        self.check_level(place, application.level(), decision);
        let cut = application.deliver(decision, self.now);
        // The power failed between a decision and its block, so this node may be the first to cut it.
        for block in cut.map_err(|diverged| format!("block {} is another one", diverged.0))? {
            self.note_cut(place, &block);
        }
        Ok(())
    }

    /// Opens the ledger: no block is missing that a sync has covered.
    fn open_ledger(&mut self, place: Place) -> Result<NodeLedger, String> {
        let (now, node) = (self.now, &mut self.nodes[place]);
        let ledger = NodeLedger::open(&node.ledger_disk, &self.genesis, now).map_err(text)?;
        let (height, hash) = ledger.tip();
        if height < node.blocks_synced {
            return Err(format!("of {} blocks that were synced the ledger has {height}", node.blocks_synced));
        }
        // Opening has made these blocks durable.
        node.blocks_synced = height;
        node.blocks.truncate(height);
        let known = node.blocks.last().map_or(height == 0, |block| block.header_hash == hash);
        if node.blocks.len() == height && known {
            Ok(ledger)
        } else {
            Err(format!("the ledger holds another block {height}"))
        }
    }

    /// A node that has detected its loss is silenced; one whose journal is intact is correct again.
    fn update_health(&mut self, place: Place, is_silent: bool) {
        let damage = std::mem::take(&mut self.nodes[place].is_state_damaged);
        self.health[place] = match self.health[place] {
            Health::Liar => Health::Liar,
            _ if is_silent => Health::Silenced,
            Health::Amnesiac if damage => Health::Correct,
            health => health,
        };
    }

    pub fn restored_application(&self, snapshot: &bytes::Bytes) -> Result<Application, String> {
        Application::restore(&self.beginning, snapshot, self.plan.padding, self.now)
    }

    fn host(&mut self, place: Place, replica: Replica, reopened: Reopened) {
        let Reopened { journal, store, application, ledger, votes } = reopened;
        let session = self.plan.clocks.session(place, self.now);
        let process = Process {
            replica,
            since: self.now,
            reader: journal.reader(),
            journal,
            store,
            application,
            ledger,
            votes,
            waiting: CommitQueue::new(self.plan.host.commit_requests_bytes_max),
            executing: std::collections::VecDeque::new(),
            is_execution_planned: false,
            last_decision: LastDecision::default(),
            syncing: None,
            own: std::collections::VecDeque::new(),
            wake_at: None,
            timer_at: None,
            own_requests: OwnRequests::new(self.nodes[place].me, session),
            allowances: BTreeMap::new(),
            is_saving: false,
            has_truncated: false,
        };
        self.nodes[place].process = Some(Box::new(process));
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
