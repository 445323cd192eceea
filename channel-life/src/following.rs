//! Which source a follower asks for blocks, for how long, and what it concludes from the answers.
//!
//! A source is an orderer endpoint. The blocks before the join block cannot be trusted until the pulled chain contains
//! exactly that block. Until then a faulty source can only waste time: when `f + 1` orderers send a block that does not
//! fit, the pulled chain is discarded (fabric-channel/CONTRACT.md#onboarding).

use std::collections::BTreeSet;
use std::time::Duration;

use fabric_proto::block::Tip;
use frontend_client::late_start::ConsenterAddresses;

use crate::serving::Sources;

/// Rotates a follower through the orderer endpoints from which it pulls blocks, one turn each. Such a source is
/// identified by its address.
#[derive(Clone, Debug)]
pub struct Turns {
    join: Tip,
    /// Maps endpoint addresses to consenters, to tell when `f + 1` different orderers agree. If `None`, a single
    /// endpoint is believed.
    addresses: Option<ConsenterAddresses>,
    /// How often this follower has discarded its pulled chain and begun again.
    attempt: usize,
    taken: usize,
    /// The first block that the follower still lacked when it last changed its source.
    next: u64,
    pause: Duration,
    /// The orderer endpoints that have sent a block, up to the join block, that does not continue the pulled chain.
    unfitting: BTreeSet<String>,
    /// The orderer endpoint that has sent the newest pulled block.
    newest_from: Option<String>,
    answers: Answers,
    /// The newest block number that the channel's orderers have reported.
    newest: u64,
    /// How often the timeout for a block that is known to exist has been doubled, because blocks are large or the
    /// network is slow.
    doublings: u32,
}

/// What the orderer endpoints have answered since the follower last got a block.
#[derive(Clone, Debug, Default)]
struct Answers {
    turns: usize,
    is_lacked: bool,
    has_timed_out: bool,
    contradicting: BTreeSet<String>,
    /// The orderer endpoints that have denied this node read access. An endpoint that becomes unreachable stays in the
    /// set.
    forbidding: BTreeSet<String>,
    /// How many received blocks have contradicted our chain since a request to an orderer endpoint last failed.
    contradictions: usize,
}

impl Answers {
    /// Counts a block that does not continue our chain, and returns whether to give the chain up. A channel may have
    /// too few endpoints to be sure of a correct one. Then it is enough that all `sources` endpoints keep contradicting
    /// the chain. `against` is how many do.
    const fn count_contradiction(&mut self, against: usize, sources: usize) -> bool {
        self.contradictions += 1;
        against >= sources && self.contradictions >= CONTRADICTIONS_MAX
    }
}

/// Why a follower has stopped pulling blocks from one orderer endpoint, its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The time allowed for one source is up, or no more blocks are needed.
    Over,
    /// No block came in time.
    Silent,
    /// The orderer denies this node read access to the channel.
    Forbidden,
    /// The orderer has pruned the requested block.
    Lacks,
    /// The orderer has sent a block that does not verify.
    Unfit,
    /// The orderer has sent a block that the consenters have signed, but that does not follow our last block.
    Contradicts,
    /// The orderer's block continues the pulled chain and has the join block's number, but is not the join block.
    OtherJoinBlock,
    /// Any other failure.
    Failed,
}

/// What a follower does after it has stopped pulling from one orderer endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Pull from the next orderer endpoint, after this pause.
    Turn(Duration),
    /// Discard the pulled chain, which does not lead to the join block, and begin again after a pause. Fast retries
    /// would cure neither a malicious orderer nor a wrong join block.
    Misled {
        /// The orderer endpoint that has sent the newest block of the discarded chain.
        source: String,
        /// How long to wait before the follower begins again.
        pause: Duration,
    },
    /// Give up: this node's ledger holds another history than the orderers have.
    Lost,
}

