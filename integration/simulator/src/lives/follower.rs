//! Follows a channel by the real rules, from sources that may be slow or false.

mod relay;

use std::rc::Rc;
use std::time::Duration;

use channel_life::following::{End, Next, Turns};
use channel_life::life::{Event, Failure, Role, Why};
use channel_life::serving::Sources;
use fabric_proto::ChannelId;
use frontend_client::late_start::ConsenterAddresses;
use mod_smart::Time;

use super::chain::{Block, Era};
use super::state::faulty::Misconduct;
use super::state::node::Follower;
use super::{FRONTENDS, NODES, World};
use crate::queue::Place;

impl Follower {
    pub fn new(join: Rc<Block>, why: Why, next: u64, attempt: usize, now: Time) -> Self {
        let turns = Turns::new(join.tip, Some(witnesses(&join.era)), attempt, next);
        Self { join, turns, next, why, is_taking_over: false, turn_at: now, block_at: now }
    }
}

impl World {
    pub(super) fn follow(&mut self, place: Place, id: &ChannelId) -> Option<()> {
        let mut follower = self.process(place)?.followers.get(id).filter(|it| self.now >= it.turn_at)?.clone();
        let sources = self.sources(place, id);
        if follower.turns.is_starved(sources.len()) {
            self.look_for_fast_forward(place, &follower.join.era, true);
        }
        let first = self.ledger(place, id).first;
        if follower.next < first {
            follower.next = first;
            follower.turns.on_fast_forward(first);
        }
        let witnesses = self.witnesses_known_to(place, &follower);
        follower.turns.on_sources(self.newest_at(sources.iter().copied(), id, &witnesses));
        follower.turns.on_consenter_addresses(Some(witnesses));
        let source = *follower.turns.source(&sources)?;
        if let Some(end) = self.pull(place, source, &mut follower) {
            self.note(|| format!("{place} {id}: the turn of {source} ends before block {}: {end:?}", follower.next));
            match follower.turns.on_end(ADDRESSES[source], sources.len(), follower.next, end) {
                Next::Turn(pause) => {
                    (follower.turn_at, follower.block_at) = (self.now.after(pause), self.now.after(pause))
                }
                Next::Misled { pause, .. } => {
                    self.count("followers misled");
                    self.report_after(pause, place, id, Event::Misled);
                }
                Next::Lost => self.report(place, id, Event::Lost(Failure::Other("another history".to_owned()))),
            }
        }
        self.process_mut(place)?.followers.insert(id.clone(), follower);
        Some(())
    }

    /// What these sources answer when they are asked for their newest block.
    pub(super) fn newest_at(
        &self,
        sources: impl Iterator<Item = Place>,
        id: &ChannelId,
        witnesses: &ConsenterAddresses,
    ) -> Sources {
        let newest = sources.filter_map(|it| Some((ADDRESSES[it], self.served(it, id)?.next.checked_sub(1)?)));
        Sources::of(newest.collect(), Some(witnesses))
    }

    /// Before the join block has matched, a configuration in the ledger may be a source's forgery.
    fn witnesses_known_to(&self, place: Place, follower: &Follower) -> ConsenterAddresses {
        let (ledger, join) = (self.ledger(place, follower.join.era.channel()), &follower.join);
        let newest = ledger.at(follower.next.saturating_sub(1)).filter(|it| it.tip.number > join.tip.number);
        witnesses(&newest.unwrap_or(join).era)
    }

    fn sources(&self, place: Place, id: &ChannelId) -> Vec<Place> {
        if place < NODES { (1..NODES).map(|step| (place + step) % NODES).collect() } else { self.offers(place, id) }
    }

