//! Decides when a group without channels sleeps (its replica stops), and when a restored node rejoins former groups.
//!
//! ```text
//! at work --- its last channel leaves ---> quiescent --- quiet for the quiescence time ---> asleep
//!    ^------------ a channel comes ----------' ^-------- a member or a frontend asks ---------'
//! ```
//! To the others, a replica that sleeps has crashed and one that wakes has recovered, so safety depends on nothing
//! here. All members count from the last decision or new link, and so fall asleep at nearly the same time.

use std::collections::BTreeMap;
use std::time::Duration;

use mod_smart::GroupId;

use super::channel::Phase;
use super::group_timers::PAUSE_MAX;
use super::input::GroupState;
use super::machine::Life;
use super::step::{GroupStep, Step};
use super::survey::Survey;

impl Life {
    pub(super) fn tick_groups(&mut self, now: Duration, running: &[GroupState], steps: &mut Vec<Step>) {
        let (mut quiet, mut asleep_without_vote) = (BTreeMap::new(), Vec::new());
        for group in running {
            let mut take = |step| steps.push(Step::Group(group.id, step));
            if group.delivered.0 > 0 && !group.is_noted {
                take(GroupStep::NoteBegun);
            }
            for name in group.closing_votes.iter().filter(|name| self.holds(name, group.id)) {
                take(GroupStep::VoteOnClosing(name.clone(), false));
            }
            if group.is_busy || self.channels.values().any(|channel| channel.group() == Some(group.id)) {
                continue;
            }
            let activity = (group.delivered, group.links);
            let since =
                self.groups.quiet.get(&group.id).filter(|(before, _)| *before == activity).map_or(now, |it| it.1);
            // Keep a group that a channel has left running until it has ordered the requests that it has acknowledged.
            // Once stopped, it must still wake to answer late members.
            let is_former = self.is_former(group.id);
            if now.saturating_sub(since) >= self.quiescence_time && !(is_former && group.holds_requests) {
                take(GroupStep::Sleep { settled: group.delivered, is_on_call: is_former });
                if !group.is_noted {
                    asleep_without_vote.push(group.id);
                }
            } else {
                quiet.insert(group.id, (activity, since));
            }
        }
        self.groups.quiet = quiet;
        self.ask_for_missed(now, running, steps);
        asleep_without_vote.into_iter().for_each(|group| self.groups.miss(group));
    }

    /// Asks the members of former groups whose journal this node has lost, with growing pauses, whether they could
    /// readmit this node. A group is started only if they could, so one that is gone for good costs only a rare
    /// inquiry.
    fn ask_for_missed(&mut self, now: Duration, running: &[GroupState], steps: &mut Vec<Step>) {
        let mut missed = std::mem::take(&mut self.groups.missed);
        missed.retain(|id, _| self.is_former(*id) && running.iter().all(|group| group.id != *id));
        for (id, (due, pause)) in missed.iter_mut().filter(|(_, (due, _))| *due <= now) {
            (*due, *pause) = (now + *pause, (2 * *pause).min(PAUSE_MAX));
            steps.push(Step::Group(*id, GroupStep::Inquire));
        }
        self.groups.missed = missed;
    }

    pub(super) fn on_can_readmit(&self, group: GroupId, steps: &mut Vec<Step>) {
        steps.extend(self.groups.missed.contains_key(&group).then_some(Step::Group(group, GroupStep::Rejoin)));
    }

    /// Whether a channel that is joined here has left `group`. Also true while some channel's files have not been read.
    /// Removed channels do not count.
    fn is_former(&self, group: GroupId) -> bool {
        let has_left = |survey: &Survey| match survey.spans.is_empty() {
            true => survey.left.has_group(group),
            false => survey.left.groups_of(survey.genesis).any(|left| left == group),
        };
        self.channels.values().any(|channel| channel.survey.as_ref().is_none_or(has_left))
    }

    /// Whether this node orders the channel `name` in `group`, or has a ledger that `group` once ordered. If so, it
    /// must not vote to close that chain.
    fn holds(&self, name: &fabric_proto::ChannelId, group: GroupId) -> bool {
        self.channels.get(name).is_some_and(|channel| {
            let has_left = channel.survey.as_ref().is_some_and(|it| it.former().iter().any(|span| span.group == group));
            has_left || matches!(channel.phase, Phase::Ordering(ordering) if ordering == group)
        })
    }
}
