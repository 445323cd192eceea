//! Ends groups that have no channels, until they are needed again.
//!
//! ```text
//! at work --- its last channel leaves ---> at rest --- quiet for the rest time ---> ended
//!    ^------------ a channel comes ---------' ^---- a member or a frontend asks ------'
//! ```
//! To the others, a replica that ends has crashed and one that restarts has recovered, so safety depends on nothing
//! here. All members count from the last decision or new link, and so end at nearly the same time. A group that has
//! just ended ignores members that end a moment later.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mod_smart::{GroupId, InstanceId};
use tokio::time::Instant;

use super::{Entry, HostedGroup, Inner};

/// What changes when something happens in a group.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Activity {
    delivered: InstanceId,
    links: u64,
}

/// Ends groups, starts them again and lets them inherit levels, for as long as there is the registrar.
pub(super) async fn watch(registrar: Weak<Inner>, rest_time: Duration) {
    let mut quiet_since: BTreeMap<GroupId, (Activity, Instant)> = BTreeMap::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(inner) = registrar.upgrade() else { return };
        let _change = inner.change.lock().await;
        inner.hosting.list().iter().for_each(|hosted| hosted.update_resting());
        let since = |hosted: Arc<HostedGroup>| {
            let activity = inner.idle_activity(&hosted)?;
            let known = quiet_since.get(&hosted.id()).filter(|(before, _)| *before == activity);
            Some((hosted.id(), known.copied().unwrap_or((activity, Instant::now()))))
        };
        quiet_since = inner.hosting.list().into_iter().filter_map(since).collect();
        for (group, (activity, since)) in quiet_since.iter_mut().filter(|(_, (_, since))| since.elapsed() >= rest_time)
        {
            inner.end(*group, activity.delivered).await;
            *since = Instant::now();
        }
        inner.hosting.inherit_levels().await;
        inner.hosting.start_wanted((rest_time / 4).clamp(RESTART_DELAY_MIN, RESTART_DELAY_MAX)).await;
    }
}

impl Inner {
    /// None as long as the group has something to do for a channel of this node.
    fn idle_activity(&self, hosted: &HostedGroup) -> Option<Activity> {
        let is_in_it = |entry: &Entry| matches!(entry, Entry::Consenter { group, .. } if *group == hosted.id());
        let has_work = self.entries().values().any(is_in_it)
            || self.hosting.has_resubmissions(hosted)
            || !hosted.group.catch_up.report().channels.is_empty();
        (!has_work).then(|| Activity {
            delivered: hosted.group.replica.status.borrow().delivered,
            links: hosted.mesh.counters().iter().map(|peer| peer.links).sum(),
        })
    }

    /// A group that a channel of this node has moved from must still order the requests that it holds, and answer late
    /// members. No other group would be started with the node either.
    async fn end(&self, group: GroupId, settled: InstanceId) {
        let is_former = self.is_former(group);
        let holds =
            self.hosting.find(group).is_some_and(|hosted| hosted.group.replica.status.borrow().pending_requests > 0);
        if !(is_former && holds) {
            self.hosting.end(group, settled, is_former).await;
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long a group that has ended ignores requests to restart.
const RESTART_DELAY_MIN: Duration = Duration::from_secs(1);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(5);
