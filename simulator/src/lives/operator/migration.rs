//! The operators replace Fabric's orderers, which have stopped at different blocks. One may have left damaged files.

use std::rc::Rc;

use bytes::Bytes;
use fabric_proto::ChannelId;

use super::{Done, mishap};
use crate::lives::checks::Peer;
use crate::lives::{NODES, World};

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
        for place in self.in_some_order() {
            self.start(place);
            self.pause();
        }
        if let Some(place) = damaged {
            self.count("takeovers that failed at a node");
            self.check_complaint(place, id)?;
            self.join_existing(place, id)?;
        }
        self.settle()
    }
}
