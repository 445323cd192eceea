//! The blocks of one channel that nodes have sent (pushed) to a frontend, and that wait for enough signatures.
//!
//! Each node has two slots for each block: one for its tentative push of the latest regency, one for its decided push.
//! So a node that sends too much displaces only its own pushes. Bodies are accepted from the node whose turn it is and
//! from nodes that were asked, up to a bound for each node.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use mod_smart::{FrontendId, ReplicaId, View, Voters};

use crate::finality::Finality;
use crate::limits::{BODY_BYTES_PER_NODE_MAX, WINDOW_BLOCKS_MAX};
use crate::message::{Bodies, Push, body_source};
use crate::misbehaviour::Misbehaviour;

/// The blocks of one channel that nodes have sent to this frontend, from the lowest block on that lacks enough
/// signatures.
#[derive(Debug)]
pub struct PushedBlocks {
    frontend: FrontendId,
    bodies: Bodies,
    view: View,
    /// The number of the lowest block that does not have enough signatures yet.
    next: u64,
    /// The number of the first block that nodes may not send yet.
    until: u64,
    pushes: BTreeMap<u64, BTreeMap<Place, Push>>,
    /// The bytes of block bodies held from each node.
    body_bytes: Vec<usize>,
    /// The nodes that were asked for the body of the next block.
    asked: Voters,
    /// The nodes whose body of the next block was wrong, and that have not been asked since.
    refuted: Voters,
}

/// The key of one node's copy of a block: its sender, and whether the sender reports the block as decided.
type Place = (ReplicaId, bool);

/// The misbehaviour of a node that sent a block, with details for the log.
pub type MisbehaviourReport = (Misbehaviour, String);

impl PushedBlocks {
    /// Starts without blocks, for a channel whose blocks below `next` already have enough signatures.
    #[must_use]
    pub fn new(next: u64, frontend: FrontendId, bodies: Bodies, view: View) -> Self {
        let body_bytes = vec![0; view.n()];
        let (until, pushes, asked) = (next + WINDOW_BLOCKS_MAX, BTreeMap::new(), Voters::NONE);
        Self { frontend, bodies, view, next, until, pushes, body_bytes, asked, refuted: Voters::NONE }
    }

    /// The number of the lowest block that does not have enough signatures yet.
    #[must_use]
    pub const fn next(&self) -> u64 {
        self.next
    }

    /// The number of the first block that nodes may not send yet.
    #[must_use]
    pub const fn until(&self) -> u64 {
        self.until
    }

    /// Stores a block that a node has pushed.
    ///
    /// # Errors
    /// The node has misbehaved.
    pub fn put(&mut self, replica: ReplicaId, mut push: Push) -> Result<(), MisbehaviourReport> {
        let number = push.number;
        if number < self.next {
            // The block already has enough signatures. The node is slower than the quorum, or repeats the block after a
            // reconnect.
            return Ok(());
        }
        if number >= self.until {
            return Err((Misbehaviour::BeyondCredit, format!("blocks below {} were asked for", self.until)));
        }
        let body = self.wanted_body(replica, &mut push);
        let place = (replica, push.finality == Finality::Decided);
        let known = self.pushes.get_mut(&number).and_then(|of_number| of_number.get_mut(&place));
        match known.map(|known| (push.finality.cmp(&known.finality), known.has_header_of(&push), known)) {
            Some((Ordering::Less, ..)) => return Ok(()),
            Some((Ordering::Equal, false, _)) => {
                return Err((Misbehaviour::WrongHeader, "two headers under one number".to_owned()));
            }
            // The node may have signed the header anew, with a renewed certificate.
            Some((Ordering::Equal, true, known)) => known.signature = Bytes::copy_from_slice(&push.signature),
            None | Some((Ordering::Greater, ..)) => {
                self.take_body(number, place);
                self.pushes.entry(number).or_default().insert(place, push);
            }
        }
        if let Some(body) = body? {
            self.keep_body(number, place, body);
        }
        Ok(())
    }

