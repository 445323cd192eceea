//! Turns a valid configuration update into the CONFIG envelope that is ordered in its place
//! (fabric-channel/CONTRACT.md#config-transactions).
//!
//! ```text
//! initial checks      the filters, on the envelope as it came
//! the update          authorised, its result valid, one that orderers can go on with, enough of the present ones among
//! them wrapping            the result, signed with this process's identity
//! final checks        the filters, on the CONFIG envelope: our identity may write, and it is not too large
//! its effect          blocks can be certified after it, and the channel can be changed again
//! ```
//!
//! The error texts begin like Fabric's, and then name the element and the required signers. Fabric makes its
//! maintenance checks after the final ones, which only changes which of two reasons an administrator sees first.

use std::sync::Arc;

use blockcutter::limits::CONFIG_BLOCK_BYTES_MAX;
use blockcutter::update_rule::Signers;
use bytes::Bytes;
use channel_life::guard::{self, Authors, Known};
use fabric_channel::config_transaction::{EnvelopeSigner, wrap};
use fabric_channel::filters::FilterReject;
use fabric_channel::{ChannelConfig, ConfigChange, ExpiryCheck, allowlist, bounds, consenter_set, filters};
use fabric_proto::Envelope;
use fabric_proto::common::Status;
use mod_smart::settings::GroupSettings;
use replica_host::log::pace::LogPace;

use crate::admission::authentication::Moment;
use crate::admission::order::Order;
use crate::admission::refusal::Refusal;
use crate::admission::update_refusal::reject_change;
use crate::channels::{Channel, ChannelLevel};

/// A configuration update that has passed validation, with the CONFIG envelope that is ordered in its place.
#[derive(Clone, Debug)]
pub struct WrappedUpdate {
    /// The config sequence that the update applies to.
    pub sequence: u64,
    /// The CONFIG envelope that holds the resulting configuration, in canonical encoding.
    pub config: Bytes,
    /// The CONFIG_UPDATE envelope as its submitter sent it.
    pub update: Envelope,
    /// The submitter's identity, for the log.
    pub submitter: String,
    /// The elements that the update changes, for the log.
    pub changes: String,
    /// The next configuration, if its consenters must be dialled before the update is submitted. That is the case if it
    /// changes a consenter, an address or a TLS key.
    pub config_to_probe: Option<Arc<ChannelConfig>>,
}

impl WrappedUpdate {
    /// The CONFIG envelope as an [`Order`] to submit to the cluster.
    #[must_use]
    pub fn order(&self) -> Order {
        Order::Config { sequence: self.sequence, envelope: self.config.clone() }
    }
}

/// Validates an update under this configuration, and signs the resulting CONFIG envelope. Assumes level 1 of the
/// ordering rules and the default shared settings.
///
/// # Errors
/// The answer for the client.
pub fn wrap_update(
    config: &ChannelConfig,
    update: &Envelope,
    signer: &dyn EnvelopeSigner,
    moment: Moment,
) -> Result<WrappedUpdate, Refusal> {
    let known = Known { signers: &Signers::default(), settings: &GroupSettings::default() };
    wrap_update_with(&ChannelLevel::default(), known, &LogPace::default(), config, update, signer, moment)
}

/// Validates and wraps an update like [`wrap_update`], but with what is known of this channel: its level of the
/// ordering rules, its shared settings, and the identities with which its consenters sign blocks.
pub(crate) fn wrap_update_at(
    channel: &Channel,
    config: &ChannelConfig,
    update: &Envelope,
    signer: &dyn EnvelopeSigner,
    moment: Moment,
) -> Result<WrappedUpdate, Refusal> {
    let settings = channel.settings().map(|noted| noted.settings.clone()).unwrap_or_default();
    let known = Known { signers: &channel.signers(), settings: &settings };
    wrap_update_with(channel.level(), known, &channel.update_pace, config, update, signer, moment)
}

