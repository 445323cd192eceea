//! Repairs the ledger of a standalone frontend from pushed blocks, at its start (docs/internals/damage.md).
//!
//! The usual repair pulls blocks, which needs another orderer that has their certificates. This repair needs no such
//! orderer: a ledger in memory starts before the lost blocks, and collects them from the nodes' pushes as usual. It
//! must run at the start, because the nodes allow only one session for each key.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use block_store::consenter_history::{config_of, consenter_spans, last_config, span_of};
use block_store::ledger::Ledger;
use block_store::limits::LEDGER_SEGMENT_BYTES;
use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;
use tokio::time::timeout;

use super::setup::Setup;
use crate::groups::relays::Relays;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Restores the ledger's lost blocks from the nodes. Gives up at the first failure, because each failure delays the
/// frontend's start.
pub(super) async fn repair(id: &ChannelId, ledger: &Ledger, setup: &Setup) {
    for run in ledger.lost() {
        let collecting = async {
            let (channels, identity) = (Channels::new()?, setup.identity.clone());
            let enrolment = setup.msp.identity().clone();
            let relays =
                Relays::new(channels.clone(), identity, enrolment, setup.config.addresses.clone(), Arc::default());
            let collected = collect(ledger, run, &channels, &relays, setup).await;
            relays.stop().await;
            collected.and_then(|()| Ok(ledger.mend_files()?))
        };
        if let Err(error) = collecting.await {
            return tracing::warn!(channel = %id, %error, "the start cannot repair the ledger");
        }
    }
}

async fn collect(
    ledger: &Ledger,
    run: Range<u64>,
    channels: &Channels,
    relays: &Relays,
    setup: &Setup,
) -> Result<(), Failure> {
    let last = run.start.checked_sub(1).ok_or("no node pushes block 0")?;
    let scratch = Arc::new(ledger.copy_below(run.start)?);
    let channel = channels.add(config_of(&scratch, last_config(&scratch, last)?)?, Arc::clone(&scratch))?;
    let (mut certified, mut batch, mut bytes) = (scratch.watch_certified(), Vec::new(), 0);
    let mut attached = None;
    for number in run.clone() {
        if attached.is_none() || scratch.read(number - 1)?.is_some_and(|block| block.config) {
            let spans = consenter_spans(&scratch)?;
            let group =
                span_of(&spans, number).ok_or("it has no configuration")?.group(&setup.config.group_settings)?;
            if attached.replace(group.id()) != Some(group.id()) {
                relays.attach(Arc::clone(&channel), group)?;
            }
        }
        let arrival = timeout(TIMEOUT, async { certified.wait_for(|height| *height > number).await.is_ok() });
        arrival.await.map_err(|_| format!("the nodes do not give block {number}"))?;
        if scratch.bytes() > COLLECTED_BYTES_MAX {
            return Err(format!("more than {} MiB are lost in one piece", COLLECTED_BYTES_MAX >> 20).into());
        }
    }
    relays.stop().await;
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

/// How long the repair at a frontend's start waits for the nodes to push one block.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The size limit of the in-memory ledger that collects lost blocks.
const COLLECTED_BYTES_MAX: u64 = 4 * LEDGER_SEGMENT_BYTES;
