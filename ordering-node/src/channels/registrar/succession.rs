//! Moves a channel to the group of its new consenters (docs/internals/membership.md#succession).
//!
//! ```text
//! the old group orders the config block -> its certificate is complete here -> the new group is started or joined
//!    (envelopes are held from here ........................................ until enough of its members are in reach)
//! ```
//! The old group continues without the channel: it orders what it had acknowledged, which is then resubmitted to the
//! new group ([`crate::execution::resubmission`]). A late member finds its last blocks there. A node that is no longer
//! a consenter becomes a follower.

use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use block_store::consenter_history::{ConsenterSpan, settings_named_in};
use block_store::group::OrderingGroup;
use block_store::ledger::Tip;
use channel_life::serving::Verdict;
use fabric_proto::ChannelId;
use frontend_shim::channels::Channel;
use frontend_shim::identity::token::TokenError;
use mod_smart::GroupId;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::hosting::{Arrival, Joining};
use super::join_block::{JoinBlock, signature_style};
use super::opening::opening;
use super::takeover::{ask_to_go_on, is_asking, is_taken_over};
use super::{Entry, Inner, Ready, fitness, guarding, move_detection};
use crate::channels::participation::ConsensusRelation;
use crate::execution::joined::{JoinedChannel, NewestConfig};

impl Inner {
    /// Enters a channel that this node orders, and what its group has to know of it.
    pub(super) fn enter_consenter(
        self: &Arc<Self>,
        ready: Ready,
        arrival: Arrival,
    ) -> anyhow::Result<(Joining, Arc<JoinedChannel>)> {
        let Ready { span, group, membership, ledger, served, former } = ready;
        let (config, id) = (span.config.clone(), span.config.channel_id().clone());
        let mark = self.store.marked(&id)?;
        let is_taken_over = is_taken_over(mark, &ledger, span.founded_at.number);
        let opening = if is_taken_over { None } else { opening(&id, &ledger, &span)? };
        let opening = ArcSwapOption::new(opening.map(Arc::new));
        let served = match served {
            Some(served) => served,
            None => {
                let served = self.channels.add(config.clone(), Arc::clone(&ledger))?;
                served.set_verdict(&Verdict::starting());
                served
            }
        };
        served.note_settings(&group, settings_named_in(former.iter().chain([&span])), self.hosting.file_settings());
        if let Some(us) = group.consenter(membership.me) {
            served.note_signer(us, self.keys.identity.serialised());
        }
        let style = signature_style(&config, &group, membership.me);
        let (open, moved, is_refused) =
            (watch::Sender::new(false), watch::Sender::new(None), watch::Sender::new(false));
        let (opened_at, newest) = (span.founded_at, NewestConfig::default());
        let channel =
            JoinedChannel { ledger, served, style, opened_at, is_taken_over, opening, open, moved, is_refused, newest };
        // A member that learnt of the move from a tombstone has not been told its configuration.
        channel.on_config(config.clone());
        let guarding = guarding::log_findings(Arc::clone(&channel.served), self.hosting.settings().clone());
        let (channel, inner, group_id) = (Arc::new(channel), Arc::downgrade(self), group.id());
        let moving = wait_for_move(inner.clone(), self.hosting.collects(), id.clone(), Arc::clone(&channel));
        let refusal = wait_for_refusal(inner.clone(), id.clone(), Arc::clone(&channel));
        let mut tasks =
            vec![AbortOnDropHandle::new(tokio::spawn(moving)), AbortOnDropHandle::new(tokio::spawn(refusal))];
        let looking = move_detection::watch_for_move(inner.clone(), id.clone(), group_id, Arc::clone(&channel));
        tasks.push(AbortOnDropHandle::new(tokio::spawn(looking)));
        let watching = fitness::watch_consenter(Arc::clone(&self.keys.identity), Arc::clone(&channel));
        tasks.push(AbortOnDropHandle::new(tokio::spawn(watching)));
        tasks.push(AbortOnDropHandle::new(tokio::spawn(guarding)));
        let awaits_takeover = is_taken_over && is_asking(mark);
        if awaits_takeover {
            let asking = ask_to_go_on(inner, id.clone(), group_id, Arc::clone(&channel));
            tasks.push(AbortOnDropHandle::new(tokio::spawn(asking)));
        }
        if group.settings().concern_policies() {
            let watching = remark_on_policy(group.clone(), Arc::clone(&channel.served));
            tasks.push(AbortOnDropHandle::new(tokio::spawn(watching)));
        }
        let entry = Entry::Consenter { group: group_id, channel: Arc::clone(&channel), awaits_takeover, _tasks: tasks };
        self.entries().insert(id.clone(), entry);
        let channels = vec![(id, Arc::clone(&channel))];
        Ok((Joining { config, group, membership, channels, former: Vec::new(), arrival }, channel))
    }

