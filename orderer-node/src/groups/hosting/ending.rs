//! Suspends a group of a running node until it is needed again. The channels' state machine, `Life`, decides when.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fabric_proto::ChannelId;
use mod_smart::{GroupId, InstanceId};
use replica_host::disk::{DirDisk, presence};
use replica_host::replica::CHECKPOINTS;
use tokio::time::Instant;

use super::hosted::{HostedGroup, holds_requests};
use super::states::{GroupStart, Joining, PartialStart, Suspended};
use super::{Hosting, Running, SPOOL_FOLDER};
use crate::error_text::describe;
use crate::tasks::aside;

/// Deletes the folders durably, one after the other, and stops at the first failure.
fn delete_in_order(group: GroupId, folders: &[PathBuf]) {
    for folder in folders.iter().filter(|folder| presence::may_exist(folder)) {
        let sync = |parent: &Path| std::fs::File::open(parent)?.sync_all();
        if let Err(error) = std::fs::remove_dir_all(folder).and_then(|()| folder.parent().map_or(Ok(()), sync)) {
            tracing::warn!(%group, %error, "cannot delete {} after a failed start", folder.display());
            break;
        }
    }
}

impl Hosting {
    /// The groups that have ended since the node started, in the order of their ids.
    #[must_use]
    pub fn list_ended(&self) -> Vec<GroupId> {
        self.ended().keys().copied().collect()
    }

    /// Requests the restart of a suspended group, because a frontend or a reader of blocks has asked for it. `group`
    /// may also be its id under plain settings.
    pub(crate) fn ask_for(&self, group: GroupId) {
        let is_meant =
            |on_call: &&Suspended| [on_call.origin.group.id(), on_call.origin.group.plain_id()].contains(&group);
        self.ended().values().flatten().filter(is_meant).for_each(|on_call| on_call.mesh.knock());
    }

    /// Does this group have envelopes to resubmit? Stored envelopes of a channel that is not joined do not count,
    /// because nothing sends them.
    pub(crate) fn has_resubmissions(&self, hosted: &HostedGroup, is_joined: impl Fn(&ChannelId) -> bool) -> bool {
        self.is_resubmitting(hosted) || hosted.spool.waiting().keys().any(is_joined)
    }

    /// May the group have envelopes of this channel to resubmit?
    pub(crate) fn passes_on(&self, hosted: &HostedGroup, id: &ChannelId) -> bool {
        self.is_resubmitting(hosted) || hosted.spool.waiting().contains_key(id)
    }

    /// Discards the envelopes that this group has still to resubmit for a chain that was closed. Does file I/O.
    pub(crate) fn drop_backlog(&self, group: GroupId, id: &ChannelId) -> anyhow::Result<()> {
        let found = self.groups().get(&group).map(|running| (running.resubmissions.clone(), running.hosted.clone()));
        let Some((resubmissions, hosted)) = found else { return Ok(()) };
        Ok(resubmissions.discard(id, &hosted.spool)?)
    }

    fn is_resubmitting(&self, hosted: &HostedGroup) -> bool {
        self.groups().get(&hosted.id()).is_some_and(|running| running.resubmissions.is_in_progress())
    }

    /// Stops the tasks, threads and links of a group, and waits until they have released its files. All envelopes up to
    /// instance `settled` have been resubmitted. With `is_on_call`, the group restarts when somebody asks for it.
    pub(crate) async fn end(&self, group: GroupId, settled: InstanceId, is_on_call: bool) {
        let Some(Running { hosted, origin, resubmissions, .. }) = self.groups().remove(&group) else { return };
        let (origin, replica_status) = (GroupStart { settled, ..origin }, hosted.group.replica.status.clone());
        origin.channels.list().values().for_each(|channel| channel.opening.store(None));
        let on_call = is_on_call.then(|| Suspended {
            origin,
            mesh: hosted.mesh.clone(),
            since: Instant::now(),
            is_listening: false,
        });
        self.ended().insert(group, on_call);
        if !is_on_call {
            self.common.mesh_door.close(group);
        }
        if let Some(frontend) = &hosted.frontend {
            frontend.stop().await;
        }
        hosted.mesh.close();
        drop((hosted, resubmissions));
        match tokio::time::timeout(END_TIMEOUT, self.unlocked(group)).await {
            Ok(()) => tracing::info!(%group, "an ordering group without channels has ended; its folder stays"),
            Err(_) => tracing::error!(%group, "an ordering group that has ended still holds its files"),
        }
        // Restart the group if a request or a decision arrived while it was stopping.
        let last = *replica_status.borrow();
        if holds_requests(&last) || last.delivered > settled {
            self.start_again(group).await;
        }
    }

