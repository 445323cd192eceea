//! Resubmits configuration updates that another update has overtaken.
//!
//! A CONFIG envelope applies to exactly one config sequence. If another configuration comes into force first, the nodes
//! skip the envelope, although its submitter was told SUCCESS. So the frontend that wrapped it tracks it, and validates
//! the original update again under each new configuration. A valid update is resubmitted; an invalid one is dropped,
//! with a log line that names submitter, changes and reason (fabric-channel/CONTRACT.md#validation-at-ordering).
//!
//! Tracking is bounded in updates, bytes and time. Nothing is stored on disk: after a restart the submitter must check
//! whether the update is in force, as with any orderer.

use std::sync::Arc;
use std::time::Duration;

use block_store::ledger::Ledger;
use fabric_channel::ConfigContent;
use fabric_proto::Envelope;
use fabric_proto::common::{Block, Status};
use fabric_proto::metadata::last_config_index;
use futures::future::BoxFuture;
use prost::Message as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::Instant;

use crate::admission::authentication::Timing;
use crate::admission::config_update::{WrappedUpdate, wrap_update_at};
use crate::admission::order::{Submit, SubmitError};
use crate::admission::{Refusal, Signer};
use crate::channels::{Channel, ChannelState};
use crate::limits::{UPDATE_OVERHEAD_BYTES, UPDATE_RETRY_AFTER, UPDATE_TRACKED_MAX, UPDATES_BYTES_MAX};

/// Submits wrapped updates and tracks them. Clones share the bound.
#[derive(Clone)]
pub(crate) struct UpdateTracker {
    submit: Arc<dyn Submit>,
    quota: Arc<Semaphore>,
}

/// An update that is tracked until it is in force, or is not going to be.
struct Tracked {
    channel: Arc<Channel>,
    submit: Arc<dyn Submit>,
    signer: Signer,
    timing: Timing,
    update: WrappedUpdate,
    until: Instant,
    _permit: OwnedSemaphorePermit,
}

/// What has become of an update now that a newer configuration is in force.
enum Fate {
    /// It is part of the channel's configuration.
    InForce,
    /// The ledger does not hold the newest configuration yet.
    NotKnownYet,
    /// Another update came first, and this one is still valid.
    Overtaken(Box<WrappedUpdate>),
    /// Another update came first, and this process cannot wrap this one now, for example because its token fails.
    Postponed(Refusal),
    /// Another update came first and made this one invalid.
    Refused(Refusal),
}

impl UpdateTracker {
    pub(crate) fn new(submit: Arc<dyn Submit>) -> Self {
        Self { submit, quota: Arc::new(Semaphore::new(UPDATES_BYTES_MAX)) }
    }

    /// Submits an update, and tracks it from then on if it is taken, whether or not its client waits for the answer.
    pub(crate) fn submit(
        &self,
        channel: Arc<Channel>,
        update: WrappedUpdate,
        signer: Signer,
        timing: Timing,
    ) -> BoxFuture<'static, Result<(), Refusal>> {
        // Both envelopes are kept, and no update is larger than the whole bound: nothing above 4 MiB is wrapped.
        let bytes = update.config.len() + update.update.bytes().len() + UPDATE_OVERHEAD_BYTES;
        let Ok(permit) = self.quota.clone().try_acquire_many_owned(bytes.min(UPDATES_BYTES_MAX) as u32) else {
            let info = "too many config updates are in progress, try again later";
            return Box::pin(std::future::ready(Err(Refusal::new(Status::ServiceUnavailable, info))));
        };
        let until = Instant::now() + UPDATE_TRACKED_MAX;
        let tracked = Tracked { channel, submit: self.submit.clone(), signer, timing, update, until, _permit: permit };
        let (done, taken) = oneshot::channel();
        tokio::spawn(async move {
            let result = tracked.submit().await;
            let is_taken = result.is_ok();
            // The client may have gone.
            let _ = done.send(result);
            if is_taken {
                tracked.follow().await;
            }
        });
        Box::pin(async move {
            let result = taken.await.unwrap_or(Err(SubmitError::Closed));
            result.map_err(|error| Refusal::new(error.status(), error.to_string()))
        })
    }
}

impl Tracked {
    /// A channel moves only to a group that has been seen to decide.
    async fn submit(&self) -> Result<(), SubmitError> {
        let id = self.channel.id();
        if let Some(next) = &self.update.moves_to
            && let Err(refusal) = self.submit.try_move(id, Arc::clone(next), self.update.order()).await
            // An update that is overtaken moves nothing as it is. It is wrapped and tried again like any other.
            && !self.is_overtaken().await
        {
            return Err(refusal);
        }
        self.submit.submit(id, self.update.order()).await
    }

    /// The other nodes may have learnt that a moment earlier.
    async fn is_overtaken(&self) -> bool {
        let mut sequences = self.channel.watch_sequence();
        let overtaken = sequences.wait_for(|sequence| *sequence > self.update.sequence);
        matches!(tokio::time::timeout(OVERTAKEN_WITHIN, overtaken).await, Ok(Ok(_)))
    }

