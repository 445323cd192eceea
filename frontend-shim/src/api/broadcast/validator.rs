//! Validates a batch of envelopes without waiting for the signatures of its config updates.

use bytes::Bytes;
use fabric_channel::config_transaction::EnvelopeSigner;
use fabric_proto::common::HeaderType;
use futures::future::BoxFuture;
use replica_host::stages::Stage;

use crate::admission::authentication::Timing;
use crate::admission::pool::ValidationPool;
use crate::admission::{Judged, Rules, Signer, judge_all};
use crate::channels::Channels;

/// What the threads of a pool validate envelopes with.
#[derive(Clone)]
pub(super) struct Validator {
    pub(super) channels: Channels,
    pub(super) timing: Timing,
    /// Signs the results of config updates, in this pool. A token may take seconds for that.
    pub(super) signer: Option<(Signer, ValidationPool)>,
}

/// The result for one envelope of a batch.
pub(super) enum Validation {
    Done(Judged),
    /// It is a config update. Gives `None` if its validation panicked.
    Deferred(BoxFuture<'static, Option<Judged>>),
}

impl Validator {
    /// Keeps the order of the envelopes.
    pub(super) fn validate(&self, envelopes: Vec<Bytes>) -> Vec<Validation> {
        // Without a signer, a config update is refused as soon as its type is known.
        let results = self.validate_with(envelopes.clone(), None);
        let finish = |(result, bytes): (Judged, Bytes)| match &self.signer {
            Some((signer, pool)) if result.header_type == Some(HeaderType::ConfigUpdate.into()) => {
                self.defer(bytes, signer.clone(), pool)
            }
            _ => Validation::Done(result),
        };
        results.into_iter().zip(envelopes).map(finish).collect()
    }

    /// If the pool is full, this thread does the work, which slows the senders down.
    fn defer(&self, update: Bytes, signer: Signer, pool: &ValidationPool) -> Validation {
        let (room, validator) = (pool.try_acquire(update.len()), self.clone());
        let job = move || validator.validate_with(vec![update], Some(&*signer)).swap_remove(0);
        match room {
            Some(room) => Validation::Deferred(pool.run(room, job)),
            None => Validation::Done(job()),
        }
    }

    fn validate_with(&self, envelopes: Vec<Bytes>, signer: Option<&dyn EnvelopeSigner>) -> Vec<Judged> {
        Stage::Admission.within(|| judge_all(&self.channels, envelopes, Rules { signer, moment: self.timing.moment() }))
    }
}
