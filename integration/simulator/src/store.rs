//! A replica's journal and checkpoints in memory. What is written is durable at once: other worlds cover the files.

use std::collections::BTreeMap;

use bytes::Bytes;
use mod_smart::checkpoint::{ChunkedState, Chunking, Snapshot, join_pieces};
use mod_smart::message::DecidedBatch;
use mod_smart::replica::Founding;
use mod_smart::{
    Action, Event, GroupId, InstanceId, Limits, Manifest, Message, Recipients, Record, Recovered, Replica, ReplicaId,
    Restored, StableCheckpoint, View,
};

use crate::keys::Key;

#[derive(Clone, Default)]
pub(crate) struct Store {
    journal: Vec<Record>,
    /// The sessions of each. The application's state is only the number of the instance.
    checkpoints: BTreeMap<InstanceId, (Bytes, ChunkedState)>,
    stable: Option<StableCheckpoint>,
}

/// What is left of an action for the world to do.
pub(crate) enum Effect {
    Send(Recipients, Message),
    Tell(Event),
}

impl Store {
    /// The instance of the newest checkpoint.
    pub fn checkpoint(&self) -> Option<InstanceId> {
        self.checkpoints.keys().next_back().copied()
    }

    /// Starts a replica from what is here, and gives its first actions.
    pub fn start(
        &self,
        me: ReplicaId,
        view: View,
        limits: Limits,
        founding: Founding,
        nonce: impl FnOnce() -> u64,
    ) -> anyhow::Result<(Replica, Vec<Action>)> {
        let (mut recovered, mut actions) =
            (Recovered::new(me, view, limits, self.restored())?.knowing(founding), Vec::new());
        self.journal.iter().try_for_each(|record| recovered.replay(record.clone(), &mut actions))?;
        let replica = match self.journal.is_empty() {
            true => recovered.finish_silent(nonce(), &mut actions),
            false => recovered.finish(&mut actions),
        };
        Ok((replica, actions))
    }

    /// Performs the part of an action that concerns no application.
    pub fn perform(&mut self, group: GroupId, me: ReplicaId, action: Action) -> Option<Effect> {
        let send = |to, message| Some(Effect::Send(Recipients::One(to), message));
        match action {
            Action::Persist(record) => self.journal.push(record),
            Action::KeepStable(stable) => self.stable = Some(stable),
            Action::Truncate(mark) => {
                self.journal.drain(..self.journal.iter().position(|record| *record == Record::Mark(mark))?);
            }
            Action::TakeCheckpoint { instance, sessions } => {
                let manifest = self.save(instance, sessions)?;
                return Some(Effect::Tell(Event::CheckpointTaken { instance, manifest }));
            }
            Action::InstallState { checkpoint, sessions, .. } => {
                let instance = self.stable.insert(checkpoint).instance();
                return self.save(instance, sessions).map(|_| Effect::Tell(Event::StateInstalled(instance)));
            }
            Action::SendChunk { to, instance, index } => {
                let chunk = self.checkpoints.get(&instance)?.1.chunks().get(index as usize)?.clone();
                return send(to, Message::Chunk(instance, index, join_pieces(chunk)));
            }
            Action::SendDecisions { to, from } => return send(to, Message::Decisions(self.decisions(from))),
            Action::Sign(to, statement) => return Some(Effect::Send(to, statement.sign(group, me, &Key::vote(me)))),
            Action::Send(to, message) => return Some(Effect::Send(to, message)),
            _ => {}
        }
        None
    }

    fn save(&mut self, instance: InstanceId, sessions: Bytes) -> Option<Manifest> {
        let snapshot = Snapshot { pieces: vec![instance.0.to_le_bytes().to_vec().into()], chunking: Chunking::Fixed };
        let state = ChunkedState::new(&sessions, &snapshot, None).ok()?;
        Some(self.checkpoints.entry(instance).or_insert((sessions, state)).1.manifest().clone())
    }

    fn restored(&self) -> Option<Restored> {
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

    /// The decisions from this one on, as many as a message holds.
    fn decisions(&self, from: InstanceId) -> Vec<DecidedBatch> {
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
        decisions.truncate(mod_smart::limits::DECISIONS_PER_MESSAGE_MAX);
        decisions
    }
}
