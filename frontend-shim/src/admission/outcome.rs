//! The result of validating an envelope, and what is to be ordered if it is admitted.

use std::sync::Arc;

use crate::admission::config_update::WrappedUpdate;
use crate::admission::order::Order;
use crate::admission::refusal::Refusal;
use crate::channels::Channel;

/// The result of validating an envelope.
#[derive(Debug)]
pub struct ValidationResult {
    /// The channel that the envelope names, if this process has it.
    pub channel: Option<Arc<Channel>>,
    /// The envelope's header type; `None` if the envelope does not parse.
    pub header_type: Option<i32>,
    /// Whether the envelope may be ordered.
    pub verdict: Result<Admitted, Refusal>,
}

/// An envelope that may be ordered.
#[derive(Clone, Debug)]
pub struct Admitted {
    pub channel: Arc<Channel>,
    /// What to submit to the cluster.
    pub what: Admissible,
}

#[derive(Clone, Debug)]
pub enum Admissible {
    /// An ordinary envelope, in its canonical form: the received bytes, unless those were encoded differently.
    Ordinary(Order),
    /// A configuration update, with the CONFIG envelope that is ordered in its place.
    Update(Box<WrappedUpdate>),
    /// A copy of a configuration update that is already in force. The client gets SUCCESS, and nothing is ordered.
    UpdateInForce,
}

impl Admissible {
    pub(crate) const fn is_update(&self) -> bool {
        !matches!(self, Self::Ordinary(_))
    }
}
