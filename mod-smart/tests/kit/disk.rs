//! An in-memory disk: what survives the crash of a replica.

use std::collections::BTreeMap;

use bytes::Bytes;
use mod_smart::checkpoint::{ChunkedState, Snapshot};
use mod_smart::message::DecidedBatch;
use mod_smart::{
    Action, Event, InstanceId, Limits, Manifest, Record, Recovered, ReplicaId, Restored, StableCheckpoint, View,
};

/// A journal and the newest checkpoints.
#[derive(Debug, Default)]
pub struct Disk {
    pub journal: Vec<Record>,
    pub checkpoints: BTreeMap<InstanceId, Checkpoint>,
    pub stable: Option<StableCheckpoint>,
}

/// The state after an instance.
#[derive(Debug)]
pub struct Checkpoint {
    pub instance: InstanceId,
    pub sessions: Bytes,
    pub application: Bytes,
    pub state: ChunkedState,
}

impl Checkpoint {
    pub fn new(instance: InstanceId, sessions: Bytes, snapshot: &Snapshot) -> Self {
        let state = ChunkedState::new(&sessions, snapshot, None).expect("a small state");
        Self { instance, sessions, application: snapshot.concat(), state }
    }

    pub fn manifest(&self) -> Manifest {
        self.state.manifest().clone()
    }
}

impl Disk {
    /// Stores a local checkpoint, or a transferred one with its certificate. Returns the event that reports it. The
    /// newest two stay, and all from the stable one on.
    pub fn save(&mut self, checkpoint: Checkpoint, certificate: Option<StableCheckpoint>) -> Event {
        let instance = checkpoint.instance;
        let event = match certificate {
            Some(_) => Event::StateInstalled(instance),
            None => Event::CheckpointTaken { instance, manifest: checkpoint.manifest() },
        };
        self.checkpoints.insert(instance, checkpoint);
        let (stable, mut newer) = (self.stable.as_ref().map(StableCheckpoint::instance), self.checkpoints.len());
        self.checkpoints.retain(|instance, _| {
            newer -= 1;
            newer < 2 || Some(*instance) >= stable
        });
        self.stable = certificate.or(self.stable.take());
        event
    }

    pub fn newest(&self) -> Option<&Checkpoint> {
        self.checkpoints.values().next_back()
    }

    /// Restores the newest checkpoint and replays the journal. The caller finishes the recovery.
    pub fn recover(&self, me: ReplicaId, view: &View, limits: &Limits, actions: &mut Vec<Action>) -> Recovered {
        let restored = self.newest().map(|newest| Restored {
            instance: newest.instance,
            sessions: newest.sessions.clone(),
            manifest: newest.manifest(),
            stable: self.stable.clone(),
            older: self.checkpoints.range(..newest.instance).map(|(at, older)| (*at, older.manifest())).collect(),
        });
        let mut recovered = Recovered::new(me, view.clone(), limits.clone(), restored).expect("a readable checkpoint");
        for record in &self.journal {
            recovered.replay(record.clone(), actions).expect("a journal that fits");
        }
        recovered
    }

    /// Asserts that a real disk would return the same records.
    pub fn check_encoding(&self) {
        for record in &self.journal {
            assert_eq!(Record::decode(record.encode()).as_ref(), Ok(record), "a record survives its bytes");
        }
    }

    /// Up to `count` consecutive decisions. The core must not ask for one that the journal no longer has.
    pub fn decisions(&self, from: InstanceId, count: usize) -> Vec<DecidedBatch> {
        let (mut bodies, mut decisions) = (BTreeMap::new(), Vec::new());
        for record in &self.journal {
            let next = InstanceId(from.0 + decisions.len() as u64);
            match record {
                Record::Body(request) => drop(bodies.insert(request.digest(), request)),
                Record::Decided(decided) if decided.proof.instance() == next && decisions.len() < count => {
                    let body = |digest| (*bodies.get(digest).expect("a decision in the log has its bodies")).clone();
                    let requests = decided.requests.iter().map(body).collect();
                    decisions.push(DecidedBatch { proof: decided.proof.clone(), requests });
                }
                _ => {}
            }
        }
        assert!(!decisions.is_empty(), "the core says that {from} is in the log");
        decisions
    }
}
