//! Decides whether an envelope may be ordered, by its size, the expiry of its creator, and the Writers policy.

use std::fmt;

use fabric_proto::common::{HeaderType, SignatureHeader};
use fabric_proto::msp::SerializedIdentity;
use fabric_proto::{Envelope, EnvelopeError, go};
use thiserror::Error;

use crate::config::channel_config::{ChannelConfig, ConsensusState};
use crate::keys::public_key::fabric_signature::Verification;
use crate::limits::SIGNATURES_TOGETHER_MAX;
use crate::msp::identity::Identity;
use crate::msp::identity_error::IdentityError;
use crate::policy::evaluation::Policy;
use crate::x509::certificate::Certificate;

/// Why an envelope is rejected. Texts are those of Fabric's orderer, which clients and tests look for.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FilterReject {
    /// Larger than the channel allows.
    #[error("message payload is {size} bytes and exceeds maximum allowed {size_max} bytes")]
    TooLarge {
        /// Bytes of payload and signature.
        size: usize,
        /// The channel's limit in bytes.
        size_max: u32,
    },
    /// The signature header does not parse.
    #[error("could not convert message to signedData: GetSignatureHeaderFromBytes failed, err {0}")]
    SignatureHeader(String),
    /// The creator's certificate has expired.
    #[error("broadcast client identity expired")]
    Expired,
    /// The channel has no Writers policy at this path.
    #[error("could not find policy {0}")]
    NoWritersPolicy(&'static str),
    /// The creator may not write: a wrong role, an unknown MSP, a bad or missing signature, all alike.
    #[error("{0}: permission denied")]
    NotAWriter(Unsatisfied),
}

impl FilterReject {
    /// True if the submitter lacks a permission (Fabric's status FORBIDDEN); false if the envelope itself is at fault
    /// (BAD_REQUEST).
    #[must_use]
    pub const fn is_forbidden(&self) -> bool {
        matches!(self, Self::NotAWriter(_))
    }
}

/// Why a signer does not satisfy the Writers or Readers policy. `Display` gives Fabric's error text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsatisfied {
    /// For an implicit meta policy, how many sub-policies were needed and how many satisfied. The child groups are not
    /// named, to save memory: thousands of rejected envelopes may each hold this error.
    tally: Option<Box<Tally>>,
    idemix_msp: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Tally {
    sub_policy: String,
    needed: usize,
    satisfied: usize,
}

impl Unsatisfied {
    /// The MSP of the creator, if it is an Idemix MSP. Such a creator satisfies no policy here, whatever its rights.
    #[must_use]
    pub fn idemix_msp(&self) -> Option<&str> {
        self.idemix_msp.as_deref()
    }
}

/// The expiry of the creator's certificate, in seconds since 1970. None if the certificate does not parse; the policy
/// rejects such a creator.
#[must_use]
pub fn expires_at(config: &ChannelConfig, creator: &[u8]) -> Option<i64> {
    end_of_certificate(config.msps().deserialise(creator).ok().as_ref(), creator)
}

/// The expiry of the creator's certificate, in seconds since 1970. `identity` is the creator if it was deserialised.
fn end_of_certificate(identity: Option<&Identity>, creator: &[u8]) -> Option<i64> {
    if let Some(identity) = identity {
        return Some(identity.certificate().not_after_unix_s());
    }
    let identity = go::decode::<SerializedIdentity>(creator).ok()?;
    Some(Certificate::from_pem(&identity.id_bytes).ok()?.not_after_unix_s())
}

/// Checks an envelope (ordinary, CONFIG_UPDATE or CONFIG) against a configuration with the filters of
/// fabric-channel/CONTRACT.md#filters, in Fabric's order: size, expiry, Writers. `now` is in seconds since 1970;
/// without it expiry is not checked. Every process reaches the same verdict, whatever it has verified before.
///
/// # Errors
/// [`FilterReject`], the first filter that refuses.
pub fn check(config: &ChannelConfig, envelope: &Envelope, now: Option<i64>) -> Result<(), FilterReject> {
    begin_with(config, envelope, now, |signer, envelope| {
        Verification::Done(signer.verify(envelope.payload(), envelope.signature()))
    })?
    .finish(config)
}

/// Applies [`check`] to each envelope, verifying in batches of [`SIGNATURES_TOGETHER_MAX`]. The iterator is lazy: a
/// caller that stops at a rejection does not pay for later batches.
pub fn check_all(
    config: &ChannelConfig,
    envelopes: &[Envelope],
    now: Option<i64>,
) -> impl Iterator<Item = Result<(), FilterReject>> {
    envelopes.chunks(SIGNATURES_TOGETHER_MAX).flat_map(move |envelopes| {
        let mut begun: Vec<_> = envelopes.iter().map(|envelope| begin(config, envelope, now)).collect();
        Unverified::verify_all(begun.iter_mut().flatten());
        begun.into_iter().map(|unverified| unverified?.finish(config))
    })
}

/// An envelope that has passed the size and expiry filters, and still awaits the Writers policy. Its signature may not
/// be verified yet.
#[derive(Debug)]
pub struct Unverified {
    /// The envelope's creator with the state of its signature's verification, or why the creator cannot be read.
    pub(super) signer: Result<(Identity, Verification), IdentityError>,
}

/// Applies all filters but Writers, which [`Unverified::finish`] applies. Verifies the signature at once unless batch
/// verification by [`Unverified::verify_all`] is cheaper.
///
/// # Errors
/// [`FilterReject`], the first filter that refuses.
pub fn begin(config: &ChannelConfig, envelope: &Envelope, now: Option<i64>) -> Result<Unverified, FilterReject> {
    begin_with(config, envelope, now, |signer, envelope| {
        signer.begin_verifying(envelope.payload(), envelope.signature())
    })
}

