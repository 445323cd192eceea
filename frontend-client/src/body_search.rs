//! Chooses the node to ask for the body of a block whose header is certified.
//!
//! The node whose turn it is gets three times the time that bodies have lately taken, so that a slow link does not carry each
//! of them several times. Then the other signers are asked in rotation, with a growing timeout. A node that failed to
//! send a body is skipped for a while, so a silent node costs one pause, not one for each turn. The caller passes the
//! time.

#[cfg(test)]
mod slow_link;

use std::time::{Duration, Instant};

use mod_smart::{ReplicaId, View, Voters};

use crate::limits::{BODY_AFTER_MAX, BODY_AFTER_MIN, SILENT_SOURCE_SKIPPED};

/// How long the nodes take to send a body, and which are skipped because they failed to.
#[derive(Debug)]
pub struct Silence {
    skipped_until: Vec<Option<Instant>>,
    /// How long blocks have waited in each node's turns, leaning towards the long waits. Not all nodes take turns.
    waits: Vec<Option<Duration>>,
    /// For the first node of a search.
    timeout: Duration,
}

impl Silence {
    /// Skips none of this many nodes.
    #[must_use]
    pub fn new(nodes: usize) -> Self {
        Self { skipped_until: vec![None; nodes], waits: vec![None; nodes], timeout: BODY_AFTER_MIN }
    }

    /// Skips a node for a while, because it sent no body or a wrong one.
    pub fn skip(&mut self, replica: ReplicaId, now: Instant) {
        // The pauses for a silent node take the same share of the time on any link.
        let factor = self.timeout.div_duration_f64(BODY_AFTER_MIN);
        self.skipped_until[replica.index()] = Some(now + SILENT_SOURCE_SKIPPED.mul_f64(factor));
    }

    fn is_skipped(&self, replica: ReplicaId, now: Instant) -> bool {
        self.skipped_until[replica.index()].is_some_and(|until| now < until)
    }

    /// The timeout follows the lower median, so that faulty nodes cannot buy time by being slow.
    fn note_wait(&mut self, replica: ReplicaId, wait: Duration) {
        let usual = &mut self.waits[replica.index()];
        *usual = Some((usual.unwrap_or_default() * 7 / 8).max(wait));
        let mut waits: Vec<Duration> = self.waits.iter().flatten().copied().collect();
        waits.sort_unstable();
        self.timeout = (waits[(waits.len() - 1) / 2] * 3).clamp(BODY_AFTER_MIN, TIMEOUT_MAX);
    }
}

/// The search for one body.
#[derive(Debug)]
pub struct BodySearch {
    /// The node that is or was last waited for.
    turn: ReplicaId,
    /// Whether that node is still waited for.
    is_awaited: bool,
    deadline: Instant,
    timeout: Duration,
    /// The node whose turn it is, unless it is skipped. The whole wait is its own, whoever ends it.
    source: Option<ReplicaId>,
    began: Instant,
    asked: Voters,
}

/// Begins with the node whose turn it is, unless that one is skipped.
#[must_use]
pub fn search(source: ReplicaId, silence: &Silence, now: Instant) -> BodySearch {
    let (is_awaited, timeout) = (!silence.is_skipped(source, now), silence.timeout);
    let deadline = if is_awaited { now + timeout } else { now };
    let (turn, source) = (source, is_awaited.then_some(source));
    BodySearch { turn, is_awaited, deadline, timeout, source, began: now, asked: Voters::NONE }
}

impl BodySearch {
    /// When the next node is to be asked.
    #[must_use]
    pub const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Once the deadline has passed, asks the first of the block's holders for which `ask` succeeds. Returns the node
    /// that missed the deadline, once.
    pub fn go_on(
        &mut self,
        holders: Voters,
        silence: &mut Silence,
        now: Instant,
        mut ask: impl FnMut(ReplicaId) -> bool,
    ) -> Option<ReplicaId> {
        if now < self.deadline {
            return None;
        }
        let late = self.overdue(now);
        if let Some(late) = late {
            silence.skip(late, now);
        }
        match self.next_sources(holders, silence, now).into_iter().find(|source| ask(*source)) {
            Some(source) => self.on_asked(source, now),
            None => self.on_nobody(now),
        }
        late
    }

    /// The body has come from this node. If that stayed skipped, its next ones would travel twice.
    #[doc(hidden)]
    pub fn end(&self, from: ReplicaId, silence: &mut Silence, now: Instant) {
        silence.skipped_until[from.index()] = None;
        if let Some(source) = self.source {
            silence.note_wait(source, now.saturating_duration_since(self.began));
        }
    }

    /// At a deadline, takes the nodes from which much has come since the last one, and those whose push of the block is
    /// here. A node that may be sending the body is not late. If a correct one is among them, the link is full, and a
    /// further copy would only make the next bodies late too.
    #[doc(hidden)]
    pub fn on_traffic(&mut self, view: &View, busy: Voters, pushed: Voters, now: Instant) {
        let owes =
            |node: &ReplicaId| self.asked.contains(*node) || self.source == Some(*node) && !pushed.contains(*node);
        let sending: Voters = busy.iter().filter(owes).collect();
        self.is_awaited &= !sending.contains(self.turn);
        if view.is_any_correct(sending) && now < self.began + TIMEOUT_MAX {
            self.deadline = now + BODY_AFTER_MIN;
        }
    }

    /// The node that missed the deadline; returned once.
    fn overdue(&mut self, now: Instant) -> Option<ReplicaId> {
        let is_overdue = now >= self.deadline && std::mem::take(&mut self.is_awaited);
        is_overdue.then_some(self.turn)
    }

