//! The level to which this node consents, in all its groups.
//!
//! A level is a version of the replicated rules. The node consents to the highest level, unless `BFT.Ordering.Level`
//! holds the node at a lower one. The command `level --consent` overrides such a setting for good.

use std::sync::{Arc, MutexGuard, PoisonError};

use anyhow::Context as _;
use blockcutter::Level;
use mod_smart::GroupId;

use super::{Hosting, Running};
use crate::keys::LevelMessage;
use crate::tasks::spawn_blocking;

impl Hosting {
    /// Stores the operator's consent to a level, and announces it. Returns the highest level consented to.
    pub(crate) async fn consent_to(&self, level: Level) -> anyhow::Result<Level> {
        let store = Arc::clone(&self.store);
        let keep = move || store.note_consent(store.consent().map_or(level, |kept| kept.max(level)));
        spawn_blocking(keep).await?.context("cannot store the consent")?;
        let highest = level.max(self.level());
        *self.consent() = highest;
        self.announce_levels().await;
        Ok(highest)
    }

    /// The highest level to which this node consents.
    pub(crate) fn level(&self) -> Level {
        *self.consent()
    }

    fn consent(&self) -> MutexGuard<'_, Level> {
        self.consent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Signs and announces this node's consent in each group that has not heard it yet.
    pub(crate) async fn announce_levels(&self) {
        let of = |running: &Running| (running.hosted.clone(), running.origin.membership.pinned.clone());
        let running: Vec<_> = self.groups().values().map(of).collect();
        for (hosted, pinned) in running {
            let (group, me, keyring) = (hosted.id(), hosted.me, &hosted.group.sessions.keyring);
            let level = self.level();
            if keyring.levels().of(me).is_none_or(|announced| announced.consented() >= level) {
                continue;
            }
            let signing = spawn_blocking(move || LevelMessage::sign(group, me, level, &pinned));
            // If signing fails, the token has logged the failure, and the announcement stays due.
            if let Ok(Ok(message)) = signing.await {
                keyring.announce_level(me, message);
            }
        }
    }

    /// The higher of the group's level and the level to which this node consents.
    pub(crate) fn highest_level(&self, group: GroupId) -> Level {
        let in_force = self.find(group).map(|hosted| hosted.group.sessions.validator.level());
        in_force.unwrap_or_default().max(self.level())
    }
}
