//! Keeps earlier releases from starting on the data folder while a channel's group has lost its journals
//! (docs/upgrading.md#roll-back). They would found the group again, and could fork the chain.

use std::path::PathBuf;
use std::sync::Weak;
use std::time::Duration;

use channel_life::serving::{Reason, Verdict};
use fabric_proto::ChannelId;
use frontend_shim::release::Stamp;

use super::Health;
use crate::channel_table::entry::Entry;
use crate::error_text::describe;
use crate::tasks::spawn_blocking;

/// Keeps the ban on earlier releases in `release.toml` up to date, for as long as the `Health` exists. Once set, the
/// ban stays, also across restarts, until all channels work.
pub(crate) async fn guard_rollback(weak: Weak<Health>, data_dir: PathBuf) {
    let (mut is_barred_on_disk, mut has_warned) = (None, false);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(health) = weak.upgrade() else { return };
        let Some(bars) = health.bars_earlier_releases().filter(|bars| Some(*bars) != is_barred_on_disk) else {
            continue;
        };
        let write = if bars { Stamp::bar_earlier_releases } else { Stamp::admit_earlier_releases };
        let dir = data_dir.clone();
        drop(health);
        let Ok(written) = spawn_blocking(move || write(&dir)).await else { return };
        is_barred_on_disk = written.is_ok().then_some(bars);
        if let Err(error) = written
            && !std::mem::replace(&mut has_warned, true)
        {
            tracing::warn!(error = describe(&error), "cannot note in release.toml whether earlier releases may start");
        }
    }
}

impl Health {
    /// Can this node no longer return to an earlier release? None while a channel does not work for another reason,
    /// which may hide the answer.
    fn bars_earlier_releases(&self) -> Option<bool> {
        let verdicts: Vec<_> =
            self.table.joined().into_iter().map(|id| (self.verdicts.last_verdict(&id), id)).collect();
        let has_lost_journals = |(verdict, id): &(Verdict, ChannelId)| match verdict.reason() {
            Some(Reason::JournalsLost) => true,
            // Without a quorum, this node's own lost journal is enough, because the absent members may have lost theirs
            // too.
            Some(Reason::NoQuorum | Reason::TooFewVote) => self.lacks_journal_of(id),
            _ => false,
        };
        if verdicts.iter().any(has_lost_journals) {
            return Some(true);
        }
        verdicts.iter().all(|(verdict, _)| verdict.is_well()).then_some(false)
    }

    fn lacks_journal_of(&self, id: &ChannelId) -> bool {
        let Some(&Entry::Consenter { group, .. }) = self.table.entries().get(id) else { return false };
        let is_silent = self.hosting.find(group).is_some_and(|hosted| hosted.group.replica.status.borrow().is_silent);
        is_silent && self.store.notes().has_begun(group)
    }
}

const INTERVAL: Duration = Duration::from_millis(250);