impl Turns {
    /// Creates the rotation for a follower that lacks the blocks from `next` on. `attempt` counts how often it has
    /// begun again, so that each attempt starts at another orderer endpoint.
    #[must_use]
    pub fn new(join: Tip, addresses: Option<ConsenterAddresses>, attempt: usize, next: u64) -> Self {
        let (unfitting, newest_from, answers) = Default::default();
        Self {
            join,
            addresses,
            attempt,
            taken: 0,
            next,
            pause: PAUSE_MIN,
            unfitting,
            newest_from,
            answers,
            newest: 0,
            doublings: 0,
        }
    }

    /// Picks the orderer endpoint to pull from now.
    #[must_use]
    pub fn source<'a, S>(&self, sources: &'a [S]) -> Option<&'a S> {
        sources.get((self.attempt + self.taken) % sources.len().max(1))
    }

    /// How long to wait for block `number`.
    #[must_use]
    pub const fn timeout(&self, number: u64) -> Duration {
        if number <= self.join.number {
            return BLOCK_WAIT_MAX.saturating_mul(1 << self.doublings);
        }
        let doublings = if self.doublings < LATER_DOUBLINGS_MAX { self.doublings } else { LATER_DOUBLINGS_MAX };
        if number <= self.newest { QUIET_MAX.saturating_mul(1 << doublings) } else { QUIET_MAX }
    }

    /// Whether the follower must change to the next orderer endpoint after pulling from one for `lasted`. Received
    /// blocks do not extend the time, or a faulty endpoint could hold the follower by trickling them.
    #[must_use]
    pub fn is_over(&self, lasted: Duration) -> bool {
        lasted >= TURN
    }

    /// Whether `block` has the join block's number but another hash. The pulled chain is then not the one that was
    /// joined.
    #[must_use]
    pub fn is_other_join_block(&self, block: Tip) -> bool {
        block.number == self.join.number && block != self.join
    }

    /// Records the newest block number that the channel's orderers have reported. Blocks up to it get a longer timeout.
    pub const fn on_sources(&mut self, sources: Sources) {
        if let Sources::Have(number) = sources {
            self.newest = number;
        }
    }

    /// Updates the map from endpoint addresses to consenters for the newest configuration. `None` if its consenters
    /// form no valid group.
    pub fn on_consenter_addresses(&mut self, addresses: Option<ConsenterAddresses>) {
        self.addresses = addresses;
    }

    /// Forgets the answers so far, after the ledger has skipped pruned blocks and begins at block `first`.
    pub fn on_fast_forward(&mut self, first: u64) {
        *self = Self { taken: self.taken, ..Self::new(self.join, self.addresses.take(), self.attempt, first) };
    }

    /// Forgets the answers so far because the orderers' addresses have changed, and no orderer may count twice.
    pub fn on_other_addresses(&mut self) {
        (self.unfitting, self.answers, self.pause) = (BTreeSet::new(), Answers::default(), PAUSE_MIN);
    }

    /// Records why pulling from the endpoint `source` has ended, and says what to do next. `sources` is the number of
    /// all endpoints, and `next` the first block still missing.
    pub fn on_end(&mut self, source: &str, sources: usize, next: u64, end: End) -> Next {
        let has_advanced = std::mem::replace(&mut self.next, next) < next;
        if has_advanced {
            (self.answers, self.newest_from) = (Answers::default(), Some(source.to_owned()));
            self.doublings = match next {
                _ if next <= self.join.number => self.doublings.saturating_sub(1),
                _ if next <= self.newest => self.doublings,
                _ => 0,
            };
        }
        self.taken += 1;
        match end {
            End::Over => return Next::Turn(Duration::ZERO),
            End::OtherJoinBlock => return self.misled_by(source),
            End::Silent => {
                self.answers.forbidding.remove(source);
                // An endpoint that has contradicted our chain earlier is silent this time. So its address also leads to
                // an orderer that does not contradict us, and the count of contradictions starts again.
                if self.answers.contradicting.contains(source) {
                    self.answers.contradictions = 0;
                }
            }
            End::Forbidden => _ = self.answers.forbidding.insert(source.to_owned()),
            End::Lacks => self.answers.is_lacked = true,
            End::Unfit | End::Contradicts if next <= self.join.number => {
                self.unfitting.insert(source.to_owned());
                // Count the endpoint that has sent the pulled chain as contradicting too. It may never contradict its
                // own blocks, so waiting for all endpoints would never end.
                let chain_source = self.newest_from.iter().filter(|it| !self.unfitting.contains(*it)).count();
                if self.suffice(&self.unfitting)
                    || self.answers.count_contradiction(self.unfitting.len() + chain_source, sources)
                {
                    return self.misled_by(self.newest_from.as_deref().unwrap_or("an earlier source"));
                }
            }
            End::Contradicts => {
                // If an endpoint contradicts our chain a second time, all others have been tried in between, and none
                // has continued the chain.
                let is_again = !self.answers.contradicting.insert(source.to_owned());
                let against = self.answers.contradicting.len();
                if is_again && self.suffice(&self.answers.contradicting)
                    || self.answers.count_contradiction(against, sources)
                {
                    return Next::Lost;
                }
            }
            End::Failed => self.answers.contradictions = 0,
            End::Unfit => {}
        }
        self.answers.turns += 1;
        self.answers.has_timed_out |= end == End::Silent && !has_advanced && next <= self.newest.max(self.join.number);
        let ends_round = !has_advanced && self.answers.turns.is_multiple_of(sources.max(1));
        // Double the block timeout only after a whole round in which no endpoint was in time. Otherwise a faulty one
        // could buy time to withhold blocks.
        if ends_round && std::mem::take(&mut self.answers.has_timed_out) {
            self.doublings = DOUBLINGS_MAX.min(self.doublings + 1);
        }
        // No backoff after progress, or after a silent endpoint, for which the follower has waited already.
        if has_advanced || end == End::Silent {
            self.pause = PAUSE_MIN;
        } else if ends_round {
            // Back off only after all endpoints have been tried, or each dead one would delay the one that works.
            self.pause = (self.pause * 2).min(PAUSE_MAX);
            return Next::Turn(self.pause);
        }
        Next::Turn(PAUSE_MIN)
    }

    /// Whether all `sources` orderer endpoints have been asked for the next block in vain, and at least one has pruned
    /// it.
    #[must_use]
    pub const fn is_starved(&self, sources: usize) -> bool {
        self.answers.is_lacked && self.answers.turns >= sources
    }

    /// Whether read access is denied by more orderers than may be faulty, or by all sources.
    pub fn is_forbidden<'a>(&self, mut sources: impl Iterator<Item = &'a str>) -> bool {
        self.suffice(&self.answers.forbidding) || sources.all(|source| self.answers.forbidding.contains(source))
    }

    /// Whether these endpoint addresses belong to more orderers than may be faulty.
    fn suffice(&self, sources: &BTreeSet<String>) -> bool {
        let sources: Vec<&str> = sources.iter().map(String::as_str).collect();
        !sources.is_empty() && self.addresses.as_ref().is_none_or(|it| it.seem_to_include_correct(&sources))
    }

    fn misled_by(&self, source: &str) -> Next {
        Next::Misled { source: source.to_owned(), pause: Duration::from_secs(1 << self.attempt.min(6)) }
    }
}