fn begin_with(
    config: &ChannelConfig,
    envelope: &Envelope,
    now: Option<i64>,
    verify: impl FnOnce(&Identity, &Envelope) -> Verification,
) -> Result<Unverified, FilterReject> {
    check_size(config, envelope)?;
    let nobody = SignatureHeader::default();
    let header = match envelope.signature_header() {
        Ok(header) => header,
        // Only a malformed signature header is an error here. Fabric treats an absent one as a header with an empty
        // creator.
        Err(EnvelopeError::MalformedSignatureHeader(error)) => {
            return Err(FilterReject::SignatureHeader(error.to_string()));
        }
        Err(_) => &nobody,
    };
    let creator = config.msps().deserialise(&header.creator);
    if let Some(now) = now
        && config.bundle().orderer().is_some_and(|orderer| orderer.capabilities.has_expiry_check())
        && end_of_certificate(creator.as_ref().ok(), &header.creator).is_some_and(|end| end <= now)
    {
        return Err(FilterReject::Expired);
    }
    let signer = creator.map(|creator| {
        let verification = verify(&creator, envelope);
        (creator, verification)
    });
    Ok(Unverified { signer })
}

impl Unverified {
    /// Verifies the pending signatures of these envelopes as a batch, which costs a third less than one by one. Until
    /// then each envelope may keep its key's precomputed table of 148 KiB alive, so at most [`SIGNATURES_TOGETHER_MAX`]
    /// should wait at a time.
    pub fn verify_all<'a>(unverified: impl Iterator<Item = &'a mut Self>) {
        let signers = unverified.filter_map(|unverified| unverified.signer.as_mut().ok());
        Verification::finish_all(signers.map(|(_, verification)| verification));
    }

    /// Applies the Writers policy. `config` must be the configuration that [`begin`] was given.
    ///
    /// # Errors
    /// [`FilterReject`]: a wrong signature, or a creator without write permission.
    pub fn finish(self, config: &ChannelConfig) -> Result<(), FilterReject> {
        let path = if is_in_maintenance(config) { MAINTENANCE_WRITERS } else { WRITERS };
        let policy = config.bundle().policies().policy(path).ok_or(FilterReject::NoWritersPolicy(path))?;
        self.satisfies(policy).map_err(FilterReject::NotAWriter)
    }

    pub(super) fn satisfies(self, policy: &Policy) -> Result<(), Unsatisfied> {
        let (signer, idemix_msp) = match self.signer {
            Ok((identity, verification)) => (verification.verdict().ok().map(|()| identity), None),
            Err(IdentityError::UnsupportedMsp(id)) => (None, Some(id)),
            Err(_) => (None, None),
        };
        if policy.is_satisfied_by(signer.as_slice()) {
            return Ok(());
        }
        let tally = match policy {
            Policy::Signature(_) => None,
            Policy::ImplicitMeta(policy) => Some(Box::new(Tally {
                sub_policy: policy.short_sub_policy(),
                needed: policy.threshold(),
                satisfied: policy.sub_policies().filter(|child| child.is_satisfied_by(signer.as_slice())).count(),
            })),
        };
        Err(Unsatisfied { tally, idemix_msp })
    }
}

/// Whether the envelope may share a block with others. One of an unknown header type may, as in Fabric.
#[must_use]
pub fn is_ordinary(envelope: &Envelope) -> bool {
    is_ordinary_type(envelope.header_type())
}

/// Whether an envelope of this header type may share a block with others.
#[must_use]
pub fn is_ordinary_type(header_type: i32) -> bool {
    let special = [HeaderType::Config, HeaderType::ConfigUpdate, HeaderType::OrdererTransaction];
    !special.map(i32::from).contains(&header_type)
}

/// True while ordinary envelopes are refused and only orderer organizations may write: the state is maintenance, and
/// the orderer capabilities support it.
#[must_use]
pub fn is_in_maintenance(config: &ChannelConfig) -> bool {
    let knows_it = config.bundle().orderer().is_some_and(|orderer| orderer.capabilities.has_maintenance());
    knows_it && config.state() == ConsensusState::Maintenance
}

/// Checks only that the envelope is no larger than the channel's `absolute_max_bytes`.
pub fn check_size(config: &ChannelConfig, envelope: &Envelope) -> Result<(), FilterReject> {
    let (size, size_max) = (envelope.size(), config.batch_size().absolute_max_bytes);
    if size as u64 > u64::from(size_max) {
        return Err(FilterReject::TooLarge { size, size_max });
    }
    Ok(())
}

impl fmt::Display for Unsatisfied {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(id) = &self.idemix_msp {
            write!(formatter, "this orderer does not verify Idemix identities, such as those of MSP {id:?}; ")?;
            formatter.write_str("sign with an X.509 identity: ")?;
        }
        match self.tally.as_deref() {
            None => formatter.write_str("signature set did not satisfy policy"),
            Some(Tally { sub_policy, needed, satisfied }) => write!(
                formatter,
                "implicit policy evaluation failed - {satisfied} sub-policies were satisfied, but this policy requires \
                 {needed} of the '{sub_policy}' sub-policies to be satisfied"
            ),
        }
    }
}

const WRITERS: &str = "/Channel/Writers";
const MAINTENANCE_WRITERS: &str = "/Channel/Orderer/Writers";
