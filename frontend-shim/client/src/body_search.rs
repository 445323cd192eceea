//! Chooses the node to ask for the body of a block whose header has enough signatures.
//!
//! Nodes take turns at sending block bodies unasked. The node whose turn it is gets three times the time that bodies
//! have lately taken, so that a slow link does not carry each body several times. Then the other signers are asked in
//! rotation, with a growing timeout. A node that failed to send a body is skipped for a while, so a silent node costs
//! one pause, not one for each turn. The caller passes the time.

#[cfg(test)]
mod slow_link;

use std::time::{Duration, Instant};

use mod_smart::{ReplicaId, View, Voters};

use crate::limits::{BODY_AFTER_MAX, BODY_AFTER_MIN, SILENT_SOURCE_SKIPPED};

/// How long the nodes take to send a block body, and which nodes are skipped because they failed to send one.
#[derive(Debug)]
pub struct SourceTimings {
    skipped_until: Vec<Option<Instant>>,
    /// For each node, how long the block bodies that it sent unasked took, as a slowly decaying maximum. `None` for a
    /// node that has not sent one yet.
    waits: Vec<Option<Duration>>,
    /// How long to wait for a block's body from the node that should send it unasked, before another node is asked.
    timeout: Duration,
}

impl SourceTimings {
    /// The state for a group of `nodes` nodes, none of which is skipped yet.
    #[must_use]
    pub fn new(nodes: usize) -> Self {
        Self { skipped_until: vec![None; nodes], waits: vec![None; nodes], timeout: BODY_AFTER_MIN }
    }

    /// Stops waiting for this node's block bodies for a while, because it sent none or a wrong one.
    pub fn skip(&mut self, replica: ReplicaId, now: Instant) {
        // The skip time scales with the timeout, so that a silent node costs the same share of the time on any link.
        let factor = self.timeout.div_duration_f64(BODY_AFTER_MIN);
        self.skipped_until[replica.index()] = Some(now + SILENT_SOURCE_SKIPPED.mul_f64(factor));
    }

    fn is_skipped(&self, replica: ReplicaId, now: Instant) -> bool {
        self.skipped_until[replica.index()].is_some_and(|until| now < until)
    }

    /// Records how long a node's block body took to arrive. The timeout follows the lower median over all nodes, so
    /// that faulty nodes cannot lengthen it by being slow.
    fn note_wait(&mut self, replica: ReplicaId, wait: Duration) {
        let usual = &mut self.waits[replica.index()];
        *usual = Some((usual.unwrap_or_default() * 7 / 8).max(wait));
        let mut waits: Vec<Duration> = self.waits.iter().flatten().copied().collect();
        waits.sort_unstable();
        self.timeout = (waits[(waits.len() - 1) / 2] * 3).clamp(BODY_AFTER_MIN, TIMEOUT_MAX);
    }
}

/// The search for the body of one block.
#[derive(Debug)]
pub struct BodySearch {
    /// The node from which the block's body is, or was last, expected.
    turn: ReplicaId,
    /// Whether the node in `turn` is still waited for.
    is_awaited: bool,
    deadline: Instant,
    timeout: Duration,
    /// The node that should send this block's body unasked, because it is that node's turn.
    source: ReplicaId,
    /// Whether the block may still be on its way from the node that should send the body unasked. False if that node is
    /// being skipped, or has sent the block without a body.
    is_source_due: bool,
    began: Instant,
    /// The latest time until which asking further nodes for the body may be postponed because the frontend's link is
    /// saturated. The bound is needed because a node that seems to be sending may be busy with other channels, and have
    /// dropped this one.
    held_until: Instant,
    asked: Voters,
}

/// Starts the search for a block's body by waiting for `source`, the node whose turn it is to send the body unasked. A
/// node that has lately failed to send one is not waited for.
#[must_use]
pub fn search(source: ReplicaId, timings: &SourceTimings, now: Instant) -> BodySearch {
    let (is_awaited, timeout) = (!timings.is_skipped(source, now), timings.timeout);
    let deadline = if is_awaited { now + timeout.min(SILENT_AFTER) } else { now };
    let held_until = now + TIMEOUT_MAX.min(timeout * HELD_TIMEOUTS_MAX);
    BodySearch {
        turn: source,
        is_awaited,
        deadline,
        timeout,
        source,
        is_source_due: is_awaited,
        began: now,
        held_until,
        asked: Voters::NONE,
    }
}

