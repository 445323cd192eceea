//! State transfer: fetches a stable checkpoint in chunks from several replicas, when their logs are too short.
//!
//! It starts with the reply to a catch-up request, whose certificate proves that a quorum has that state. Every chunk
//! is verified separately, so a faulty *helper* (a replica that serves chunks) costs one chunk and is not asked again.
//! While chunks arrive, the target state stays the same. A newer state may replace it when no more chunks arrive, or
//! when the helpers that have not moved on may all be faulty; equal chunks are kept. Normal delivery continues
//! meanwhile, and ends the transfer if it reaches the checkpoint first.
//!
//! A host that keeps chunks by their digests is asked first, so that only the difference is fetched.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::dropped::{DropReason, Handled, drop_if};
use super::state::Replica;
use super::state::incoming::{Checked, Incoming};
use super::state::tentative::Ahead;
use super::state::transfer::Installing;
use crate::action::{Action, MisbehaviourKind, report, send};
use crate::checkpoint::{Manifest, StableCheckpoint, join_pieces, split_chunks};
use crate::id::{Digest, InstanceId, ReplicaId, Time};
use crate::limits::CHUNKS_SERVED_MAX;
use crate::message::Message;
use crate::sessions::Sessions;

impl Replica {
    /// Makes a state transfer fetch only the chunks that are not here, and never copy the state as a whole. The host
    /// must then perform [`Action::FindChunks`] and [`Action::InstallPieces`].
    pub const fn enable_chunk_reuse(&mut self) {
        self.transfer.reuses_chunks = true;
    }

    /// Whether a transferred state is being made durable. Nothing is delivered until the host confirms it.
    pub(super) const fn is_installing(&self) -> bool {
        self.transfer.installing.is_some()
    }

    /// Handles a stable checkpoint that a peer sent because it no longer keeps the requested decisions. Certificate and
    /// manifest are already verified.
    pub(super) fn on_stable(
        &mut self,
        now: Time,
        sender: ReplicaId,
        checkpoint: StableCheckpoint,
        manifest: Manifest,
        actions: &mut Vec<Action>,
    ) -> Handled {
        let running = self.transfer.incoming.as_mut();
        // A replica that was asked for chunks and announces a newer checkpoint has discarded the one being fetched.
        // Stop asking it.
        let has_gone = running.is_some_and(|r| checkpoint.instance() > r.instance() && r.dismiss_if_asked(sender));
        let is_asked = has_gone || self.catch_up.has_asked(sender);
        drop_if(!is_asked, DropReason::Unsolicited)?;
        drop_if(checkpoint.instance() <= self.delivered, DropReason::Delivered)?;
        drop_if(self.is_installing(), DropReason::Installing)?;
        let chunk_timeout = self.limits.fetch_interval * CHUNK_TIMEOUT_INTERVALS;
        match self.transfer.incoming.as_mut() {
            Some(running) if checkpoint.instance() == running.instance() => running.reset_failures(sender),
            Some(running) if checkpoint.instance() < running.instance() => return Err(DropReason::Superseded),
            Some(running) if running.is_progressing(now, &self.view) => {}
            _ => {
                let earlier = self.transfer.incoming.take();
                let mut incoming = Incoming::new(now, chunk_timeout, checkpoint, manifest);
                incoming.reset_failures(sender);
                if let Some(earlier) = earlier {
                    incoming.replace(earlier);
                }
                // If this replica did not even reach the next checkpoint after its previous transfer, that transfer was
                // too slow. A faulty replica may be holding back chunks, so ask several replicas for the last ones.
                let interval = self.limits.checkpoint_interval;
                if self.transfer.installed.is_some_and(|last| self.delivered.0 - last.0 < interval) {
                    incoming.ask_several();
                }
                if self.transfer.reuses_chunks && !incoming.is_complete() {
                    let digests = incoming.begin_search();
                    actions.push(Action::FindChunks { instance: incoming.instance(), digests });
                }
                self.transfer.incoming = Some(incoming);
            }
        }
        self.ask_for_chunks(now, actions);
        self.install_when_complete(actions);
        Ok(())
    }

    /// Takes the chunks that the host found in its own states, and fetches the rest from peers.
    pub(super) fn on_chunks_found(
        &mut self,
        now: Time,
        instance: InstanceId,
        chunks: &BTreeMap<Digest, Bytes>,
        actions: &mut Vec<Action>,
    ) {
        let Some(incoming) = self.transfer.incoming.as_mut().filter(|it| it.instance() == instance) else { return };
        incoming.end_search(now, chunks);
        self.ask_for_chunks(now, actions);
        self.install_when_complete(actions);
    }

