//! Repairs the ledger of a standalone frontend before its channel is served (docs/internals/damage.md).
//!
//! A frontend gets blocks only as the nodes push them. So a ledger in memory begins before the lost blocks and collects
//! them as any other, and they are copied from there. The nodes give a key one session, so this cannot run later.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use block_store::consenter_history::{config_of, last_config};
use block_store::ledger::Ledger;
use block_store::limits::LEDGER_SEGMENT_BYTES;
use fabric_proto::ChannelId;
use tokio::time::timeout;

use crate::channels::Channels;
use crate::process::group_frontends::GroupFrontends;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Gets back what the nodes give. `frontends` makes those that collect for a set of channels.
pub(super) async fn repair(id: &ChannelId, ledger: &Ledger, frontends: impl Fn(Channels) -> GroupFrontends) {
    let mut outcome = Ok(());
    for run in ledger.lost() {
        let collecting = async {
            let channels = Channels::new()?;
            let frontends = frontends(channels.clone());
            let collected = collect(ledger, run, (&channels, &frontends)).await;
            frontends.stop().await;
            collected
        };
        outcome = outcome.and(collecting.await);
    }
    if let Err(error) = outcome.and(ledger.mend_files().map_err(Failure::from)) {
        ledger.note_obstacle(format!("the start could not repair it: {error}; {REMEDY}"));
        tracing::error!(channel = %id, damage = ledger.damage_report().damage, "the ledger cannot be repaired");
    }
}

async fn collect(
    ledger: &Ledger,
    run: Range<u64>,
    (channels, frontends): (&Channels, &GroupFrontends),
) -> Result<(), Failure> {
    let scratch = Arc::new(ledger.copy_below(run.start)?);
    let config = config_of(&scratch, last_config(&scratch, run.start - 1)?)?;
    frontends.serve(&channels.add(config, Arc::clone(&scratch))?)?;
    let (mut certified, mut batch, mut bytes) = (scratch.watch_certified(), Vec::new(), 0);
    for number in run.clone() {
        let arrival = timeout(PATIENCE, async { certified.wait_for(|height| *height > number).await.is_ok() });
        arrival.await.map_err(|_| format!("the nodes do not give block {number}"))?;
        if scratch.bytes() > COLLECTED_BYTES_MAX {
            return Err(format!("more than {} MiB are lost in one piece", COLLECTED_BYTES_MAX >> 20).into());
        }
    }
    frontends.stop().await;
    if scratch.header_hash(run.end - 1)? != ledger.header_hash(run.end - 1)? {
        return Err(format!("the blocks of the nodes do not lead to block {} here", run.end).into());
    }
    for number in run.clone() {
        let encoded = scratch.read(number)?.ok_or("a collected block is gone")?.encoded();
        bytes += encoded.len() as u64;
        batch.push(encoded);
        if bytes >= LEDGER_SEGMENT_BYTES || number + 1 == run.end {
            ledger.mend(&std::mem::take(&mut batch))?;
            bytes = 0;
        }
    }
    Ok(())
}

/// What an operator can do about a damaged ledger of a frontend.
pub(super) const REMEDY: &str = "restart the frontend while the nodes run, or copy the ledger from a node \
                                 (docs/backup-and-recovery.md#damaged-files)";

/// How long the start waits for one block.
const PATIENCE: Duration = Duration::from_secs(10);

/// Bounds the ledger in memory.
const COLLECTED_BYTES_MAX: u64 = 4 * LEDGER_SEGMENT_BYTES;
