//! The membership service provider of one organization.
//!
//! Validates one certificate: whether it is an identity of the organization, and in which roles. Behaviour differs by
//! [`MspVersion`], which follows from the channel capabilities. See fabric-channel/CONTRACT.md#channel-msps and
//! fabric-channel/CONTRACT.md#identity-validation.
//!
//! Covered: chains, revocation lists, MSP-level organizational units, node OUs, admin certificates, TLS authorities.
//! Not supported, and therefore refused: Idemix, private keys inside the configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use aws_lc_rs::digest;
use bytes::Bytes;

use crate::keys::algorithm::KeyAlgorithm;
use crate::keys::hashed;
use crate::keys::public_key::fabric_signature::SigningHash;
use crate::msp::chain::{CaTree, Chain, ChainError, certifiers_identifier};
use crate::msp::identity::{Identity, Roles};
use crate::msp::identity_error::{IdentityError, InvalidIdentity};
use crate::msp::node_ous::{NodeOus, OuIdentifier};
use crate::msp::version::MspVersion;
use crate::x509::certificate::Certificate;
use crate::x509::crl::RevocationList;

/// One organization's MSP, ready to validate identities.
#[derive(Debug, Clone)]
pub struct Msp {
    pub(crate) id: String,
    pub(crate) version: MspVersion,
    pub(crate) authorities: CaTree,
    /// The DER of the CAs that have issued an intermediate CA. Fabric does not let them issue identities as well.
    pub(crate) internal_authorities: BTreeSet<Bytes>,
    pub(crate) revocation_lists: Vec<RevocationList>,
    pub(crate) identifier_hash: &'static digest::Algorithm,
    pub(crate) signing_hash: SigningHash,
    pub(crate) ou_identifiers: BTreeMap<String, Vec<Bytes>>,
    pub(crate) node_ous: NodeOus,
    pub(crate) admins: Vec<Certificate>,
    pub(crate) tls_authorities: CaTree,
    pub(crate) has_mislabelled_tls_authority: bool,
    /// Why the first unusable certificate was left out of the MSP, if one was. That happens only for a definition that
    /// is already in a chain.
    pub(crate) unreadable: Option<String>,
    /// The root and intermediate CAs that were left out because this service cannot use them. Only a definition that is
    /// already in a chain can have such CAs.
    pub(crate) ignored_authorities: Vec<Certificate>,
    /// Whether one of the MSP's CAs could issue an admin certificate. Cached, because it takes a chain search for each
    /// CA, and every status report needs it.
    pub(crate) issues_admins: OnceLock<bool>,
}

impl Msp {
    /// The ID by which identities and policies name the MSP.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The version of MSP behaviour, selected by the channel capabilities.
    #[must_use]
    pub fn version(&self) -> MspVersion {
        self.version
    }

    /// Why this service ignores a certificate of the MSP, if it does. Only a definition that is already in a chain can
    /// have such a certificate; a new one is refused.
    #[must_use]
    pub fn unreadable(&self) -> Option<&str> {
        self.unreadable.as_deref()
    }

    /// The root CA certificates, with ECDSA signatures normalised to low-S.
    #[must_use]
    pub fn roots(&self) -> &[Certificate] {
        self.authorities.roots()
    }

    /// The intermediate CA certificates, with ECDSA signatures normalised to low-S.
    #[must_use]
    pub fn intermediates(&self) -> &[Certificate] {
        self.authorities.intermediates()
    }

    /// The certificates that are listed as administrators, with ECDSA signatures normalised to low-S.
    #[must_use]
    pub fn admins(&self) -> &[Certificate] {
        &self.admins
    }

    /// Whether the MSP lists an administrator, or one of its CAs could issue one. A listed administrator has that role
    /// even if its certificate is invalid.
    #[must_use]
    pub fn can_have_admin(&self) -> bool {
        let issuers = self.roots().iter().chain(self.intermediates()).filter(|it| !self.is_internal(it));
        let mut chains = issuers.filter_map(|issuer| self.authorities.issuing_chain(issuer));
        !self.admins.is_empty()
            || *self.issues_admins.get_or_init(|| chains.any(|chain| self.admits_admin_under(&chain)))
    }

