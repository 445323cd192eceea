//! The check of the `Readers` policy that every reader of blocks passes, whether it is a Deliver client or a frontend
//! that gets blocks from a node.

use fabric_channel::filters::{self, ReaderReject};
use fabric_channel::{ChannelConfig, SignedData};

use crate::admission::authentication::Moment;
use crate::admission::idemix;

/// Shows that a reader satisfies `Readers` under one configuration. The holder needs a new permit for each later
/// configuration, and calls [`Self::check_expiry`] before each block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPermit {
    /// When the reader's certificate expires, in seconds since 1970.
    expires_at: Option<i64>,
}

/// Why a reader gets no blocks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadDenied {
    /// The signature is wrong, or the identity is unknown, revoked or outside the policy.
    #[error(transparent)]
    Policy(#[from] ReaderReject),
    /// The reader's certificate has expired.
    #[error("the creator's certificate has expired")]
    Expired,
}

impl ReadPermit {
    /// Verifies the signature of a request, and evaluates the policy for its signer.
    pub fn issue(config: &ChannelConfig, request: SignedData<'_>) -> Result<Self, ReadDenied> {
        let verdict = filters::check_reader(config, request);
        if let Err(ReaderReject::NotAReader(unsatisfied)) = &verdict {
            idemix::warn_of(unsatisfied);
        }
        verdict?;
        Ok(Self { expires_at: filters::expires_at(config, request.identity) })
    }

    /// Checks that the reader's certificate is still valid.
    pub fn check_expiry(self, now: Moment) -> Result<(), ReadDenied> {
        if self.expires_at.is_some_and(|end| now.is_after(end)) { Err(ReadDenied::Expired) } else { Ok(()) }
    }
}
