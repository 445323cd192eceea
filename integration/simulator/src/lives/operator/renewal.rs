//! Renewing a consenter's certificate for the same key: one update for each channel, and no restart
//! (docs/consenters.md#renew-a-certificate).

use fabric_proto::ChannelId;

use super::updates::Change;
use super::{Done, refused};
use crate::checkers::Violation;
use crate::lives::World;
use crate::queue::Place;

impl World {
    /// The operator may break off between two channels, and may renew the same certificate again.
    pub(super) fn renew_certificate(&mut self, place: Place) -> Done {
        self.begin("renewals");
        for id in self.peers.keys().cloned().collect::<Vec<_>>() {
            if self.random.u8(..8) == 0 {
                self.count("renewals that were broken off");
                break;
            }
            self.renew_in(&id, place)?;
        }
        Ok(())
    }

    /// The certificate is of a new authority. A node holds it back until the channel has that, so it is added first.
    fn renew_in(&mut self, id: &ChannelId, place: Place) -> Done {
        let era = self.peers[id].newest.era.clone();
        if era.replica_at(place).is_none() || era.names_renewed_certificate(place) {
            return Ok(());
        }
        if !era.has_second_authority() {
            self.insist(id, Change::Authority, |world| world.peers[id].newest.era.has_second_authority())?;
        }
        self.insist(id, Change::Certificate(place), |world| {
            world.peers[id].newest.era.names_renewed_certificate(place)
        })?;
        if self.peers[id].newest.era.group.id() != era.group.id() {
            return Err(Violation { property: "renewal", what: format!("a certificate for the same key moves {id}") });
        }
        self.count("certificates renewed");
        Ok(())
    }

    /// Sends the update again if a crash has lost it.
    fn insist(&mut self, id: &ChannelId, change: Change, is_done: impl Fn(&Self) -> bool) -> Done {
        let mut last = "it is lost each time".to_owned();
        for _ in 0..super::ATTEMPTS {
            if let Err(why) = self.update(id, change)? {
                last = why;
            }
            self.settle()?;
            if is_done(self) {
                return Ok(());
            }
        }
        Err(refused("a renewal", &last))
    }
}