    /// Sends a requested chunk of a checkpoint or, if that checkpoint is gone, announces the newer one. Rate-limited
    /// for each peer, because a reply costs more than a request.
    pub(super) fn on_fetch_chunk(
        &mut self,
        now: Time,
        sender: ReplicaId,
        instance: InstanceId,
        index: u32,
        actions: &mut Vec<Action>,
    ) -> Handled {
        let interval = self.limits.fetch_interval;
        let peer = self.peers.entry(sender).or_default();
        drop_if(sender == self.me, DropReason::OwnMessage)?;
        drop_if(!peer.chunks.take_one(now, interval, CHUNKS_SERVED_MAX as usize), DropReason::RateLimited)?;
        if self.checkpoints.has_chunk(instance, index) {
            actions.push(Action::SendChunk { to: sender, instance, index });
            Ok(())
        } else {
            self.give_stable(now, sender, instance.next(), actions)
        }
    }

    pub(super) fn on_chunk(
        &mut self,
        now: Time,
        sender: ReplicaId,
        instance: InstanceId,
        index: u32,
        chunk: Bytes,
        actions: &mut Vec<Action>,
    ) -> Handled {
        let incoming = self.transfer.incoming.as_mut().filter(|incoming| incoming.instance() == instance);
        let handled = match incoming.ok_or(DropReason::Unsolicited)?.take(now, sender, index, chunk) {
            Checked::Unasked => return Err(DropReason::Unsolicited),
            Checked::Wrong => {
                report(sender, MisbehaviourKind::LyingHelper, actions);
                Err(DropReason::Invalid)
            }
            Checked::Right => Ok(()),
        };
        self.ask_for_chunks(now, actions);
        self.install_when_complete(actions);
        handled
    }

    pub(super) fn transfer_when_due(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.transfer.incoming.as_ref().is_some_and(|incoming| incoming.instance() <= self.delivered) {
            self.transfer.incoming = None;
        }
        if let Some(incoming) = self.transfer.incoming.as_mut().filter(|incoming| now >= incoming.deadline()) {
            incoming.expire(now);
            self.ask_for_chunks(now, actions);
        }
    }

    fn ask_for_chunks(&mut self, now: Time, actions: &mut Vec<Action>) {
        let Some(incoming) = self.transfer.incoming.as_mut() else { return };
        let instance = incoming.instance();
        for (peer, _) in self.peers.iter().filter(|(peer, at)| **peer != self.me && at.delivered >= instance) {
            incoming.add_helper(*peer);
        }
        for (helper, index) in incoming.next_requests(now).into_iter().chain(incoming.repeated_requests(&self.view)) {
            send(helper, Message::FetchChunk(instance, index), actions);
        }
    }

    /// Passes a complete state to the host. A state that a quorum signed decodes unless more than `f` replicas are
    /// faulty; the transfer is then abandoned.
    fn install_when_complete(&mut self, actions: &mut Vec<Action>) {
        let Some(incoming) = self.transfer.incoming.take_if(|incoming| incoming.is_complete()) else { return };
        let (checkpoint, manifest, chunks) = incoming.into_state();
        if checkpoint.instance() <= self.delivered {
            return;
        }
        let Ok((sessions, pieces)) = split_chunks(chunks) else { return };
        let Ok(windows) =
            Sessions::decode_with_capacity(sessions.clone(), self.limits.session_window, self.view.clients_max())
        else {
            return;
        };
        self.retract(actions);
        self.ahead = Ahead::default();
        self.transfer.installing = Some(Installing { checkpoint: checkpoint.clone(), manifest, sessions: windows });
        actions.push(if self.transfer.reuses_chunks {
            Action::InstallPieces { checkpoint, sessions, pieces }
        } else {
            Action::InstallState { checkpoint, sessions, application: join_pieces(pieces) }
        });
    }

    /// Continues from a transferred state, once the state is durable and the application has loaded it.
    pub(super) fn on_state_installed(&mut self, now: Time, instance: InstanceId, actions: &mut Vec<Action>) {
        let installed = self.transfer.installing.take_if(|installing| installing.checkpoint.instance() == instance);
        let Some(Installing { checkpoint, manifest, sessions }) = installed else { return };
        assert!(instance > self.delivered, "nothing is delivered while a state is installed");
        self.sessions = sessions;
        self.delivered = instance;
        self.transfer.installed = Some(instance);
        self.history.note_stable_checkpoint(&checkpoint);
        self.instances = self.instances.split_off(&instance.next());
        self.pending.remove_ended(&self.sessions);
        self.pending.ordered.delivered(instance);
        self.checkpoints.install(checkpoint, manifest);
        // A replica that goes from one state transfer to the next takes no checkpoint, yet journals every request. So
        // its journal is truncated here.
        self.mark(instance, actions);
        self.truncate(instance, actions);
        self.leader_timeout.progressed(now, instance);
        self.catch_up_anew(now, actions);
        self.adopt_proofs();
        self.open_next(now, actions);
        self.deliver_ready(now, actions);
    }
}

/// The chunk timeout, in fetch intervals.
const CHUNK_TIMEOUT_INTERVALS: u32 = 4;
