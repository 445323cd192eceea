//! Setting up an MSP from its definition in a channel configuration.
//!
//! Applies the checks by which Fabric refuses a definition, in Fabric's order: certificate authorities, revocation
//! lists, TLS authorities, organizational units, node OUs, admins. See fabric-channel/CONTRACT.md#channel-msps.
//!
//! A *stored* definition is one that is already in a chain. Some release of Fabric has accepted it, perhaps with
//! certificates that this service cannot read or validate. Those certificates are left out, so they certify nobody, and
//! the chain stays readable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use aws_lc_rs::digest;
use bytes::Bytes;
use fabric_proto::go;
use fabric_proto::msp::{FabricCryptoConfig, FabricMspConfig, FabricOuIdentifier, MspConfig};
use fabric_proto::wire::{self, Field};
use thiserror::Error;

use crate::keys::public_key::fabric_signature::SigningHash;
use crate::msp::chain::{CaTree, Chain, SanitiseError, certifiers_identifier};
use crate::msp::identity_error::InvalidIdentity;
use crate::msp::node_ous::{NodeOus, OuIdentifier};
use crate::msp::provider::Msp;
use crate::msp::version::MspVersion;
use crate::x509::certificate::Certificate;
use crate::x509::crl::{CrlError, RevocationList};
use crate::x509::error::CertificateError;
use crate::x509::pem::has_certificate_label;

/// Why an MSP definition is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MspError {
    /// The MSP type is not the X.509 one.
    #[error("MSP type {0} is not supported, only type 0 (X.509) is")]
    Type(i32),
    /// The definition does not parse.
    #[error("the MSP definition is not a FabricMSPConfig message")]
    Malformed,
    /// An MSP without a name.
    #[error("the MSP has an empty ID")]
    EmptyId,
    /// The definition has no root certificate.
    #[error("MSP {msp}: at least one root certificate is needed")]
    NoRoot { msp: String },
    /// A listed certificate is malformed or invalid.
    #[error("MSP {msp}: {what}: {why}")]
    Certificate {
        msp: String,
        /// Which of the MSP's lists holds the certificate, followed by the certificate's subject or position.
        what: String,
        why: String,
    },
    /// A revocation list is malformed.
    #[error("MSP {msp}: revocation list {index}: {why}")]
    RevocationList {
        msp: String,
        /// Position among the revocation lists, from zero.
        index: usize,
        why: CrlError,
    },
    /// A private key or signing identity in a channel configuration.
    #[error("MSP {msp}: a channel's MSP definition must not contain a signing identity")]
    SigningIdentity { msp: String },
    /// The hash function for identity identifiers is unknown.
    #[error("MSP {msp}: hash function {name:?} is not known")]
    HashFunction {
        msp: String,
        /// The name as configured.
        name: String,
    },
    /// Node OUs of an MSP before version 1.4.3 need both a client and a peer unit.
    #[error("MSP {msp}: node OUs need both a client and a peer organizational unit")]
    IncompleteNodeOus { msp: String },
    /// There are neither admin certificates nor an admin unit, so the organization could never be administered.
    #[error("MSP {msp}: without admin certificates an admin organizational unit has to be enabled")]
    NoAdmins { msp: String },
}

/// Where an MSP definition comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The definition comes from an update or a file. Each certificate must be readable and valid.
    New,
    /// The definition is already in a block of a chain. Certificates that this service cannot use are left out.
    Stored,
}

/// Handles certificates that cannot be used. In a new MSP definition they are an error; from one that is already in a
/// chain they are left out.
struct Failures {
    origin: Origin,
    first: Option<MspError>,
}

impl Failures {
    /// Passes `outcome` on. If the definition is already in a chain, a failure is recorded and becomes `None`, so that
    /// the certificate is left out.
    fn tolerate<T>(&mut self, outcome: Result<T, MspError>) -> Result<Option<T>, MspError> {
        match (outcome, self.origin) {
            (Ok(value), _) => Ok(Some(value)),
            (Err(why), Origin::New) => Err(why),
            (Err(why), Origin::Stored) => {
                self.first.get_or_insert(why);
                Ok(None)
            }
        }
    }