impl BodySearch {
    #[must_use]
    pub const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Once the deadline has passed, asks the first of the block's holders for which `ask` succeeds. Returns the node
    /// that missed the deadline, only once for each miss.
    pub fn go_on(
        &mut self,
        holders: Voters,
        timings: &mut SourceTimings,
        now: Instant,
        mut ask: impl FnMut(ReplicaId) -> bool,
    ) -> Option<ReplicaId> {
        if now < self.deadline {
            return None;
        }
        let late = self.overdue(now);
        if let Some(late) = late {
            timings.skip(late, now);
        }
        match self.next_sources(holders, timings, now).into_iter().find(|source| ask(*source)) {
            Some(source) => self.on_asked(source, now),
            None => self.on_nobody(now),
        }
        late
    }

    /// Ends the search, because the body has come from the node `from`. Returns the node that should have sent the body
    /// unasked, if it was excused at its deadline as busy and has sent no body after all.
    pub fn end(&self, from: ReplicaId, timings: &mut SourceTimings, now: Instant) -> Option<ReplicaId> {
        // Only a body that came unasked measures the link. Any other wait includes a timeout, so measuring it would
        // make the timeout grow by itself.
        if from == self.source && !self.asked.contains(from) {
            // Stop skipping the node, unless its body was here before the search began. Such a body proves little: the
            // frontend may have dropped the node's bodies before and after it.
            timings.skipped_until[from.index()].take_if(|_| now > self.began);
            timings.note_wait(from, now.saturating_duration_since(self.began));
        }
        let is_late = from != self.source && self.is_source_due && !timings.is_skipped(self.source, now);
        if is_late {
            timings.skip(self.source, now);
        }
        is_late.then_some(self.source)
    }

    /// Adjusts the deadline for the block's body to the incoming traffic. `pushed` are the nodes whose signature of the
    /// block has arrived. `busy` is called at a deadline, and gives the nodes that have sent much since the last
    /// deadline. A node that may be sending the body is not late yet. If a correct node is sending, the link is full,
    /// and a further copy would only make the next bodies late too.
    pub fn on_traffic(&mut self, view: &View, pushed: Voters, now: Instant, busy: impl FnOnce() -> Voters) {
        if self.is_source_due && pushed.contains(self.source) {
            self.is_source_due = false;
            if self.asked == Voters::NONE {
                self.deadline = self.deadline.min(self.began + BODY_AFTER_MIN);
            }
        }
        if now < self.deadline {
            return;
        }
        let owes = |node: &ReplicaId| self.asked.contains(*node) || self.is_source_due && *node == self.source;
        let sending: Voters = busy().iter().filter(owes).collect();
        if self.asked == Voters::NONE && sending.contains(self.source) && now < self.began + self.timeout {
            self.deadline = now + SILENT_AFTER;
            return;
        }
        self.is_awaited &= !sending.contains(self.turn);
        if self.asked != Voters::NONE && view.is_any_correct(sending) && now < self.held_until {
            self.deadline = now + BODY_AFTER_MIN;
        }
    }

    /// The node that missed the deadline for the block's body. Each miss is returned only once.
    fn overdue(&mut self, now: Instant) -> Option<ReplicaId> {
        let is_overdue = now >= self.deadline && std::mem::take(&mut self.is_awaited);
        is_overdue.then_some(self.turn)
    }

    /// Stops waiting for a node that sent a wrong body, or is not connected.
    pub fn on_wrong(&mut self, replica: ReplicaId, now: Instant) {
        self.is_source_due &= replica != self.source;
        if replica == self.turn {
            self.is_awaited = false;
            self.deadline = now;
        }
    }