    /// Each node's copies of the lowest block that lacks enough signatures.
    pub fn of_next(&self) -> impl Iterator<Item = (ReplicaId, &Push)> {
        let pushes = self.pushes.get(&self.next).into_iter().flatten();
        pushes.map(|((replica, _), push)| (*replica, push))
    }

    /// Records that a node was asked for the body of the next block.
    pub fn on_asked(&mut self, replica: ReplicaId) {
        self.asked.insert(replica);
        self.refuted = self.refuted.iter().filter(|other| *other != replica).collect();
    }

    /// Drops a node's body of the next block, which has proved wrong. No further body is accepted from that node until
    /// it is asked. Otherwise the node could send wrong bodies for ever, and no other node would be asked.
    pub fn drop_body(&mut self, replica: ReplicaId) {
        self.refuted.insert(replica);
        [false, true].into_iter().for_each(|is_decided| self.take_body(self.next, (replica, is_decided)));
    }

    /// Drops the block that now has enough signatures, and lets nodes send up to `window_blocks` blocks from the
    /// following one on.
    pub fn advance(&mut self, window_blocks: u64) {
        let done = self.next;
        let places: Vec<_> = self.pushes.get(&done).into_iter().flat_map(BTreeMap::keys).copied().collect();
        for place in places {
            self.take_body(done, place);
        }
        self.pushes.remove(&done);
        self.next += 1;
        (self.asked, self.refuted) = (Voters::NONE, Voters::NONE);
        // Never lower the limit: nodes may already have been told that they can send blocks up to it.
        self.until = self.until.max(self.next + window_blocks);
    }

    /// Takes the body out of a block that a node has sent. Fails if this node was not entitled to send the body.
    fn wanted_body(&self, replica: ReplicaId, push: &mut Push) -> Result<Option<Bytes>, MisbehaviourReport> {
        let Some(body) = push.body.take() else { return Ok(None) };
        let is_its_turn = body_source(self.frontend, push.number, &self.view) == replica;
        let is_asked = push.number == self.next && self.asked.contains(replica);
        if self.bodies == Bodies::Pushed && (is_its_turn || is_asked) {
            return Ok(Some(body));
        }
        Err((Misbehaviour::BeyondCredit, "a body that was not asked for".to_owned()))
    }

    /// Stores a block body, unless that exceeds `BODY_BYTES_PER_NODE_MAX` for its sender. A dropped body is fetched
    /// when its block is the next to be completed. A node's only body always fits, and so does the body of the next
    /// block.
    fn keep_body(&mut self, number: u64, place: Place, body: Bytes) {
        if number == self.next && self.refuted.contains(place.0) {
            return;
        }
        let held = &mut self.body_bytes[place.0.index()];
        let Some(push) = self.pushes.get_mut(&number).and_then(|of_number| of_number.get_mut(&place)) else { return };
        let has_capacity = *held == 0 || number == self.next || *held + body.len() <= BODY_BYTES_PER_NODE_MAX;
        if push.body.is_none() && has_capacity {
            *held += body.len();
            push.body = Some(body);
        }
    }

