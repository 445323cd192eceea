//! The reasons for which a part of an update or a configuration is not on the allowlist.

use thiserror::Error;

use crate::config::bft_options::OptionsFlaw;
use crate::x509::error::CertificateError;

/// A part of an update or a configuration that is refused because releases of Fabric may read it differently.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{place}: {flaw} (docs/channels.md#the-allowlist)")]
pub struct Unlisted {
    /// Where the part is, such as `policy /Channel/Admins` or `signature 2`.
    pub place: String,
    pub flaw: Flaw,
}

/// Why a part of an update or a configuration is not on the allowlist. Each text names the cause and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Flaw {
    /// An IPv4 address is written as an IPv6 address, in a name or a name constraint.
    #[error(
        "the certificate has an IPv4-mapped IPv6 address, which Fabric 2.5.17 and 3.1.6 cannot read: issue one with the \
         plain IPv4 address"
    )]
    MappedAddress,
    /// An e-mail address has an `@` in its domain.
    #[error(
        "the certificate has an e-mail address with more than one @, which Fabric 2.5.17 and 3.1.6 cannot read: issue \
         one with a valid address"
    )]
    MailDomain,
    /// This service cannot parse the certificate.
    #[error("{0}: use another certificate")]
    Unreadable(#[from] CertificateError),
    /// This service cannot use a certificate of the MSP.
    #[error("{0}")]
    Msp(String),
    /// A certificate or revocation list has an unusual part, which the text describes.
    #[error("it has {0}, which releases of Fabric may read differently: issue a new one without that")]
    X509(&'static str),
    /// The PEM text has headers, or a broken block before the first valid one.
    #[error("its PEM text has headers or a broken block: write the file again with `openssl x509` or `openssl crl`")]
    Pem,
    /// Releases of Fabric may disagree on whether the MSP accepts the certificate. The text says which of its CAs is
    /// the cause.
    #[error(
        "releases of Fabric may disagree on whether the certificate is valid, because its MSP has {0}: use another \
         certificate, or replace that authority"
    )]
    Authority(&'static str),
    /// A signature policy has a threshold below zero.
    #[error("a threshold is negative, which Fabric 3.1.6 cannot read: use 0 for a rule that always holds")]
    NegativeThreshold,
    /// A policy has an unusual part, which the text describes.
    #[error("the policy has {0}, which releases of Fabric may read differently: write it without that")]
    Policy(&'static str),
    /// An absolute policy name does not begin with `/Channel/`.
    #[error("the absolute name of a policy must begin with /Channel/: correct the name")]
    PolicyName,
    /// Only some releases of Fabric find that the update's signatures satisfy the `mod_policy` of a changed element.
    #[error(
        "not every release of Fabric finds its mod_policy satisfied, because that has an odd name, an unknown rule or \
         an oversized combined principal: collect the signatures of other organisations, or remove the element and add \
         it again"
    )]
    Authorisation,
    /// A protobuf message has a field that its definition lacks, or has a field twice.
    #[error("it has an unknown or repeated protobuf field: encode it again with `configtxlator`")]
    Fields,
    /// The configuration lists Kafka brokers.
    #[error("Fabric 2 validates Kafka brokers and Fabric 3 does not: remove the value")]
    KafkaBrokers,
    /// An Idemix MSP is new or changed. Checking its definition needs Idemix arithmetic.
    #[error("new definitions of Idemix MSPs are not ordered, because a wrong one would stop every peer of the channel")]
    IdemixMsp,
    /// An update is signed by an Idemix identity, which peers can verify and this service cannot.
    #[error("the signer is an Idemix identity, which this service cannot verify: leave the signature out")]
    IdemixSigner,
    /// Peers do not accept the orderer's signature on a CONFIG envelope.
    #[error("peers would ignore the configuration, because {0}")]
    Creator(String),
    /// Only Fabric 3 reads the part that the text names, and the channel may have peers of Fabric 2.
    #[error("peers of Fabric 2 cannot read {0}: leave it out, or upgrade all peers and add channel capability V3_0")]
    NeedsFabric3(&'static str),
    /// No known release of Fabric has this application capability.
    #[error(
        "peers up to Fabric 3.1 stop for good at the application capability {name:?}: the newest that they know is V2_5, \
         and V3_0 belongs in /Channel/Capabilities. Only if all peers are of a later release that has it, add a policy \
         named {voucher} to /Channel/Application"
    )]
    Capability {
        /// The beginning of the capability's name.
        name: String,
        /// The name of the policy that administrators can add to declare that their peers know the capability.
        voucher: String,
    },
    /// Fabric's orderers would not start with these consensus options.
    #[error("Fabric's orderers would not start, because {0}: correct the option")]
    Options(#[from] OptionsFlaw),
}

impl Flaw {
    /// True if a released peer is known to refuse a configuration with this flaw.
    #[must_use]
    pub const fn stops_peers(&self) -> bool {
        matches!(self, Self::MappedAddress | Self::MailDomain | Self::NegativeThreshold | Self::Capability { .. })
    }
}