    /// Whether a certificate that is issued under this CA chain can be an administrator, given the right organizational
    /// units.
    fn admits_admin_under(&self, authorities: &[Certificate]) -> bool {
        let Some(admin) = self.node_ous.admin_name() else { return false };
        let certifiers = Bytes::copy_from_slice(certifiers_identifier(authorities, self.identifier_hash).as_ref());
        let unit = |name: &str| OuIdentifier::new(name, &certifiers);
        let passes = |units: &[OuIdentifier]| {
            self.check_msp_units(units).is_ok() && self.node_ous.check(units, self.version).is_ok()
        };
        passes(&[unit(admin)]) || self.ou_identifiers.keys().any(|listed| passes(&[unit(admin), unit(listed)]))
    }

    /// Whether one of the MSP's revocation lists lacks the authority key identifier. Then no identity of the MSP is
    /// valid.
    #[must_use]
    pub fn has_unusable_revocation_list(&self) -> bool {
        !self.revocation_lists.iter().all(RevocationList::names_authority)
    }

    /// Whether this PEM or DER revocation list lacks the authority key identifier, which makes every identity invalid.
    #[must_use]
    pub fn is_unusable_revocation_list(list: &[u8]) -> bool {
        RevocationList::parse(list).is_ok_and(|list| !list.names_authority())
    }

    /// Whether the MSP verifies ECDSA signatures over SHA-256. Nodes, peers and the tools of both sign that way,
    /// whatever the channel says.
    #[must_use]
    pub fn verifies_usual_signatures(&self) -> bool {
        self.signing_hash == SigningHash::Sha256
    }

    /// Whether Fabric knows the MSP's signature hash family. If not, no ECDSA signature verifies.
    #[must_use]
    pub fn has_known_hash_family(&self) -> bool {
        self.signing_hash != SigningHash::Unknown
    }

    /// Root certificates for TLS.
    #[must_use]
    pub fn tls_roots(&self) -> &[Certificate] {
        self.tls_authorities.roots()
    }

    /// Intermediate certificates for TLS.
    #[must_use]
    pub fn tls_intermediates(&self) -> &[Certificate] {
        self.tls_authorities.intermediates()
    }

    /// Whether a TLS authority has another PEM label than `CERTIFICATE`. Fabric sets the MSP up with any label, but
    /// then dials nobody with the MSP's authorities.
    #[must_use]
    pub fn has_mislabelled_tls_authority(&self) -> bool {
        self.has_mislabelled_tls_authority
    }

    /// The units that mark clients, peers, admins and orderers.
    #[must_use]
    pub fn node_ous(&self) -> &NodeOus {
        &self.node_ous
    }

    /// True if a TLS certificate, of a client or a server, was issued under this organization's TLS authorities. Any
    /// chain will do, unlike with identities: a renewed root coexists with the old one for a while. Dates are not
    /// checked.
    #[must_use]
    pub fn has_issued_tls(&self, certificate: &Certificate) -> bool {
        self.tls_authorities.check_tls(certificate, None).is_ok()
    }

    /// Reads the certificate of an identity of this MSP and validates it.
    ///
    /// # Errors
    /// [`IdentityError`] if the certificate cannot be parsed or sanitised. An identity that is readable but not valid
    /// is returned: it takes part in policy evaluation, where it satisfies almost no principal.
    pub fn deserialise(&self, id_bytes: &[u8]) -> Result<Identity, IdentityError> {
        let certificate = Certificate::from_pem(id_bytes)?;
        let certificate = self.authorities.sanitise(&certificate)?;
        hashed::count(certificate.der());
        let identifier = digest::digest(self.identifier_hash, certificate.der());
        let chain = self.identity_chain(&certificate);
        let units = self.units_under(&certificate, chain.as_deref().unwrap_or_default());
        let validity = self.validate_with(&certificate, chain, &units);
        Ok(Identity::new(
            self.id.clone(),
            identifier.as_ref(),
            self.roles_of(&certificate, validity.is_ok(), &units),
            units,
            validity,
            self.signing_hash,
            certificate,
        ))
    }

