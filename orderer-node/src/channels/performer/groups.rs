//! Tells the `Life` how the groups are doing, and performs its steps on them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use block_store::consenter_history::ConsenterSpan;
use channel_life::life::{GroupState, GroupStep, Input};
use channel_life::trial::Census;
use fabric_proto::ChannelId;
use mod_smart::{GroupId, InstanceId};
use tokio::time::Instant;

use super::Performer;
use crate::channels::registrar::Inner;
use crate::error_text::describe;
use crate::groups::hosting::{HostedGroup, holds_requests};
use crate::life_lock::Work;
use crate::tasks::spawn;

/// The former groups that this node may have to rejoin.
#[derive(Debug, Default)]
pub(crate) struct Remembered(Mutex<BTreeMap<GroupId, Missed>>);

#[derive(Debug)]
struct Missed {
    span: ConsenterSpan,
    /// Until when its members are expected to readmit this node. None once they are found unable to.
    expected_until: Option<Instant>,
    delivered: InstanceId,
    /// When to ask them again, if the group runs here and decides nothing.
    doubted_from: Instant,
}

impl Remembered {
    /// The groups that are expected to readmit this node, each with a channel that has left it.
    pub(crate) fn expected(&self) -> Vec<(GroupId, ChannelId)> {
        let all = self.lock();
        let expected = all.iter().filter(|(_, missed)| missed.expected_until > Some(Instant::now()));
        expected.map(|(group, missed)| (*group, missed.span.config.channel_id().clone())).collect()
    }

    fn span(&self, group: GroupId) -> Option<ConsenterSpan> {
        Some(self.lock().get(&group)?.span.clone())
    }

    fn expect(&self, group: GroupId, can_readmit: bool) {
        if let Some(missed) = self.lock().get_mut(&group) {
            missed.expected_until = can_readmit.then(|| Instant::now() + READMITTED_WITHIN);
        }
    }

