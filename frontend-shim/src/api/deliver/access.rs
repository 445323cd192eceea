//! Checks before each block that a request's creator may read it (fabric-channel/CONTRACT.md#deliver).

use fabric_channel::SignedData;
use fabric_proto::Envelope;

use super::reject::RequestReject;
use crate::admission::authentication::Timing;
use crate::admission::pool::ValidationPool;
use crate::api::read_permit::ReadPermit;
use crate::channels::Channel;

/// The read permission of one Deliver request. The Readers policy is evaluated again only when the channel has another
/// configuration. The creator's certificate may expire at any time.
pub(super) struct Access {
    request: Envelope,
    pool: ValidationPool,
    timing: Timing,
    granted: Option<Grant>,
}

#[derive(Clone, Copy, Debug)]
struct Grant {
    /// The config sequence under which the reader has passed the Readers policy.
    sequence: u64,
    permit: ReadPermit,
}

impl Access {
    pub fn new(request: Envelope, pool: ValidationPool, timing: Timing) -> Self {
        Self { request, pool, timing, granted: None }
    }

    pub const fn request(&self) -> &Envelope {
        &self.request
    }

    /// Checks that the creator may still read. Checks expiry each time, and the Readers policy only after the
    /// configuration has changed.
    pub async fn check(&mut self, channel: &Channel) -> Result<(), RequestReject> {
        let config = channel.config();
        let sequence = config.sequence();
        let granted = match self.granted {
            Some(granted) if sequence <= granted.sequence => granted,
            _ => {
                let request = self.request.clone();
                let quota = self.pool.acquire(request.bytes().len()).await.ok_or(RequestReject::Panicked)?;
                let evaluating = self.pool.run(quota, move || {
                    // If the request's signature header does not parse, evaluate the Readers policy for an empty
                    // creator.
                    let identity = request.signature_header().map_or(&[][..], |header| &header.creator);
                    ReadPermit::issue(
                        &config,
                        SignedData { data: request.payload(), identity, signature: request.signature() },
                    )
                });
                let permit = evaluating.await.ok_or(RequestReject::Panicked)??;
                *self.granted.insert(Grant { sequence, permit })
            }
        };
        Ok(granted.permit.check_expiry(self.timing.moment())?)
    }
}
