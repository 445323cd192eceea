//! Tells whether a group has made decisions and whether this node can vote in it, and records that in notes that
//! outlive the group's folder.

use anyhow::anyhow;
use channel_life::notes::Note;
use channel_life::trial::MemberState;
use mod_smart::GroupId;
use replica_host::journal::exists_in;

use super::Hosting;
use crate::data_folder::stored_settings;
use crate::error_text::describe;
use crate::tasks::spawn_blocking;

impl Hosting {
    /// This node's state in a group, as other members ask for it. For a group that does not run, it is read from the
    /// group's folder.
    ///
    /// # Errors
    /// A folder cannot be read. That is no lost journal: the text names the cause and the remedy.
    pub(crate) fn member_state(&self, group: GroupId) -> anyhow::Result<MemberState> {
        let status = self.find(group).map(|hosted| *hosted.group.replica.status.borrow());
        let has_begun = self.store.notes().has_begun(group) || status.is_some_and(|status| status.delivered.0 > 0);
        let votes = status.map_or_else(|| self.would_vote(group), |status| Ok(!status.is_silent)).map_err(|error| {
            anyhow!(
                "this node cannot tell whether it has a journal of group {group} ({}): let its user read that folder, \
                 or check the disk",
                describe(&error)
            )
        })?;
        Ok(MemberState {
            has_begun,
            votes,
            holds_channel: false,
            is_on_call: status.is_some() || self.on_call(group).is_some(),
        })
    }

    /// Would this node vote if the group were started, because it has decided here and has its journal? A journal of an
    /// earlier release may still be in the group's own folder.
    fn would_vote(&self, group: GroupId) -> anyhow::Result<bool> {
        let (dir, journal) = self.folders(group);
        Ok(stored_settings::has_decided(self.dir(), group)?
            && (exists_in(&journal)? || exists_in(&dir.join("journal"))?))
    }

    /// Has it been recorded, since the group started, that the group has made a decision and that this node votes in
    /// it?
    pub(crate) fn is_noted(&self, group: GroupId) -> bool {
        self.groups().get(&group).is_some_and(|running| running.is_noted)
    }

    /// Notes that a group has made its first decision.
    pub(crate) async fn note_begun(&self, group: GroupId) {
        let (store, groups) = (self.store.clone(), self.dir().to_owned());
        let votes = self.member_state(group).is_ok_and(|it| it.votes);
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