    /// Applies the rules of fabric-channel/CONTRACT.md#identity-validation.
    pub(crate) fn validate(&self, certificate: &Certificate) -> Result<(), InvalidIdentity> {
        let chain = self.identity_chain(certificate);
        let units = self.units_under(certificate, chain.as_deref().unwrap_or_default());
        self.validate_with(certificate, chain, &units)
    }

    /// Applies the rules of identity validation in Fabric's order, with chain and units already computed.
    fn validate_with(
        &self,
        certificate: &Certificate,
        chain: Result<Chain, InvalidIdentity>,
        units: &[OuIdentifier],
    ) -> Result<(), InvalidIdentity> {
        self.check_key(certificate)?;
        self.check_revocation(certificate, &chain?)?;
        self.check_msp_units(units)?;
        self.node_ous.check(units, self.version)
    }

    fn check_key(&self, certificate: &Certificate) -> Result<(), InvalidIdentity> {
        match certificate.public_key().algorithm() {
            KeyAlgorithm::Ecdsa(_) => Ok(()),
            KeyAlgorithm::Ed25519 if self.version >= MspVersion::V3_0 => Ok(()),
            KeyAlgorithm::Ed25519 | KeyAlgorithm::Rsa | KeyAlgorithm::Unknown => Err(InvalidIdentity::KeyAlgorithm),
        }
    }

    /// The CA chain of a certificate that is to be an identity. The certificate must not be a CA, and its issuer must
    /// not have issued an intermediate CA.
    pub(crate) fn identity_chain(&self, certificate: &Certificate) -> Result<Chain, InvalidIdentity> {
        if certificate.is_ca() {
            return Err(InvalidIdentity::CertificateAuthority);
        }
        let chain = self.authorities.unique_chain(certificate)?;
        match chain.get(1) {
            None => Err(ChainError::UnknownAuthority.into()),
            Some(issuer) if self.is_internal(issuer) => Err(InvalidIdentity::IssuerIsInternal),
            Some(_) => Ok(chain),
        }
    }

    pub(crate) fn is_internal(&self, authority: &Certificate) -> bool {
        self.internal_authorities.contains(authority.der())
    }

    pub(crate) fn check_revocation(
        &self,
        certificate: &Certificate,
        chain: &[Certificate],
    ) -> Result<(), InvalidIdentity> {
        let Some(issuer) = chain.get(1) else {
            return Ok(());
        };
        for list in &self.revocation_lists {
            if list.revokes(certificate, issuer)? {
                return Err(InvalidIdentity::Revoked);
            }
        }
        Ok(())
    }

    fn check_msp_units(&self, units: &[OuIdentifier]) -> Result<(), InvalidIdentity> {
        if self.ou_identifiers.is_empty() {
            return Ok(());
        }
        let is_listed = |unit: &OuIdentifier| {
            self.ou_identifiers.get(unit.name()).is_some_and(|certifiers| certifiers.contains(unit.certifiers()))
        };
        if units.iter().any(is_listed) {
            return Ok(());
        }
        if units.is_empty() {
            return Err(InvalidIdentity::NoOrganizationalUnit);
        }
        Err(InvalidIdentity::UnitNotInMsp)
    }

    /// The units of a certificate together with the identifier of the chain that certifies them; none without a chain.
    pub(crate) fn units_under(&self, certificate: &Certificate, chain: &[Certificate]) -> Vec<OuIdentifier> {
        let Some((_, authorities)) = chain.split_first() else {
            return Vec::new();
        };
        let certifiers = Bytes::copy_from_slice(certifiers_identifier(authorities, self.identifier_hash).as_ref());
        certificate.organizational_units().iter().map(|name| OuIdentifier::new(name, &certifiers)).collect()
    }

    fn roles_of(&self, certificate: &Certificate, is_valid: bool, units: &[OuIdentifier]) -> Roles {
        let is_listed_admin = self.admins.contains(certificate);
        let marked = self.node_ous.roles(units);
        let knows_all_roles = self.version >= MspVersion::V1_4_3;
        Roles {
            member: is_valid,
            admin: is_listed_admin || knows_all_roles && is_valid && marked.admin,
            client: is_valid && marked.client,
            peer: is_valid && marked.peer,
            orderer: knows_all_roles && is_valid && marked.orderer,
        }
    }
}
