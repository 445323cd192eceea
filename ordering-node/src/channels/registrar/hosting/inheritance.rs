//! A channel takes its level along when it moves.
//!
//! Members that come with the channel announce which level it had. A member that receives this from `f + 1` members
//! announces it too, and consents to that level whatever its own setting is. The group then rises as usual, so a member
//! whose release lacks the level still holds it back.
//!
//! A new network begins at the highest level in the same way: its founders announce that level. Only members whose
//! operators have set none go along, and none beyond the level of its other groups.

use std::path::{Path, PathBuf};

use blockcutter::Level;
use mod_smart::GroupId;
use replica_host::disk::{DirDisk, Disk as _, DiskError};

use super::{HostedGroup, Hosting, Running};
use crate::keys::LevelNotice;

impl Hosting {
    /// Consents to the levels that channels have brought to their new groups.
    pub(in crate::channels::registrar) async fn inherit_levels(&self) {
        let of = |running: &Running| (running.hosted.clone(), running.origin.membership.pinned.clone());
        let running: Vec<_> = self.groups().values().map(of).collect();
        for (hosted, pinned) in running {
            let Some(level) = self.newly_inherited(&hosted) else { continue };
            let (group, folder) = (hosted.id(), self.inheritance_folder(hosted.id()));
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || keep(&folder, level)).await {
                tracing::warn!(%group, %error, "cannot store the level that a channel has brought along");
            }
            let (me, levels) = (hosted.me, (self.level, level));
            let signing = tokio::task::spawn_blocking(move || LevelNotice::inheriting(group, me, levels, &pinned));
            // A token that fails has logged that, and the level stays due.
            let Ok(Ok(notice)) = signing.await else { continue };
            tracing::info!(%group, %level, "this node consents to the level that a channel brings along or a new network begins with");
            hosted.group.sessions.keyring.levels().record(hosted.me, Some(notice));
        }
    }

    /// The level inherited before this start. If the file is lost, the others announce it again.
    pub(super) fn inherited(&self, group: GroupId) -> Level {
        let text = std::fs::read_to_string(self.inheritance_folder(group).join(FILE)).unwrap_or_default();
        // That of a recovery rests on one operator's word, so a node with a setting waits for `f + 1` announcements.
        let recovered = self.store.notes().level(group).filter(|_| !self.is_level_set);
        text.trim().parse().ok().max(recovered).map_or(Level::FIRST, Level).clamp(Level::FIRST, Level::HIGHEST)
    }

    /// The level that a group has, or that this node consents to there.
    pub(in crate::channels::registrar) fn highest_level(&self, group: GroupId) -> Level {
        let Some(hosted) = self.find(group) else { return self.level.max(self.inherited(group)) };
        let host = &hosted.group.sessions;
        host.keyring.levels().of(host.me).map_or(self.level, |notice| notice.consented()).max(host.validator.level())
    }

    fn inheritance_folder(&self, group: GroupId) -> PathBuf {
        self.folders(group).0.join("inherited")
    }

    fn newly_inherited(&self, hosted: &HostedGroup) -> Option<Level> {
        let host = &hosted.group.sessions;
        let said = |member| host.keyring.levels().of(member).map_or(Level::FIRST, |notice| notice.inherited);
        let (vouched, known) = (Level::vouched(&host.view, said), said(host.me).max(host.validator.level()));
        let level = if host.group.moves() > 0 {
            let channels = host.channels.list();
            let here = channels.values().filter(|channel| channel.moved.borrow().is_none());
            // They may move on before this group has risen.
            here.clone().for_each(|channel| channel.served.level().carry(said(host.me)));
            here.map(|channel| channel.served.level().carried()).max()?.max(vouched)
        } else {
            let first =
                if hosted.may_be_new && hosted.group.replica.protocol.is_founder() { Level::HIGHEST } else { vouched };
            (!self.is_level_set && first > known).then(|| first.min(self.level_elsewhere(hosted.id())))?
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
