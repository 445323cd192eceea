//! What this node has of a group, and the notes that outlive the group's folder.

use channel_life::notes::Note;
use channel_life::trial::Standing;
use mod_smart::GroupId;

use super::{Hosting, stored_settings};
use crate::tasks::spawn_blocking;

impl Hosting {
    /// Looks at the folder of a group that does not run.
    pub(in crate::channels::registrar) fn standing(&self, group: GroupId) -> Standing {
        let status = self.find(group).map(|hosted| *hosted.group.replica.status.borrow());
        let has_begun = self.store.notes().has_begun(group) || status.is_some_and(|status| status.delivered.0 > 0);
        let votes = status.map_or_else(
            || stored_settings::has_decided(self.dir(), group).unwrap_or(false) && self.has_journal(group),
            |status| !status.is_silent,
        );
        Standing {
            has_begun,
            votes,
            holds_channel: false,
            is_on_call: status.is_some() || self.on_call(group).is_some(),
        }
    }

    /// One that an earlier release has left may still be in the group's own folder.
    fn has_journal(&self, group: GroupId) -> bool {
        let (dir, journal) = self.folders(group);
        let mut files = [journal, dir.join("journal")].into_iter().flat_map(std::fs::read_dir).flatten().flatten();
        files.any(|file| file.file_name().as_encoded_bytes().starts_with(b"journal-"))
    }

    /// Has it been noted since this group started that it has decided, and that this node votes there?
    pub(in crate::channels::registrar) fn is_noted(&self, group: GroupId) -> bool {
        self.groups().get(&group).is_some_and(|running| running.is_noted)
    }

    /// Notes that a group has made its first decision.
    pub(in crate::channels::registrar) async fn note_begun(&self, group: GroupId) {
        let (store, groups) = (self.store.clone(), self.dir().to_owned());
        let votes = self.standing(group).votes;
        let noting = spawn_blocking(move || {
            store.note([Note::Begun(group)])?;
            if votes { stored_settings::note_decided(&groups, group) } else { Ok(()) }
        });
        match noting.await {
            Ok(Err(error)) => tracing::debug!(%group, %error, "cannot note yet that a group has begun"),
            _ => self.groups().get_mut(&group).into_iter().for_each(|running| running.is_noted = votes),
        }
    }
}
