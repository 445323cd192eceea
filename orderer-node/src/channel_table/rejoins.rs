//! The former groups of which this node has lost its journal, and to which it waits to be readmitted.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use block_store::consenter_history::ConsenterSpan;
use channel_life::life::GroupState;
use fabric_proto::ChannelId;
use mod_smart::{GroupId, InstanceId};
use tokio::time::Instant;

/// The former groups that this node may have to rejoin.
#[derive(Debug, Default)]
pub(crate) struct GroupsToRejoin(Mutex<BTreeMap<GroupId, Rejoin>>);

#[derive(Debug)]
struct Rejoin {
    span: ConsenterSpan,
    /// Until when the members are expected to readmit this node. None once they are found unable to.
    expected_until: Option<Instant>,
    delivered: InstanceId,
    /// When to ask the members again, if the group runs here and decides nothing.
    next_query_at: Instant,
}

impl GroupsToRejoin {
    /// The groups that are expected to readmit this node, each with a channel that has left it.
    pub(crate) fn expected(&self) -> Vec<(GroupId, ChannelId)> {
        let all = self.lock();
        let expected = all.iter().filter(|(_, rejoin)| rejoin.expected_until > Some(Instant::now()));
        expected.map(|(group, rejoin)| (*group, rejoin.span.config.channel_id().clone())).collect()
    }

    /// Remembers a group that used to order a channel, with `span`, the range of blocks that it ordered.
    pub(crate) fn add(&self, group: GroupId, span: &ConsenterSpan) {
        let rejoin = Rejoin {
            span: span.clone(),
            expected_until: Some(Instant::now() + READMITTED_WITHIN),
            delivered: InstanceId(0),
            next_query_at: Instant::now() + QUERY_INTERVAL,
        };
        // Each later move of a channel adds the group again, which must not reset what is known about the readmission.
        self.lock().entry(group).and_modify(|known| known.span = span.clone()).or_insert(rejoin);
    }

    pub(crate) fn span(&self, group: GroupId) -> Option<ConsenterSpan> {
        Some(self.lock().get(&group)?.span.clone())
    }

    /// Notes whether the members have answered that they can readmit this node.
    pub(crate) fn note_answer(&self, group: GroupId, can_readmit: bool) {
        if let Some(rejoin) = self.lock().get_mut(&group) {
            rejoin.expected_until = can_readmit.then(|| Instant::now() + READMITTED_WITHIN);
        }
    }

    /// Extends the wait for readmission while the group makes decisions: a readmission takes a checkpoint's worth of
    /// decisions, however slowly they come. Returns whether to ask the members again if they can readmit this node.
    pub(crate) fn note_progress(&self, group: &GroupState) -> bool {
        let (mut all, now) = (self.lock(), Instant::now());
        let Some(rejoin) = all.get_mut(&group.id) else { return false };
        if rejoin.delivered < group.delivered {
            rejoin.delivered = group.delivered;
            (rejoin.expected_until, rejoin.next_query_at) = (Some(now + READMITTED_WITHIN), now + QUERY_INTERVAL);
        }
        let is_query_due = rejoin.next_query_at <= now && rejoin.expected_until > Some(now);
        if is_query_due {
            rejoin.next_query_at = now + QUERY_INTERVAL;
        }
        is_query_due
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, Rejoin>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// After so long without a decision, a node stops telling its operator to wait for a former group.
const READMITTED_WITHIN: Duration = Duration::from_secs(60);

/// How long a former group may decide nothing before this node asks its members whether they can readmit it. A node
/// that is restored from before a move starts the former group without asking them first.
const QUERY_INTERVAL: Duration = Duration::from_secs(10);
