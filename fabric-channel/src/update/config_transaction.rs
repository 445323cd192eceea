//! CONFIG envelopes, which a frontend builds from an update for every replica to verify before it votes.
//!
//! ```text
//! CONFIG_UPDATE -> ConfigChange::evaluate -> wrap    at the frontend: the result, signed with an identity of the
//!                                                    channel, since peers check the envelope's creator too
//! CONFIG -> verify -> the next ChannelConfig         at every replica: nothing is trusted, everything is recomputed
//! ```
//!
//! Only one encoding is ordered, so a faulty frontend or leader can vary nothing but nonce, time, creator and
//! signature. Verification is deterministic: two replicas with the same configuration reach the same verdict, whatever
//! their clocks say. See fabric-channel/CONTRACT.md#config-transactions and
//! fabric-channel/CONTRACT.md#validation-at-ordering.

use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::canonical::{self, CanonicalError};
use fabric_proto::common::{ChannelHeader, Header, HeaderType, Payload, SignatureHeader};
use fabric_proto::{ChannelId, Envelope};
use prost::Message as _;
use prost_types::Timestamp;
use thiserror::Error;

use crate::allowlist::{self, Unlisted};
use crate::config::channel_config::ChannelConfig;
use crate::config::content::ConfigContent;
use crate::config_tree::TreeError;
use crate::filters::{self, FilterReject};
use crate::update::config_change::{ConfigChange, OrderableError, RecomputeError};
use crate::update::consenter_set::{self, MoveError};

/// The frontend's signer of CONFIG envelopes: an MSP identity that is valid in the channel.
pub trait EnvelopeSigner {
    /// The identity as a marshalled `SerializedIdentity`.
    fn creator(&self) -> Bytes;

    /// Signs a marshalled payload as Fabric does: ECDSA over its SHA-256, DER, low S.
    ///
    /// # Errors
    /// [`SignError`], if the key cannot be used now.
    fn sign(&self, payload: &[u8]) -> Result<Bytes, SignError>;
}

/// Why signing failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("cannot sign: {0}")]
pub struct SignError(pub String);

