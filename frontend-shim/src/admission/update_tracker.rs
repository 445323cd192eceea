//! Submits a configuration update, and follows it until its client can be told the outcome.
//!
//! A CONFIG envelope applies to exactly one config sequence. If another configuration comes into force first, the nodes
//! skip the envelope although they have stored it. So SUCCESS waits for the config block. An update that was overtaken
//! is validated under the new configuration, and then wrapped again or refused
//! (fabric-channel/CONTRACT.md#validation-at-ordering).
//!
//! Nothing is submitted after the answer. A client that is told of an unknown outcome sends its update again, see
//! [`super::repeated_update`].

use std::sync::Arc;
use std::time::Duration;

use fabric_proto::common::Status;
use futures::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::admission::Signer;
use crate::admission::authentication::Timing;
use crate::admission::config_update::{WrappedUpdate, wrap_update_at};
use crate::admission::order::{Submission, Submit, SubmitError};
use crate::admission::refusal::{Refusal, reject_submitted, reject_try_another_orderer, retryable_unless_served};
use crate::channels::recent_updates::UpdateDigests;
use crate::channels::{Channel, ChannelState};
use crate::limits::{UPDATE_OVERHEAD_BYTES, UPDATES_BYTES_MAX};

/// Submits configuration updates and follows each until its outcome is known. Clones share the byte quota for the
/// updates in progress.
#[derive(Clone)]
pub(crate) struct UpdateTracker {
    submit: Arc<dyn Submit>,
    quota: Arc<Semaphore>,
}

/// A submitted update whose client waits for the outcome, with all that is needed to wrap the update again.
#[derive(Clone)]
struct TrackedUpdate {
    channel: Arc<Channel>,
    submit: Arc<dyn Submit>,
    signer: Signer,
    timing: Timing,
    update: WrappedUpdate,
}

/// What has become of a submitted update, once the configuration that it was validated against has been replaced.
enum UpdateOutcome {
    /// The config block with this number holds the update.
    InForce(u64),
    /// The ledger does not show the outcome yet.
    Unknown,
    /// Another update came first, but the tracked update is still valid and has been wrapped again.
    Overtaken(Box<WrappedUpdate>),
    /// Another update came first, and the tracked update is invalid under the new configuration.
    Refused(Refusal),
}

impl UpdateTracker {
    pub(crate) fn new(submit: Arc<dyn Submit>) -> Self {
        Self { submit, quota: Arc::new(Semaphore::new(UPDATES_BYTES_MAX)) }
    }

    /// Submits an update, even if the future is not polled. The future succeeds once a decided config block holds the
    /// update.
    pub(crate) fn submit(
        &self,
        channel: Arc<Channel>,
        update: WrappedUpdate,
        signer: Signer,
        timing: Timing,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<(), Refusal>> {
        // Charge the byte quota for the update and for its CONFIG envelope, because both stay in memory. No update
        // exceeds the whole quota: admission refuses those above 4 MiB.
        let bytes = update.config.len() + update.update.bytes().len() + UPDATE_OVERHEAD_BYTES;
        let Ok(permit) = self.quota.clone().try_acquire_many_owned(bytes.min(UPDATES_BYTES_MAX) as u32) else {
            let info = "too many config updates are in progress, try again later";
            return Box::pin(std::future::ready(Err(Refusal::new(Status::ServiceUnavailable, info))));
        };
        let mut tracked = TrackedUpdate { channel, submit: self.submit.clone(), signer, timing, update };
        let tracking = tokio::spawn(async move {
            let _permit = permit;
            let block = timeout_at(deadline, tracked.put_in_force()).await.map_err(|_| unknown_outcome())??;
            tracked.wait_for_certificate(block).await;
            Ok(())
        });
        Box::pin(async move { tracking.await.unwrap_or_else(|_| Err(unknown_outcome())) })
    }
}

impl TrackedUpdate {
    /// Submits the update, and again whenever another update overtakes it. Returns the number of the config block that
    /// holds the update.
    async fn put_in_force(&mut self) -> Result<u64, Refusal> {
        self.submit_and_wait().await?;
        loop {
            // Read whether the channel is closed before reading its ledger. If it is closed, the search for the update
            // then sees all its blocks.
            let is_closed = self.channel.state() == ChannelState::Closed;
            let tracked = self.clone();
            match tokio::task::spawn_blocking(move || tracked.outcome()).await.map_err(|_| unknown_outcome())? {
                UpdateOutcome::InForce(block) => return Ok(block),
                UpdateOutcome::Unknown if is_closed => return Err(unknown_outcome()),
                UpdateOutcome::Unknown => sleep(LEDGER_POLL_INTERVAL).await,
                UpdateOutcome::Overtaken(_) | UpdateOutcome::Refused(_) if is_closed => {
                    let why = "another config update came first, and this orderer has left the channel";
                    return Err(reject_try_another_orderer(self.channel.id().as_str(), why));
                }
                UpdateOutcome::Refused(refusal) => return Err(retryable_unless_served(&self.channel, refusal)),
                UpdateOutcome::Overtaken(update) => {
                    self.update = *update;
                    self.log_resubmission();
                    self.submit_and_wait().await?;
                }
            }
        }
    }