    /// The groups that have ordered these spans of a channel before, as far as they have worked here. `channel` is as
    /// it is ordered now.
    pub(super) fn rejoin_former(
        &self,
        id: &ChannelId,
        former: &[ConsenterSpan],
        channel: Option<&JoinedChannel>,
    ) -> Vec<Joining> {
        let next = |at: usize| former.get(at + 1).map(|next| next.founded_at);
        let rejoin =
            |(at, span)| self.rejoin_one(id, span, channel.map(|now| (now, next(at).unwrap_or(now.opened_at))));
        former.iter().enumerate().filter_map(rejoin).collect()
    }

    /// Tells the group its last block of the channel, which it does not know if it restarted from an empty state.
    fn rejoin_one(
        &self,
        id: &ChannelId,
        span: &ConsenterSpan,
        channel: Option<(&JoinedChannel, Tip)>,
    ) -> Option<Joining> {
        let group = self.hosting.former_group(span).ok().filter(|group| self.hosting.has_worked(group.id()))?;
        let membership = self.keys.membership(&group).filter(|_| !self.is_fenced(&group))?;
        let style = signature_style(&span.config, &group, membership.me);
        let former = channel.map(|(now, last)| JoinedChannel {
            ledger: Arc::clone(&now.ledger),
            served: Arc::clone(&now.served),
            style,
            opened_at: span.founded_at,
            is_taken_over: now.is_taken_over,
            opening: ArcSwapOption::empty(),
            open: watch::Sender::new(false),
            moved: watch::Sender::new(Some(last)),
            is_refused: watch::Sender::new(false),
            newest: NewestConfig::default(),
        });
        let former = former.map(|former| (id.clone(), Arc::new(former))).into_iter().collect();
        let (config, channels, arrival) = (span.config.clone(), Vec::new(), Arrival::Here);
        Some(Joining { config, group, membership, channels, former, arrival })
    }

    /// Attaches a channel to the groups that ordered it before, so that late members find its old blocks there, with
    /// our signatures.
    pub(super) async fn rejoin_all_former(&self, id: &ChannelId, former: &[ConsenterSpan], channel: &JoinedChannel) {
        for joining in self.rejoin_former(id, former, Some(channel)) {
            let group = joining.group.id();
            if let Err(error) = self.hosting.attach(joining).await {
                tracing::warn!(channel = %id, %group, error = format!("{error:#}"), "a group that has ordered the channel before does not take it back");
            }
        }
    }

    /// The last block of the old group is stored and certified here: goes on in the new one, or follows.
    async fn succeed(self: &Arc<Self>, id: &ChannelId, left: &Arc<JoinedChannel>) {
        let _change = self.change.lock().await;
        let group = match self.entries().get(id) {
            Some(Entry::Consenter { group, channel, .. }) if Arc::ptr_eq(channel, left) => *group,
            _ => return,
        };
        if let Err(error) = self.take_to_successor(id, left, group).await {
            self.fail_to_start(id, &error).await;
        }
    }

    /// Tries again to start the group of a channel once the token signs. The administrator's changes go on meanwhile.
    pub(super) fn go_on_later(self: &Arc<Self>, id: ChannelId, waiting: Arc<JoinedChannel>, arrival: Arrival) {
        let (inner, waiting, key) =
            (Arc::downgrade(self), Arc::downgrade(&waiting), Arc::clone(self.keys.identity.key()));
        tokio::spawn(async move {
            tokio::time::sleep(RETRY_AFTER).await;
            while waiting.strong_count() > 0 && key.token().is_some_and(|token| token.failure().is_some()) {
                tokio::time::sleep(RETRY_AFTER).await;
            }
            let (Some(inner), Some(waiting)) = (inner.upgrade(), waiting.upgrade()) else { return };
            let _change = inner.change.lock().await;
            let is_same = matches!(inner.entries().get(&id),
                Some(Entry::Consenter { channel, .. }) if Arc::ptr_eq(channel, &waiting));
            if is_same && let Err(error) = inner.go_on_again(&id, &waiting, arrival).await {
                inner.fail_to_start(&id, &error).await;
            }
        });
    }

    async fn go_on_again(
        self: &Arc<Self>,
        id: &ChannelId,
        waiting: &JoinedChannel,
        arrival: Arrival,
    ) -> anyhow::Result<()> {
        let join = JoinBlock::decode(self.store.read(id)?).map_err(anyhow::Error::msg)?;
        let prepared = self.prepare(join, 0, Arc::clone(&waiting.ledger))?;
        self.go_on(prepared, arrival, Some(Arc::clone(&waiting.served))).await
    }