fn wrap_update_with(
    level: &ChannelLevel,
    known: Known<'_>,
    pace: &LogPace,
    config: &ChannelConfig,
    update: &Envelope,
    signer: &dyn EnvelopeSigner,
    moment: Moment,
) -> Result<WrappedUpdate, Refusal> {
    let now = moment.unix_s();
    filters::check(config, update, moment.expiry_unix_s())
        .map_err(|reject| Refusal::filtered(INITIAL_CHECKS, &reject))?;
    // The config block would hold the whole update, so the block's size limit applies.
    if update.size() > CONFIG_BLOCK_BYTES_MAX {
        let size = update.size();
        let info = format!("{INITIAL_CHECKS}it has {size} bytes, more than {CONFIG_BLOCK_BYTES_MAX}: split it");
        return Err(Refusal::new(Status::BadRequest, info));
    }
    bounds::check_update(config.bundle(), update.data()).map_err(|excess| too_costly(INITIAL_CHECKS, excess))?;
    let change = ConfigChange::evaluate_effective(config.bundle(), update, ExpiryCheck::At { now_unix_s: now })
        .map_err(|error| reject_change(config, &error))?;
    let applying = |why: String| {
        let info = format!("error applying config update to existing channel '{}': {why}", config.channel_id());
        Refusal::new(Status::BadRequest, info)
    };
    let change = change.map_err(|error| applying(error.to_string()))?;
    let next = change.check_orderable().map_err(|error| applying(error.to_string()))?;
    consenter_set::check(config, &next).map_err(|error| applying(error.to_string()))?;
    level.admit_update(config, &next).map_err(Refusal::unavailable)?;
    let wrapped = wrap(&change, signer, nonce().map_err(Refusal::unavailable)?, now)
        .map_err(|error| Refusal::unavailable(error.to_string()))?;
    check_wrapped(config, &wrapped, moment)?;
    let warnings = guard::check_update(config, &next, known).map_err(|refusal| match refusal {
        guard::Refusal::Stops(why) => applying(why),
        guard::Refusal::Undecided(why) => Refusal { status: Status::ServiceUnavailable, ..applying(why) },
    })?;
    let (proposed, orderer) = (change.proposed(), signer.creator());
    let authors =
        Authors { signers: &proposed.signers(), changed: proposed.changed(), orderer: Some(&orderer), now_unix_s: now };
    let warnings: Vec<_> = warnings.into_iter().chain(guard::of_authors(config, &next, authors)).collect();
    // A client can repeat an update until it is in force. Rate-limit the logged warnings by their content, so that the
    // repeats do not suppress the warnings about another update.
    if !warnings.is_empty()
        && let Some(held_back) = pace.due_about((config.sequence(), &warnings))
    {
        let (channel, changes) = (config.channel_id(), changes(&change));
        for warning in warnings {
            tracing::warn!(held_back, "channel {channel}: after the update to {changes}: {warning}");
        }
    }
    let needs_dialling = !consenter_set::is_same(config, &next) || guard::reach::needs_probes(config, &next);
    Ok(WrappedUpdate {
        sequence: config.sequence(),
        config: wrapped,
        update: update.clone(),
        submitter: submitter(config, update),
        changes: changes(&change),
        config_to_probe: needs_dialling.then(|| Arc::new(next)),
    })
}

/// Runs the filters on the CONFIG envelope that this orderer has signed. Fabric's orderer calls these the final checks.
fn check_wrapped(config: &ChannelConfig, wrapped: &Bytes, moment: Moment) -> Result<(), Refusal> {
    let envelope = Envelope::decode(wrapped.clone())
        .map_err(|error| Refusal::new(Status::InternalServerError, format!("{FINAL_CHECKS}{error}")))?;
    filters::check(config, &envelope, moment.expiry_unix_s()).map_err(|reject| {
        if !matches!(reject, FilterReject::NotAWriter(_) | FilterReject::Expired) {
            return Refusal::filtered(FINAL_CHECKS, &reject);
        }
        // The submitter has passed the Writers and expiry filters, so this orderer's own identity is at fault. Another
        // orderer may take the update.
        let channel = config.channel_id();
        let why = if reject.is_forbidden() { "may not write" } else { "has expired" };
        replica_host::paced!(error!(
            "channel {channel}: the identity of this orderer {why}, so no update can be taken \
             (docs/consenters.md#when-certificates-have-expired)"
        ));
        Refusal::unavailable(format!("{FINAL_CHECKS}the identity of this orderer {why}, try another one: {reject}"))
    })?;
    // If this orderer's certificate is not of a form that `allowlist` permits, the consenters would refuse the request
    // without an answer. So send the client to another orderer.
    allowlist::check_config_creator(config, &envelope)
        .map_err(|why| Refusal::unavailable(format!("{FINAL_CHECKS}try another orderer: {why}")))?;
    if wrapped.len() > CONFIG_BLOCK_BYTES_MAX {
        let info = format!(
            "{FINAL_CHECKS}the configuration would have {} bytes, more than {CONFIG_BLOCK_BYTES_MAX}",
            wrapped.len()
        );
        return Err(Refusal::new(Status::BadRequest, info));
    }
    bounds::check_transaction(config.bundle(), &envelope).map_err(|excess| too_costly(FINAL_CHECKS, excess))
}

fn too_costly(stage: &str, excess: bounds::Excess) -> Refusal {
    Refusal::new(Status::BadRequest, format!("{stage}{excess}"))
}

fn submitter(config: &ChannelConfig, update: &Envelope) -> String {
    let creator = update.signature_header().ok().map(|header| &header.creator[..]).unwrap_or_default();
    config.msps().deserialise(creator).map_or_else(|_| "somebody unknown".to_owned(), |identity| identity.to_string())
}

fn changes(change: &ConfigChange) -> String {
    let changed = change.proposed().changed();
    let mut texts: Vec<String> = changed.iter().take(CHANGES_SHOWN_MAX).map(ToString::to_string).collect();
    if changed.len() > CHANGES_SHOWN_MAX {
        texts.push(format!("{} more", changed.len() - CHANGES_SHOWN_MAX));
    }
    texts.join(", ")
}

fn nonce() -> Result<[u8; 24], String> {
    let mut nonce = [0; 24];
    aws_lc_rs::rand::fill(&mut nonce).map_err(|_| "the system has no randomness".to_owned())?;
    Ok(nonce)
}

const INITIAL_CHECKS: &str = "config update for existing channel did not pass initial checks: ";
const FINAL_CHECKS: &str = "config update for existing channel did not pass final checks: ";
const CHANGES_SHOWN_MAX: usize = 8;
