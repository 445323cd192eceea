//! Tells the tracer which envelopes each newly certified block of a channel holds.
//!
//! A separate task reads the blocks from the ledger. So it sees ordered and fetched blocks alike, and tracing does not
//! slow ordering.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use fabric_channel::ConfigContent;
use fabric_proto::Envelope;
use fabric_proto::common::BlockData;
use prost::Message as _;

use super::channel::{Channel, ChannelState};
use crate::traces::Tracer;

/// Starts the task that reports a newly added channel's blocks to the tracer, until the channel is removed or the
/// tracer is closed.
pub(super) fn start(channel: &Arc<Channel>, tracer: &Tracer) {
    let following = follow(Arc::clone(channel), tracer.clone(), channel.ledger().certified_height());
    tokio::spawn(tracer.closed().clone().run_until_cancelled_owned(following));
}

async fn follow(channel: Arc<Channel>, tracer: Tracer, mut next: u64) {
    let (mut heights, mut states) = (channel.ledger().watch_certified(), channel.watch_state());
    loop {
        tokio::select! {
            // Handle a new block before the channel's closing, because the block that removes this node from the
            // channel has a trace too.
            biased;
            _ = heights.wait_for(|height| *height > next) => {}
            _ = states.wait_for(|state| *state == ChannelState::Closed) => return,
        }
        let (height, at) = (*heights.borrow(), Instant::now());
        let numbers = next.max(height.saturating_sub(BLOCKS_BEHIND_MAX))..height;
        let (channel, tracer) = (Arc::clone(&channel), tracer.clone());
        let reading = move || {
            for number in numbers {
                tracer.on_certified(channel.id(), number, &marks(&channel, number).unwrap_or_default(), at);
            }
        };
        if tokio::task::spawn_blocking(reading).await.is_err() {
            return;
        }
        next = height;
    }
}

/// The bytes by which traces recognise their envelopes in a block. For a config block this is the signature of its
/// update, which stays the same however often the update is wrapped.
fn marks(channel: &Channel, number: u64) -> Option<Vec<Bytes>> {
    let stored = channel.ledger().read(number).ok()??;
    let entries = BlockData::decode(stored.data()).ok()?.data;
    if !stored.config {
        return Some(entries);
    }
    let wrapped = Envelope::decode(entries.first()?.clone()).ok()?;
    Some(vec![ConfigContent::outline(wrapped.data()).ok()?.last_update?.signature])
}

/// The most blocks that are read for traces at once. Older ones are skipped, so that a node which catches up does not
/// read its whole ledger.
const BLOCKS_BEHIND_MAX: u64 = 256;
