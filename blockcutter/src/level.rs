//! Levels: versions of the rules by which a group computes its state.
//!
//! Members of different releases must compute the same state, so a new rule takes effect only with an ordered command
//! that raises the level. That command carries a signed consent of every member. Any replica can verify it, so all
//! correct members reach the same result. A faulty member cannot build one before every member has run a release that
//! supports the level. A consent cannot be withdrawn.
//!
//! | level | rules | snapshot format |
//! |---|---|---|
//! | 1 | those of the first release | 2 |
//! | 2 | a group forgets channels that have moved, and no count of past channels or opening votes refuses a new one | 3 |
//! | 3 | those of level 2, with a compact state | 4 |
//! | 4 | those of level 3, and an update may bring a channel its first group mark | 5 |
//! | 5 | those of level 4, and an update that fails [`crate::update_rule::check`] is skipped, as is a configuration that is too costly to read; a vote to open a channel counts unread, until it completes a quorum; all members together can close a chain; one of two consenters can leave; type BFT can come before capability V3_0; a busy channel remembers more envelopes; a leader far from the others proposes larger batches; a block has at most 99.5 MiB | 6 |
//!
//! From level 2 on, a group keeps about 100 bytes of a channel that has moved: its name, its first and last header hash
//! in this group, and its last config sequence. So the channel cannot open there again, late envelopes are passed on,
//! and a late member learns where the chain ends. A channel that was removed with `osnadmin` keeps its configuration
//! and tip, because a removal concerns one node and the group is not told. When a channel opens and more than 1,000 are
//! open, those beyond the 1,000 with the newest blocks lose their digests (2 MiB each), but only after 10,000 decisions
//! without a block. One member has at most 1,000 votes for channels that never opened. One more clears them, and the
//! member repeats those that it still wants.
//!
//! Releases without level 4 refuse every configuration with a group mark, which is an orderer capability that is part
//! of the group's id. So below level 4, members neither vote for the update that brings the first mark nor execute it.
//! A channel that has a mark needs no level for later ones, because no such release can be in its group.

pub(crate) mod cost;

use bytes::Bytes;
use fabric_channel::{ChannelConfig, PublicKey, consenter_set, group_marks};
use mod_smart::{GroupId, ReplicaId, View};

/// A version of the rules by which a group computes its replicated state. A group's level never decreases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(pub u16);

impl Level {
    /// The level of a new group.
    pub const FIRST: Self = Self(1);
    /// From this level on a group garbage-collects old channels.
    pub const FORGETTING: Self = Self(2);
    /// From this level on the state has a compact snapshot format, in which unchanged config blocks and envelope
    /// digests keep their chunks.
    pub const COMPACT: Self = Self(3);
    /// From this level on an update may bring a channel its first group mark: an orderer capability that is part of the
    /// group's id.
    pub const GROUP_MARKS: Self = Self(4);
    /// From this level on an update is skipped if its configuration shows that it would stop the channel, the name of a
    /// channel can be used again, and a channel's group marks can be given the portable form that stock Fabric accepts.
    pub const GUARDED: Self = Self(5);
    /// The highest level that this release can execute.
    pub const HIGHEST: Self = Self::GUARDED;

    /// Whether a group of this level orders the update that leads from `current` to `next`.
    #[must_use]
    pub fn allows(self, current: &ChannelConfig, next: &ChannelConfig) -> bool {
        Self::needed_by(current, next).is_none_or(|(needed, _)| self >= needed)
    }

    /// The rule level that this update needs, and the feature that needs it. `None` if any level will do. Of a
    /// channel's group marks (orderer capabilities that are part of the group's id), only the first needs a level:
    /// earlier releases refuse every mark, so none of them orders a channel that has one already.
    #[must_use]
    pub fn needed_by(current: &ChannelConfig, next: &ChannelConfig) -> Option<(Self, &'static str)> {
        if group_marks::is_first_portable(current, next) {
            Some((Self::GUARDED, "the first portable mark of a channel"))
        } else if consenter_set::check_quorum_stays(current, next).is_err() {
            Some((Self::GUARDED, "removing or replacing one of two consenters"))
        } else if next.awaits_bft_capability() && !current.awaits_bft_capability() {
            Some((Self::GUARDED, "type BFT before capability V3_0"))
        } else {
            group_marks::is_first(current, next).then_some((Self::GROUP_MARKS, "the first group mark of a channel"))
        }
    }

    /// The highest known level that `f + 1` members report or exceed, so that one of them is correct.
    pub fn vouched(view: &View, said: impl Fn(ReplicaId) -> Self) -> Self {
        let is_vouched = |level: &Self| view.is_any_correct(view.replicas().filter(|it| said(*it) >= *level).collect());
        (Self::FIRST.0..=Self::HIGHEST.0).map(Self).rfind(is_vouched).unwrap_or(Self::FIRST)
    }

    /// The bytes that a member signs to consent to this level. It signs them with its pinned key, by which the channel
    /// configuration identifies it.
    #[must_use]
    pub fn consent(self, group: GroupId, member: ReplicaId) -> Vec<u8> {
        [CONSENT_DOMAIN, &group.0, &member.0.to_be_bytes(), &self.0.to_be_bytes()].concat()
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

impl std::fmt::Display for Level {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// The members of a group, by the keys that the channel configurations name.
#[derive(Clone, Debug)]
pub struct Members {
    group: GroupId,
    pins: Vec<PublicKey>,
}

impl Members {
    /// `pins` are the keys by which the channel configurations identify the members, in the order of the view.
    #[must_use]
    pub const fn new(group: GroupId, pins: Vec<PublicKey>) -> Self {
        Self { group, pins }
    }

    /// Whether `signature` is the member's consent to the level.
    #[must_use]
    pub fn consents(&self, member: ReplicaId, level: Level, signature: &[u8]) -> bool {
        let pin = self.pins.get(member.index());
        pin.is_some_and(|pin| pin.verifies_statement(&level.consent(self.group, member), signature))
    }

    /// Whether these are the consents of all members, in the order of the view.
    #[must_use]
    pub fn all_consent(&self, level: Level, signatures: &[Bytes]) -> bool {
        let is_given = |(member, signature): (u16, &Bytes)| self.consents(ReplicaId(member), level, signature);
        signatures.len() == self.pins.len() && (0..).zip(signatures).all(is_given)
    }
}

/// The prefix of the bytes that a member signs to consent to a level. The same keys also sign protobuf messages, which
/// never begin with a zero byte, so neither signature can pass for the other.
const CONSENT_DOMAIN: &[u8] = b"\0consent to a level 1\0";