    /// A readmission takes a checkpoint's worth of decisions, however slowly they come. Returns whether to ask the
    /// members.
    fn follow(&self, group: &GroupState) -> bool {
        let (mut all, now) = (self.lock(), Instant::now());
        let Some(missed) = all.get_mut(&group.id) else { return false };
        if missed.delivered < group.delivered {
            missed.delivered = group.delivered;
            (missed.expected_until, missed.doubted_from) = (Some(now + READMITTED_WITHIN), now + DOUBTED_AFTER);
        }
        let is_doubted = missed.doubted_from <= now && missed.expected_until > Some(now);
        if is_doubted {
            missed.doubted_from = now + DOUBTED_AFTER;
        }
        is_doubted
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, Missed>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs for as long as there is the registrar.
pub(crate) async fn tick(registrar: Weak<Inner>, quiescence_time: Duration) {
    let epoch = Instant::now();
    loop {
        tokio::time::sleep(TICK_INTERVAL).await;
        let Some(inner) = registrar.upgrade() else { return };
        let mut life = inner.life.hold(Work::Node("looking after the running groups")).await;
        let running = inner.hosting.list();
        running.iter().for_each(|hosted| hosted.update_quiescence());
        // A group that falls asleep waits until nobody holds it.
        let states: Vec<_> = running.into_iter().map(|hosted| inner.state_of(&hosted)).collect();
        for state in &states {
            if inner.remembered.follow(state) && inner.hosting.standing(state.id).is_ok_and(|it| !it.votes) {
                spawn(Arc::clone(&inner).can_readmit(state.id));
            }
        }
        inner.hosting.announce_levels().await;
        inner.hosting.relays.stop_idle().await;
        drop(Performer::new(&inner, &mut life).run(Input::Tick(epoch.elapsed(), states)).await);
        life.begin(Work::Node("starting a group that has slept or failed"));
        inner.hosting.start_unstarted().await;
        inner.hosting.start_wanted((quiescence_time / 4).clamp(RESTART_DELAY_MIN, RESTART_DELAY_MAX)).await;
    }
}

impl Performer<'_> {
    pub(super) fn remember(&self, id: &ChannelId, at: usize) -> anyhow::Result<()> {
        let span = self.span(id, at)?;
        let missed = Missed {
            span: span.clone(),
            expected_until: Some(Instant::now() + READMITTED_WITHIN),
            delivered: InstanceId(0),
            doubted_from: Instant::now() + DOUBTED_AFTER,
        };
        let group = self.inner.hosting.former_group(span)?.id();
        // Each later move names the group again, and must not undo what has been found out about it.
        self.inner.remembered.lock().entry(group).and_modify(|known| known.span = span.clone()).or_insert(missed);
        Ok(())
    }

    pub(super) async fn perform_on_group(&self, group: GroupId, step: GroupStep) {
        let (inner, hosting) = (self.inner, &self.inner.hosting);
        match step {
            GroupStep::NoteBegun => hosting.note_begun(group).await,
            GroupStep::Sleep { settled, is_on_call } => hosting.end(group, settled, is_on_call).await,
            GroupStep::Inquire => Arc::clone(inner).inquire(group),
            GroupStep::Rejoin => {
                tracing::info!(%group, "this node rejoins a former group of which it has no journal");
                let Some(span) = inner.remembered.span(group) else { return };
                let starting = async { hosting.attach(inner.joining(&span, hosting.former_group(&span)?)?).await };
                if let Err(error) = starting.await {
                    tracing::warn!(%group, error = describe(&error), "a former group cannot be started");
                }
            }
            GroupStep::VoteOnClosing(id, closes) => {
                hosting.find(group).iter().for_each(|hosted| hosted.vote_on_closing(&id, closes));
            }
        }
    }
}

impl Inner {
    fn state_of(&self, hosted: &HostedGroup) -> GroupState {
        let (status, rules) = (*hosted.group.replica.status.borrow(), hosted.group.sessions.validator.rules());
        GroupState {
            id: hosted.id(),
            delivered: status.delivered,
            links: hosted.mesh.counters().iter().map(|peer| peer.links).sum(),
            is_busy: !hosted.trials.configs().is_empty()
                || self.hosting.has_resubmissions(hosted, |id| self.entries().contains_key(id))
                || hosted.is_resting() && self.awaits_members(hosted)
                || !hosted.group.catch_up.report().channels.is_empty(),
            holds_requests: holds_requests(&status),
            is_noted: self.hosting.is_noted(hosted.id()),
            closing_votes: rules.closings().voted_by(hosted.me).cloned().collect(),
        }
    }

    fn inquire(self: Arc<Self>, id: GroupId) {
        spawn(async move {
            if Arc::clone(&self).can_readmit(id).await {
                self.remembered.expect(id, true);
                self.tell(Input::CanReadmit(id)).await;
            }
        });
    }

    /// Asks the members of a former group, and waits for it no longer if they cannot.
    async fn can_readmit(self: Arc<Self>, id: GroupId) -> bool {
        let Some(span) = self.remembered.span(id) else { return false };
        let Ok(group) = self.hosting.former_group(&span) else { return false };
        let replies = self.census(&group, span.config.channel_id()).await;
        let can_readmit = Census { view: group.view(), replies: &replies }.can_readmit();
        if !can_readmit {
            self.remembered.expect(id, false);
        }
        can_readmit
    }
}

/// After so long without a decision, a node stops telling its operator to wait for a former group.
const READMITTED_WITHIN: Duration = Duration::from_secs(60);

/// A node that is restored from before a move starts the former group without asking whether that can readmit it.
const DOUBTED_AFTER: Duration = Duration::from_secs(10);

const TICK_INTERVAL: Duration = Duration::from_millis(250);

/// How long a group that has fallen asleep ignores the members that do so a moment later.
const RESTART_DELAY_MIN: Duration = Duration::from_secs(1);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(5);