    fn take_body(&mut self, number: u64, place: Place) {
        let push = self.pushes.get_mut(&number).and_then(|of_number| of_number.get_mut(&place));
        if let Some(body) = push.and_then(|push| push.body.take()) {
            self.body_bytes[place.0.index()] -= body.len();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::GroupId;

    use super::*;

    fn blocks(bodies: Bodies) -> PushedBlocks {
        PushedBlocks::new(1, FrontendId([0; 32]), bodies, View::flat(GroupId([0; 32]), 4).unwrap())
    }

    fn push(blocks: &mut PushedBlocks, replica: u16, number: u64, body_bytes: Option<usize>) -> Option<Misbehaviour> {
        let push = Push {
            channel: "ch1".parse().unwrap(),
            number,
            finality: Finality::Decided,
            previous_hash: [1; 32],
            data_hash: [2; 32],
            metadata_value: Bytes::new(),
            signature: Bytes::new(),
            body: body_bytes.map(|bytes| vec![0; bytes].into()),
        };
        blocks.put(ReplicaId(replica), push).err().map(|(misbehaviour, _)| misbehaviour)
    }

    /// Which of these blocks have bodies from a node.
    fn held(blocks: &PushedBlocks, replica: u16) -> Vec<u64> {
        let of_node =
            blocks.pushes.iter().filter_map(|(number, of)| Some((*number, of.get(&(ReplicaId(replica), true))?)));
        of_node.filter(|(_, push)| push.body.is_some()).map(|(number, _)| number).collect()
    }

    #[test]
    fn the_bodies_of_one_node_are_bounded_except_for_the_next_block() {
        let mut blocks = blocks(Bodies::Pushed);
        let half = BODY_BYTES_PER_NODE_MAX / 2;
        for number in [5, 9, 13] {
            assert_eq!(push(&mut blocks, 1, number, Some(half + 1)), None, "too much is not wrong");
        }
        assert_eq!(held(&blocks, 1), [5], "one always fits");
        push(&mut blocks, 1, 17, Some(half - 1));
        assert_eq!(held(&blocks, 1), [5, 17]);
        push(&mut blocks, 1, 1, Some(half));
        assert_eq!(held(&blocks, 1), [1, 5, 17]);
        assert_eq!(blocks.of_next().count(), 1);
        assert_eq!(blocks.body_bytes[1], half + half + half);
        for _ in 1..=17 {
            blocks.advance(WINDOW_BLOCKS_MAX);
        }
        assert_eq!(blocks.body_bytes[1], 0);
        assert!(blocks.pushes.is_empty());
    }

    #[test]
    fn only_whose_turn_it_is_and_who_was_asked_may_send_a_body() {
        let mut pushed = blocks(Bodies::Pushed);
        push(&mut pushed, 1, 1, None);
        assert_eq!(push(&mut pushed, 2, 1, Some(10)), Some(Misbehaviour::BeyondCredit));
        assert!(held(&pushed, 2).is_empty());
        pushed.on_asked(ReplicaId(2));
        push(&mut pushed, 2, 1, Some(10));
        push(&mut pushed, 1, 1, Some(20));
        assert_eq!((held(&pushed, 2), held(&pushed, 1)), (vec![1], vec![1]));
        pushed.drop_body(ReplicaId(2));
        assert_eq!((held(&pushed, 2), &pushed.body_bytes[..]), (vec![], &[0, 20, 0, 0][..]));

        let mut shared = blocks(Bodies::SharedLedger);
        assert_eq!(push(&mut shared, 1, 1, Some(10)), Some(Misbehaviour::BeyondCredit));
        assert_eq!((held(&shared, 1), shared.of_next().count()), (vec![], 1), "its header counts all the same");
    }

    #[test]
    fn late_blocks_are_nothing_and_blocks_beyond_the_window_are_held_against_their_node() {
        let mut blocks = blocks(Bodies::Pushed);
        for number in [0, WINDOW_BLOCKS_MAX] {
            assert_eq!(push(&mut blocks, 0, number, None), None);
        }
        for number in [1 + WINDOW_BLOCKS_MAX, u64::MAX] {
            assert_eq!(push(&mut blocks, 0, number, None), Some(Misbehaviour::BeyondCredit));
        }
        assert_eq!(blocks.pushes.len(), 1);
    }

    #[test]
    fn a_smaller_window_takes_no_credit_back() {
        let mut blocks = blocks(Bodies::Pushed);
        blocks.advance(4);
        assert_eq!(blocks.until(), 1 + WINDOW_BLOCKS_MAX);
        for _ in 0..WINDOW_BLOCKS_MAX {
            blocks.advance(4);
        }
        assert_eq!(blocks.until(), blocks.next() + 4);
    }
}
