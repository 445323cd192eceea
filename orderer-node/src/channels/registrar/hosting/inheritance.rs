//! The level to which this node consents, in all its groups.
//!
//! That is the highest level, unless `BFT.Ordering.Level` holds the node at a lower one. The command `level --consent`
//! overrides such a setting for good.

use std::sync::{Arc, MutexGuard, PoisonError};

use anyhow::Context as _;
use blockcutter::Level;
use mod_smart::GroupId;
use tokio::time::Instant;

use super::{Hosting, Running};
use crate::channels::registrar::life_lock::Work;
use crate::channels::registrar::{Patience, Registrar};
use crate::keys::LevelMessage;
use crate::tasks::{spawn, spawn_blocking};

impl Registrar {
    /// Consents to a level in all groups, for good. Returns the highest level to which the operator has consented.
    pub(crate) async fn consent_to(&self, level: Level) -> anyhow::Result<Level> {
        anyhow::ensure!(
            level > Level::FIRST,
            "every group has level 1: to hold a new one there, set BFT.Ordering.Level"
        );
        let (patience, inner) = (Patience::Since(Instant::now()), Arc::clone(&self.0));
        let change =
            patience.lock(&self.0.life, Work::Node("consenting to a level")).await.map_err(anyhow::Error::msg)?;
        // In a task, so that a consent on the disk is in force even if the operator hangs up.
        let consenting = spawn(async move {
            let (_change, hosting, store) = (change, &inner.hosting, Arc::clone(&inner.hosting.store));
            let keep = move || store.note_consent(store.consent().map_or(level, |kept| kept.max(level)));
            spawn_blocking(keep).await?.context("cannot store the consent")?;
            let highest = level.max(hosting.level());
            *hosting.consent() = highest;
            hosting.announce_levels().await;
            anyhow::Ok(highest)
        });
        patience.outcome(&self.0.life, consenting, "Run the command `level`").await.map_err(anyhow::Error::msg)?
    }
}

impl Hosting {
    /// The highest level to which this node consents.
    pub(in crate::channels::registrar) fn level(&self) -> Level {
        *self.consent()
    }

    fn consent(&self) -> MutexGuard<'_, Level> {
        self.consent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Signs and announces this node's consent in each group that has not heard it yet.
    pub(in crate::channels::registrar) async fn announce_levels(&self) {
        let of = |running: &Running| (running.hosted.clone(), running.origin.membership.pinned.clone());
        let running: Vec<_> = self.groups().values().map(of).collect();
        for (hosted, pinned) in running {
            let (group, me, keyring) = (hosted.id(), hosted.me, &hosted.group.sessions.keyring);
            let level = self.level();
            if keyring.levels().of(me).is_none_or(|announced| announced.consented() >= level) {
                continue;
            }
            let signing = spawn_blocking(move || LevelMessage::sign(group, me, level, &pinned));
            // A token that fails has logged that, and the level stays due.
            if let Ok(Ok(message)) = signing.await {
                keyring.announce_level(me, message);
            }
        }
    }

    /// The level that a group has, or that this node consents to there.
    pub(in crate::channels::registrar) fn highest_level(&self, group: GroupId) -> Level {
        let in_force = self.find(group).map(|hosted| hosted.group.sessions.validator.level());
        in_force.unwrap_or_default().max(self.level())
    }
}
