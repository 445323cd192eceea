//! Prunes ledgers, and fast-forwards those that lie behind pruned ones, by the real rules.

use std::rc::Rc;

use channel_life::pruning::{Limit, Needs};
use fabric_proto::ChannelId;
use frontend_client::late_start::{ConsenterAddresses, LateStart};

use super::chain::{Era, Ledger, MEMORY};
use super::state::node::Search;
use super::{NODES, World};
use crate::queue::Place;

impl World {
    /// As far as the node allows.
    pub(super) fn prune(&mut self, place: Place, id: &ChannelId) -> Option<()> {
        let (ledger, disk) = (self.kept_up(place, id)?, &self.nodes[place].disk);
        let passes_on =
            |group| self.run_of((place, group)).is_some_and(|run| run.backlog.iter().any(|it| it.channel == *id));
        let spans = ledger.spans();
        let mut former = spans.windows(2).map(|pair| (pair[0].group.id(), pair[1].founded_at.number));
        let needs = Needs {
            is_onboarding: ledger.height() <= disk.joined.get(id)?.tip.number,
            mark: disk.marks.get(id).copied(),
            certified: ledger.next,
            passing_on: former.find(|(group, last)| *last >= ledger.first && passes_on(*group)),
        };
        let (Limit::Backlog(_, last) | Limit::Newest(last)) = needs.limit() else { return None };
        self.nodes[place].disk.ledgers.get_mut(id)?.first = ledger.first.max((last + 1).saturating_sub(MEMORY as u64));
        Some(())
    }

    /// The ledger of a correct node that gives this block with its certificate.
    pub(super) fn correct_holder(&self, id: &ChannelId, number: u64) -> Option<Ledger> {
        let mut ledgers = (0..NODES).filter(|it| !self.is_faulty(*it)).filter_map(|it| self.served(it, id));
        ledgers.find(|it| (it.first..it.next).contains(&number))
    }

    /// Called as long as nobody gives the next block, or its certificate. `era` is the newest that the node knows.
    pub(super) fn look_for_fast_forward(&mut self, place: Place, era: &Era, was_asked_for: bool) -> Option<()> {
        let (id, now, instant) = (era.channel(), self.now, self.instant());
        let (ours, names) = (self.ledger(place, id), ["0:1", "1:1", "2:1", "3:1"]);
        let sources: Vec<_> = (0..NODES).filter(|it| *it != place).map(|it| (names[it], self.served(it, id))).collect();
        let holder = self.correct_holder(id, ours.next);
        let searches = &mut self.process_mut(place)?.fast_forwards;
        let Some(search) = searches.get_mut(id).filter(|search| search.next == ours.next) else {
            let mut rules = LateStart::new(ours.next);
            return searches
                .insert(id.clone(), Search { next: ours.next, due: now.after(rules.pause()), rules })
                .map(drop);
        };
        search.due = (now >= search.due).then(|| now.after(search.rules.pause()))?;
        let shared = holder.as_ref().and_then(|it| it.at(it.next.min(ours.height()).checked_sub(1)?));
        if let Some(block) = shared.filter(|it| it.tip.number >= ours.next && ours.has(it.tip)) {
            self.count("certificates fetched");
            return self.nodes[place].disk.ledgers.get_mut(id).map(|ledger| ledger.take_certified(block));
        }
        let (hosts, addresses) =
            (era.members().map(|it| (it.to_string(), None)), names.map(|it| (it.to_owned(), None)));
        let witnesses = ConsenterAddresses::new(era.group.view().clone(), hosts.collect(), addresses.into());
        let claims: Vec<_> = sources.iter().map(|(name, theirs)| (*name, theirs.as_ref().map(|it| it.first))).collect();
        let mut attempt = search.rules.on_claims(instant, &witnesses, &claims);
        while let Some((first, name)) = attempt.next_start().filter(|_| was_asked_for || holder.is_none()) {
            let last = Rc::clone(sources.iter().find(|it| it.0 == name)?.1.as_ref()?.at(first - 1)?);
            let confirming = sources.iter().filter(|(_, theirs)| theirs.as_ref().is_some_and(|it| it.has(last.tip)));
            if last.era.genesis == era.genesis && attempt.may_begin(name, confirming.map(|it| it.0)) {
                self.count("fast-forwards");
                self.note(|| format!("{place} {id}: begins at block {first}"));
                let ledger = self.nodes[place].disk.ledgers.get_mut(id)?;
                ledger.newest.take_if(|newest| newest.tip.number < first);
                ledger.take_certified(&last);
                ledger.first = first;
                break;
            }
        }
        Some(())
    }
}
