//! Keeps the envelope digests that were read during the trial of a new group, so that the move which follows does not
//! pause clients to read them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use block_store::ledger::Ledger;
use fabric_proto::ChannelId;
use tokio::sync::OwnedRwLockReadGuard;

use super::recent::{Pruned, Recent};
use crate::tasks::spawn_blocking;

/// For each channel that may move to this group, the digests of its recent envelopes. Each takes at most 2 MiB, until
/// the channel moves or the group ends.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead(Mutex<BTreeMap<ChannelId, Slot>>);

/// One channel's digests. The lock is held while they are read from the ledger.
type Slot = Arc<tokio::sync::Mutex<Option<Recent>>>;

impl ReadAhead {
    /// Reads the digests that the vote to open the channel needs, in a group of `members` nodes. Once begun, the
    /// reading goes on without its caller, and the lock `folder` keeps the ledger from being deleted.
    ///
    /// # Errors
    /// The vote would fail too, as for a damaged block.
    pub(crate) async fn read(
        &self,
        id: &ChannelId,
        ledger: Arc<Ledger>,
        folder: OwnedRwLockReadGuard<()>,
        members: usize,
    ) -> anyhow::Result<()> {
        let slot = Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(id.clone()).or_default());
        let mut known = slot.lock_owned().await;
        let reading = move || {
            let outcome = catch_up(&ledger, members, &mut known);
            drop((ledger, folder));
            outcome
        };
        // Pruned blocks are no error: a member that began with a pruned ledger casts no vote to open the channel.
        spawn_blocking(reading).await?.or_else(|error| if error.is::<Pruned>() { Ok(()) } else { Err(error) })
    }

    /// Takes the digests that were read ahead for a channel. Waits for a reading in progress, which is quicker than
    /// starting another.
    pub(crate) async fn take(&self, id: &ChannelId) -> Option<Recent> {
        let slot = self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(id)?;
        slot.lock().await.take()
    }
}

/// Reads the digests up to the ledger's tip, and then those ordered meanwhile, for as long as each round has at most
/// half the blocks of the one before.
fn catch_up(ledger: &Ledger, members: usize, known: &mut Option<Recent>) -> anyhow::Result<()> {
    let mut blocks_before = u64::MAX;
    while let Some(tip) = ledger.tip() {
        let recent = Recent::read(ledger, tip, members, known.take())?;
        let blocks = known.insert(recent).blocks_read;
        if blocks == 0 || blocks > blocks_before / 2 {
            break;
        }
        blocks_before = blocks;
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::sync::RwLock;

    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel};

    #[tokio::test]
    async fn a_move_reads_only_the_blocks_since_its_trial_and_a_pruned_ledger_fails_no_trial() {
        let (world, ahead) = (World::new(), ReadAhead::default());
        let ledger = world.ledger();
        let folder = || Arc::new(RwLock::new(())).try_read_owned().unwrap();
        world.grow(&ledger, 6, 6);
        ahead.read(&channel(), Arc::clone(&ledger), folder(), 4).await.unwrap();
        world.grow(&ledger, 8, 8);
        let read = |known| Recent::read(&ledger, ledger.tip().unwrap(), 4, known).unwrap();
        let recent = read(ahead.take(&channel()).await);
        assert_eq!((recent.blocks_read, recent.ordered()), (2, read(None).ordered()));

        ledger.prune(3, b"").unwrap();
        ahead.read(&channel(), Arc::clone(&ledger), folder(), 4).await.unwrap();
        assert!(ahead.take(&channel()).await.is_none());
    }
}