    /// The nodes to ask next for the block's body, best first: those that have signed the block, in rotation after the
    /// one last waited for. Nodes that lately failed to send a body come last.
    fn next_sources(&self, holders: Voters, timings: &SourceTimings, now: Instant) -> Vec<ReplicaId> {
        let mut sources: Vec<_> = holders.iter().collect();
        let after = sources.iter().position(|replica| *replica > self.turn).unwrap_or(0);
        sources.rotate_left(after);
        sources.sort_by_key(|replica| timings.is_skipped(*replica, now));
        sources
    }

    fn on_asked(&mut self, replica: ReplicaId, now: Instant) {
        self.turn = replica;
        self.is_awaited = true;
        self.deadline = now + self.timeout;
        // Let the timeout grow further when a node is asked a second time: it may still be sending, and would queue
        // another copy.
        let longest = if self.asked.contains(replica) { TIMEOUT_MAX } else { BODY_AFTER_MAX.max(self.timeout) };
        self.asked.insert(replica);
        self.timeout = (self.timeout * 2).min(longest);
    }

    /// Schedules another try, because no node could be asked for the body: all their links are down or full.
    fn on_nobody(&mut self, now: Instant) {
        self.deadline = now + BODY_AFTER_MIN;
    }
}

/// The longest timeout for a block body. Every link must carry the largest block within a minute (docs/wide-area.md).
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// The longest wait for a block body from a node that sends nothing at all. Only a node that keeps sending data gets a
/// longer timeout.
const SILENT_AFTER: Duration = Duration::from_secs(2);

const HELD_TIMEOUTS_MAX: u32 = 16;

#[cfg(test)]
#[allow(clippy::disallowed_methods, clippy::unwrap_used)]
mod tests {
    use mod_smart::GroupId;

    use super::*;

    fn voters(replicas: &[u16]) -> Voters {
        replicas.iter().map(|r| ReplicaId(*r)).collect()
    }

    #[test]
    fn a_source_is_waited_for_and_then_the_others_go_around() {
        let (now, mut timings) = (Instant::now(), SourceTimings::new(4));
        let mut search = search(ReplicaId(2), &timings, now);
        assert_eq!((search.overdue(now), search.deadline()), (None, now + BODY_AFTER_MIN));
        let late = now + BODY_AFTER_MIN;
        assert_eq!((search.overdue(late), search.overdue(late)), (Some(ReplicaId(2)), None), "blamed once");
        timings.skip(ReplicaId(2), now);
        assert_eq!(search.next_sources(voters(&[0, 1, 2, 3]), &timings, now), [3, 0, 1, 2].map(ReplicaId));
        assert_eq!(search.next_sources(voters(&[0, 1]), &timings, now), [0, 1].map(ReplicaId));
        search.on_asked(ReplicaId(3), now);
        assert_eq!(search.deadline(), now + BODY_AFTER_MIN);
        search.on_asked(ReplicaId(0), now);
        assert_eq!(search.deadline(), now + BODY_AFTER_MIN * 2, "bodies may be large");
        search.on_wrong(ReplicaId(3), now);
        assert_eq!(search.deadline(), now + BODY_AFTER_MIN * 2, "too late to matter");
        search.on_wrong(ReplicaId(0), now);
        assert_eq!((search.deadline(), search.overdue(late)), (now, None), "blamed for that, not for silence");
    }

    /// Runs a search whose body arrives from `source` after `time`.
    fn wait(timings: &mut SourceTimings, source: u16, time: Duration) {
        let now = Instant::now();
        search(ReplicaId(source), timings, now).end(ReplicaId(source), timings, now + time);
    }

    #[test]
    fn a_fast_link_gets_its_short_timeout_back_although_one_node_is_as_slow_as_it_may_be() {
        // In a weighted group only two of these take turns.
        for turns in [2, 4] {
            let mut timings = SourceTimings::new(4);
            (0..turns).for_each(|node| wait(&mut timings, node, Duration::from_secs(5)));
            assert_eq!(timings.timeout, Duration::from_secs(15));
            for node in (0..turns).cycle().take(200) {
                let time = if node == 1 { timings.timeout * 9 / 10 } else { Duration::ZERO };
                wait(&mut timings, node, time);
            }
            assert_eq!(timings.timeout, BODY_AFTER_MIN);
        }
    }

