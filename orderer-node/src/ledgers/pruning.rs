//! Drops the old blocks of a ledger, and archives them first unless the operator says otherwise.

use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use block_store::ledger::{Ledger, Tip};
use block_store::limits::LEDGER_SEGMENT_BYTES;
use blockcutter::limits::ORDERED_DIGESTS_MAX;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::common::BlockData;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use prost::Message as _;

use super::queries::has_blocks;
use super::{Change, Ledgers, archive, kept_blocks, statement};
use crate::tasks::spawn_blocking;

/// What becomes of the blocks that a pruning drops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disposal {
    /// The pruned blocks are first written to this folder, or else to `archive/<channel>` in the data folder.
    Archive(Option<PathBuf>),
    /// The pruned blocks are deleted, if another orderer has them.
    Discard,
    /// The pruned blocks are deleted in any case.
    DiscardLastCopy,
}

/// While this lives, the ledger does not offer the blocks about to be pruned to other orderers that look for a copy.
struct HiddenBlocks<'a>(&'a Ledger);

impl<'a> HiddenBlocks<'a> {
    fn below(first: u64, ledger: &'a Ledger) -> Self {
        ledger.offer_from(first);
        Self(ledger)
    }
}

impl Drop for HiddenBlocks<'_> {
    fn drop(&mut self) {
        self.0.offer_from(0);
    }
}

/// How far a ledger may be pruned: the highest block that it may begin with.
pub(crate) struct Limit {
    pub(crate) first: u64,
    /// Why the ledger may not begin with a higher block, for the operator.
    pub(crate) why: String,
}

impl Ledgers {
    /// Drops the blocks of a channel below `first`. Returns what was done, for the operator. The caller holds the
    /// channel's lock in `pruning_locks`.
    pub(crate) async fn prune_below(
        self: &Arc<Self>,
        id: &ChannelId,
        config: &ChannelConfig,
        ledger: &Arc<Ledger>,
        first: u64,
        limit: &Limit,
        disposal: Disposal,
    ) -> anyhow::Result<String> {
        ensure!(
            first <= limit.first,
            "channel {id} cannot be pruned below block {first}: {}. The highest possible number is {}",
            limit.why,
            limit.first
        );
        // Stop offering the blocks before asking whether another orderer has them. One of the addresses may lead to
        // this node, and another node may be asking the same just now.
        let _hidden = (!matches!(disposal, Disposal::Archive(_))).then(|| HiddenBlocks::below(first, ledger));
        let archive = match disposal {
            Disposal::Archive(Some(named)) => Some(named),
            Disposal::Archive(None) => Some(archive::own_folder(&self.ledgers_dir)?.join(id.as_str())),
            Disposal::Discard => self.check_kept_elsewhere(config, ledger.first()..first).await.map(|()| None)?,
            Disposal::DiscardLastCopy => None,
        };
        let (bytes, mut report) = (ledger.bytes(), String::new());
        let verify = self.prune(id, ledger, first, archive.clone()).await?;
        if let Some((dir, arguments)) = archive.zip(verify) {
            report =
                format!("the archive is written to {}; check it with: channel verify {arguments}\n", dir.display());
            if are_on_one_disk(&dir, &self.ledger_dir(id)) {
                report +=
                    "the archive is on the disk of the ledger, so that disk gains space only when you move it away\n";
            }
        }
        let freed = bytes.saturating_sub(ledger.bytes()) >> 20;
        report.extend(too_much_kept(ledger).map(|warning| format!("warning: {warning}\n")));
        Ok(format!("{report}channel {id} begins at block {first} now; {freed} MiB are freed in its ledger"))
    }

    /// Drops the oldest segments of a ledger, so that it stays somewhat below `bytes_max`. The caller holds the
    /// channel's lock in `pruning_locks`.
    ///
    /// # Errors
    /// The ledger is still above the bound.
    pub(crate) async fn prune_to(
        self: &Arc<Self>,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        bytes_max: u64,
        limit: &Limit,
    ) -> anyhow::Result<()> {
        // Try target sizes from seven eighths of the bound upwards, in steps of half a segment file, because only
        // dropping a whole segment frees space.
        let sizes = (bytes_max / 8 * 7..ledger.bytes()).step_by(LEDGER_SEGMENT_BYTES as usize / 2);
        let first = sizes.map(|bytes| ledger.first_within(bytes)).find(|first| *first <= limit.first);
        if let Some(first) = first.filter(|first| *first > ledger.first()) {
            self.prune(id, ledger, first, None).await?;
        }
        ensure!(ledger.bytes() <= bytes_max, "{}", limit.why);
        Ok(())
    }