    /// Runs until the update is in force, refused or given up, or its channel is gone.
    async fn follow(mut self) {
        let mut sequences = self.channel.watch_sequence();
        let mut states = self.channel.watch_state();
        loop {
            let from = self.update.sequence;
            tokio::select! {
                moved = sequences.wait_for(|sequence| *sequence > from) => if moved.is_err() { return },
                _ = states.wait_for(|state| *state == ChannelState::Closed) => {}
                () = tokio::time::sleep_until(self.until) => return self.give_up("it has not come into force"),
            }
            self = match self.look_again().await {
                Some((_, Fate::InForce)) | None => return,
                Some((tracked, _)) if tracked.is_closed() => return tracked.give_up(CLOSED),
                Some((tracked, Fate::Refused(refusal))) => return tracked.give_up(&refusal.info),
                Some((tracked, Fate::Postponed(refusal))) => {
                    tokio::time::sleep(UPDATE_RETRY_AFTER).await;
                    if Instant::now() >= tracked.until {
                        return tracked.give_up(&refusal.info);
                    }
                    tracked
                }
                Some((tracked, Fate::NotKnownYet)) => {
                    tokio::time::sleep(LEDGER_CHECKED_AFTER).await;
                    if Instant::now() >= tracked.until {
                        return tracked.give_up("nobody can say whether it has come into force");
                    }
                    tracked
                }
                Some((mut tracked, Fate::Overtaken(update))) => {
                    tracked.update = *update;
                    tracked.say_again();
                    if let Err(error) = tracked.submit_again().await {
                        return tracked.give_up(&error.to_string());
                    }
                    tracked
                }
            };
        }
    }

    /// Reads the ledger and evaluates the update, which is too slow for an async task. `None` if that panicked.
    async fn look_again(self) -> Option<(Self, Fate)> {
        let looking = tokio::task::spawn_blocking(move || {
            let fate = fate(&self.channel, &self.update, &self.signer, &self.timing);
            (self, fate)
        });
        looking.await.ok()
    }

    /// Retries, so that an outage of the nodes does not drop an acknowledged update.
    async fn submit_again(&self) -> Result<(), SubmitError> {
        loop {
            match self.submit().await {
                Err(_) if Instant::now() < self.until && !self.is_closed() => {
                    tokio::time::sleep(UPDATE_RETRY_AFTER).await;
                }
                submitted => return submitted,
            }
        }
    }

    fn is_closed(&self) -> bool {
        self.channel.state() == ChannelState::Closed
    }

    fn say_again(&self) {
        let WrappedUpdate { sequence, submitter, changes, .. } = &self.update;
        let channel = self.channel.id();
        tracing::info!(
            "channel {channel}: another config update came first, so that of {submitter} to {changes} is submitted \
             again, for config sequence {}",
            sequence.wrapping_add(1)
        );
    }

    fn give_up(&self, why: &str) {
        let WrappedUpdate { submitter, changes, .. } = &self.update;
        let channel = self.channel.id();
        tracing::warn!("channel {channel}: the config update of {submitter} to {changes} is dropped: {why}");
    }
}

fn fate(channel: &Channel, update: &WrappedUpdate, signer: &Signer, timing: &Timing) -> Fate {
    let config = channel.config();
    match is_ordered(channel.ledger(), update, config.sequence()) {
        Some(true) => return Fate::InForce,
        Some(false) => {}
        None => return Fate::NotKnownYet,
    }
    match wrap_update_at(channel, &config, &update.update, &**signer, timing.moment()) {
        Ok(again) => Fate::Overtaken(Box::new(again)),
        Err(refusal) if refusal.status == Status::ServiceUnavailable => Fate::Postponed(refusal),
        Err(refusal) => Fate::Refused(refusal),
    }
}

/// Looks through the config blocks after the sequence that the update applies to, the newest first. `None` if the
/// ledger does not hold the configuration in force yet, or cannot be read.
fn is_ordered(ledger: &Ledger, update: &WrappedUpdate, in_force: u64) -> Option<bool> {
    let newest = ledger.height().checked_sub(1)?;
    let mut number = last_config_index(&read(ledger, newest)?).ok()?;
    let mut content = config_content(&read(ledger, number)?)?;
    if content.config.as_ref()?.sequence < in_force {
        return None;
    }
    while content.config.as_ref()?.sequence > update.sequence {
        // Compares the update, not its envelope: another frontend may have wrapped it.
        if content.last_update.as_ref().is_some_and(|ordered| ordered.payload == *update.update.payload()) {
            return Some(true);
        }
        number = last_config_index(&read(ledger, number.checked_sub(1)?)?).ok()?;
        content = config_content(&read(ledger, number)?)?;
    }
    Some(false)
}

fn read(ledger: &Ledger, number: u64) -> Option<Block> {
    Block::decode(ledger.read(number).ok()??.encoded()).ok()
}

fn config_content(block: &Block) -> Option<ConfigContent> {
    let envelope = Envelope::decode(block.entries().first()?.clone()).ok()?;
    ConfigContent::outline(envelope.data()).ok()
}

const CLOSED: &str = "this process has left the channel before it saw the update in force: check whether it is";

const LEDGER_CHECKED_AFTER: Duration = Duration::from_millis(50);

const OVERTAKEN_WITHIN: Duration = Duration::from_millis(250);
