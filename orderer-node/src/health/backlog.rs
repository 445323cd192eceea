//! Finds out whether a group that a channel has left still needs this node for the channel's backlog
//! (docs/internals/membership.md#why-no-acknowledged-envelope-is-lost).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use channel_life::resubmission::RemovedConsenter;
use fabric_channel::Consenter;
use fabric_proto::ChannelId;
use mod_smart::Voters;
use tokio::time::{Instant, sleep};

use crate::channel_table::ChannelView;
use crate::channel_table::entry::Entry;
use crate::data_folder::join_block::{OurKeys, group_of};
use crate::groups::hosting::{HostedGroup, Hosting, holds_requests};

#[derive(Debug)]
pub(crate) struct Backlogs {
    pub(super) table: ChannelView,
    pub(super) hosting: Arc<Hosting>,
    pub(super) keys: OurKeys,
}

impl Backlogs {
    /// The channels whose backlog needs this node to keep running, each with the cause and the remedy.
    pub(crate) fn by_channel(&self) -> BTreeMap<ChannelId, String> {
        let mut backlogs = BTreeMap::new();
        for hosted in self.hosting.list() {
            for (id, last) in self.moved_from(&hosted) {
                let need = match self.height_as_leaver(&id) {
                    Some(height) => hosted.need_of_leaver(&id, last, height),
                    None => self.is_passing_on(&hosted, &id).then(|| PASSING_ON.to_owned()),
                };
                backlogs.extend(need.map(|need| (id, need)));
            }
        }
        backlogs
    }

    /// Waits briefly until the remaining members of a channel that has moved on without this node no longer need it.
    /// Returns the reason if they still do.
    ///
    /// A node that is still a consenter need not wait: its stored backlog survives the channel's removal, for a later
    /// join.
    pub(crate) async fn wait_until_released(&self, id: &ChannelId) -> Option<String> {
        let need_of = |hosted: &HostedGroup| {
            let (_, last) = self.moved_from(hosted).into_iter().find(|(moved, _)| moved == id)?;
            hosted.need_of_leaver(id, last, self.height_as_leaver(id)?)
        };
        let until = Instant::now() + RELEASE_WAIT_MAX;
        loop {
            let need = self.hosting.list().iter().find_map(|hosted| need_of(hosted))?;
            if Instant::now() >= until {
                return Some(need);
            }
            sleep(LOOK_AGAIN_AFTER).await;
        }
    }

    /// Must this group keep running, because members of a channel that moved on without this node may still need it to
    /// finish the move?
    pub(crate) fn awaits_members(&self, hosted: &HostedGroup) -> bool {
        self.moved_from(hosted).into_iter().any(|(id, last)| {
            self.height_as_leaver(&id).is_some_and(|height| !hosted.awaited(&id, last, height).is_empty())
        })
    }

    /// The joined channels that have moved from this group, each with its last block there.
    fn moved_from(&self, hosted: &HostedGroup) -> Vec<(ChannelId, u64)> {
        let (rules, departures) = (hosted.group.sessions.validator.rules(), self.hosting.departures.load());
        let moved = |(id, entry): (&ChannelId, &Entry)| {
            let range = rules.ordered_range(id).filter(|range| range.is_moved)?;
            // Check that our chain was in this group, because the group's state may hold an earlier chain of the same
            // name.
            let is_ours = departures.has(id, hosted.id())
                || matches!(entry, Entry::Consenter { group, .. } if *group == hosted.id());
            is_ours.then(|| (id.clone(), range.tip.number))
        };
        self.table.entries().iter().filter_map(moved).collect()
    }

    /// The height of the channel, if its newest configuration does not name this node as a consenter.
    fn height_as_leaver(&self, id: &ChannelId) -> Option<u64> {
        let moving = match self.table.entries().get(id)? {
            Entry::Follower { following, .. } if !following.is_member.load(Ordering::Relaxed) => {
                return Some(following.ledger.height());
            }
            Entry::Consenter { channel, .. } if channel.moved.borrow().is_some() => Arc::clone(channel),
            _ => return None,
        };
        let has_left = group_of(&moving.served.config()).is_ok_and(|next| self.keys.membership(&next).is_none());
        has_left.then(|| moving.ledger.height())
    }

    /// Is this node resubmitting the channel's backlog, or helping the old group to order one? A group without a quorum
    /// does not count, because stopping this node would not delay it.
    fn is_passing_on(&self, hosted: &HostedGroup, id: &ChannelId) -> bool {
        self.hosting.passes_on(hosted, id) || hosted.holds_backlog() && hosted.has_quorum()
    }
}

impl HostedGroup {
    fn need_of_leaver(&self, id: &ChannelId, last: u64, height: u64) -> Option<String> {
        let addresses = |members: Voters| {
            let consenters = members.iter().filter_map(|member| self.group.sessions.group.consenter(member));
            consenters.map(Consenter::address).collect::<Vec<_>>().join(", ")
        };
        let awaited = self.awaited(id, last, height);
        let what = if self.holds_backlog() {
            let others = self.group.sessions.view.replicas().filter(|member| *member != self.me);
            format!("to order acknowledged envelopes. Keep this node running, and also {}", addresses(others.collect()))
        } else if !awaited.is_empty() {
            format!("to finish the move. Keep this node running until the channel is served at {}", addresses(awaited))
        } else {
            return None;
        };
        Some(format!("its backlog may not be passed on yet: its former group needs this node {what} ({MANUAL})"))
    }

    /// Does a group without channels still hold requests to order? Requests do not show their channel here. While the
    /// group orders other channels, those keep this node in it anyway.
    fn holds_backlog(&self) -> bool {
        self.has_no_channels() && holds_requests(&self.group.replica.status.borrow())
    }

    /// The members that may still need this node, which has left the channel, to finish the move (see
    /// [`RemovedConsenter::awaited`]). An empty answer is remembered, because the other members suspend the group or stop later.
    fn awaited(&self, id: &ChannelId, last: u64, height: u64) -> Voters {
        let status = *self.group.replica.status.borrow();
        let released = || self.released.lock().unwrap_or_else(PoisonError::into_inner);
        if status.is_silent || released().contains(id) {
            return Voters::NONE;
        }
        let others: Vec<_> = self.presences().into_iter().filter(|(member, _)| *member != self.me).collect();
        let (view, delivered) = (&self.group.sessions.view, self.has_no_channels().then_some(status.delivered));
        let awaited = RemovedConsenter { channel: id, view, others: &others, last, height, delivered }.awaited();
        if awaited.is_empty() && !self.holds_backlog() {
            released().insert(id.clone());
        }
        awaited
    }
}

const PASSING_ON: &str = "its backlog is not passed on yet: this node has acknowledged envelopes from before the \
                          channel moved. Wait, and see to it that the channel is served here";

const MANUAL: &str = "docs/consenters.md#remove-a-consenter";

/// How long a channel's removal waits for its move to finish. Scripts remove the channel right after the update, and a
/// move takes a few seconds.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(15);

const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(100);