    /// Stops waiting for a node that sent a wrong body, or has no session.
    pub fn on_wrong(&mut self, replica: ReplicaId, now: Instant) {
        if replica == self.turn {
            self.is_awaited = false;
            self.deadline = now;
        }
    }

    /// The nodes to ask next, best first: those that hold the block, going around from the one that was waited for,
    /// skipped ones last.
    fn next_sources(&self, holders: Voters, silence: &Silence, now: Instant) -> Vec<ReplicaId> {
        let mut sources: Vec<_> = holders.iter().collect();
        let after = sources.iter().position(|replica| *replica > self.turn).unwrap_or(0);
        sources.rotate_left(after);
        sources.sort_by_key(|replica| silence.is_skipped(*replica, now));
        sources
    }

    fn on_asked(&mut self, replica: ReplicaId, now: Instant) {
        self.turn = replica;
        self.is_awaited = true;
        self.deadline = now + self.timeout;
        // A node that is asked again may still be sending, and would queue another copy.
        let longest = if self.asked.contains(replica) { TIMEOUT_MAX } else { BODY_AFTER_MAX.max(self.timeout) };
        self.asked.insert(replica);
        self.timeout = (self.timeout * 2).min(longest);
    }

    /// No node could be asked: all their links are down or full.
    fn on_nobody(&mut self, now: Instant) {
        self.deadline = now + BODY_AFTER_MIN;
    }
}

/// Every link must carry the largest block within a minute (docs/wide-area.md).
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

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
        let (now, mut silence) = (Instant::now(), Silence::new(4));
        let mut search = search(ReplicaId(2), &silence, now);
        assert_eq!((search.overdue(now), search.deadline()), (None, now + BODY_AFTER_MIN));
        let late = now + BODY_AFTER_MIN;
        assert_eq!((search.overdue(late), search.overdue(late)), (Some(ReplicaId(2)), None), "blamed once");
        silence.skip(ReplicaId(2), now);
        assert_eq!(search.next_sources(voters(&[0, 1, 2, 3]), &silence, now), [3, 0, 1, 2].map(ReplicaId));
        assert_eq!(search.next_sources(voters(&[0, 1]), &silence, now), [0, 1].map(ReplicaId));
        search.on_asked(ReplicaId(3), now);
        assert_eq!(search.deadline(), now + BODY_AFTER_MIN);
        search.on_asked(ReplicaId(0), now);
        assert_eq!(search.deadline(), now + BODY_AFTER_MIN * 2, "bodies may be large");
        search.on_wrong(ReplicaId(3), now);
        assert_eq!(search.deadline(), now + BODY_AFTER_MIN * 2, "too late to matter");
        search.on_wrong(ReplicaId(0), now);
        assert_eq!((search.deadline(), search.overdue(late)), (now, None), "blamed for that, not for silence");
    }

    /// A search that finds its body after this time.
    fn wait(silence: &mut Silence, source: u16, time: Duration) {
        let now = Instant::now();
        search(ReplicaId(source), silence, now).end(ReplicaId(source), silence, now + time);
    }

    #[test]
    fn a_fast_link_gets_its_short_timeout_back_although_one_node_is_as_slow_as_it_may_be() {
        // In a weighted group only two of these take turns.
        for turns in [2, 4] {
            let mut silence = Silence::new(4);
            (0..turns).for_each(|node| wait(&mut silence, node, Duration::from_secs(5)));
            assert_eq!(silence.timeout, Duration::from_secs(15));
            for node in (0..turns).cycle().take(200) {
                let time = if node == 1 { silence.timeout * 9 / 10 } else { Duration::ZERO };
                wait(&mut silence, node, time);
            }
            assert_eq!(silence.timeout, BODY_AFTER_MIN);
        }
    }

    #[test]
    fn a_busy_node_holds_up_no_request_unless_a_correct_one_owes_the_body_too() {
        let (view, all) = (View::flat(GroupId([0; 32]), 4).unwrap(), voters(&[0, 1, 2, 3]));
        // The source has pushed the block without its body, or has not yet.
        for (pushed, requests) in [(all, 2), (voters(&[1, 2, 3]), 1)] {
            let (began, mut silence, mut asked) = (Instant::now(), Silence::new(4), 0);
            let mut search = search(ReplicaId(0), &silence, began);
            while search.deadline() < began + 2 * TIMEOUT_MAX {
                assert!(asked <= requests || search.deadline() > began + TIMEOUT_MAX);
                let now = search.deadline();
                search.on_traffic(&view, all, pushed, now);
                search.go_on(voters(&[1, 2, 3]), &mut silence, now, |_| {
                    asked += 1;
                    true
                });
                assert!(asked >= requests || now < began + Duration::from_secs(1));
            }
            assert!(asked > requests, "not for ever");
        }
    }

    #[test]
    fn a_silent_source_is_skipped_for_a_while() {
        let (now, mut silence) = (Instant::now(), Silence::new(4));
        silence.skip(ReplicaId(1), now);
        let mut skipping = search(ReplicaId(1), &silence, now);
        assert_eq!(
            (skipping.deadline(), skipping.overdue(now)),
            (now, None),
            "no pause for it and it is not reported again"
        );
        let later = now + SILENT_SOURCE_SKIPPED;
        assert_eq!(search(ReplicaId(1), &silence, later).deadline(), later + BODY_AFTER_MIN, "forgiven");
    }
}
