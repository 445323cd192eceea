//! Tells the node's own frontend what each decision has ordered, so that it can answer the clients of those envelopes.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use blockcutter::config_block::cut_timeout;
use blockcutter::{Chain, Ordering, Output};
use fabric_proto::ChannelId;
use frontend_client::dispatch::{Amount, OpenBlock};
use frontend_shim::links::dispatch::Dispatch;
use mod_smart::{Decision, Sealed};

/// The node's frontend for a group. It starts after the group does, or never.
pub(crate) type DispatchSlot = Arc<OnceLock<Arc<Dispatch>>>;

/// Executes a decision, and reports it to the frontend if that has clients.
pub(super) fn execute(ordering: &mut Ordering, decision: &Decision, outputs: &mut Vec<Output>, slot: &DispatchSlot) {
    let dispatch = slot.get().filter(|dispatch| dispatch.is_active());
    let (mut ordered, mut changed) = (Vec::new(), BTreeSet::new());
    let mut note = |channel: &ChannelId, digest| {
        if dispatch.is_some() {
            ordered.push(digest);
            if !changed.contains(channel) {
                changed.insert(channel.clone());
            }
        }
    };
    for request in decision.requests.iter().map(Sealed::value) {
        ordering.apply_noting(decision.instance, (request.id.client, &request.body), outputs, &mut note);
    }
    let Some(dispatch) = dispatch else { return };
    changed.extend(outputs.iter().filter_map(|output| match output {
        Output::Block(block) => Some(block.channel.clone()),
        _ => None,
    }));
    let changed = changed.into_iter().map(|channel| {
        let open = ordering.chain(&channel).filter(|chain| !chain.is_moved()).map(open_block);
        (channel, open)
    });
    dispatch.on_decision((decision.requests.iter().map(Sealed::digest), &ordered), changed);
    // The leader takes no forwards that name the old configuration, and nothing more is ordered here after a move.
    let outdated = outputs.iter().filter_map(|output| match output {
        Output::Configured { channel, .. } | Output::LeftOver { channel, .. } => Some(channel),
        _ => None,
    });
    outdated.collect::<BTreeSet<_>>().into_iter().for_each(|channel| dispatch.flush_channel(channel));
}

fn open_block(chain: &Chain) -> OpenBlock {
    let size = chain.config().batch_size();
    let content = chain.open_cut().map(|cut| Amount { envelopes: cut.envelopes, bytes: cut.bytes as usize });
    OpenBlock {
        content: content.unwrap_or_default(),
        capacity: Amount { envelopes: size.max_message_count as usize, bytes: size.preferred_max_bytes as usize },
        timeout: cut_timeout(chain.config()),
    }
}
