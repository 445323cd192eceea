//! What a member's own frontend is told after each decision or restore. Nothing here changes the replicated state.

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

/// A decision, with all that came of it.
#[derive(Clone, Copy, Debug)]
pub struct Executed<'a> {
    /// What was executed.
    pub requests: &'a [Sealed<Request>],
    /// The envelopes that it has ordered.
    pub noted: &'a Noted,
    /// Its results.
    pub outputs: &'a [Output],
    /// The state after it.
    pub ordering: &'a Ordering,
}

/// What the execution of one decision has given to its [`Note`](blockcutter::ordering::Note).
#[derive(Debug, Default)]
pub struct Noted {
    digests: Vec<EnvelopeDigest>,
    channels: BTreeSet<ChannelId>,
}

impl Executed<'_> {
    /// Has the dispatcher answer the clients of what was ordered, and submit what would wait in vain.
    pub fn tell<E: Envelope>(&self, dispatcher: &mut Dispatcher<E>, now: Instant, outlet: &mut impl Outlet<E>) {
        let (mut changed, mut outdated) = (self.noted.channels.iter().collect::<BTreeSet<_>>(), BTreeSet::new());
        for output in self.outputs {
            match output {
                Output::Block(block) => _ = changed.insert(&block.channel),
                // The leader takes no forwards that name the old configuration, and nothing more is ordered here
                // after a move.
                Output::Configured { channel, .. } | Output::LeftOver { channel, .. } => _ = outdated.insert(channel),
                _ => {}
            }
        }
        let changed = changed.into_iter().map(|channel| {
            (channel.clone(), self.ordering.chain(channel).filter(|chain| !chain.is_moved()).map(open_block))
        });
        let requests = self.requests.iter().map(Sealed::digest);
        // First, or a probe in this decision would seem to have overtaken what was ordered long ago.
        dispatcher.look_up(|channel, digest| has_ordered(self.ordering, channel, digest), outlet);
        dispatcher.on_decision((requests, &self.noted.digests), changed, now, outlet);
        outdated.into_iter().for_each(|channel| dispatcher.flush_channel(channel, now, outlet));
        // Last, because this decision may have ordered envelopes in the chain that it closes.
        self.ordering.closings().bases().for_each(|(channel, base)| dispatcher.on_base(channel, base));
    }
}

/// Has the dispatcher of a node that has restored a state answer the clients of what that state has ordered.
pub fn tell_restored<E: Envelope>(ordering: &Ordering, dispatcher: &mut Dispatcher<E>, outlet: &mut impl Outlet<E>) {
    ordering.closings().bases().for_each(|(channel, base)| dispatcher.on_base(channel, base));
    dispatcher.on_restored(|channel, digest| has_ordered(ordering, channel, digest), outlet);
}

fn has_ordered(ordering: &Ordering, channel: &ChannelId, digest: &EnvelopeDigest) -> bool {
    ordering.chain(channel).is_some_and(|chain| chain.has_ordered(digest))
}

impl Noted {
    /// Takes the channel and the digest of an envelope.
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
