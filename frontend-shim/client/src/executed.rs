//! Reports each decision, and each restored snapshot, to a node's own frontend. The replicated state is only read.

use std::collections::BTreeSet;
use std::time::Instant;

use blockcutter::chain::Chain;
use blockcutter::config_block::cut_timeout;
use blockcutter::ordered::EnvelopeDigest;
use blockcutter::ordering::Ordering;
use blockcutter::output::Output;
use fabric_proto::ChannelId;
use mod_smart::{Request, Sealed};

use crate::dispatch::{Amount, Dispatcher, Envelope, OpenBlock, Outlet};

/// A decision, with everything that its execution produced.
#[derive(Clone, Copy, Debug)]
pub struct Executed<'a> {
    /// The requests of the decided batch.
    pub requests: &'a [Sealed<Request>],
    /// The envelopes that the decision ordered, or skipped as duplicates.
    pub noted: &'a Noted,
    /// The outputs of executing the decision.
    pub outputs: &'a [Output],
    /// The group's state after the decision.
    pub ordering: &'a Ordering,
}

/// The envelopes that one decision ordered or skipped as duplicates, collected through a
/// [`Note`](blockcutter::ordering::Note).
#[derive(Debug, Default)]
pub struct Noted {
    digests: Vec<EnvelopeDigest>,
    channels: BTreeSet<ChannelId>,
}

impl Executed<'_> {
    /// Reports the decision to the dispatcher. It then answers the clients of ordered envelopes, and submits the
    /// envelopes that the leader will not order.
    pub fn tell<E: Envelope>(&self, dispatcher: &mut Dispatcher<E>, now: Instant, outlet: &mut impl Outlet<E>) {
        let (mut changed, mut outdated) = (self.noted.channels.iter().collect::<BTreeSet<_>>(), BTreeSet::new());
        for output in self.outputs {
            match output {
                Output::Block(block) => _ = changed.insert(&block.channel),
                // Submit this channel's waiting envelopes now. The leader takes no forwarded envelopes that name the
                // old configuration, and this group orders nothing more for a channel that has moved.
                Output::Configured { channel, .. } | Output::LeftOver { channel, .. } => _ = outdated.insert(channel),
                _ => {}
            }
        }
        let changed = changed.into_iter().map(|channel| {
            (channel.clone(), self.ordering.chain(channel).filter(|chain| !chain.is_moved()).map(open_block))
        });
        let requests = self.requests.iter().map(Sealed::digest);
        // Look up earlier envelopes first. Otherwise, if this decision holds the frontend's test request (probe),
        // envelopes that were ordered long ago would seem to be left out.
        dispatcher.look_up(|channel, digest| has_ordered(self.ordering, channel, digest), outlet);
        dispatcher.on_decision(requests, &self.noted.digests, changed, now, outlet);
        outdated.into_iter().for_each(|channel| dispatcher.flush_channel(channel, now, outlet));
        // Report closed chains last, because that clears the dispatcher's cache, and this decision may have ordered
        // envelopes in a chain that it also closes.
        self.ordering.closings().bases().for_each(|(channel, base)| dispatcher.on_base(channel, base));
    }
}

/// Reports a restored state to the dispatcher, which then answers the clients of the envelopes that this state has
/// ordered.
pub fn report_restored<E: Envelope>(ordering: &Ordering, dispatcher: &mut Dispatcher<E>, outlet: &mut impl Outlet<E>) {
    ordering.closings().bases().for_each(|(channel, base)| dispatcher.on_base(channel, base));
    dispatcher.on_restored(|channel, digest| has_ordered(ordering, channel, digest), outlet);
}

fn has_ordered(ordering: &Ordering, channel: &ChannelId, digest: &EnvelopeDigest) -> bool {
    ordering.chain(channel).is_some_and(|chain| chain.has_ordered(digest))
}

impl Noted {
    /// Records that the envelope with this digest is ordered in `channel`.
    pub fn add(&mut self, channel: &ChannelId, digest: EnvelopeDigest) {
        self.digests.push(digest);
        if !self.channels.contains(channel) {
            self.channels.insert(channel.clone());
        }
    }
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