    async fn fail_to_start(&self, id: &ChannelId, error: &anyhow::Error) {
        tracing::error!(channel = %id, error = format!("{error:#}"),
            "the channel cannot be taken to its new ordering group");
        self.fail(id, ConsensusRelation::Consenter, format!("it cannot be taken to its new ordering group: {error:#}"));
        self.hosting.detach(id).await;
    }

    async fn take_to_successor(
        self: &Arc<Self>,
        id: &ChannelId,
        left: &Arc<JoinedChannel>,
        group: GroupId,
    ) -> anyhow::Result<()> {
        self.hosting.let_move(group, id);
        left.served.level().on_moved();
        let join = self.store.read(id)?;
        let join = JoinBlock::decode(join).map_err(anyhow::Error::msg)?;
        let prepared = self.prepare(join, 0, Arc::clone(&left.ledger))?;
        let relation = match &prepared {
            super::Prepared::Consenter(_) => ConsensusRelation::Consenter,
            super::Prepared::Follower(..) => ConsensusRelation::Follower,
        };
        tracing::info!(channel = %id, ?relation, height = left.ledger.height(), "the channel has new consenters");
        let changing = Entry::Changing { relation, height: left.ledger.height() };
        self.entries().insert(id.clone(), changing);
        if relation == ConsensusRelation::Follower {
            self.channels.remove(id);
            self.hosting.detach(id).await;
        }
        self.go_on(prepared, Arrival::Moving, Some(Arc::clone(&left.served))).await
    }
}

/// Is this a failure of the token that may pass without a restart?
pub(super) fn is_transient(error: &anyhow::Error) -> bool {
    let mut of_token = error.chain().filter_map(|cause| cause.downcast_ref::<TokenError>());
    of_token.any(|error| error.cause.is_transient())
}

impl Joining {
    /// Lets the channels of another one come along.
    pub(super) fn add(&mut self, other: Self) {
        self.channels.extend(other.channels);
        self.former.extend(other.former);
    }
}

/// Warns where the channel's policy does not suit its group's settings, now and after each change.
async fn remark_on_policy(group: OrderingGroup, channel: Arc<Channel>) {
    let (mut sequences, mut said) = (channel.watch_sequence(), Vec::new());
    loop {
        sequences.mark_unchanged();
        let (group, config) = (group.clone(), channel.config());
        let Ok(remarks) = tokio::task::spawn_blocking(move || group.remarks_on_policy(&config)).await else { return };
        if remarks != said {
            for remark in &remarks {
                tracing::warn!(channel = %channel.id(), "{remark}");
            }
            said = remarks;
        }
        if sequences.changed().await.is_err() {
            return;
        }
    }
}

/// Marks a channel as failed if its group has another chain. An administrator must remove it and join the right one.
async fn wait_for_refusal(inner: Weak<Inner>, id: ChannelId, channel: Arc<JoinedChannel>) {
    channel.refused().await;
    let Some(inner) = inner.upgrade() else { return };
    // In a new task, because this one is aborted when its entry is replaced.
    tokio::spawn(async move {
        let _change = inner.change.lock().await;
        let is_same = matches!(inner.entries().get(&id),
            Some(Entry::Consenter { channel: now, .. }) if Arc::ptr_eq(now, &channel));
        if is_same {
            let why = "its ordering group has another chain of this name. If other nodes serve the channel, remove it \
                       here and join it again. If none does, keep it: this ledger may be needed for a recovery";
            inner.fail(&id, ConsensusRelation::Consenter, why.to_owned());
            inner.hosting.detach(&id).await;
        }
    });
}

async fn wait_for_move(inner: Weak<Inner>, collects: bool, id: ChannelId, channel: Arc<JoinedChannel>) {
    let Some(last) = channel.moved().await else { return };
    if collects {
        let mut certified = channel.ledger.watch_certified();
        let is_certified = async { certified.wait_for(|height| *height > last.number).await.is_ok() };
        tokio::select! {
            is_certified = is_certified => if !is_certified { return },
            () = channel.removed() => return,
        }
    } else if !channel.is_stored(last.number + 1).await {
        return;
    }
    let Some(inner) = inner.upgrade() else { return };
    // In a new task, because this one is aborted when its entry is replaced.
    tokio::spawn(async move {
        inner.succeed(&id, &channel).await;
    });
}

/// The interval of checking whether the token signs again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