    /// Submits the update, and waits until the channel has a newer configuration or is closed. The nodes need not
    /// confirm the submission: an update that removes a node may be decided before that node has answered.
    async fn submit_and_wait(&self) -> Result<(), Refusal> {
        let error = tokio::select! {
            biased;
            () = self.wait_for_change() => return Ok(()),
            Err(error) = self.submit() => error,
        };
        // The submission may have failed because another configuration came into force. Wait a moment for that
        // configuration to reach this process before reporting the failure.
        timeout(CONFIG_CHANGE_WAIT, self.wait_for_change()).await.map_err(|_| match error {
            SubmitError::TimedOut | SubmitError::Closed => unknown_outcome(),
            error => reject_submitted(&self.channel, error),
        })
    }

    /// Submits the update. If it changes the consenters, they are tested first, so that a channel moves only to a group
    /// that can reach consensus.
    async fn submit(&self) -> Result<(), SubmitError> {
        let id = self.channel.id();
        if let Some(next) = &self.update.config_to_probe {
            self.submit.try_move(id, Arc::clone(next), self.update.order()).await?;
        }
        self.submit.submit(Submission::new(id, self.update.order())).await
    }

    async fn wait_for_change(&self) {
        let (mut sequences, mut states) = (self.channel.watch_sequence(), self.channel.watch_state());
        tokio::select! {
            _ = sequences.wait_for(|sequence| *sequence > self.update.sequence) => {}
            _ = states.wait_for(|state| *state == ChannelState::Closed) => {}
        }
    }

    /// Waits briefly until the config block is certified: an administrator fetches it next, and only certified blocks
    /// are served. The update is decided whether or not the signatures come in time.
    async fn wait_for_certificate(&self, block: u64) {
        let mut certified = self.channel.ledger().watch_certified();
        drop(timeout(CERTIFICATE_WAIT, certified.wait_for(|height| *height > block)).await);
    }

    /// Finds out what became of the update. Reads the ledger and evaluates the update, which is too slow for an async
    /// task.
    fn outcome(&self) -> UpdateOutcome {
        let (config, first_new) = (self.channel.config(), self.update.sequence.saturating_add(1));
        let recent = self.channel.recent_updates(config.sequence().max(first_new));
        let Some((recent, digests)) = recent.zip(UpdateDigests::of(&self.update.update)) else {
            return UpdateOutcome::Unknown;
        };
        // Look for the update in the new config blocks by the content of its change, because another frontend may have
        // wrapped the same update in another CONFIG envelope.
        if let Some(applied) = recent.iter().find(|it| it.sequence >= first_new && it.is_same_change(&digests)) {
            return UpdateOutcome::InForce(applied.block);
        }
        if recent.iter().all(|applied| applied.sequence != first_new) {
            return UpdateOutcome::Unknown;
        }
        match wrap_update_at(&self.channel, &config, &self.update.update, &*self.signer, self.timing.moment()) {
            Ok(again) => UpdateOutcome::Overtaken(Box::new(again)),
            Err(refusal) => UpdateOutcome::Refused(refusal),
        }
    }

    fn log_resubmission(&self) {
        let WrappedUpdate { sequence, submitter, changes, .. } = &self.update;
        let channel = self.channel.id();
        tracing::info!(
            "channel {channel}: another config update came first, so that of {submitter} to {changes} is submitted \
             again, for config sequence {}",
            sequence.wrapping_add(1)
        );
    }
}

fn unknown_outcome() -> Refusal {
    let info = "the ordering service did not confirm the config update in time, so it may or may not come into force: \
                send it again to learn the outcome";
    Refusal::new(Status::ServiceUnavailable, info)
}

const LEDGER_POLL_INTERVAL: Duration = Duration::from_millis(10);

const CONFIG_CHANGE_WAIT: Duration = Duration::from_millis(250);

const CERTIFICATE_WAIT: Duration = Duration::from_secs(3);
