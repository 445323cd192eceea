//! Validates a batch of envelopes without waiting for the signatures of its config updates.

use std::sync::Arc;

use bytes::Bytes;
use fabric_channel::config_transaction::EnvelopeSigner;
use fabric_proto::Envelope;
use fabric_proto::common::HeaderType;
use futures::future::BoxFuture;
use replica_host::stages::Stage;

use crate::admission::authentication::Timing;
use crate::admission::pool::ValidationPool;
use crate::admission::{Admissible, Admitted, Judged, Refusal, Rules, Signer, judge_all};
use crate::api::refusals::{RefusalLog, Refused};
use crate::audit::{Entry, Scrutiny, Text, Update, Way};
use crate::channels::Channels;
use crate::traces::{Subject, SubjectSlot};

/// What the threads of a pool validate envelopes with.
#[derive(Clone)]
pub(super) struct Validator {
    pub(super) channels: Channels,
    pub(super) is_audited: bool,
    pub(super) timing: Timing,
    /// Signs the results of config updates, in this pool. A token may take seconds for that.
    pub(super) signer: Option<(Signer, ValidationPool)>,
    pub(super) refusals: Arc<RefusalLog>,
}

/// An envelope that is to be validated.
#[derive(Clone)]
pub(super) struct Job {
    pub(super) bytes: Bytes,
    /// If it is traced.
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
    Done(Audited),
    /// It is a config update. Gives `None` if its validation panicked.
    Deferred(BoxFuture<'static, Option<Audited>>),
}

/// A result, with its entry if it is of a config update and the process has an audit log.
pub(super) type Audited = (Judged, Option<Box<Entry>>);

impl Validator {
    /// Keeps the order of the envelopes.
    pub(super) fn validate(&self, jobs: Vec<Job>) -> Vec<Validation> {
        // Without a signer, a config update is refused as soon as its type is known.
        let results = self.validate_with(jobs.iter().map(Job::begin).collect(), None);
        let finish = |(result, job): (Judged, Job)| match &self.signer {
            _ if result.header_type != Some(HeaderType::ConfigUpdate.into()) => {
                Validation::Done((self.logged(result, &job), None))
            }
            Some((signer, pool)) => self.defer(job, signer.clone(), pool),
            None => Validation::Done(self.audited(self.logged(result, &job), job.bytes)),
        };
        results.into_iter().zip(jobs).map(finish).collect()
    }

    fn logged(&self, result: Judged, job: &Job) -> Judged {
        if let Err(refusal) = &result.verdict {
            self.refusals.note(&self.channels, refused(&job.client, refusal, job.bytes.clone()));
        }
        result
    }

    /// If the pool is full, this thread does the work, which slows the senders down.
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

    fn audited(&self, result: Judged, update: Bytes) -> Audited {
        let Some(envelope) = self.is_audited.then(|| Envelope::decode(update).ok()).flatten() else {
            return (result, None);
        };
        let mut entry = Entry::new(Way::Broadcast, "update");
        entry.channel = Some(Text::name(envelope.channel_id()));
        let mut scrutiny = Scrutiny::Brief;
        if let Ok(Admitted { what: Admissible::Update(wrapped), .. }) = &result.verdict {
            entry.changes = Some(Text::prose(&wrapped.changes));
            scrutiny = Scrutiny::Full;
        }
        let config = result.channel.as_ref().map(|channel| channel.config());
        entry.update = Some(Update::examine(config.as_deref(), &envelope, scrutiny));
        (result, Some(Box::new(entry)))
    }

    fn validate_with(&self, envelopes: Vec<Bytes>, signer: Option<&dyn EnvelopeSigner>) -> Vec<Judged> {
        Stage::Admission.within(|| judge_all(&self.channels, envelopes, Rules { signer, moment: self.timing.moment() }))
    }
}

pub(super) fn refused<'a>(client: &'a str, refusal: &'a Refusal, request: Bytes) -> Refused<'a> {
    Refused { what: "an envelope", client, status: refusal.status, why: &refusal.info, request }
}
