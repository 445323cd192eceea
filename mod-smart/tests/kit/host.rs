//! Performs a replica's actions, asserting the guarantees that every host relies on.

use bytes::Bytes;
use mod_smart::checkpoint::{Chunking, Snapshot, join_pieces};
use mod_smart::{
    Action, Digest, Event, Message, Recipients, Record, ReplicaId, Request, Sealed, StableCheckpoint, Statement, View,
};

use super::disk::{Checkpoint, Disk};
use super::keys::{GROUP, Key, Keys};

/// The part of an action whose timing the test program decides.
pub enum Effect {
    /// A message for the program's network.
    Send(Recipients, Message),
    /// The arguments of [`Disk::save`].
    Save(Checkpoint, Option<StableCheckpoint>),
    /// An event for the replica itself.
    Tell(Event),
}

/// Performs one action of replica `me`. A program inspects the action first, for its application and its own checks.
/// `snapshot` returns the application's state.
pub fn perform(
    me: ReplicaId,
    view: &View,
    disk: &mut Disk,
    action: Action,
    snapshot: impl FnOnce() -> Snapshot,
) -> Option<Effect> {
    match action {
        Action::Sign(to, statement) => {
            let record = match statement {
                Statement::Vote(vote) => Some(Record::Voted(vote)),
                Statement::Checkpoint(vote) => Some(Record::Checkpointed(vote)),
                Statement::StopData(_) => None,
            };
            let is_durable = record.is_none_or(|record| disk.journal.iter().rev().any(|durable| *durable == record));
            assert!(is_durable, "{me} signs before it is durable: {statement:?}");
            return Some(Effect::Send(to, statement.sign(GROUP, me, &Key::vote(me))));
        }
        Action::Send(to, message) => return Some(Effect::Send(to, message)),
        Action::SendDecisions { to, from } => {
            return Some(Effect::Send(Recipients::One(to), Message::Decisions(disk.decisions(from, DECISIONS_MAX))));
        }
        Action::SendChunk { to, instance, index } => {
            let chunk = join_pieces(disk.checkpoints.get(&instance)?.state.chunks().get(index as usize)?.clone());
            return Some(Effect::Send(Recipients::One(to), Message::Chunk(instance, index, chunk)));
        }
        Action::TakeCheckpoint { instance, sessions } => {
            return Some(Effect::Save(Checkpoint::new(instance, sessions, &snapshot()), None));
        }
        Action::FindChunks { instance, digests } => {
            let chunks = disk.newest().map(|newest| newest.state.find(&digests)).unwrap_or_default();
            return Some(Effect::Tell(Event::ChunksFound { instance, chunks }));
        }
        Action::InstallState { checkpoint, sessions, application } => {
            return Some(install(checkpoint, &sessions, &[application]));
        }
        Action::InstallPieces { checkpoint, sessions, pieces } => return Some(install(checkpoint, &sessions, &pieces)),
        Action::Persist(record) => disk.journal.push(record),
        Action::KeepStable(stable) => disk.stable = Some(stable),
        Action::Truncate(mark) => {
            let at = disk.journal.iter().position(|record| *record == Record::Mark(mark));
            disk.journal.drain(..at.expect("a mark that was written"));
        }
        Action::Deliver(decision) => decision.proof.verify(view, &Keys).expect("a decision has its proof"),
        Action::Answer(..) | Action::DeliverTentatively(_) | Action::Retract | Action::Report(_) => {}
    }
    None
}

fn install(stable: StableCheckpoint, sessions: &Bytes, pieces: &[Bytes]) -> Effect {
    let cut = |chunking| {
        Checkpoint::new(stable.instance(), sessions.clone(), &Snapshot { pieces: pieces.to_vec(), chunking })
    };
    let mut states = [Chunking::Fixed, Chunking::ByPiece].into_iter().map(cut);
    let state = states.find(|state| state.manifest().digest() == stable.digest());
    Effect::Save(state.expect("what is installed is what was agreed"), Some(stable))
}

/// Whether a message of `sender` goes to `replica`, which may be the sender itself.
pub fn is_recipient(to: Recipients, sender: ReplicaId, replica: ReplicaId) -> bool {
    match to {
        Recipients::All => true,
        Recipients::Others => replica != sender,
        Recipients::One(one) => replica == one,
    }
}

pub fn digests(requests: &[Sealed<Request>]) -> Vec<Digest> {
    requests.iter().map(Sealed::<Request>::digest).collect()
}

/// Most decisions in one catch-up message. Small, so that a long catch-up takes several messages.
const DECISIONS_MAX: usize = 20;
