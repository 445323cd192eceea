//! The operators replace Fabric's orderers, which have stopped at different blocks. One may have left damaged files, or
//! come late.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use channel_life::notes::Mark;
use channel_life::serving::{Reason, Verdict};
use fabric_proto::ChannelId;

use super::updates::Change;
use super::{Done, mishap};
use crate::checkers::Violation;
use crate::lives::state::peer::Peer;
use crate::lives::{NODES, World};
use crate::queue::Place;

impl World {
    pub(super) fn migrate(&mut self, id: &ChannelId) -> Done {
        let mut chain = vec![self.genesis(id, None)?];
        for at in 0..self.random.usize(..6) {
            let block = chain[at].made_by_others(self.new_envelope(id), Bytes::new(), None).map_err(mishap)?;
            self.blocks.insert(block.tip.header_hash, Rc::clone(&block));
            chain.push(block);
        }
        let damaged = Some(self.random.usize(..2 * NODES)).filter(|place| *place < NODES);
        let end_at = |place| (damaged != Some(place)).then(|| self.random.usize(..chain.len()));
        let ends: [Option<usize>; NODES] = std::array::from_fn(end_at);
        self.peers.insert(id.clone(), Peer::new(&chain[ends.into_iter().flatten().max().unwrap_or(0)]));
        for (place, end) in ends.into_iter().enumerate() {
            self.stop(place);
            self.nodes[place].disk.old_chains.insert(id.clone(), end.map(|end| Rc::clone(&chain[end])));
        }
        self.begin("channels taken over");
        let [first @ .., last] = self.in_some_order();
        for place in first {
            self.start(place);
            self.pause();
        }
        if damaged.is_none() && self.random.bool() {
            self.count("takeovers that waited for a late node");
            self.run_until(LATE_BY, |_| false);
        }
        self.start(last);
        if let Some(place) = damaged {
            self.count("takeovers that failed at a node");
            self.check_complaint(place, id)?;
            self.take_over_without(place, id)?;
            self.join_existing(place, id)?;
        }
        self.settle()
    }

    /// The operator follows the remedy of the nodes that wait.
    fn take_over_without(&mut self, absent: Place, id: &ChannelId) -> Done {
        let others = || (0..NODES).filter(|place| *place != absent);
        self.wait_for("takeover", "the others say that they wait for a node", |world| {
            others().all(|place| world.verdict(place, id).and_then(Verdict::reason) == Some(Reason::Takeover))
        })?;
        for place in others() {
            self.stop(place);
            self.nodes[place].takes_over_without = vec![absent];
            self.start(place);
        }
        Ok(())
    }

    /// Fabric's orderers had removed a consenter, which follows. Only the blocks tell it that its takeover is over.
    pub(super) fn migrate_with_a_follower(&mut self, id: &ChannelId) -> Done {
        let (genesis, [follower, members @ ..]) = (self.genesis(id, None)?, self.in_some_order());
        let (change, number) = (Change::Consenters { leaves: Some(follower), comes: None }, self.next_number());
        let (envelope, config) = self.config_envelope(&genesis.era, change, number).map_err(mishap)?;
        let mut newest = genesis.made_by_others(envelope, Bytes::new(), Some(config)).map_err(mishap)?;
        for _ in 0..self.random.usize(..3) {
            newest = newest.made_by_others(self.new_envelope(id), Bytes::new(), None).map_err(mishap)?;
        }
        self.blocks.extend(newest.chain().map(|block| (block.tip.header_hash, Rc::clone(block))));
        self.peers.insert(id.clone(), Peer::new(&newest));
        for node in &mut self.nodes[..NODES] {
            node.disk.old_chains.insert(id.clone(), Some(Rc::clone(&newest)));
        }
        self.begin("channels taken over with a follower");
        let has_ended = |world: &mut Self| matches!(world.nodes[follower].disk.marks.get(id), Some(Mark::Open(_)));
        self.start(follower);
        if self.run_until(Duration::from_secs(1), has_ended) {
            let what = format!("node {follower} ends its takeover of {id} before a group has gone on");
            return Err(Violation { property: "takeover", what });
        }
        for place in members {
            self.start(place);
            self.pause();
        }
        if self.random.bool() {
            self.nodes[follower].fuse = Some(self.random.u32(..3));
        }
        self.settle()?;
        self.wait_for("takeover", "the follower has ended its takeover, and may prune", |world| {
            has_ended(world) && world.prune(follower, id).is_some()
        })?;
        self.crash(follower);
        self.settle()
    }
}

/// Longer than anybody would let a takeover wait by the clock.
const LATE_BY: Duration = Duration::from_secs(120);
