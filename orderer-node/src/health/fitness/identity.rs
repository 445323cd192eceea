//! Validates this node's signing identity under a channel's configuration.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use fabric_channel::allowlist::{self, Flaw};
use fabric_channel::{ChannelConfig, Identity, IdentityError, InvalidIdentity};
use frontend_shim::identity::signing::SigningIdentity;

/// What this node needs its signing identity for in a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    /// Signing blocks, and the results of config updates.
    Order,
    /// Signing Deliver requests.
    Follow,
    /// Signing the results of config updates alone, which a standalone frontend does besides following.
    Update,
}

/// Why a channel does not accept the identity. The text names the setting to correct.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rejection {
    msp_id: String,
    cause: Cause,
    /// Does the flaw invalidate this node's block signatures? Never on type BFT, where signatures refer to the identity
    /// in the configuration, and nobody checks their expiry.
    pub(super) spoils_blocks: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Cause {
    /// The node's certificate belongs to the MSP of this name, and not to the configured one.
    OtherMsp(String),
    /// The channel knows neither the node's MSP ID nor its certificate. Holds the MSP IDs of the orderer organisations.
    UnknownMsp(Vec<String>),
    /// No MSP knows the certificate's authority.
    Unreadable(IdentityError),
    Invalid(InvalidIdentity),
    NoOrdererMsp,
    /// The identity satisfies no principal of BlockValidation.
    NoSigner,
    NoWriter,
    NoReader,
    /// The certificate is not on the allowlist, so members refuse the config updates that this node signs.
    Unlisted(Flaw),
    /// The certificate expired at this time, in seconds since 1970.
    Expired(i64),
}

/// Why the identity is not fit for this duty at present. None if it is fit.
pub(super) fn rejection(ours: &SigningIdentity, config: &ChannelConfig, duty: Duty) -> Option<Rejection> {
    let signs_as_itself = config.consenters().iter().all(|consenter| consenter.identity.is_none());
    let (cause, works) = match config.msps().deserialise(ours.serialised()) {
        Err(error) => (unknown(ours, config, error), false),
        Ok(identity) => {
            let unlisted =
                || allowlist::check_orderer(config, ours.serialised()).err().filter(|_| duty != Duty::Follow);
            let cause = flaw(&identity, config, duty, signs_as_itself).or_else(|| unlisted().map(Cause::Unlisted))?;
            let works = match &cause {
                Cause::Unlisted(flaw) => !flaw.stops_peers(),
                // With several consenters this is harmless: BlockValidation may leave the signing to the others on
                // purpose.
                Cause::NoSigner => config.consenters().len() > 1,
                _ => cause.is_of_valid_identity(),
            };
            (cause, works)
        }
    };
    Some(Rejection { msp_id: ours.msp_id().to_owned(), cause, spoils_blocks: signs_as_itself && !works })
}

fn unknown(ours: &SigningIdentity, config: &ChannelConfig, error: IdentityError) -> Cause {
    let pem = ours.certificate().to_pem();
    let (orderers, others): (Vec<_>, Vec<_>) = config.msps().iter().partition(|msp| config.is_orderer_msp(msp.id()));
    let owner = orderers.iter().chain(&others).find(|msp| msp.deserialise(pem.as_bytes()).is_ok());
    match (owner, error) {
        (Some(owner), _) => Cause::OtherMsp(owner.id().to_owned()),
        (None, IdentityError::UnknownMsp(_)) => {
            Cause::UnknownMsp(orderers.iter().map(|msp| msp.id().to_owned()).collect())
        }
        (None, error) => Cause::Unreadable(error),
    }
}

