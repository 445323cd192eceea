//! A channel takes its level along when it moves.
//!
//! Members that come with the channel announce which level it had. A member that receives this from `f + 1` members
//! announces it too, and consents to that level whatever its own setting is. The group then rises as usual, so a member
//! whose release lacks the level still holds it back.

use std::path::{Path, PathBuf};

use blockcutter::Level;
use mod_smart::GroupId;
use replica_host::disk::{DirDisk, Disk as _, DiskError};

use super::{Hosting, Running};
use crate::keys::LevelNotice;

impl Hosting {
    /// Consents to the levels that channels have brought to their new groups.
    pub(in crate::channels::registrar) async fn inherit_levels(&self) {
        let due = |running: &Running| {
            let level = running.newly_inherited()?;
            Some((running.hosted.clone(), running.origin.membership.pinned.clone(), level))
        };
        let due: Vec<_> = self.groups().values().filter_map(due).collect();
        for (hosted, pinned, level) in due {
            let (group, folder) = (hosted.id(), self.inheritance_folder(hosted.id()));
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || keep(&folder, level)).await {
                tracing::warn!(%group, %error, "cannot store the level that a channel has brought along");
            }
            let (me, levels) = (hosted.me, (self.level, level));
            let signing = tokio::task::spawn_blocking(move || LevelNotice::inheriting(group, me, levels, &pinned));
            // A token that fails has logged that, and the level stays due.
            let Ok(Ok(notice)) = signing.await else { continue };
            tracing::info!(%group, %level, "a channel has brought its level along, and this node consents to it");
            hosted.group.sessions.keyring.levels().record(hosted.me, Some(notice));
        }
    }

    /// The level inherited before this start. If the file is lost, the others announce it again.
    pub(super) fn inherited(&self, group: GroupId) -> Level {
        let text = std::fs::read_to_string(self.inheritance_folder(group).join(FILE)).unwrap_or_default();
        text.trim().parse().map_or(Level::FIRST, Level).clamp(Level::FIRST, Level::HIGHEST)
    }

    fn inheritance_folder(&self, group: GroupId) -> PathBuf {
        self.folders(group).0.join("inherited")
    }
}

impl Running {
    fn newly_inherited(&self) -> Option<Level> {
        let host = &self.hosted.group.sessions;
        if self.origin.group.moves() == 0 || host.validator.level() == Level::HIGHEST {
            return None;
        }
        let channels = host.channels.list();
        let here = channels.values().filter(|channel| channel.moved.borrow().is_none());
        let said = |member| host.keyring.levels().of(member).map_or(Level::FIRST, |notice| notice.inherited);
        // They may move on before this group has risen.
        here.clone().for_each(|channel| channel.served.level().carry(said(host.me)));
        let level = here.map(|channel| channel.served.level().carried()).max()?.max(Level::vouched(&host.view, said));
        (level > said(host.me).max(host.validator.level())).then_some(level)
    }
}

fn keep(folder: &Path, level: Level) -> Result<(), DiskError> {
    DirDisk::open(folder)?.replace(FILE, "level.new", format!("{level}\n").as_bytes())
}

const FILE: &str = "level";
