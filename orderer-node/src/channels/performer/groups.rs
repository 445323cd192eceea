//! Reports the state of the ordering groups to the channels' state machine, `Life`, and performs its steps on them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use channel_life::life::{GroupState, GroupStep, Input};
use channel_life::trial::GroupReplies;
use fabric_proto::ChannelId;
use mod_smart::GroupId;
use tokio::time::Instant;

use super::Performer;
use crate::channels::registrar::Registrar;
use crate::error_text::describe;
use crate::groups::hosting::{HostedGroup, holds_requests};
use crate::life_lock::Work;
use crate::tasks::spawn;

/// Several times a second, reports the state of the running groups to the channels' state machine. Ends when the
/// registrar is dropped.
pub(crate) async fn tick(weak: Weak<Registrar>, quiescence_time: Duration) {
    let epoch = Instant::now();
    loop {
        tokio::time::sleep(TICK_INTERVAL).await;
        let Some(registrar) = weak.upgrade() else { return };
        let mut life = registrar.life.hold(Work::Node("looking after the running groups")).await;
        let running = registrar.hosting.list();
        running.iter().for_each(|hosted| hosted.update_quiescence());
        // Drop the group handles here: suspending a group below waits until nobody holds one.
        let states: Vec<_> = running.into_iter().map(|hosted| registrar.state_of(&hosted)).collect();
        for state in &states {
            if registrar.table.rejoins().note_progress(state)
                && registrar.hosting.member_state(state.id).is_ok_and(|it| !it.votes)
            {
                spawn(Arc::clone(&registrar).can_readmit(state.id));
            }
        }
        registrar.hosting.announce_levels().await;
        registrar.hosting.relays.stop_idle().await;
        drop(Performer::new(&registrar, &mut life).run(Input::Tick(epoch.elapsed(), states)).await);
        life.begin(Work::Node("starting a group that has slept or failed"));
        registrar.hosting.start_unstarted().await;
        registrar.hosting.start_wanted((quiescence_time / 4).clamp(RESTART_DELAY_MIN, RESTART_DELAY_MAX)).await;
    }
}

impl Performer<'_> {
    pub(super) fn remember(&self, id: &ChannelId, at: usize) -> anyhow::Result<()> {
        let span = self.span(id, at)?;
        self.registrar.table.rejoins().add(self.registrar.hosting.former_group(span)?.id(), span);
        Ok(())
    }

    pub(super) async fn perform_on_group(&self, group: GroupId, step: GroupStep) {
        let (registrar, hosting) = (self.registrar, &self.registrar.hosting);
        match step {
            GroupStep::NoteBegun => hosting.note_begun(group).await,
            GroupStep::Sleep { settled, is_on_call } => hosting.end(group, settled, is_on_call).await,
            GroupStep::Inquire => Arc::clone(registrar).inquire(group),
            GroupStep::Rejoin => {
                tracing::info!(%group, "this node rejoins a former group of which it has no journal");
                let Some(span) = registrar.table.rejoins().span(group) else { return };
                let starting = async { hosting.attach(registrar.joining(&span, hosting.former_group(&span)?)?).await };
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

impl Registrar {
    fn state_of(&self, hosted: &HostedGroup) -> GroupState {
        let (status, rules) = (*hosted.group.replica.status.borrow(), hosted.group.sessions.validator.rules());
        GroupState {
            id: hosted.id(),
            delivered: status.delivered,
            links: hosted.mesh.counters().iter().map(|peer| peer.links).sum(),
            is_busy: !hosted.trials.configs().is_empty()
                || self.hosting.has_resubmissions(hosted, |id| self.table.entries().contains_key(id))
                || hosted.has_no_channels() && self.health.backlogs.awaits_members(hosted)
                || !hosted.group.catch_up.report().channels.is_empty(),
            holds_requests: holds_requests(&status),
            is_noted: self.hosting.is_noted(hosted.id()),
            closing_votes: rules.closings().voted_by(hosted.me).cloned().collect(),
        }
    }

    fn inquire(self: Arc<Self>, id: GroupId) {
        spawn(async move {
            if Arc::clone(&self).can_readmit(id).await {
                self.table.rejoins().note_answer(id, true);
                self.tell(Input::CanReadmit(id)).await;
            }
        });
    }

    /// Asks the members of a former group whether they can readmit this node. If they cannot, the node stops waiting
    /// for that.
    async fn can_readmit(self: Arc<Self>, id: GroupId) -> bool {
        let Some(span) = self.table.rejoins().span(id) else { return false };
        let Ok(group) = self.hosting.former_group(&span) else { return false };
        let replies = self.collect_replies(&group, span.config.channel_id()).await;
        let can_readmit = GroupReplies { view: group.view(), replies: &replies }.can_readmit();
        if !can_readmit {
            self.table.rejoins().note_answer(id, false);
        }
        can_readmit
    }
}

const TICK_INTERVAL: Duration = Duration::from_millis(250);

/// For at least this long, a group that has just been suspended here ignores requests to restart. They may come from
/// members that suspend it a moment later.
const RESTART_DELAY_MIN: Duration = Duration::from_secs(1);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(5);
