//! Checks before each block that a request's creator may read it (fabric-channel/CONTRACT.md#deliver).

use fabric_channel::filters::{self, ReaderReject};
use fabric_proto::Envelope;

use super::reject::RequestReject;
use crate::admission::authentication::Timing;
use crate::admission::idemix;
use crate::admission::pool::ValidationPool;
use crate::channels::Channel;

/// The right of one request to be served. The policy's verdict holds until the channel has another configuration; the
/// creator's certificate may expire at any time.
pub(super) struct Access {
    request: Envelope,
    pool: ValidationPool,
    timing: Timing,
    granted: Option<Grant>,
}

#[derive(Clone, Copy, Debug)]
struct Grant {
    /// The config sequence in force then.
    sequence: u64,
    /// When the creator's certificate ends, in seconds since 1970.
    expires_at: Option<i64>,
}

impl Access {
    pub fn new(request: Envelope, pool: ValidationPool, timing: Timing) -> Self {
        Self { request, pool, timing, granted: None }
    }

    pub const fn request(&self) -> &Envelope {
        &self.request
    }

    /// Looks at the clock, and evaluates the policy if the configuration is another one than the last time.
    pub async fn check(&mut self, channel: &Channel) -> Result<(), RequestReject> {
        let config = channel.config();
        let sequence = config.sequence();
        let granted = match self.granted {
            Some(granted) if sequence <= granted.sequence => granted,
            _ => {
                let request = self.request.clone();
                let permit = self.pool.acquire(request.bytes().len()).await.ok_or(RequestReject::Panicked)?;
                let evaluating = self.pool.run(permit, move || {
                    let creator = request.signature_header().map_or(&[][..], |header| &header.creator);
                    filters::check_reader(&config, &request).map(|()| filters::expires_at(&config, creator))
                });
                let verdict = evaluating.await.ok_or(RequestReject::Panicked)?;
                if let Err(ReaderReject::NotAReader(unsatisfied)) = &verdict {
                    idemix::warn_of(unsatisfied);
                }
                let expires_at = verdict?;
                *self.granted.insert(Grant { sequence, expires_at })
            }
        };
        if granted.expires_at.is_some_and(|end| self.timing.moment().is_after(end)) {
            return Err(RequestReject::Expired);
        }
        Ok(())
    }
}
