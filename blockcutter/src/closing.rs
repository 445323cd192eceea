//! Closes a chain that no member holds any more, so that its name can be used again
//! (docs/internals/membership.md#a-name-is-used-again). From [`crate::Level::GUARDED`] on.
//!
//! A request names a channel and a config sequence, but not which chain of that name it means. So the sequences in
//! requests never restart: a request adds the name's *base* to the sequence, and closing a chain raises the base above
//! all that the chain has used.

use std::collections::BTreeMap;
use std::sync::Arc;

use fabric_proto::ChannelId;
use fabric_proto::block::Tip;
use mod_smart::{ReplicaId, Voters};

use crate::command::Command;

/// The channel names under which a group has closed a chain, or has votes to close one. Clones are copy-on-write.
#[derive(Clone, Debug, Default)]
pub struct Closings(pub(crate) Arc<BTreeMap<ChannelId, Closing>>);

/// The state of one channel name: the offset that requests add to its config sequences because earlier chains of that
/// name were closed, and the pending votes to close the present chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Closing {
    pub(crate) base: u64,
    /// The members that voted to close the present chain, and its tip at that time. A further block voids the votes.
    pub(crate) votes: Option<(Voters, Tip)>,
}

impl Closings {
    /// The offset that requests add to this channel's config sequences. It is 0 unless an earlier chain of the same
    /// name was closed, and keeps that chain's requests out of the present one.
    #[must_use]
    pub fn base(&self, channel: &ChannelId) -> u64 {
        self.0.get(channel).map_or(0, |closing| closing.base)
    }

    /// The channel names under which a chain was closed, each with the offset that requests add to its config
    /// sequences.
    pub fn bases(&self) -> impl Iterator<Item = (&ChannelId, u64)> {
        self.0.iter().map(|(channel, closing)| (channel, closing.base)).filter(|(_, base)| *base > 0)
    }

    /// The members that have a pending vote to close this channel's chain.
    #[must_use]
    pub fn voters(&self, channel: &ChannelId) -> Voters {
        self.0.get(channel).and_then(|closing| closing.votes).map_or(Voters::NONE, |(voters, _)| voters)
    }

    /// The channels whose chains this member has a pending vote to close.
    pub fn voted_by(&self, member: ReplicaId) -> impl Iterator<Item = &ChannelId> {
        self.0.keys().filter(move |channel| self.voters(channel).contains(member))
    }

    /// Whether `self` and `other` are clones of one value, and neither has changed since.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Subtracts from the command's config sequence the offset for earlier, closed chains of the channel's name. That
    /// gives the sequence within the present chain.
    ///
    /// # Errors
    /// The channel, if the command is for a chain that is closed.
    pub(crate) fn subtract_base(&self, mut command: Command) -> Result<Command, ChannelId> {
        if let Command::Envelopes { channel, sequence, .. } | Command::Config { channel, sequence, .. } = &mut command {
            *sequence = sequence.checked_sub(self.base(channel)).ok_or_else(|| channel.clone())?;
        }
        Ok(command)
    }

    pub(crate) fn set(&mut self, channel: ChannelId, closing: Closing) {
        let all = Arc::make_mut(&mut self.0);
        all.remove(&channel);
        all.extend((closing != Closing::default()).then_some((channel, closing)));
    }
}
