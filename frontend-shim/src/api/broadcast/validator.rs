//! Validates a batch of Broadcast envelopes. Config updates go to separate threads, so that signing their results does
//! not delay the batch.

use std::sync::Arc;

use bytes::Bytes;
use fabric_channel::config_transaction::EnvelopeSigner;
use fabric_proto::Envelope;
use fabric_proto::common::HeaderType;
use frontend_client::dispatch::EnvelopeDigest;
use futures::future::BoxFuture;
use replica_host::stages::Stage;

use crate::admission::authentication::Timing;
use crate::admission::pool::ValidationPool;
use crate::admission::{Admissible, Refusal, Rules, Signer, ValidationResult, copies, validate_envelopes};
use crate::api::refusals::{RefusalLog, Refused};
use crate::audit::{Entry, EventSource, SignatureScope, Text, Update};
use crate::channels::Channels;
use crate::traces::{Subject, SubjectSlot};

/// The state that the validation threads need to validate envelopes.
#[derive(Clone)]
pub(super) struct Validator {
    pub(super) channels: Channels,
    pub(super) is_audited: bool,
    pub(super) timing: Timing,
    /// The identity that signs the results of config updates, and the pool in which it signs. An HSM may take seconds.
    pub(super) signer: Option<(Signer, ValidationPool)>,
    pub(super) refusals: Arc<RefusalLog>,
}

/// An envelope that is to be validated.
#[derive(Clone)]
pub(super) struct Job {
    pub(super) bytes: Bytes,
    /// Where to put the envelope's channel, transaction id and type for its OpenTelemetry trace. `None` if it is not
    /// traced.
    pub(super) subject: Option<SubjectSlot>,
    pub(super) client: Arc<str>,
}

impl Job {
    fn begin(&self) -> Bytes {
        if let Some(slot) = &self.subject
            && let Some(subject) = Subject::of(self.bytes.clone())
        {
            slot.get_or_init(|| subject);
        }
        self.bytes.clone()
    }
}

/// The result for one envelope of a batch.
pub(super) enum Validation {
    Done(Verdict),
    /// A config update, which is validated in the separate thread pool for updates. The future gives `None` if the
    /// validation panicked.
    Deferred(BoxFuture<'static, Option<Verdict>>),
}

/// The result of validating an envelope, with its audit entry and its digest.
pub(super) struct Verdict {
    pub(super) validation: ValidationResult,
    /// The audit entry, if the envelope is a config update and the process has an audit log.
    pub(super) entry: Option<Box<Entry>>,
    /// The digest of an ordinary envelope that was admitted, or found in the cache of validated envelopes. Always
    /// `None` in a standalone frontend.
    pub(super) digest: Option<EnvelopeDigest>,
}

impl Verdict {
    /// The result for an envelope that was found in the cache of validated envelopes.
    pub(super) fn cached(validation: ValidationResult, digest: EnvelopeDigest) -> Self {
        Self { validation, entry: None, digest: Some(digest) }
    }
}

impl From<ValidationResult> for Verdict {
    fn from(validation: ValidationResult) -> Self {
        Self { validation, entry: None, digest: None }
    }
}

impl Validator {
    /// Validates a batch of envelopes. The results are in the order of `jobs`.
    pub(super) fn validate(&self, jobs: Vec<Job>) -> Vec<Validation> {
        let _entered = Stage::Admission.enter();
        let copies = Vec::from_iter(jobs.iter().map(|job| copies::admit(&self.channels, &job.begin(), &self.timing)));
        let new = jobs.iter().zip(&copies).filter(|(_, copy)| copy.is_none()).map(|(job, _)| job.bytes.clone());
        // Pass no signer, so that no config update is signed on this thread. An update is then refused as soon as its
        // type is known, and `finish` validates it again in the thread pool for updates.
        let mut results = self.validate_with(new.collect(), None).into_iter();
        let finish = |(job, copy): (Job, Option<(ValidationResult, EnvelopeDigest)>)| match copy {
            Some((validation, digest)) => {
                Some(Validation::Done(Verdict::cached(self.logged(validation, &job), digest)))
            }
            None => results.next().map(|result| self.finish(result, job)),
        };
        jobs.into_iter().zip(copies).filter_map(finish).collect()
    }

    fn finish(&self, result: ValidationResult, job: Job) -> Validation {
        match &self.signer {
            _ if result.header_type != Some(HeaderType::ConfigUpdate.into()) => {
                let digest = copies::remember(&result);
                Validation::Done(Verdict { validation: self.logged(result, &job), entry: None, digest })
            }
            Some((signer, pool)) => self.defer(job, signer.clone(), pool),
            None => Validation::Done(self.audited(self.logged(result, &job), job.bytes)),
        }
    }

    fn logged(&self, result: ValidationResult, job: &Job) -> ValidationResult {
        if let Err(refusal) = &result.verdict {
            self.refusals.note(&self.channels, refused(&job.client, refusal, job.bytes.clone()));
        }
        result
    }

    /// Validates a config update in the thread pool for updates. If that pool is full, this thread does the work, which
    /// slows the senders down.
    fn defer(&self, update: Job, signer: Signer, pool: &ValidationPool) -> Validation {
        let (permit, validator) = (pool.try_acquire(update.bytes.len()), self.clone());
        let job = move || {
            let result = validator.validate_with(vec![update.bytes.clone()], Some(&*signer)).swap_remove(0);
            validator.audited(validator.logged(result, &update), update.bytes)
        };
        match permit {
            Some(permit) => Validation::Deferred(pool.run(permit, job)),
            None => Validation::Done(job()),
        }
    }

    fn audited(&self, result: ValidationResult, update: Bytes) -> Verdict {
        let Some(envelope) = self.is_audited.then(|| Envelope::decode(update).ok()).flatten() else {
            return result.into();
        };
        let mut entry = Entry::new(EventSource::Broadcast, "update");
        entry.channel = Some(Text::name(envelope.channel_id()));
        let mut scope = SignatureScope::Brief;
        match result.verdict.as_ref().map(|admitted| &admitted.what) {
            Ok(Admissible::Update(wrapped)) => {
                entry.changes = Some(Text::prose(&wrapped.changes));
                scope = SignatureScope::Full;
            }
            Ok(Admissible::UpdateInForce) => entry.changes = Some(Text::prose("nothing: it is in force already")),
            Ok(Admissible::Ordinary(_)) | Err(_) => {}
        }
        let config = result.channel.as_ref().map(|channel| channel.config());
        entry.update = Some(Update::examine(config.as_deref(), &envelope, scope));
        Verdict { validation: result, entry: Some(Box::new(entry)), digest: None }
    }

    fn validate_with(&self, envelopes: Vec<Bytes>, signer: Option<&dyn EnvelopeSigner>) -> Vec<ValidationResult> {
        Stage::Admission
            .within(|| validate_envelopes(&self.channels, envelopes, Rules { signer, moment: self.timing.moment() }))
    }
}

pub(super) fn refused<'a>(client: &'a str, refusal: &'a Refusal, request: Bytes) -> Refused<'a> {
    Refused { what: "an envelope", client, status: refusal.status, why: &refusal.info, request }
}