/// How many contradicting blocks it takes to give our chain up, if the channel has too few endpoints to include a
/// correct orderer for certain. One address may lead to several orderers, and a faulty one must not undo what the
/// others have sent.
const CONTRADICTIONS_MAX: usize = 16;

/// The initial timeout for a block up to the join block. Such a block is known to exist.
const BLOCK_WAIT_MAX: Duration = Duration::from_secs(10);

/// How long an orderer endpoint may be silent before the follower asks another. The channel may be idle, or the
/// endpoint may hide blocks.
const QUIET_MAX: Duration = Duration::from_secs(15);

/// How often a follower's timeout for a block may double. Enough for the largest block at 100 kB/s.
const DOUBLINGS_MAX: u32 = 7;

/// How often the timeout may double for blocks after the join block. Clients may be waiting for the follower by then,
/// so no orderer may stall it for more than a minute.
const LATER_DOUBLINGS_MAX: u32 = 2;

/// How long a follower pulls from one orderer endpoint before it changes to the next. Each change costs a connection,
/// and the blocks that were in flight.
const TURN: Duration = Duration::from_secs(15);

/// A follower's pause before it tries the next orderer endpoint after a failure.
pub const PAUSE_MIN: Duration = Duration::from_millis(100);
/// A follower's longest pause, reached after all orderer endpoints have failed repeatedly.
pub const PAUSE_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use mod_smart::{GroupId, View};

    use super::*;

    /// The address map for a group of `n` consenters. An address without a port is a frontend's.
    fn addresses(n: usize) -> Option<ConsenterAddresses> {
        let hosts = ["a", "b", "c", "d", "e", "f", "g"].map(|host| (host.to_owned(), None));
        let addresses = ["a", "b", "c", "d", "a:7050", "a:7051", "b:7050"].map(|address| (address.to_owned(), None));
        Some(ConsenterAddresses::new(View::flat(GroupId([0; 32]), n).ok()?, hosts[..n].to_vec(), addresses.into()))
    }

    fn turns(next: u64) -> Turns {
        Turns::new(Tip { number: 5, header_hash: [5; 32] }, addresses(4), 0, next)
    }

    #[test]
    fn one_consenter_at_two_addresses_neither_locks_a_follower_out_nor_makes_it_give_up() {
        for (next, end) in [(1, End::Unfit), (6, End::Contradicts), (6, End::Forbidden)] {
            let mut turns = turns(next);
            let mut believes = |source| {
                let goes_on = matches!(turns.on_end(source, 8, next, end), Next::Turn(_));
                !goes_on || turns.is_forbidden(["c"].into_iter())
            };
            assert_eq!(["a:7050", "a:7051", "a:7050"].map(&mut believes), [false; 3], "{end:?}");
            believes("b:7050");
            assert!(believes("b:7050"), "{end:?}");
        }
    }

    #[test]
    fn a_follower_is_forbidden_only_if_a_correct_source_says_so() {
        let (mut turns, all) = (turns(1), || ["a", "b", "c", "d"].into_iter());
        (0..3).for_each(|_| _ = turns.on_end("a", 4, 1, End::Forbidden));
        assert!(!turns.is_forbidden(all()));
        assert!(turns.is_forbidden(["a"].into_iter()), "there is no other source");
        turns.on_end("b", 4, 1, End::Forbidden);
        assert!(turns.is_forbidden(all()));
        let mut grown = turns.clone();
        grown.on_consenter_addresses(addresses(7));
        assert!(!grown.is_forbidden(all()));
        turns.on_end("b", 4, 1, End::Silent);
        assert!(!turns.is_forbidden(all()));
    }

    #[test]
    fn however_many_sources_are_dead_each_is_asked_again_after_one_long_pause() {
        let mut turns = turns(6);
        let mut pause = || match turns.on_end("a", 7, 6, End::Failed) {
            Next::Turn(pause) => pause,
            other => panic!("{other:?}"),
        };
        let rounds: Vec<Duration> = (0..10).map(|_| (0..7).map(|_| pause()).sum()).collect();
        assert!(rounds[0] < Duration::from_secs(1) && rounds.is_sorted(), "{rounds:?}");
        assert_eq!(rounds[9], PAUSE_MAX + 6 * PAUSE_MIN);
    }

    #[test]
    fn a_source_does_not_count_again_under_another_address() {
        let mut turns = turns(1);
        turns.on_end("a", 4, 2, End::Unfit);
        turns.on_other_addresses();
        assert_matches!(turns.on_end("b", 4, 2, End::Unfit), Next::Turn(_));
    }

    #[test]
    fn onboarding_gives_a_block_more_time_once_no_source_was_in_time_with_it() {
        let mut turns = turns(1);
        let mut after = |source, next, end| {
            turns.on_end(source, 4, next, end);
            turns.timeout(next).as_secs()
        };
        let mut round = || ["a", "b", "c", "d"].map(|source| after(source, 1, End::Silent));
        assert_eq!([round(), round()], [[10, 10, 10, 20], [20, 20, 20, 40]]);
        assert_eq!([2, 3, 4].map(|next| after("a", next, End::Over)), [20, 10, 10]);
        assert_eq!([6; 9].map(|next| after("a", next, End::Silent)), [15; 9], "a quiet channel is no reason");
    }

    #[test]
    fn a_follower_gives_up_to_a_minute_to_blocks_that_the_sources_have_shown() {
        let mut turns = turns(6);
        let round = |turns: &mut Turns| {
            for source in ["a", "b", "c", "d"] {
                turns.on_end(source, 4, 6, End::Silent);
            }
            turns.timeout(6).as_secs()
        };
        assert_eq!([(); 3].map(|()| round(&mut turns)), [15; 3]);
        turns.on_sources(Sources::Have(7));
        assert_eq!([(); 3].map(|()| round(&mut turns)), [30, 60, 60]);
        turns.on_end("a", 4, 7, End::Over);
        assert_eq!([7, 8].map(|number| turns.timeout(number).as_secs()), [60, 15]);
        turns.on_end("b", 4, 8, End::Over);
        turns.on_sources(Sources::Have(8));
        assert_eq!(turns.timeout(8), QUIET_MAX, "it had caught up");
    }

    #[test]
    fn a_follower_with_few_endpoints_gives_up_a_chain_that_none_continues() {
        let last_round = |next, ends: &[(&str, End)]| {
            let mut turns = turns(next - 1);
            turns.on_end("a", ends.len(), next, End::Over);
            let mut all =
                ends.iter().cycle().take(100).map(|(source, end)| turns.on_end(source, ends.len(), next, *end));
            all.position(|next| !matches!(next, Next::Turn(_))).map(|turn| 1 + turn / ends.len())
        };
        assert_eq!(last_round(2, &[("a", End::Unfit)]), Some(CONTRADICTIONS_MAX));
        assert_eq!(last_round(2, &[("a", End::Lacks), ("b", End::Unfit)]), Some(CONTRADICTIONS_MAX));
        assert_eq!(last_round(7, &[("a", End::Contradicts)]), Some(CONTRADICTIONS_MAX));
        assert_eq!(last_round(2, &[("a", End::Failed), ("b", End::Unfit)]), None, "the correct one may be down");
        assert_eq!(last_round(7, &[("a", End::Lacks), ("b", End::Contradicts)]), None);
    }

    #[test]
    fn one_orderer_behind_the_only_endpoint_does_not_make_the_follower_of_an_idle_channel_give_up() {
        let mut turns = turns(7);
        for end in [End::Contradicts, End::Silent].repeat(2 * CONTRADICTIONS_MAX) {
            assert_matches!(turns.on_end("a", 1, 7, end), Next::Turn(_));
        }
    }

    #[test]
    fn one_source_alone_makes_a_follower_give_up_neither_before_the_join_block_nor_after_it() {
        let (mut before, mut after) = (turns(1), turns(6));
        for _ in 0..3 {
            assert_matches!(before.on_end("a", 4, 2, End::Unfit), Next::Turn(_));
            assert_matches!(after.on_end("a", 4, 6, End::Contradicts), Next::Turn(_));
        }
        assert_matches!(before.on_end("b", 4, 2, End::Unfit), Next::Misled { source, .. } if source == "a");
        assert_matches!(after.on_end("b", 4, 6, End::Contradicts), Next::Turn(_));
        assert_eq!(after.on_end("a", 4, 6, End::Contradicts), Next::Lost);
    }
}
