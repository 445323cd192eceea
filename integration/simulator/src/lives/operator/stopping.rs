//! Stopping the next node as soon as it says that the channels go on without it
//! (docs/monitoring.md#before-you-stop-a-node).

use std::time::Duration;

use fabric_proto::ChannelId;

use super::{Done, OperatorRecords};
use crate::lives::{NODES, World};
use crate::queue::Place;

impl World {
    /// The operator has left one node unfit for work or without one of its links, and perhaps mends that while he waits for the next one.
    pub(super) fn stop_the_next_node(&mut self, drawer: &mut OperatorRecords) -> Done {
        let ([last, next, third, ..], ids) = (self.in_some_order(), self.peers.keys().cloned().collect::<Vec<_>>());
        if self.peers.values().any(|peer| peer.newest.era.group.view().f() == 0) {
            return Ok(());
        }
        self.announce("nodes stopped one after another");
        match (self.random.u8(..4), self.random.choice(&ids)) {
            (0, Some(id)) => self.remove(last, id)?,
            (1, _) => self.lose_disk(last, drawer),
            (2, _) => {
                self.count("links cut");
                self.cut_link = Some([last, if self.random.bool() { next } else { third }]);
            }
            _ => self.stop(last),
        }
        ids.iter().for_each(|id| self.broadcast_new(id));
        self.run_until(Duration::from_secs(1), |_| false);
        self.start(last);
        if !self.run_until(Duration::from_secs(30), |world| world.may_stop(next, &ids)) {
            self.count("stops held back by a node that does no work");
            self.mend_link();
            ids.iter().try_for_each(|id| self.join_existing(last, id))?;
            self.wait_for("liveness", "a node says that it may stop", |world| world.may_stop(next, &ids))?;
        }
        self.stop(next);
        for id in &ids {
            let height = self.peers[id].newest.tip.number + 1;
            self.wait_for("ok to stop", "the others go on without the node", |world| {
                world.any_route(id).into_iter().for_each(|route| _ = world.send_envelope(&route, true));
                (0..NODES).any(|place| world.ledger(place, id).next > height + 1)
            })?;
        }
        self.mend_link();
        self.start(next);
        ids.iter().try_for_each(|id| self.join_existing(last, id))?;
        self.settle()
    }

    fn may_stop(&self, place: Place, ids: &[ChannelId]) -> bool {
        let monitor = |id| self.process(place)?.monitors.get(id);
        ids.iter().all(|id| monitor(id).is_some_and(|monitor| monitor.need().is_none()))
    }
}