    /// Restarts the groups that were requested since the last call, unless they ended less than `restart_delay` ago.
    pub(crate) async fn start_wanted(&self, restart_delay: Duration) {
        let wanted = |on_call: &mut Suspended| {
            let was_listening = std::mem::replace(&mut on_call.is_listening, on_call.since.elapsed() >= restart_delay);
            (on_call.mesh.take_wake_request() && was_listening).then(|| {
                (on_call.since, on_call.is_listening) = (Instant::now(), false);
                on_call.mesh.group()
            })
        };
        let wanted: Vec<GroupId> = self.ended().values_mut().flatten().filter_map(wanted).collect();
        for group in wanted {
            aside(self.start_again(group)).await;
        }
    }

    /// The data needed to restart a suspended group. `None` if the group does not restart on demand.
    pub(super) fn on_call(&self, group: GroupId) -> Option<GroupStart> {
        // Never restart a group whose folder is gone: it would start from an empty state.
        let origin = self.ended().get(&group)?.as_ref()?.origin.clone();
        self.has_worked(group).then_some(origin)
    }

    /// Cleans up after a group's failed start. A suspended group can still be restarted on demand.
    pub(super) async fn undo_start(&self, group: GroupId, PartialStart { mesh, new_folders }: PartialStart) {
        if let Some(mesh) = mesh {
            mesh.close();
            match self.ended().get(&group) {
                Some(Some(on_call)) => self.common.mesh_door.open(&on_call.mesh),
                _ => self.common.mesh_door.close(group),
            }
            drop(mesh);
            // Delete nothing if the folder stays locked. The lock may be another process's, which would be why the
            // start failed.
            if tokio::time::timeout(UNDO_TIMEOUT, self.unlocked(group)).await.is_err() {
                return;
            }
        }
        delete_in_order(group, &new_folders);
    }

    pub(super) async fn start_again(&self, group: GroupId) {
        let Some(origin) = self.on_call(group) else { return };
        tracing::info!(%group, "somebody asks for an ordering group that has ended: it starts again");
        let joining = Joining {
            left_by: origin.channels.list().keys().cloned().collect(),
            ..Joining::without_channels(origin.config.clone(), origin.group.clone(), origin.membership.clone())
        };
        match self.start(origin, None).await {
            // Keep the record of an earlier failed start if it lists former channels that still have to be attached.
            Ok(_) => self.unstarted().retain(|id, it| *id != group || !it.joining.former.is_empty()),
            Err(error) => self.note_failed_wake(joining, describe(&error)),
        }
    }

    async fn unlocked(&self, group: GroupId) {
        let is_locked = |folder: &PathBuf| {
            presence::exists(folder).unwrap_or(false)
                && DirDisk::open(folder).is_err_and(|error| error.source.kind() == ErrorKind::ResourceBusy)
        };
        let (dir, journal) = self.folders(group);
        for folder in [journal, dir.join(CHECKPOINTS), dir.join(SPOOL_FOLDER)] {
            while is_locked(&folder) {
                tokio::time::sleep(LOOK_AGAIN_AFTER).await;
            }
        }
    }
}

/// How long a stopped group may take to release its files. This is longer than a request waits for its configuration,
/// or a resubmission for its new group.
const END_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a group may take to release its files after a failed start. It is short, because the group's tasks have
/// nothing to finish.
const UNDO_TIMEOUT: Duration = Duration::from_secs(3);

const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(10);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_failed_start_keeps_the_folder_of_its_group_while_the_journal_stays() {
        let (machine, group) = (tempfile::tempdir().unwrap(), GroupId([1; 32]));
        let [dir, journal] = ["group", "journal"].map(|name| machine.path().join(name));
        let partial = PartialStart::before(dir.clone(), journal.clone());
        fs::create_dir(&dir).unwrap();
        // Not even root can delete a file as a folder.
        fs::write(&journal, "").unwrap();
        delete_in_order(group, &partial.new_folders);
        assert!(dir.exists());

        fs::remove_file(&journal).unwrap();
        fs::create_dir(&journal).unwrap();
        delete_in_order(group, &PartialStart::before(dir.clone(), journal.clone()).new_folders);
        assert!(dir.exists() && journal.exists(), "they are older than that start");
        delete_in_order(group, &partial.new_folders);
        assert!(!dir.exists() && !journal.exists());
    }
}
