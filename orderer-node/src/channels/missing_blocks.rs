//! Finds the channels that wait for a block which the other orderers may have pruned, and gets their ledgers past that
//! block.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use channel_life::pruning::Lack;
use fabric_proto::ChannelId;
use tokio::time::sleep;

use super::registrar::Registrar;
use crate::channel_table::entry::Entry;
use crate::error_text::describe;
use crate::ledgers::fast_forward::{FastForward, MissingBlock};

/// For as long as the channel waits for block `next`, tries to fetch that block's certificate or to fast-forward the
/// ledger. With `archives_skipped`, the blocks that the ledger loses by a fast-forward are archived.
pub(super) async fn recover_missing_block(weak: Weak<Registrar>, id: ChannelId, next: u64, archives_skipped: bool) {
    let mut attempts = FastForward::new(next, archives_skipped);
    loop {
        sleep(attempts.pause()).await;
        let Some(registrar) = weak.upgrade() else { return };
        let find = || registrar.missing_block(&id).filter(|missing| missing.next == next);
        let Some(missing) = find() else { return };
        if let Some(group) = missing.group.as_ref().filter(|_| next < missing.ledger.height()) {
            if let Err(error) = registrar.ledgers.fetch_certificates(&id, &missing.ledger, group, &missing.config).await
            {
                tracing::debug!(channel = %id, error = describe(&error), "no orderer gives all missing certificates");
            }
            if missing.ledger.certified_height() > next {
                return;
            }
        }
        if let Err(error) = registrar.ledgers.fast_forward(&id, &missing, &mut attempts, || find().is_some()).await {
            tracing::warn!(channel = %id, next, error = describe(&error),
                "other orderers say that they have pruned the next block, and \
                 this node cannot begin at their start yet (docs/pruning.md#a-node-that-is-stuck)");
        }
    }
}

impl Registrar {
    /// The block that a channel waits for, if it may be pruned.
    pub(super) fn missing_block(&self, id: &ChannelId) -> Option<MissingBlock> {
        let collects = self.hosting.collects();
        let (ledger, config, group) = match self.table.entries().get(id)? {
            Entry::Consenter { channel, group, .. } => {
                (Arc::clone(&channel.ledger), channel.served.config(), Some((*group, Arc::clone(channel))))
            }
            Entry::Follower { following, .. } if following.progress.is_starved.load(Ordering::Relaxed) => {
                (Arc::clone(&following.ledger), Arc::clone(&following.progress.config.borrow()), None)
            }
            _ => return None,
        };
        let next = if collects { ledger.certified_height() } else { ledger.height() };
        let Some((group, channel)) = group else {
            return Some(MissingBlock { ledger, next, config, group: None, taken_up_at: None, was_asked_for: true });
        };
        let hosted = self.hosting.find(group)?;
        let lack = match ledger.missing() {
            Some(_) => Lack::Blocks { is_starved: hosted.group.catch_up.is_starved(id) },
            None if next < ledger.height() => Lack::Certificate,
            None => Lack::Nothing,
        };
        let was_asked_for = lack.was_asked_for(hosted.has_quorum());
        let group = Some(Arc::clone(&hosted.group.sessions.group));
        let missing = MissingBlock {
            ledger,
            next,
            config,
            group,
            taken_up_at: hosted.group.catch_up.taken_up_at(id),
            was_asked_for,
        };
        lack.may_be_pruned(self.is_at_work(&channel)).then_some(missing)
    }
}
