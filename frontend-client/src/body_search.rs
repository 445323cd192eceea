//! Chooses the node to ask for the body of a block whose header is certified.
//!
//! The node whose turn it is gets a short timeout. Then the other signers are asked in rotation, with a growing
//! timeout. A node that failed to send a body is skipped for a while, so a silent node costs one short pause, not one
//! for each turn. The caller passes the time.

use std::time::{Duration, Instant};

use mod_smart::{ReplicaId, Voters};

use crate::limits::{BODY_AFTER_MAX, BODY_AFTER_MIN, SILENT_SOURCE_SKIPPED};

/// The nodes that are skipped because they failed to send a body.
#[derive(Debug)]
pub struct Silence(Vec<Option<Instant>>);

impl Silence {
    /// Skips none of this many nodes.
    #[must_use]
    pub fn new(nodes: usize) -> Self {
        Self(vec![None; nodes])
    }

    /// Skips a node for a while, because it sent no body or a wrong one.
    pub fn skip(&mut self, replica: ReplicaId, now: Instant) {
        self.0[replica.index()] = Some(now + SILENT_SOURCE_SKIPPED);
    }

    fn is_skipped(&self, replica: ReplicaId, now: Instant) -> bool {
        self.0[replica.index()].is_some_and(|until| now < until)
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
}

/// Begins with the node whose turn it is, unless that one is skipped.
#[must_use]
pub fn search(source: ReplicaId, silence: &Silence, now: Instant) -> BodySearch {
    let is_awaited = !silence.is_skipped(source, now);
    let deadline = if is_awaited { now + BODY_AFTER_MIN } else { now };
    BodySearch { turn: source, is_awaited, deadline, timeout: BODY_AFTER_MIN }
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

    /// The node that missed the deadline; returned once.
    fn overdue(&mut self, now: Instant) -> Option<ReplicaId> {
        let is_overdue = now >= self.deadline && std::mem::take(&mut self.is_awaited);
        is_overdue.then_some(self.turn)
    }

    /// Stops waiting for a node that sent a wrong body.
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
        self.timeout = (self.timeout * 2).min(BODY_AFTER_MAX);
    }

    /// No node could be asked: all their links are down or full.
    fn on_nobody(&mut self, now: Instant) {
        self.deadline = now + BODY_AFTER_MIN;
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods)]
mod tests {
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