fn flaw(identity: &Identity, config: &ChannelConfig, duty: Duty, signs_as_itself: bool) -> Option<Cause> {
    if let Err(invalid) = identity.validity() {
        return Some(Cause::Invalid(invalid));
    }
    let alone = std::slice::from_ref(identity);
    let fails = |path| config.bundle().policies().policy(path).is_some_and(|policy| !policy.is_satisfied_by(alone));
    if duty == Duty::Order {
        if signs_as_itself && !config.is_orderer_msp(identity.msp_id()) {
            return Some(Cause::NoOrdererMsp);
        }
        let policy = config.block_policy().policy();
        if signs_as_itself && !policy.has_use_for(identity) && !policy.is_satisfied_by(alone) {
            return Some(Cause::NoSigner);
        }
    }
    let (policy, cause) = if duty == Duty::Follow { (READERS, Cause::NoReader) } else { (WRITERS, Cause::NoWriter) };
    if fails(policy) {
        return Some(cause);
    }
    let end = identity.certificate().not_after_unix_s();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    (i128::from(end) <= i128::from(now)).then_some(Cause::Expired(end))
}

impl Rejection {
    /// Is the certificate's authority unknown to the configuration? A later one may add it.
    pub(super) const fn is_stranger(&self) -> bool {
        matches!(self.cause, Cause::UnknownMsp(_) | Cause::Unreadable(_))
    }

    /// Is this rejection a reason to refuse a join? A valid identity that lacks a right or has expired may join, unless
    /// it spoils blocks. So may a follower with an unknown authority, which a later configuration may add.
    pub(super) fn bars_join(&self, duty: Duty) -> bool {
        match duty {
            Duty::Order => self.spoils_blocks || !self.cause.is_of_valid_identity(),
            Duty::Follow | Duty::Update => !self.is_stranger() && !self.cause.is_of_valid_identity(),
        }
    }
}

impl Cause {
    const fn is_of_valid_identity(&self) -> bool {
        matches!(self, Self::NoSigner | Self::NoWriter | Self::NoReader | Self::Unlisted(_) | Self::Expired(_))
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = &self.msp_id;
        if !matches!(self.cause, Cause::Expired(_)) {
            f.write_str("the channel does not accept the identity of this node: ")?;
        }
        match &self.cause {
            Cause::OtherMsp(owner) => {
                let quotes = if id.contains(['"', '\'']) { ", with the quotes as part of it" } else { "" };
                write!(
                    f,
                    "its MSP ID is `{id}`{quotes}, but its certificate is one of {owner}: set General.LocalMSPID to {owner}"
                )
            }
            Cause::UnknownMsp(known) => write!(
                f,
                "the channel has no MSP `{id}` and none that issued the certificate, and its orderers are of {}: \
                 correct General.LocalMSPID and General.LocalMSPDir",
                known.join(", ")
            ),
            Cause::Unreadable(error) => {
                write!(f, "in MSP {id}: {error}: put a certificate of {id} into General.LocalMSPDir")
            }
            Cause::Invalid(invalid) => write!(
                f,
                "its certificate is not valid in MSP {id}, because {invalid}: put a valid one into General.LocalMSPDir, with \
                 the orderers' organizational unit if the MSP has NodeOUs"
            ),
            Cause::NoOrdererMsp => {
                write!(f, "{id} is no orderer organisation: correct General.LocalMSPID and General.LocalMSPDir")
            }
            Cause::NoWriter => write!(
                f,
                "its certificate does not satisfy {WRITERS}: put one with the orderers' organizational unit into \
                 General.LocalMSPDir, or change the policy Writers of {id}"
            ),
            Cause::NoSigner => write!(
                f,
                "its certificate does not satisfy BlockValidation, so its block signatures do not count: put the one \
                 that it names, or one with the orderers' organizational unit, into General.LocalMSPDir, or change that policy"
            ),
            Cause::NoReader => write!(
                f,
                "its certificate does not satisfy {READERS}: put one that does into General.LocalMSPDir, or change the policy \
                 Readers of {id}"
            ),
            Cause::Unlisted(flaw) => {
                write!(f, "{flaw}. Put the new certificate into General.LocalMSPDir (docs/channels.md#the-allowlist)")
            }
            Cause::Expired(seconds) => write!(
                f,
                "the signing certificate of this node expired at {}, so its config updates and requests for blocks are \
                 refused wherever General.Authentication.NoExpirationChecks is off: put a renewed one into General.LocalMSPDir",
                prost_types::Timestamp { seconds: *seconds, nanos: 0 }
            ),
        }
    }
}

const READERS: &str = "/Channel/Readers";
const WRITERS: &str = "/Channel/Writers";
