//! Lists the ledgers that were set aside, and deletes them when the operator asks for that.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::ensure;
use fabric_proto::ChannelId;
use replica_host::disk::presence;
use tokio::time::Instant;

use super::{Ledgers, REMOVED, SET_ASIDE, delete_later};
use crate::life_lock::Work;
use crate::life_lock::deadline::Deadline;
use crate::tasks::spawn_blocking;

impl Ledgers {
    /// The folders of the ledgers of removed channels, which stay until the operator discards them. Reads a folder.
    pub(crate) fn folders_set_aside(&self) -> Vec<String> {
        self.list_set_aside().unwrap_or_default().iter().map(|(_, folder)| folder.display().to_string()).collect()
    }

    /// Deletes the ledgers of this name that were set aside. Returns what was done, for the operator.
    pub(crate) async fn discard(self: &Arc<Self>, id: ChannelId) -> anyhow::Result<String> {
        let work = Work::Channel(id.clone(), "discarding the blocks that were set aside");
        let _turn =
            Deadline::AfterRequestAt(Instant::now()).lock(&self.life, work).await.map_err(anyhow::Error::msg)?;
        let ledgers = Arc::clone(self);
        spawn_blocking(move || ledgers.delete_set_aside(&id)).await?
    }

    fn delete_set_aside(&self, id: &ChannelId) -> anyhow::Result<String> {
        let mut report = Vec::new();
        for (_, folder) in self.list_set_aside()?.into_iter().filter(|(channel, _)| channel == id) {
            delete_later(vec![self.move_ledger(&folder, id, REMOVED)?]);
            tracing::info!(channel = %id, "the blocks in {} are discarded", folder.display());
            report.push(format!("{} is being deleted", folder.display()));
        }
        ensure!(!report.is_empty(), "no blocks of channel {id} are set aside here; `status` lists those that are");
        Ok(report.join("\n"))
    }

    /// Lists the folders `<channel>.<number>` in `set-aside`, each with its channel. Only the last number is split off,
    /// because a channel name may itself end with a dot and digits.
    fn list_set_aside(&self) -> anyhow::Result<Vec<(ChannelId, PathBuf)>> {
        let all = self.data_dir.join(SET_ASIDE);
        let ledger = |name: String| {
            let (channel, _) = name.rsplit_once('.').filter(|(_, number)| number.parse::<u64>().is_ok())?;
            Some((ChannelId::new(channel).ok()?, all.join(&name)))
        };
        let mut ledgers: Vec<_> = presence::names(&all)?.into_iter().filter_map(ledger).collect();
        ledgers.sort();
        Ok(ledgers)
    }
}