    /// Fails unless another orderer shows that it has these blocks.
    async fn check_kept_elsewhere(&self, config: &ChannelConfig, blocks: Range<u64>) -> anyhow::Result<()> {
        let sources = self.others.all_addresses(config);
        let mut answers = FuturesUnordered::new();
        for source in &sources {
            answers.push(has_blocks(source, blocks.clone()));
        }
        while let Some(answer) = answers.next().await {
            if answer.is_ok() {
                return Ok(());
            }
        }
        anyhow::bail!(
            "nothing is pruned, because no other orderer shows that it has blocks {} to {}, so this may be their last copy. \
             Leave out --discard to archive them, or add --last-copy to delete them all the same",
            blocks.start,
            blocks.end - 1
        )
    }

    /// Archives the blocks below `first` if `archive` is set, and drops them. Returns the arguments for
    /// `channel verify`, if an archive was written.
    async fn prune(
        self: &Arc<Self>,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        first: u64,
        archive: Option<PathBuf>,
    ) -> anyhow::Result<Option<String>> {
        let (ledgers, channel, read) = (Arc::clone(self), id.clone(), Arc::clone(ledger));
        let preparing = spawn_blocking(move || {
            let last = read.read(first - 1)?.context("the ledger has been pruned meanwhile")?;
            let last = Tip { number: last.number, header_hash: last.header.hash() };
            let statement = statement::sign(&ledgers.identity, &channel, last)?;
            let Some(dir) = archive else { return anyhow::Ok((statement, None)) };
            archive::check_place(&dir, &ledgers.ledgers_dir).context("nothing is pruned")?;
            let verify = archive::write(&read, first, &dir).context(NOT_ARCHIVED)?;
            archive::write_statement(&statement, first, &dir).context(NOT_ARCHIVED)?;
            Ok((statement, Some(verify)))
        });
        let (statement, verify) = preparing.await??;
        self.change_ledger(id, ledger, Change::OldBlocks, move |ledger| Ok(ledger.prune(first, &statement)?)).await?;
        tracing::info!(channel = %id, first, archived = verify.is_some(), "pruned the ledger");
        if let Some(warning) = too_much_kept(ledger) {
            tracing::warn!(channel = %id, "{warning}");
        }
        Ok(verify)
    }
}

fn are_on_one_disk(one: &Path, other: &Path) -> bool {
    let device = |path: &Path| std::fs::metadata(path).map(|found| found.dev()).ok();
    device(one) == device(other)
}

/// Warns if the config blocks that a pruned ledger keeps approach the size that a new node can fetch. It warns early,
/// since decoded blocks take more than stored ones.
fn too_much_kept(ledger: &Ledger) -> Option<String> {
    let (kept, limit) = (ledger.kept_bytes(), kept_blocks::BYTES_MAX);
    (kept > limit / 4 * 3).then(|| {
        format!(
            "the blocks that this ledger keeps for its config updates take {} MiB. Beyond about {} MiB, a new node needs \
             an orderer that has not pruned, or a copy of a ledger (docs/pruning.md#new-and-restored-nodes)",
            kept >> 20,
            limit >> 20
        )
    })
}

/// The first block that must be kept so that the ledger still has the envelopes, up to block `last`, from which a new
/// group builds its duplicate filter.
pub(crate) fn start_of_window(ledger: &Ledger, last: u64) -> anyhow::Result<u64> {
    let mut envelopes = 0;
    for number in (ledger.first()..=last).rev() {
        let Some(block) = ledger.read_if_intact(number)? else { continue };
        envelopes += BlockData::decode(block.data())?.data.len();
        if envelopes >= ORDERED_DIGESTS_MAX {
            return Ok(number);
        }
    }
    Ok(ledger.first())
}

const NOT_ARCHIVED: &str = "nothing is pruned, because the archive cannot be written (--archive names another folder)";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use block_store::consenter_history::ConsenterSpan;

    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel, entry};
    use crate::groups::opening::opening_vote;

    #[test]
    fn a_ledger_that_is_pruned_to_the_limit_votes_for_the_same_opening_and_one_pruned_beyond_for_none() {
        let world = World::new();
        let ledger = world.ledger();
        let half = ORDERED_DIGESTS_MAX as u64 / 2;
        for (number, count) in (1..).zip([5, 5, half, half - 1, 1]) {
            world.append(&ledger, 0, (0..count).map(|at| entry(number * half + at, 0)).collect());
            world.certify(&ledger, number, &[1, 2, 3]);
        }
        assert_eq!([3, 4, 5].map(|last| start_of_window(&ledger, last).unwrap()), [0, 2, 3]);
        let span = ConsenterSpan { founded_at: ledger.tip().unwrap(), moves: 1, config: world.config.clone() };
        let vote = || opening_vote(&channel(), &ledger, &span, None).unwrap();
        let before = vote();
        ledger.prune(3, b"").unwrap();
        assert!(before.is_some() && vote() == before);
        ledger.prune(5, b"").unwrap();
        assert!(vote().is_none());
    }
}
