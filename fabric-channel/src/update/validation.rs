//! The validation that a peer applies to a CONFIG transaction before it parses the new configuration.

use fabric_proto::{Envelope, EnvelopeError, canonical};
use thiserror::Error;

use super::error::UpdateError;
use super::evaluation::propose;
use crate::config::bundle::Bundle;
use crate::config::content::ConfigContent;

/// Why peers refuse a CONFIG transaction; they stop at it.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ValidationError {
    /// The transaction holds no configuration.
    #[error("there is no configuration in the transaction")]
    NoConfig,
    /// The configuration does not have the next sequence number.
    #[error("the channel is at config sequence {current}, so {found} cannot be next")]
    Sequence {
        /// Sequence of the present configuration.
        current: u64,
        /// Sequence in the transaction.
        found: u64,
    },
    /// The transaction has no `last_update`.
    #[error("the transaction does not say which update led to its configuration")]
    NoLastUpdate,
    /// `last_update` does not decode as an envelope.
    #[error("the update that led to the configuration: {0}")]
    Envelope(#[from] EnvelopeError),
    /// The update is refused.
    #[error(transparent)]
    Update(#[from] UpdateError),
    /// The update leads to another configuration than the one in the transaction.
    #[error("the update that it names leads to another configuration")]
    ResultMismatch,
}

/// Validates the content of a CONFIG transaction as a peer with the configuration `current` does.
pub fn validate(current: &Bundle, content: &ConfigContent) -> Result<(), ValidationError> {
    let config = content.config.as_ref().ok_or(ValidationError::NoConfig)?;
    let sequence = current.sequence();
    if config.sequence != sequence.wrapping_add(1) {
        return Err(ValidationError::Sequence { current: sequence, found: config.sequence });
    }
    let update = content.last_update.as_ref().ok_or(ValidationError::NoLastUpdate)?;
    let envelope = Envelope::decode(canonical::encode(&update.payload, &update.signature))?;
    let expected = propose(current, &envelope)?;
    if expected.config().root != config.root {
        return Err(ValidationError::ResultMismatch);
    }
    Ok(())
}
