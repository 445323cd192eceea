//! The folder of a group. What is written there is durable at once: the other worlds cover the journal's files.

use std::collections::BTreeMap;

use bytes::Bytes;
use mod_smart::checkpoint::{ChunkedState, Chunking, Snapshot, join_pieces};
use mod_smart::message::DecidedBatch;
use mod_smart::{InstanceId, Manifest, Record, Restored, StableCheckpoint};

use super::memory::LeftOver;

#[derive(Clone, Default)]
pub(super) struct Folder {
    pub journal: Vec<Record>,
    /// The sessions of each. The application's state is in the history of the world.
    checkpoints: BTreeMap<InstanceId, (Bytes, ChunkedState)>,
    pub stable: Option<StableCheckpoint>,
    /// What was still left over at the last checkpoint.
    pub spool: Vec<LeftOver>,
    pub has_decided: bool,
}

impl Folder {
    pub fn save(&mut self, instance: InstanceId, sessions: Bytes) -> Option<Manifest> {
        let snapshot = Snapshot { pieces: vec![instance.0.to_le_bytes().to_vec().into()], chunking: Chunking::Fixed };
        let state = ChunkedState::new(&sessions, &snapshot, None).ok()?;
        Some(self.checkpoints.entry(instance).or_insert((sessions, state)).1.manifest().clone())
    }

    pub fn chunk(&self, instance: InstanceId, index: u32) -> Option<Bytes> {
        Some(join_pieces(self.checkpoints.get(&instance)?.1.chunks().get(index as usize)?.clone()))
    }

    pub fn restored(&self) -> Option<Restored> {
        let (&instance, (sessions, state)) = self.checkpoints.last_key_value()?;
        let older = self
            .checkpoints
            .range(self.stable.as_ref().map_or(InstanceId(0), StableCheckpoint::instance).min(instance)..instance);
        let older = older.map(|(at, (_, state))| (*at, state.manifest().clone())).collect();
        Some(Restored {
            instance,
            sessions: sessions.clone(),
            manifest: state.manifest().clone(),
            stable: self.stable.clone(),
            older,
        })
    }

    pub fn truncate(&mut self, mark: InstanceId) {
        self.journal.drain(..self.journal.iter().position(|record| *record == Record::Mark(mark)).unwrap_or(0));
    }

    /// The decisions from this one on.
    pub fn decisions(&self, from: InstanceId) -> Vec<DecidedBatch> {
        let (mut bodies, mut decisions) = (BTreeMap::new(), Vec::new());
        for record in &self.journal {
            match record {
                Record::Body(request) => drop(bodies.insert(request.digest(), request)),
                Record::Decided(decided) if decided.proof.instance().0 == from.0 + decisions.len() as u64 => {
                    let requests = decided.requests.iter().filter_map(|digest| bodies.get(digest).copied().cloned());
                    decisions.push(DecidedBatch { proof: decided.proof.clone(), requests: requests.collect() });
                }
                _ => {}
            }
        }
        decisions
    }
}
