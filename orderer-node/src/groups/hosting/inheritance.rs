//! The levels to which a node consents: its operator's, and the one that a channel takes along when it moves.
//!
//! Members that come with the channel announce which level it had. A member that receives this from `f + 1` members
//! announces it too, and consents to that level whatever its own setting is. The group then rises as usual, so a member
//! whose release lacks the level still holds it back.
//!
//! A new network begins at the highest level in the same way: its founders announce that level. Only members whose
//! operators have set none go along, and none beyond the level of its other groups. A member that ran the group under
//! an earlier release does not, because its upgrade would then end its rollback.

use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard, PoisonError};

use anyhow::Context as _;
use blockcutter::Level;
use mod_smart::GroupId;
use replica_host::disk::{DirDisk, Disk as _, DiskError, presence};

use super::hosted::HostedGroup;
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
        *self.consent() = Some(highest);
        self.announce_levels().await;
        Ok(highest)
    }

    /// The highest level to which the operator has consented.
    pub(crate) fn level(&self) -> Level {
        self.consent().unwrap_or(Level::FIRST)
    }

    fn consent(&self) -> MutexGuard<'_, Option<Level>> {
        self.consent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Signs the consents that are due: the operator's, and those to levels that channels have brought along.
    pub(crate) async fn announce_levels(&self) {
        let of = |running: &Running| (running.hosted.clone(), running.origin.membership.pinned.clone());
        let running: Vec<_> = self.groups().values().map(of).collect();
        for (hosted, pinned) in running {
            let (group, me, keyring) = (hosted.id(), hosted.me, &hosted.group.sessions.keyring);
            let Some(said) = keyring.levels().of(me) else { continue };
            let inherited = match self.newly_inherited(&hosted) {
                Some(level) => self.inherit(group, level).await,
                None if said.consented() < self.level() => said.inherited,
                None => continue,
            };
            let wanted = (self.level(), inherited);
            let signing = spawn_blocking(move || LevelMessage::inheriting(group, me, wanted, &pinned));
            // If signing fails, the token has logged the failure, and the announcement stays due.
            if let Ok(Ok(message)) = signing.await {
                keyring.announce_level(me, message);
            }
        }
    }

    /// Notes that this release has made the group's folder. Earlier ones have no such file in a channel's first group.
    pub(super) async fn note_first_start(&self, group: GroupId) {
        if !presence::may_exist(&self.inheritance_folder(group).join(FILE)) {
            self.store_inherited(group, Level::FIRST).await;
        }
    }

    fn has_inheritance(&self, group: GroupId) -> bool {
        presence::exists(&self.inheritance_folder(group).join(FILE)).unwrap_or(false)
    }

    async fn store_inherited(&self, group: GroupId, level: Level) {
        let folder = self.inheritance_folder(group);
        if let Ok(Err(error)) = spawn_blocking(move || keep(&folder, level)).await {
            tracing::warn!(%group, %error, "cannot store the level that a channel has brought along");
        }
    }

    async fn inherit(&self, group: GroupId, level: Level) -> Level {
        self.store_inherited(group, level).await;
        tracing::info!(%group, %level, "this node consents to the level that a channel brings along or a new network begins with");
        level
    }

    /// The level inherited before this start. If the file is lost, the others announce it again.
    pub(super) fn inherited(&self, group: GroupId) -> Level {
        let text = std::fs::read_to_string(self.inheritance_folder(group).join(FILE)).unwrap_or_default();
        // The level of a recovery rests on one operator's word, so a node with a setting waits for `f + 1`
        // announcements.
        let recovered = self.store.notes().level(group).filter(|_| self.consent().is_none());
        text.trim().parse().ok().max(recovered).map_or(Level::FIRST, Level).clamp(Level::FIRST, Level::HIGHEST)
    }

    /// The level that a group has, or that this node consents to there.
    pub(crate) fn highest_level(&self, group: GroupId) -> Level {
        let Some(hosted) = self.find(group) else { return self.level().max(self.inherited(group)) };
        let host = &hosted.group.sessions;
        host.keyring
            .levels()
            .of(host.me)
            .map_or(self.level(), |message| message.consented())
            .max(host.validator.level())
    }

    fn inheritance_folder(&self, group: GroupId) -> PathBuf {
        self.folders(group).0.join("inherited")
    }

    fn newly_inherited(&self, hosted: &HostedGroup) -> Option<Level> {
        let host = &hosted.group.sessions;
        let said = |member| host.keyring.levels().of(member).map_or(Level::FIRST, |message| message.inherited);
        let (vouched, known) = (Level::vouched(&host.view, said), said(host.me).max(host.validator.level()));
        let level = if host.group.moves() > 0 {
            let channels = host.channels.list();
            let here = channels.values().filter(|channel| channel.moved.borrow().is_none());
            // The channels may move on before this group's level has risen.
            here.clone().for_each(|channel| channel.served.level().carry(said(host.me)));
            here.map(|channel| channel.served.level().carried()).max()?.max(vouched)
        } else {
            let is_founder = hosted.may_be_new && hosted.group.replica.protocol.is_founder();
            let first = if is_founder { Level::HIGHEST } else { vouched };
            let is_new_here = || is_founder || self.has_inheritance(hosted.id());
            let goes_along = self.consent().is_none() && first > known && is_new_here();
            goes_along.then(|| first.min(self.level_elsewhere(hosted.id())))?
        };
        (level > known).then_some(level)
    }

    /// The highest level of this node's other groups; the highest of all if it has none.
    fn level_elsewhere(&self, group: GroupId) -> Level {
        let notes = self.store.notes();
        let others = notes.begun().filter(|other| *other != group);
        others.map(|other| self.highest_level(other)).max().unwrap_or(Level::HIGHEST)
    }
}

fn keep(folder: &Path, level: Level) -> Result<(), DiskError> {
    DirDisk::open(folder)?.replace(FILE, "level.new", format!("{level}\n").as_bytes())
}

const FILE: &str = "level";