/// Why a CONFIG envelope must not be ordered.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConfigTransactionReject {
    /// The envelope is not of type CONFIG.
    #[error("the envelope is of header type {0}, not CONFIG (1)")]
    Type(i32),
    /// The envelope names another channel.
    #[error("the envelope is for channel {named:?}, not for {channel}")]
    Channel {
        /// The channel in the envelope's header.
        named: String,
        /// The channel that the envelope was submitted to.
        channel: ChannelId,
    },
    /// The envelope is not in canonical form.
    #[error(transparent)]
    Canonical(#[from] CanonicalError),
    /// The headers hold something that peers refuse or that no orderer writes.
    #[error("the headers are not those of a CONFIG envelope: {0}")]
    Form(&'static str),
    /// An admission filter rejects the envelope.
    #[error(transparent)]
    Filter(#[from] FilterReject),
    /// The content does not parse.
    #[error("the content of the configuration transaction: {0}")]
    Content(#[from] TreeError),
    /// The envelope was made for another configuration than the one in force.
    #[error("the channel is at config sequence {current}, so {found} cannot be next")]
    Sequence {
        /// Sequence of the configuration in force.
        current: u64,
        /// Sequence in the transaction.
        found: u64,
    },
    /// The content is not the result of the update in it.
    #[error(transparent)]
    Recompute(#[from] RecomputeError),
    /// The resulting configuration cannot be ordered.
    #[error(transparent)]
    Orderable(#[from] OrderableError),
    /// The channel cannot move from its present consenters to the new ones.
    #[error(transparent)]
    Move(#[from] MoveError),
}

/// Wraps the result of an update in a canonical CONFIG envelope (fabric-channel/CONTRACT.md#config-transactions).
/// `nonce` has to be random; `seconds` is the time since 1970.
pub fn wrap(
    change: &ConfigChange,
    signer: &dyn EnvelopeSigner,
    nonce: [u8; 24],
    seconds: i64,
) -> Result<Bytes, SignError> {
    let signature_header = SignatureHeader { creator: signer.creator(), nonce: Bytes::copy_from_slice(&nonce) };
    let data = change.proposed().encode().into();
    let payload = payload(change.next().channel_id().as_str(), seconds, &signature_header, data);
    let signature = signer.sign(&payload)?;
    Ok(canonical::encode(&payload, &signature))
}

/// Verifies a CONFIG envelope under the configuration in force, as every replica does, and returns the next
/// configuration. The envelope must have the form that [`wrap`] gives it and a creator with write permission. Its
/// content must equal the recomputed one byte for byte. The result must be orderable, by the present consenters or by a
/// set that keeps enough of them. The change, its signers and the creator must be on the [`allowlist`].
///
/// # Errors
/// [`ConfigTransactionReject`], the first check that fails.
pub fn verify(current: &ChannelConfig, envelope: &Envelope) -> Result<Arc<ChannelConfig>, ConfigTransactionReject> {
    let digest = envelope.digest();
    if let Some(next) = current.known_successor(&digest) {
        return Ok(next);
    }
    let (change, next) = recompute(current, envelope)?;
    check_allowlist(current, envelope, &change).map_err(OrderableError::from)?;
    current.remember_successor(digest, &next);
    Ok(next)
}

/// Verifies a CONFIG envelope that has already been ordered. Unlike [`verify`], it accepts what is not on the
/// [`allowlist`]. Replicas of an earlier release make a block of such an envelope, and this node may have done so
/// itself before it was upgraded and replays its journal.
///
/// # Errors
/// [`ConfigTransactionReject`], the first check that fails.
pub fn verify_ordered(
    current: &ChannelConfig,
    envelope: &Envelope,
) -> Result<Arc<ChannelConfig>, ConfigTransactionReject> {
    let digest = envelope.digest();
    if let Some(next) = current.known_successor(&digest) {
        return Ok(next);
    }
    let (change, next) = recompute(current, envelope)?;
    // Cache the result only if it passes the allowlist, because `verify` reads the same cache and would otherwise skip
    // that check.
    if check_allowlist(current, envelope, &change).is_ok() {
        current.remember_successor(digest, &next);
    }
    Ok(next)
}

fn check_allowlist(current: &ChannelConfig, envelope: &Envelope, change: &ConfigChange) -> Result<(), Unlisted> {
    change.check_allowlist()?;
    allowlist::check_config_creator(current, envelope)
}

fn recompute(
    current: &ChannelConfig,
    envelope: &Envelope,
) -> Result<(ConfigChange, Arc<ChannelConfig>), ConfigTransactionReject> {
    check_form(current, envelope)?;
    filters::check(current, envelope, None)?;
    check_sequence(current, envelope)?;
    let change = ConfigChange::recompute_effective(current.bundle(), envelope.data())??;
    let next = change.check_result()?;
    consenter_set::check(current, &next)?;
    Ok((change, Arc::new(next)))
}

fn check_form(current: &ChannelConfig, envelope: &Envelope) -> Result<(), ConfigTransactionReject> {
    if !envelope.is_config() {
        return Err(ConfigTransactionReject::Type(envelope.header_type()));
    }
    let channel = current.channel_id();
    if envelope.channel_id() != channel.as_str() {
        return Err(ConfigTransactionReject::Channel {
            named: envelope.channel_id().to_owned(),
            channel: channel.clone(),
        });
    }
    envelope.check_canonical()?;
    let signer = envelope
        .signature_header()
        .map_err(|_| ConfigTransactionReject::Form("there is no legible signature header"))?;
    if signer.creator.is_empty() || signer.nonce.is_empty() {
        return Err(ConfigTransactionReject::Form("creator or nonce is empty"));
    }
    let seconds = envelope.channel_header().timestamp.as_ref().map(|timestamp| timestamp.seconds);
    let seconds = seconds.ok_or(ConfigTransactionReject::Form("there is no timestamp"))?;
    // Comparing with a rebuilt payload excludes an epoch, a version, any other field and any other encoding.
    if payload(channel.as_str(), seconds, signer, envelope.data().clone()) != envelope.payload()[..] {
        return Err(ConfigTransactionReject::Form("there is more in them than type, channel, time, creator and nonce"));
    }
    Ok(())
}

/// Checks that the envelope's configuration has the next sequence number. This has an error of its own, because correct
/// frontends fail it when two updates race.
fn check_sequence(current: &ChannelConfig, envelope: &Envelope) -> Result<(), ConfigTransactionReject> {
    let content = ConfigContent::outline(envelope.data())?;
    let found = content.config.map_or(0, |config| config.sequence);
    let current = current.sequence();
    if found != current.wrapping_add(1) {
        return Err(ConfigTransactionReject::Sequence { current, found });
    }
    Ok(())
}

/// Builds the payload of a CONFIG envelope in the only encoding that replicas accept.
fn payload(channel: &str, seconds: i64, signature_header: &SignatureHeader, data: Bytes) -> Vec<u8> {
    let channel_header = ChannelHeader {
        r#type: HeaderType::Config.into(),
        timestamp: Some(Timestamp { seconds, nanos: 0 }),
        channel_id: channel.to_owned(),
        ..ChannelHeader::default()
    };
    let header = Header {
        channel_header: channel_header.encode_to_vec().into(),
        signature_header: signature_header.encode_to_vec().into(),
    };
    Payload { header: Some(header), data }.encode_to_vec()
}