    /// Collects the usable certificates. An unusable one is an error in a new definition, and is left out of one that
    /// is already in a chain.
    fn keep(&mut self, all: impl Iterator<Item = Result<Certificate, MspError>>) -> Result<Vec<Certificate>, MspError> {
        all.filter_map(|outcome| self.tolerate(outcome).transpose()).collect()
    }
}

impl Msp {
    /// Sets up an MSP from its definition in the channel configuration.
    ///
    /// # Errors
    /// [`MspError`], for every definition that Fabric refuses and a few more (see the module).
    pub fn from_config(config: &MspConfig, version: MspVersion) -> Result<Self, MspError> {
        Self::set_up(config, version, Origin::New)
    }

    pub(crate) fn set_up(config: &MspConfig, version: MspVersion, origin: Origin) -> Result<Self, MspError> {
        if config.r#type != TYPE_X509 {
            return Err(MspError::Type(config.r#type));
        }
        // Count the entries before decoding, since a decoded one takes many times the two bytes of an empty one.
        let is_entry = |field: &Field<'_>| LISTS.contains(&field.number) && field.content().is_some();
        let entries = wire::fields(&config.config).flatten().filter(is_entry).count();
        if entries > ENTRIES_UNCOUNTED_MAX.max(config.config.len() / ENTRY_BYTES_MIN) {
            return Err(MspError::Malformed);
        }
        let config = go::decode::<FabricMspConfig>(config.config.clone()).map_err(|_| MspError::Malformed)?;
        let msp = config.name.as_str();
        if config.signing_identity.is_some() {
            return Err(MspError::SigningIdentity { msp: msp.into() });
        }
        let mut tls_entries = config.tls_root_certs.iter().chain(&config.tls_intermediate_certs);
        let failures = &mut Failures { origin, first: None };
        let mut built = Self {
            id: config.name.clone(),
            version,
            authorities: read_authorities(&config, failures)?,
            internal_authorities: BTreeSet::new(),
            revocation_lists: read_revocation_lists(&config)?,
            identifier_hash: identifier_hash_of(&config)?,
            signing_hash: signing_hash_of(&config),
            ou_identifiers: BTreeMap::new(),
            node_ous: NodeOus::default(),
            admins: Vec::new(),
            tls_authorities: CaTree::default(),
            has_mislabelled_tls_authority: tls_entries.any(|entry| !has_certificate_label(entry)),
            unreadable: None,
            ignored_authorities: Vec::new(),
            issues_admins: OnceLock::new(),
        };
        built.authorities = built.valid_authorities(&built.authorities, "certificate authority", failures)?;
        built.internal_authorities = built.find_internal_authorities();
        if failures.first.is_some() {
            built.ignored_authorities = built.find_ignored_authorities(&config);
        }
        built.tls_authorities = built.read_tls_authorities(&config, failures)?;
        built.ou_identifiers = built.read_ou_identifiers(&config, failures)?;
        built.node_ous = built.read_node_ous(&config, failures)?;
        built.admins = built.read_admins(&config, failures)?;
        built.unreadable = failures.first.as_ref().map(MspError::to_string);
        Ok(built)
    }

    /// Validates the listed CAs, and returns those that are kept. Each must be a CA certificate, carry a subject key
    /// identifier, chain to a root and not be revoked.
    fn valid_authorities(&self, listed: &CaTree, what: &str, failures: &mut Failures) -> Result<CaTree, MspError> {
        let check = |authority: &Certificate| match self.check_authority(authority, listed) {
            Ok(()) => Ok(authority.clone()),
            Err(why) => Err(self.refuse(what, authority, why)),
        };
        let roots = failures.keep(listed.roots().iter().map(check))?;
        Ok(CaTree::new(roots, failures.keep(listed.intermediates().iter().map(check))?))
    }

    fn find_internal_authorities(&self) -> BTreeSet<Bytes> {
        let chains = self.authorities.intermediates().iter().filter_map(|it| self.authorities.unique_chain(it).ok());
        chains.flat_map(|chain| chain.into_iter().skip(1)).map(|link| link.der().clone()).collect()
    }

    fn find_ignored_authorities(&self, config: &FabricMspConfig) -> Vec<Certificate> {
        let kept = self.roots().iter().chain(self.intermediates()).map(Certificate::der).collect::<BTreeSet<_>>();
        let is_kept = |pem: &Bytes| {
            let sanitised = Certificate::from_pem(pem).ok().and_then(|listed| self.authorities.sanitise(&listed).ok());
            sanitised.is_some_and(|sanitised| kept.contains(sanitised.der()))
        };
        let listed = config.root_certs.iter().chain(&config.intermediate_certs);
        listed.filter(|pem| !is_kept(pem)).map(|pem| Certificate::unreadable(pem)).collect()
    }

    fn check_authority(&self, authority: &Certificate, tree: &CaTree) -> Result<(), InvalidIdentity> {
        if !authority.is_ca() {
            return Err(InvalidIdentity::NotAnAuthority);
        }
        if authority.subject_key_id().is_none() {
            return Err(InvalidIdentity::NoSubjectKeyId);
        }
        let chain = tree.unique_chain(authority)?;
        self.check_revocation(authority, &chain)
    }

    fn read_tls_authorities(&self, config: &FabricMspConfig, failures: &mut Failures) -> Result<CaTree, MspError> {
        let listed = CaTree::new(
            failures.keep(read_certificates(&config.tls_root_certs, &self.id, "TLS root certificate"))?,
            failures.keep(read_certificates(
                &config.tls_intermediate_certs,
                &self.id,
                "TLS intermediate certificate",
            ))?,
        );
        self.valid_authorities(&listed, "TLS certificate authority", failures)
    }

    fn read_ou_identifiers(
        &self,
        config: &FabricMspConfig,
        failures: &mut Failures,
    ) -> Result<BTreeMap<String, Vec<Bytes>>, MspError> {
        let mut identifiers: BTreeMap<String, Vec<Bytes>> = BTreeMap::new();
        for unit in &config.organizational_unit_identifiers {
            let certifiers = failures.tolerate(self.certifiers_of(&unit.certificate))?.unwrap_or(NO_CERTIFIERS);
            identifiers.entry(unit.organizational_unit_identifier.clone()).or_default().push(certifiers);
        }
        Ok(identifiers)
    }

    fn read_node_ous(&self, config: &FabricMspConfig, failures: &mut Failures) -> Result<NodeOus, MspError> {
        let Some(node_ous) = &config.fabric_node_ous else {
            return Ok(NodeOus::default());
        };
        if self.version == MspVersion::V1_0 {
            return Ok(NodeOus::default());
        }
        let client = self.read_node_ou(node_ous.client_ou_identifier.as_ref(), failures)?;
        let peer = self.read_node_ou(node_ous.peer_ou_identifier.as_ref(), failures)?;
        if self.version < MspVersion::V1_4_3 {
            let is_named = |unit: &Option<OuIdentifier>| unit.as_ref().is_some_and(|ou| !ou.name().is_empty());
            if !is_named(&client) || !is_named(&peer) {
                return Err(MspError::IncompleteNodeOus { msp: self.id.clone() });
            }
            return Ok(NodeOus::new(node_ous.enable, client, peer, None, None));
        }
        let admin = self.read_node_ou(node_ous.admin_ou_identifier.as_ref(), failures)?;
        let orderer = self.read_node_ou(node_ous.orderer_ou_identifier.as_ref(), failures)?;
        Ok(NodeOus::new(node_ous.enable, client, peer, admin, orderer))
    }

    fn read_node_ou(
        &self,
        unit: Option<&FabricOuIdentifier>,
        failures: &mut Failures,
    ) -> Result<Option<OuIdentifier>, MspError> {
        let Some(unit) = unit else {
            return Ok(None);
        };
        // A node OU that names no CA certificate gets an empty chain identifier, which lets any CA of this MSP certify
        // it.
        let certifiers = match unit.certificate.is_empty() {
            true => Bytes::new(),
            false => failures.tolerate(self.certifiers_of(&unit.certificate))?.unwrap_or(NO_CERTIFIERS),
        };
        let name = &unit.organizational_unit_identifier;
        Ok(Some(OuIdentifier::new(name, &certifiers)))
    }

    /// The hash that identifies the chain from this CA, which the MSP must list, up to its root. An organizational unit
    /// is tied to its CA by that hash.
    fn certifiers_of(&self, pem: &[u8]) -> Result<Bytes, MspError> {
        let what = "certificate of an organizational unit";
        let certificate = read_certificate(pem, &self.id, what, 0)?;
        let certificate =
            self.authorities.sanitise(&certificate).map_err(|why| self.refuse(what, &certificate, why))?;
        let chain = if self.authorities.roots().contains(&certificate) {
            vec![certificate]
        } else if self.authorities.intermediates().contains(&certificate) {
            self.intermediate_chain(&certificate).map_err(|why| self.refuse(what, &certificate, why))?
        } else {
            let why = "it is neither a root nor an intermediate certificate of the MSP";
            return Err(self.refuse(what, &certificate, why));
        };
        let identifier = certifiers_identifier(&chain, self.identifier_hash);
        Ok(Bytes::copy_from_slice(identifier.as_ref()))
    }

    fn intermediate_chain(&self, authority: &Certificate) -> Result<Chain, InvalidIdentity> {
        let chain = self.authorities.unique_chain(authority)?;
        if self.is_internal(authority) {
            return Err(InvalidIdentity::IssuerIsInternal);
        }
        Ok(chain)
    }

    /// Admin certificates, which have to be valid members and, under node OUs, clients or admins.
    fn read_admins(&self, config: &FabricMspConfig, failures: &mut Failures) -> Result<Vec<Certificate>, MspError> {
        let what = "admin certificate";
        let validate = |listed: Certificate| {
            let admin = self.authorities.sanitise(&listed).map_err(|why| self.refuse(what, &listed, why))?;
            self.check_admin(&admin).map_err(|why| self.refuse(what, &admin, why))?;
            Ok(admin)
        };
        let admins =
            failures.keep(read_certificates(&config.admins, &self.id, what).map(|read| read.and_then(validate)))?;
        let needs_admins = self.version >= MspVersion::V1_4_3 && !self.node_ous.marks_admins();
        if config.admins.is_empty() && needs_admins {
            return Err(MspError::NoAdmins { msp: self.id.clone() });
        }
        Ok(admins)
    }

    fn check_admin(&self, certificate: &Certificate) -> Result<(), InvalidIdentity> {
        if !self.node_ous.is_enabled() {
            return self.validate(certificate);
        }
        let chain = self.identity_chain(certificate).unwrap_or_default();
        let marked = self.node_ous.roles(&self.units_under(certificate, &chain));
        if self.version >= MspVersion::V1_4_3 {
            let may_administer = marked.client || marked.admin;
            return may_administer.then_some(()).ok_or(InvalidIdentity::AdminWithoutRole);
        }
        self.validate(certificate)?;
        marked.client.then_some(()).ok_or(InvalidIdentity::AdminWithoutRole)
    }

    fn refuse(&self, what: &str, certificate: &Certificate, why: impl ToString) -> MspError {
        MspError::Certificate {
            msp: self.id.clone(),
            what: format!("{what} {:?}", certificate.subject_text()),
            why: why.to_string(),
        }
    }
}

/// Parses the MSP's root and intermediate CAs, and normalises their signatures to low-S. The issuer of each is looked
/// up among the certificates as they are listed.
fn read_authorities(config: &FabricMspConfig, failures: &mut Failures) -> Result<CaTree, MspError> {
    let msp = config.name.as_str();
    if config.root_certs.is_empty() {
        return Err(MspError::NoRoot { msp: msp.into() });
    }
    let listed = CaTree::new(
        failures.keep(read_certificates(&config.root_certs, msp, "root certificate"))?,
        failures.keep(read_certificates(&config.intermediate_certs, msp, "intermediate certificate"))?,
    );
    let mut sanitise = |list: &[Certificate], what: &str| {
        failures.keep(list.iter().map(|certificate| {
            listed.sanitise(certificate).map_err(|why: SanitiseError| MspError::Certificate {
                msp: msp.into(),
                what: format!("{what} {:?}", certificate.subject_text()),
                why: why.to_string(),
            })
        }))
    };
    Ok(CaTree::new(
        sanitise(listed.roots(), "root certificate")?,
        sanitise(listed.intermediates(), "intermediate certificate")?,
    ))
}

fn read_certificates(list: &[Bytes], msp: &str, what: &str) -> impl Iterator<Item = Result<Certificate, MspError>> {
    list.iter().enumerate().map(move |(index, pem)| read_certificate(pem, msp, what, index))
}

fn read_certificate(pem: &[u8], msp: &str, what: &str, index: usize) -> Result<Certificate, MspError> {
    Certificate::from_pem(pem).map_err(|why: CertificateError| MspError::Certificate {
        msp: msp.into(),
        what: format!("{what} {index}"),
        why: why.to_string(),
    })
}

fn read_revocation_lists(config: &FabricMspConfig) -> Result<Vec<RevocationList>, MspError> {
    config
        .revocation_list
        .iter()
        .enumerate()
        .map(|(index, bytes)| {
            RevocationList::parse(bytes).map_err(|why| MspError::RevocationList {
                msp: config.name.clone(),
                index,
                why,
            })
        })
        .collect()
}

fn identifier_hash_of(config: &FabricMspConfig) -> Result<&'static digest::Algorithm, MspError> {
    match crypto_config(config).identity_identifier_hash_function.as_str() {
        "" | "SHA256" => Ok(&digest::SHA256),
        "SHA384" => Ok(&digest::SHA384),
        "SHA3_256" => Ok(&digest::SHA3_256),
        "SHA3_384" => Ok(&digest::SHA3_384),
        name => Err(MspError::HashFunction { msp: config.name.clone(), name: name.to_owned() }),
    }
}

fn signing_hash_of(config: &FabricMspConfig) -> SigningHash {
    match crypto_config(config).signature_hash_family.as_str() {
        "" | "SHA2" => SigningHash::Sha256,
        "SHA3" => SigningHash::Sha3,
        _ => SigningHash::Unknown,
    }
}

fn crypto_config(config: &FabricMspConfig) -> FabricCryptoConfig {
    config.crypto_config.clone().unwrap_or_default()
}

/// The chain identifier for an organizational unit whose CA was left out as unusable. It is too short for a hash, so no
/// identity matches it.
const NO_CERTIFIERS: Bytes = Bytes::from_static(b"none");
const TYPE_X509: i32 = 0;
/// The repeated fields of `FabricMSPConfig`. Each entry must hold a certificate or a revocation list.
const LISTS: [u64; 7] = [2, 3, 4, 5, 7, 9, 10];
/// A lower bound on the size of a certificate or revocation list, in which one timestamp alone has 13 bytes. A
/// definition with many shorter entries is refused before it is decoded.
const ENTRY_BYTES_MIN: usize = 16;
/// A definition with at most this many entries is always decoded, so that the error can name the one at fault.
const ENTRIES_UNCOUNTED_MAX: usize = 1024;