    /// Takes what the source has now. None if its turn goes on, or the follower has ended.
    fn pull(&mut self, place: Place, source: Place, follower: &mut Follower) -> Option<End> {
        let (join, now) = (Rc::clone(&follower.join), self.now);
        let id = join.era.channel();
        let present = self.peers.get(id).map_or(&join.era, |peer| &peer.newest.era);
        let tolerates_a_fault = [&join.era, present].iter().all(|era| era.group.view().f() > 0);
        let [lies, drips] =
            [Misconduct::Mislead, Misconduct::Withhold].map(|it| tolerates_a_fault && self.would(source, it));
        // One that alone has the old blocks could delay by the length of the chain
        // (docs/internals/pruning.md#fast-forward).
        if drips && self.correct_holder(id, follower.next).is_none() {
            self.check_for_promotion(place, follower)?;
            return (now >= follower.block_at.after(follower.turns.timeout(follower.next))).then_some(End::Silent);
        }
        loop {
            self.check_for_promotion(place, follower)?;
            let Some(theirs) = self.served(source, id) else { return Some(End::Failed) };
            let (number, timeout) = (follower.next, follower.turns.timeout(follower.next));
            if (1..theirs.first).contains(&number) {
                return Some(End::Lacks);
            }
            let is_due = number < theirs.next && (!drips || now >= follower.block_at.after(timeout * 9 / 10));
            let Some(block) = theirs.at(number).filter(|_| is_due) else {
                return (now >= follower.block_at.after(timeout)).then_some(End::Silent);
            };
            let block = if lies && number == 0 { self.genesis(id, None).ok()? } else { Rc::clone(block) };
            if let Err(end) = self.verify(place, &block, lies && number > 0) {
                return Some(end);
            }
            if follower.turns.is_other_join_block(block.tip) {
                return Some(End::OtherJoinBlock);
            }
            if self.nodes[place].is_full {
                return Some(End::Failed);
            }
            self.store(place, &block)?;
            (follower.next, follower.block_at) = (number + 1, now);
            let has_offered_no_more = place >= NODES && follower.next == theirs.next && !drips;
            if has_offered_no_more || follower.turns.is_over(Duration::from_nanos(now.0 - follower.turn_at.0)) {
                return Some(End::Over);
            }
        }
    }

    /// None if the follower has reached its end.
    fn check_for_promotion(&mut self, place: Place, follower: &Follower) -> Option<()> {
        let id = follower.join.era.channel();
        let event = match self.survey(place, id).role() {
            _ if follower.next <= follower.join.tip.number => return Some(()),
            Role::Consenter(_) => Event::Promoted,
            Role::Follower(_) if follower.why == Why::Onboarding => Event::Onboarded,
            Role::Follower(_) => return Some(()),
        };
        self.count(if event == Event::Promoted { "followers promoted" } else { "followers onboarded" });
        self.report(place, id, event);
        None
    }

    /// Real signatures cost real time, so a block that was ordered and follows ours passes without them.
    fn verify(&mut self, place: Place, block: &Block, is_padded: bool) -> Result<(), End> {
        let (id, ledger) = (block.era.channel(), self.ledger(place, block.era.channel()));
        let Some(ours) = block.tip.number.checked_sub(1).and_then(|number| ledger.at(number)) else { return Ok(()) };
        let follows = block.parent.as_ref().is_some_and(|parent| parent.tip == ours.tip);
        if follows && !is_padded && self.blocks.contains_key(&block.tip.header_hash) {
            return Ok(());
        }
        self.count("false blocks given to followers");
        let (chain, mut given) = (ours.verifier(), block.delivered().map_err(|_| End::Failed)?);
        given.metadata.get_or_insert_default().metadata.extend(is_padded.then(|| vec![0; PADDING_BYTES].into()));
        if chain.is_contradicted_by(&given) {
            return Err(End::Contradicts);
        }
        let stored = chain.verify(id, &given).map_err(|_| End::Unfit)?.encoded().len();
        if !follows || stored >= PADDING_BYTES {
            self.violate("validity", format!("node {place} stores a false block of {id}, of {stored} bytes"));
        }
        Ok(())
    }

    /// The node may crash between a block and its certificate.
    fn store(&mut self, place: Place, block: &Rc<Block>) -> Option<()> {
        let (id, number) = (block.era.channel(), block.tip.number);
        let ledger = self.nodes[place].disk.ledgers.get_mut(id)?;
        if ledger.height() == number {
            ledger.newest = Some(Rc::clone(block));
        } else if !ledger.has(block.tip) {
            self.report(place, id, Event::Lost(Failure::Other("a fork".to_owned())));
            return None;
        }
        if number > 0 {
            self.burn_fuse(place)?;
        }
        let ledger = self.nodes[place].disk.ledgers.get_mut(id)?;
        ledger.next += u64::from(ledger.next == number);
        Some(())
    }
}

/// Every process has one endpoint, on no consenter's host, so each counts.
pub(super) fn witnesses(era: &Era) -> ConsenterAddresses {
    let (hosts, addresses) = (era.members().map(|_| (String::new(), None)), ADDRESSES.map(|it| (it.to_owned(), None)));
    ConsenterAddresses::new(era.group.view().clone(), hosts.collect(), addresses.into())
}

const ADDRESSES: [&str; FRONTENDS.end] = ["0:1", "1:1", "2:1", "3:1", "4:1", "5:1"];

/// Far more than the signatures of any group take.
const PADDING_BYTES: usize = 2 << 20;
