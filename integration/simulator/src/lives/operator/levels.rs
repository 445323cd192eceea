//! Raising the level: one command at each node, while the nodes run (docs/upgrading.md#raise-the-level).

use blockcutter::Level;
use fabric_proto::ChannelId;

use super::Done;
use crate::lives::World;

impl World {
    /// Clients go on meanwhile. The operator may break off, and later begin again with any node.
    pub(super) fn raise_level(&mut self) -> Done {
        self.begin("levels asked for");
        for place in self.in_some_order() {
            if self.random.u8(..8) == 0 {
                self.count("raises that were broken off");
                return Ok(());
            }
            self.wait_for("liveness", "a node takes the consent", |world| world.process(place).is_some())?;
            self.consents[place] = Level::HIGHEST;
            self.peers.keys().cloned().collect::<Vec<_>>().iter().for_each(|id| self.broadcast_new(id));
            self.pause();
        }
        self.settle()?;
        self.wait_for("liveness", "every group has the highest level", |world| {
            world.peers.keys().all(|id| world.has_highest_level(id))
        })?;
        self.count("levels raised");
        Ok(())
    }

    fn has_highest_level(&self, id: &ChannelId) -> bool {
        let era = &self.peers[id].newest.era;
        let level_at = |place| self.state((place, era.group.id())).map(|state| state.rules.level());
        era.members().all(|place| self.is_faulty(place) || level_at(place) == Some(Level::HIGHEST))
    }
}