    /// Runs a search while all nodes are busy and those in `pushed` have pushed the block. The body comes from the last
    /// of `requests` nodes asked. Returns how long the search took, and which nodes were late.
    fn ask_busy_nodes(
        timings: &mut SourceTimings,
        now: &mut Instant,
        source: u16,
        pushed: Voters,
        requests: usize,
    ) -> (Duration, Vec<ReplicaId>) {
        let (view, began) = (View::flat(GroupId([0; 32]), 4).unwrap(), *now);
        let (mut search, mut asked, mut late) = (search(ReplicaId(source), timings, began), Vec::new(), Vec::new());
        loop {
            search.on_traffic(&view, pushed, *now, || voters(&[0, 1, 2, 3]));
            late.extend(search.go_on(pushed, timings, *now, |node| {
                asked.push(node);
                true
            }));
            if asked.len() == requests {
                late.extend(search.end(asked[requests - 1], timings, *now));
                return (*now - began, late);
            }
            *now = search.deadline();
        }
    }

    /// A frontend that catches up drops the bodies that it has no room for.
    #[test]
    fn bodies_that_were_dropped_cost_one_short_pause_for_each_node() {
        let (mut timings, mut now) = (SourceTimings::new(4), Instant::now());
        (0..4).for_each(|node| wait(&mut timings, node, Duration::from_secs(1)));
        let dropped_and_kept = |number: u16| {
            let (pause, _) = ask_busy_nodes(&mut timings, &mut now, number % 4, voters(&[0, 1, 2, 3]), 1);
            wait(&mut timings, number % 4, Duration::ZERO);
            pause
        };
        assert_eq!((0..40).map(dropped_and_kept).sum::<Duration>(), 4 * BODY_AFTER_MIN);
        assert!(timings.timeout < Duration::from_secs(1));
    }

    #[test]
    fn a_node_that_is_busy_with_other_channels_is_waited_for_once() {
        for (requests, pause) in [(1, BODY_AFTER_MIN), (2, BODY_AFTER_MIN * HELD_TIMEOUTS_MAX)] {
            let (mut timings, mut now, others) = (SourceTimings::new(4), Instant::now(), voters(&[1, 2, 3]));
            assert_eq!(ask_busy_nodes(&mut timings, &mut now, 0, others, requests), (pause, vec![ReplicaId(0)]));
            let next_turn = ask_busy_nodes(&mut timings, &mut now, 0, others, requests);
            assert_eq!(next_turn, (BODY_AFTER_MIN * (requests as u32 - 1), vec![]));
        }
    }

    #[test]
    fn only_a_source_that_sends_gets_the_timeout_of_a_slow_link() {
        let (view, began, others) = (View::flat(GroupId([0; 32]), 4).unwrap(), Instant::now(), voters(&[1, 2, 3]));
        for (busy, pause) in [(Voters::NONE, SILENT_AFTER), (voters(&[0]), Duration::from_secs(30))] {
            let mut timings = SourceTimings::new(4);
            (0..4).for_each(|node| wait(&mut timings, node, Duration::from_secs(10)));
            let (mut search, mut now) = (search(ReplicaId(0), &timings, began), began);
            while search.asked == Voters::NONE {
                now = search.deadline();
                search.on_traffic(&view, others, now, || busy);
                search.go_on(others, &mut timings, now, |_| true);
            }
            assert_eq!(now - began, pause);
        }
    }

    #[test]
    fn a_silent_source_is_skipped_for_a_while() {
        let (now, mut timings) = (Instant::now(), SourceTimings::new(4));
        timings.skip(ReplicaId(1), now);
        let mut skipping = search(ReplicaId(1), &timings, now);
        assert_eq!(
            (skipping.deadline(), skipping.overdue(now)),
            (now, None),
            "no pause for it and it is not reported again"
        );
        let later = now + SILENT_SOURCE_SKIPPED;
        assert_eq!(search(ReplicaId(1), &timings, later).deadline(), later + BODY_AFTER_MIN, "forgiven");
    }
}
