//! Passes on the backlog of a group, by the real rules.

use std::convert::Infallible;
use std::time::Duration;

use channel_life::resubmission::{ResubmitTarget, Search, Seen, time_in_memory};

use super::chain::{Ledger, MEMORY};
use super::state::memory::BacklogEntry;
use super::{HostedId, World};

impl World {
    pub(super) fn pass_on(&mut self, hosted_id @ (place, group): HostedId) -> Option<()> {
        let mut backlog = std::mem::take(&mut self.run_mut(hosted_id)?.backlog);
        backlog.retain_mut(|left| self.try_to_pass_on(hosted_id, left).is_none());
        let (now, spool) = (self.now, &mut self.nodes[place].disk.groups.get_mut(&group)?.spool);
        spool.retain(|kept| backlog.iter().any(|it| it.envelope == kept.envelope));
        let (mut spooled, mut is_held_back) = (0, false);
        for left in backlog.iter_mut().filter(|left| !left.is_spooled) {
            let (since, has_spooled) =
                (*left.since.get_or_insert(now), spool.iter().any(|it| it.channel == left.channel));
            left.is_spooled = now >= since.after(time_in_memory(SPOOLED_AFTER, has_spooled));
            spool.extend(left.is_spooled.then(|| left.spooled()));
            spooled += u64::from(left.is_spooled);
            is_held_back |= !left.is_spooled && now >= since.after(CHECKPOINT_WAIT_MAX);
        }
        (0..spooled).for_each(|_| self.count("envelopes spooled"));
        if is_held_back {
            self.violate(
                "isolation",
                format!("a moved channel holds back the checkpoints of group {group} at {place}"),
            );
        }
        self.run_mut(hosted_id)?.backlog.extend(backlog);
        Some(())
    }

    /// None as long as the envelope has to wait.
    fn try_to_pass_on(&mut self, (place, group): HostedId, left: &mut BacklogEntry) -> Option<()> {
        if left.submission.map_or(Some(false), |number| self.is_acknowledged(number))? {
            return Some(());
        }
        let (id, process) = (&left.channel, self.process(place)?);
        match process.destinations.after(id, group) {
            ResubmitTarget::To(()) => {}
            ResubmitTarget::Nowhere => return Some(()),
            ResubmitTarget::Unknown => return None,
        }
        let (route, ledger) = (self.route(place, id)?, self.ledger(place, id));
        // It may be in a block that is being fetched.
        self.state((place, route.era.group.id()))?.tip(id).filter(|tip| ledger.has(*tip))?;
        let spans = ledger.spans();
        // Without a span of this group it belongs to another chain of the name.
        let Some(next) = spans.iter().skip_while(|era| era.group.id() != group).nth(1) else { return Some(()) };
        if left.is_replay && ledger.first > next.founded_at.number + 1 {
            return Some(());
        }
        let search = ledger.search_after(next.founded_at.number);
        let read = |number| {
            Ok::<_, Infallible>(ledger.at(number).filter(|_| number >= ledger.first).map(|block| block.data.clone()))
        };
        let Ok(mut due) = search.not_ordered(vec![left.envelope.clone()], &mut Seen::default(), read);
        let Some(envelope) = due.pop() else { return Some(()) };
        // The documented limit: the search cannot see a first copy from before the move once its block is pruned
        // (docs/internals/pruning.md#what-must-stay).
        let first_copy = ledger.at(next.founded_at.number).and_then(|last| last.holding(&envelope));
        if first_copy.is_some_and(|number| number < ledger.first) {
            self.count("envelopes repeated because their block was pruned");
            self.peers.get_mut(id).into_iter().for_each(|peer| peer.allow_repeat(envelope.clone()));
        }
        left.submission = Some(self.submit(&route, route.envelopes(left.sequence, envelope)));
        None
    }
}

impl Ledger {
    pub(super) fn search_after(&self, last: u64) -> Search {
        Search { last, height: self.height(), per_block: 1, memory: MEMORY }
    }
}

const SPOOLED_AFTER: Duration = Duration::from_secs(10);
const CHECKPOINT_WAIT_MAX: Duration = Duration::from_secs(20);
