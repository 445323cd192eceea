//! The rules for changing the set of consenters of a channel.
//!
//! An ordering group never changes: its members are the consenters with their pinned keys. Another host, port or
//! certificate with the same key affects only how a member is reached. Another set moves the channel to another group
//! (docs/internals/membership.md#succession), whose members continue from the last decision of the old one. They must
//! include a quorum of the old members, so that enough of them know what the old group committed to. Two consenters
//! tolerate no fault, so from level 5 on one of them is enough.

use thiserror::Error;

use crate::config::channel_config::{ChannelConfig, ConsensusType};
use crate::config::consenter::Consenter;
use crate::policy::block_validation::bft_quorum;
use crate::update::group_marks::{self, MarkError};

/// Why a channel cannot move to these consenters.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MoveError {
    /// Too few of the present consenters remain.
    #[error(
        "the update keeps {kept} of {} consenters, but a channel moves only with a quorum of them, {needed} \
         ({}): {}", .kept + .lost.len(), describe(.lost), workaround(.kept + .lost.len())
    )]
    TooFewKept {
        /// How many consenters remain.
        kept: usize,
        /// How many must remain: a quorum of the present ones.
        needed: usize,
        /// Ids of the consenters that are removed or get another key.
        lost: Vec<u32>,
    },
    /// Two consenters have the same key, so one could impersonate the other.
    #[error("consenters {0} and {1} would have the same key")]
    SharedKey(u32, u32),
    /// The consenters could not satisfy BlockValidation, and no later update could repair that.
    #[error(
        "no block would be valid after it: the policy /Channel/Orderer/BlockValidation asks for more signatures than the \
         {consenters} consenters can give ({}): change both in one update", needed_text(*.needed)
    )]
    TooFewSigners {
        /// The number of consenters after the update.
        consenters: usize,
        /// The number of signers that the policy needs; none if it cannot be satisfied.
        needed: Option<usize>,
    },
    /// The update changes the marks that select the channel's ordering group (`MOD_SMART_…`) in a way that is not
    /// allowed.
    #[error(transparent)]
    Marks(#[from] MarkError),
}

/// True if the same ordering group serves both configurations. That needs the same consensus type, the same consenter
/// ids with the same identifying keys, and the same `MOD_SMART_…` marks.
#[must_use]
pub fn is_same(current: &ChannelConfig, next: &ChannelConfig) -> bool {
    let members = |config: &ChannelConfig| -> Vec<_> {
        config.consenters().iter().map(|consenter| (consenter.id, consenter.pinned_key().clone())).collect()
    };
    let has_same_marks = current.marks_of_group().eq(next.marks_of_group());
    is_bft(current) == is_bft(next) && members(current) == members(next) && has_same_marks
}

/// Checks that the consenters of `next` can take over from those of `current`. They must include a quorum of the
/// present consenters (or one, if there are only two), and be enough for the BlockValidation policy. This includes
/// [`group_marks::check`].
pub fn check(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), MoveError> {
    let (now, then) = (current.consenters(), next.consenters());
    for (at, second) in then.iter().enumerate() {
        if let Some(first) = then[..at].iter().find(|first| first.pinned_key() == second.pinned_key()) {
            return Err(MoveError::SharedKey(first.id, second.id));
        }
    }
    check_kept(current, next, if now.len() == 2 { 1 } else { bft_quorum(now.len()) })?;
    let (consenters, needed) = (then.len(), next.block_policy().policy().fewest_signers());
    if needed.is_none_or(|needed| needed > consenters) {
        return Err(MoveError::TooFewSigners { consenters, needed });
    }
    Ok(group_marks::check(current, next)?)
}

/// Checks that a quorum of the present consenters stays, which for two consenters means both. The replicated rules
/// below level 5 demand that. So does a disaster recovery, in which the second consenter might go on ordering.
pub fn check_quorum_stays(current: &ChannelConfig, next: &ChannelConfig) -> Result<(), MoveError> {
    check_kept(current, next, bft_quorum(current.consenters().len()))
}

fn check_kept(current: &ChannelConfig, next: &ChannelConfig, needed: usize) -> Result<(), MoveError> {
    let now = current.consenters();
    let lost: Vec<u32> = now.iter().filter(|member| !is_kept(member, current, next)).map(|member| member.id).collect();
    let kept = now.len() - lost.len();
    if kept < needed { Err(MoveError::TooFewKept { kept, needed, lost }) } else { Ok(()) }
}

/// The ids in `next` of the consenters that `current` has too.
#[must_use]
pub fn kept(current: &ChannelConfig, next: &ChannelConfig) -> Vec<u32> {
    let before = |member: &&Consenter| current.consenters().iter().any(|old| is_same_node(old, member, current, next));
    next.consenters().iter().filter(before).map(|member| member.id).collect()
}

fn is_kept(member: &Consenter, current: &ChannelConfig, next: &ChannelConfig) -> bool {
    next.consenters().iter().any(|then| is_same_node(member, then, current, next))
}

/// True if consenter `now` of `current` and consenter `then` of `next` are the same node. On type BFT, id and key must
/// be equal. On type etcdraft ids are only positions, so only keys are compared. When the type changes, the keys of the
/// server TLS certificates are compared.
fn is_same_node(now: &Consenter, then: &Consenter, current: &ChannelConfig, next: &ChannelConfig) -> bool {
    match (is_bft(current), is_bft(next)) {
        (true, true) => now.id == then.id && now.pinned_key() == then.pinned_key(),
        (false, false) => now.pinned_key() == then.pinned_key(),
        _ => now.server_tls_cert.spki_der() == then.server_tls_cert.spki_der(),
    }
}

fn is_bft(config: &ChannelConfig) -> bool {
    matches!(config.consensus(), ConsensusType::Bft { .. }) && config.has_bft_capability()
}

/// The advice for an update that keeps too few consenters. A lone consenter cannot leave, and a new key counts as
/// leaving.
fn workaround(consenters: usize) -> &'static str {
    if consenters > 1 {
        return "do it in steps";
    }
    "add a consenter first; a certificate that is renewed for the same key needs none of this"
}

fn needed_text(needed: Option<usize>) -> String {
    needed.map_or_else(|| "nobody can satisfy it".to_owned(), |needed| needed.to_string())
}

fn describe(lost: &[u32]) -> String {
    let ids: Vec<String> = lost.iter().map(u32::to_string).collect();
    format!("without the present {}", ids.join(", "))
}
