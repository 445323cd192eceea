//! Adapts the ordering service to the trait `replica_host::Application`, through which a replica executes decisions.

use std::sync::Arc;

use blockcutter::Level;
use blockcutter::command::{self, Command};
use blockcutter::limits::COMMANDS_MAX;
use bytes::Bytes;
use fabric_proto::ChannelId;
use futures::future::BoxFuture;
use mod_smart::checkpoint::Snapshot;
use mod_smart::{Decision, Event, InstanceId, Regency, ReplicaId, Tentative};
use replica_host::mesh::MeshHandle;
use replica_host::replica::task::ReplicaStatus;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::application::{Application, ApplicationCounts};
use super::joined::JoinedChannel;
use super::opening_votes::OpeningVotes;
use super::own_requests::DecidedSignal;
use crate::fault::Fault;
use crate::keys::NodeKeyring;
use crate::tasks::spawn_blocking;

/// The replicated application of one group, with what this node needs to submit its own commands: batch timeouts, votes
/// to open channels, and raises of the level.
pub(crate) struct OrderingService {
    pub application: Application,
    pub me: ReplicaId,
    pub mesh: MeshHandle,
    pub keyring: Arc<NodeKeyring>,
    pub opening_votes: OpeningVotes,
    pub decided_signal: DecidedSignal,
    pub counts: watch::Sender<ApplicationCounts>,
}

impl OrderingService {
    /// The command that raises the group to the next level (version of the rules), if all members consent and are
    /// connected. A member that is not connected may be in the middle of a downgrade.
    fn raise(&self) -> Option<Command> {
        let level = Some(self.application.level()).filter(|level| *level < Level::HIGHEST)?;
        self.keyring.levels().raise(level).filter(|_| self.mesh.has_all_inbound_links())
    }
}

/// An administrator's instruction to a running group. It is carried out between two decisions.
#[derive(Debug)]
pub enum Control {
    /// Add a joined channel to the group.
    Join {
        /// The channel's name.
        id: ChannelId,
        /// The channel's ledger and state at this node.
        channel: Arc<JoinedChannel>,
        /// Signalled once the channel is added, or with the reason why it cannot be.
        done: oneshot::Sender<Result<(), Fault>>,
    },
    /// Remove a channel from the group at this node.
    Leave {
        /// The channel's name.
        id: ChannelId,
        /// Signalled once the group has stopped using the channel's ledger.
        done: oneshot::Sender<()>,
    },
    /// Make another replica the leader.
    HandOver {
        /// The next leader.
        to: ReplicaId,
        /// If this node is the leader, receives the regency that it gives up. Otherwise receives the leader and the
        /// current regency as an error.
        done: oneshot::Sender<Result<Regency, (ReplicaId, Regency)>>,
    },
}

impl replica_host::Application for OrderingService {
    type Fault = Fault;
    type Control = Control;

    const WATCHES_ACCEPTS: bool = false;
    const RESTARTS_FROM_ANY_CHECKPOINT: bool = true;

    async fn deliver(&mut self, decision: Decision) -> Result<(), Fault> {
        let (instance, level) = (decision.instance, self.application.level());
        let has_own_request = DecidedSignal::has_own_empty_request(self.me, &decision);
        self.keyring.reports().note_executed(Some(InstanceId(instance.0.saturating_sub(1))));
        self.application.deliver(decision).await?;
        self.keyring.reports().note_executed(Some(instance));
        self.counts.send_replace(self.application.counts());
        if has_own_request {
            self.decided_signal.report();
        }
        if self.application.level() > level {
            self.opening_votes.check_now();
        }
        Ok(())
    }

    fn set_timely(&mut self, is_timely: bool) {
        self.application.set_timely(is_timely);
    }

    fn on_own_checkpoint(&self) {
        for (channel, height) in self.application.ledgers() {
            channel.ledger.note_former_height(height);
        }
    }

    fn snapshot(&self) -> Bytes {
        self.application.snapshot()
    }

    fn shared_snapshot(&self) -> Option<Snapshot> {
        Some(self.application.shared_snapshot())
    }

