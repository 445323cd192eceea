//! The refusal of a configuration or an update, which is final or may pass later.

use blockcutter::update_rule::Stops;
use thiserror::Error;

/// Why a configuration or an update is refused. The text names the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The channel would stop under the new configuration, so the refusal is final.
    #[error("{0}")]
    Stops(String),
    /// The result depends on block signers that are not known yet, or on nodes that have not answered. The same request
    /// may pass later.
    #[error("{0}")]
    Undecided(String),
}

impl From<Stops> for Refusal {
    fn from(Stops(why): Stops) -> Self {
        Self::Stops(why)
    }
}

impl Refusal {
    /// Makes the refusal for a failed check. It is [`Self::Undecided`] if `passes_at_best`: the check would pass if
    /// every silent node gave a good answer.
    pub(crate) fn new(why: String, passes_at_best: bool) -> Self {
        if passes_at_best { Self::Undecided(why) } else { Self::Stops(why) }
    }
}
