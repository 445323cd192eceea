//! Nodes stall while a gateway sends. That leaves one node behind its group, or stops the group.

use std::time::Duration;

use fabric_proto::ChannelId;

use super::{Done, OperatorRecords, mishap};
use crate::checkers::Violation;
use crate::lives::{NODES, World};
use crate::queue::Place;

impl World {
    /// A procedure that needs new nodes.
    pub(in crate::lives) fn stall_under_a_gateway(&mut self) -> Done {
        let id = ChannelId::new("a").map_err(mishap)?;
        (0..NODES).for_each(|place| self.start(place));
        self.create(&id, &OperatorRecords::default())?;
        // The crash that may come with the creation is over by then.
        self.run_until(Duration::from_secs(2), |_| false);
        self.settle()?;
        // Lone envelopes are not forwarded, so the frontends see the copies and learn to wait for the leader's.
        for _ in 0..6 {
            self.send_as_gateway(&id);
            self.run_until(Duration::from_millis(300), |_| false);
        }
        let (places, is_alone) = (self.in_some_order(), self.random.bool());
        self.announce(if is_alone { "nodes left behind by their group" } else { "groups that stalled" });
        self.stalled = places[..if is_alone { 1 } else { 2 }].to_vec();
        (0..6).for_each(|_| self.send_as_gateway(&id));
        self.check_readers_stay(&id)?;
        if is_alone {
            self.wait_for("readers", "a node that stays behind sends its readers away", |world| {
                world.sends_readers_away(places[0], &id)
            })?;
            self.count("nodes that sent their readers away");
        }
        self.stalled.clear();
        self.settle()
    }

    fn send_as_gateway(&mut self, id: &ChannelId) {
        let envelope = self.new_envelope(id);
        self.broadcast_to(id, &envelope, 0, NODES);
    }

    /// Throughout the stall, a node keeps its readers unless another one has a block that they lack.
    fn check_readers_stay(&mut self, id: &ChannelId) -> Done {
        let mut found = None;
        self.run_until(STALL, |world| {
            let is_behind = |place: Place| {
                let next = world.ledger(place, id).next;
                (0..NODES).any(|other| other != place && world.ledger(other, id).height() > next)
            };
            found = (0..NODES).find(|place| world.sends_readers_away(*place, id) && !is_behind(*place));
            found.is_some()
        });
        let Some(place) = found else { return Ok(()) };
        Err(Violation { property: "readers", what: format!("node {place} sends readers away while nobody is ahead") })
    }

    /// As on a channel of type `BFT`, which has no election timeout.
    fn sends_readers_away(&self, place: Place, id: &ChannelId) -> bool {
        let monitor = self.process(place).and_then(|process| process.monitors.get(id));
        monitor.is_some_and(|monitor| monitor.sends_readers_away(Duration::from_nanos(self.now.0), None))
    }
}

/// A node stops serving within 15 s, and lets its readers wait for 30 s more.
const STALL: Duration = Duration::from_secs(50);
