//! The old names of renamed public items.

use bytes::Bytes;
use mod_smart::Client;

use crate::level::Members;
use crate::opening_votes::OpeningVotes;
use crate::{Configurations, Objection, OpeningVote, Ordering, Rules, Verification};

/// The old path of [`crate::request_batch`].
#[deprecated(since = "0.2.0", note = "use `request_batch`")]
pub mod bundle {
    /// The old name of [`crate::RequestBatchBuilder`].
    #[deprecated(since = "0.2.0", note = "use `RequestBatchBuilder`")]
    pub type BundleBuilder = crate::RequestBatchBuilder;
}

/// The old path of [`crate::opening_votes`].
#[deprecated(since = "0.2.0", note = "use `opening_votes`")]
pub mod asks {
    pub use crate::opening_votes::{GenesisDigest, genesis_digest};

    /// The old name of [`crate::OpeningVote`].
    #[deprecated(since = "0.2.0", note = "use `OpeningVote`")]
    pub type OpeningAsk = crate::OpeningVote;

    /// The old name of [`crate::opening_votes::OpeningVotes`].
    #[deprecated(since = "0.2.0", note = "use `opening_votes::OpeningVotes`")]
    pub type OpeningAsks = crate::opening_votes::OpeningVotes;
}

/// The old name of [`crate::OPENING_VOTES_PER_REPLICA_MAX`].
#[deprecated(since = "0.2.0", note = "use `OPENING_VOTES_PER_REPLICA_MAX`")]
pub const ASKS_PER_REPLICA_MAX: usize = crate::OPENING_VOTES_PER_REPLICA_MAX;

impl OpeningVotes {
    /// The old name of [`OpeningVotes::on_vote`].
    #[deprecated(since = "0.2.0", note = "use `on_vote`")]
    pub fn on_ask(&mut self, ask: OpeningVote) -> Option<mod_smart::Voters> {
        self.on_vote(ask)
    }
}

impl Ordering {
    /// The old name of [`Ordering::opening_votes`].
    #[deprecated(since = "0.2.0", note = "use `opening_votes`")]
    pub fn asks(&self) -> impl Iterator<Item = OpeningVote> {
        self.opening_votes()
    }
}

/// The old name of [`crate::validate`].
#[deprecated(since = "0.2.0", note = "use `validate`")]
pub fn judge(
    body: &Bytes,
    origin: Client,
    configurations: &Configurations,
    verification: Verification,
) -> Result<(), Objection> {
    crate::validate(body, origin, configurations, verification)
}

impl Rules {
    /// The old name of [`Self::validate`].
    #[deprecated(since = "0.2.0", note = "use `validate`")]
    pub fn judge(
        &self,
        body: &Bytes,
        origin: Client,
        members: Option<&Members>,
        verification: Verification,
    ) -> Result<(), Objection> {
        self.validate(body, origin, members, verification)
    }
}