    fn restore(&mut self, snapshot: Bytes) -> Result<(), Fault> {
        self.keyring.reports().note_executed(None);
        self.application.restore(snapshot)
    }

    /// Prepares a checkpoint: waits until every block that was cut is durable in its ledger, and the envelopes of
    /// channels that have moved to another group are resubmitted there or spooled to disk.
    fn flush(&self) -> BoxFuture<'static, Result<(), Fault>> {
        self.application.note_checkpoint();
        let (ledgers, resubmissions) = (self.application.ledgers(), self.application.resubmissions().clone());
        let taken = resubmissions.taken();
        Box::pin(async move {
            resubmissions.wait_until_passed_on(taken).await;
            let mut stored = Vec::new();
            for (channel, height) in &ledgers {
                // A channel that is removed meanwhile needs no more blocks. A channel that is stuck on missing blocks
                // must not hold up the checkpoint, or the whole group could not truncate its journals. For such a
                // channel it is enough that the ledger has taken the blocks after the gap, which it keeps aside.
                let is_in_backlog = async {
                    if !channel.ledger.has_shortfall() {
                        channel.wait_until_blocks_unavailable().await;
                    }
                    channel.ledger.wait_until_taken(*height).await;
                };
                let is_kept = tokio::select! {
                    is_stored = channel.is_stored(*height) => is_stored,
                    () = is_in_backlog => true,
                };
                if is_kept {
                    stored.push(Arc::clone(&channel.ledger));
                }
            }
            let synced = spawn_blocking(move || stored.iter().try_for_each(|ledger| ledger.sync()));
            Ok(synced.await.map_err(|_| Fault::Ended("checkpoint"))??)
        })
    }

    async fn deliver_tentatively(&mut self, batch: &Tentative) -> Result<(), Fault> {
        self.application.deliver_tentatively(batch).await
    }

    fn retract(&mut self) {
        self.application.retract();
    }

    fn take_hand_over(&mut self) -> Option<Event> {
        self.application.take_hand_over()
    }

    fn no_op(&self) -> Bytes {
        command::encode(&[])
    }

    fn deadline(&self) -> Option<Instant> {
        // If a raise of the level has just become possible, fire the timer at once to submit it. Otherwise a new
        // network would run its first seconds under the oldest rules.
        let rises = self.raise().filter(|raise| self.opening_votes.is_new(raise)).map(|_| Instant::now());
        self.application.next_timer().into_iter().chain(rises).chain([self.opening_votes.due()]).min()
    }

    fn on_timer(&mut self) -> Vec<Bytes> {
        let expired = self.application.take_expired().into_iter();
        let cuts: Vec<_> = expired.map(|(channel, number)| Command::CutAfterTimeout { channel, number }).collect();
        let raise = self.raise();
        if raise.as_ref().is_some_and(|raise| self.opening_votes.is_new(raise)) {
            self.opening_votes.check_now();
        }
        let opening_votes =
            self.opening_votes.take_due(|| raise.into_iter().chain(self.application.to_open()).collect());
        // Each vote to open a channel or to raise the level gets its own request, because a member that refuses one
        // command refuses the whole request.
        cuts.chunks(COMMANDS_MAX).chain(opening_votes.chunks(1)).map(command::encode).collect()
    }

    fn on_control(&mut self, control: Control, replica: &ReplicaStatus) -> Option<Bytes> {
        // Carry out the administrator's instruction even if the caller has stopped waiting for the answer.
        match control {
            Control::Join { id, channel, done } => {
                let _ = done.send(self.application.join(&id, &channel));
                self.opening_votes.check_now();
            }
            Control::Leave { id, done } => {
                self.application.leave(&id);
                let _ = done.send(());
            }
            Control::HandOver { done, .. } if replica.leader != self.me => {
                let _ = done.send(Err((replica.leader, replica.regency)));
            }
            Control::HandOver { to, done } => {
                let regency = replica.regency;
                tracing::info!(%regency, %to, "the operator of this node gives the lead to another one");
                let _ = done.send(Ok(regency));
                return Some(command::encode(&[Command::HandOver { regency, to }]));
            }
        }
        None
    }
}
