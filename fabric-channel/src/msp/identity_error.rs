//! The reasons for which an identity is rejected.

use thiserror::Error;

use crate::msp::chain::{ChainError, SanitiseError};
use crate::x509::crl::CrlError;
use crate::x509::error::CertificateError;

/// Why bytes are not an identity of the channel at all.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum IdentityError {
    /// Not a `SerializedIdentity` message.
    #[error("malformed serialized identity")]
    Malformed,
    /// The MSP is not part of the channel.
    #[error("MSP {0:?} is not defined on the channel")]
    UnknownMsp(String),
    /// The MSP is of a type whose identities cannot be read here.
    #[error("identities of MSP {0:?} are of an unsupported type")]
    UnsupportedMsp(String),
    /// The certificate does not parse.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// The certificate is not one of this MSP.
    #[error("certificate is not accepted: {0}")]
    Chain(ChainError),
}

/// Why an identity (or a certificate authority of an MSP) is not valid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidIdentity {
    /// The kind of public key is not allowed for identities on this channel.
    #[error("its public key algorithm is not allowed on this channel")]
    KeyAlgorithm,
    /// The certificate is that of a certificate authority.
    #[error("a certificate authority cannot be an identity")]
    CertificateAuthority,
    /// The certificate has no valid chain to a root of the MSP, or more than one.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// The identity's issuer has also issued an intermediate CA. In Fabric only the lowest CAs may issue identities.
    #[error("its issuer also issues certificate authorities and may not issue identities")]
    IssuerIsInternal,
    /// Listed in a revocation list of its issuer.
    #[error("it has been revoked")]
    Revoked,
    /// A revocation list that cannot be applied.
    #[error(transparent)]
    RevocationList(#[from] CrlError),
    /// The MSP requires organizational units and there are none.
    #[error("it has no organizational unit, which its MSP demands")]
    NoOrganizationalUnit,
    /// None of the identity's units is listed by the MSP.
    #[error("none of its organizational units is listed by its MSP")]
    UnitNotInMsp,
    /// No organizational unit marks a role.
    #[error("it has no organizational unit that marks a client, peer, admin or orderer")]
    NoRole,
    /// More than one organizational unit marks a role.
    #[error("it has more than one organizational unit that marks a role")]
    SeveralRoles,
    /// The organizational unit that marks the identity's role was issued under another CA chain than the MSP requires
    /// for it.
    #[error("another certificate authority must vouch for its role")]
    CertifierMismatch,
    /// Listed as a certificate authority without being one.
    #[error("it is not a certificate authority")]
    NotAnAuthority,
    /// A certificate authority without subject key identifier.
    #[error("it has no subject key identifier")]
    NoSubjectKeyId,
    /// The MSP lists an admin certificate whose organizational unit marks neither a client nor an admin.
    #[error("it is neither a client nor an admin by its organizational unit")]
    AdminWithoutRole,
}

impl From<SanitiseError> for IdentityError {
    fn from(error: SanitiseError) -> Self {
        match error {
            SanitiseError::Chain(error) => Self::Chain(error),
            SanitiseError::RootNotSelfSigned => Self::Chain(ChainError::UnknownAuthority),
            SanitiseError::Certificate(error) => Self::Certificate(error),
        }
    }
}
