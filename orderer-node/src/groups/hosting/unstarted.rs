//! Former groups that cannot be started. They appear in the status and are retried, and do not keep other groups from
//! working.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use fabric_proto::ChannelId;
use mod_smart::GroupId;
use tokio::time::Instant;

use super::Hosting;
use super::states::{Joining, Unstarted};
use crate::error_text::describe;
use crate::tasks::aside;

impl Hosting {
    /// Attaches channels to a group that they have left. If the group does not start, they are remembered for the next
    /// attempt.
    pub(crate) async fn attach_former(&self, mut joining: Joining) -> anyhow::Result<()> {
        let group = joining.group.id();
        if let Some(mut before) = self.unstarted().get(&group).map(|it| it.joining.clone()) {
            before.former.retain(|(id, _)| !joining.left_by.contains(id));
            joining.add(before);
        }
        let attached = self.attach(joining.clone()).await;
        match attached.as_ref().err().filter(|_| self.find(group).is_none()) {
            Some(error) => self.note_unstarted(joining, describe(error)),
            None => drop(self.unstarted().remove(&group)),
        }
        attached
    }

    /// Tries again to start the groups whose pause is over.
    pub(crate) async fn start_unstarted(&self) {
        let is_due = |it: &&Unstarted| it.since.elapsed() >= RETRY_AFTER;
        let due: Vec<_> = self.unstarted().values().filter(is_due).map(|it| it.joining.clone()).collect();
        for joining in due {
            aside(self.retry_start(joining)).await;
        }
    }

    async fn retry_start(&self, joining: Joining) {
        let group = joining.group.id();
        if !self.has_worked(group) {
            // Without its folder the group would start from an empty state, so do not start it.
            self.note_unstarted(joining, "its folder is gone: put it back, or restart the node".to_owned());
        } else if joining.former.is_empty() && self.find(group).is_none() && self.on_call(group).is_some() {
            self.start_again(group).await;
        } else if let Some(error) = self.attach_former(joining).await.err().filter(|_| self.find(group).is_some()) {
            tracing::warn!(%group, error = describe(&error), "a former group does not take a channel back");
        }
    }

    /// Forgets a removed channel, and the groups that were kept only for its sake.
    pub(crate) fn forget_in_unstarted(&self, id: &ChannelId) {
        self.unstarted().retain(|_, it| {
            it.joining.left_by.remove(id);
            !it.joining.left_by.is_empty()
        });
    }

    /// Notes that a suspended group has failed to start again. The channels of an earlier failure still wait for it.
    pub(super) fn note_failed_wake(&self, mut joining: Joining, why: String) {
        if let Some(before) = self.unstarted().get(&joining.group.id()) {
            joining.add(before.joining.clone());
        }
        self.note_unstarted(joining, why);
    }

    fn note_unstarted(&self, joining: Joining, why: String) {
        let group = joining.group.id();
        let before = self.unstarted().insert(group, Unstarted { joining, why: why.clone(), since: Instant::now() });
        if before.is_none_or(|before| before.why != why) {
            tracing::error!(%group, error = why, "a former group cannot be started");
        }
    }

    /// Has the last start of this group failed? Then it may hold acknowledged envelopes that nobody has passed on.
    pub(crate) fn is_unstarted(&self, group: GroupId) -> bool {
        self.find(group).is_none() && self.unstarted().contains_key(&group)
    }

    /// The channels that have left a group which cannot be started, each with the cause and the remedy.
    pub(crate) fn failed_starts(&self) -> Vec<(ChannelId, String)> {
        let (mut failed, running) = (Vec::new(), self.groups().keys().copied().collect::<Vec<_>>());
        for (group, Unstarted { joining, why, .. }) in self.unstarted().iter().filter(|(it, _)| !running.contains(it)) {
            let why = format!(
                "its former group {group} cannot be started ({why}); it is tried again every {} s \
                 (docs/consenters.md#former-groups)",
                RETRY_AFTER.as_secs()
            );
            failed.extend(joining.left_by.iter().map(|id| (id.clone(), why.clone())));
        }
        failed
    }

    pub(super) fn unstarted(&self) -> MutexGuard<'_, BTreeMap<GroupId, Unstarted>> {
        self.unstarted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The pause between attempts to start a former group. It is long, because an attempt may replay a journal, and no
/// channel is joined or moved meanwhile.
const RETRY_AFTER: Duration = Duration::from_secs(30);
