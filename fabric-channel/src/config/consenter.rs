//! The consenters (replicas) that a configuration lists.
//!
//! They come from one of two sources: the `Orderers` mapping of type BFT, which carries ids and identities, and the
//! metadata of type etcdraft, which carries TLS certificates only and whose members are numbered from 1 in order. The
//! list is sorted by id; ids are unique and not zero. See fabric-channel/CONTRACT.md#bft-consenters and
//! fabric-channel/CONTRACT.md#channel-types.

use std::collections::BTreeMap;

use bytes::Bytes;
use fabric_proto::common::{Consenter as MappingEntry, Orderers};
use fabric_proto::etcdraft::{ConfigMetadata, Consenter as RaftEntry};
use thiserror::Error;

use crate::config::orderer_group::OrdererOrganization;
use crate::limits::CONSENTERS_MAX;
use crate::msp::manager::Msps;
use crate::msp::setup::Origin;
use crate::wire_fields::contents;
use crate::x509::certificate::Certificate;
use crate::x509::error::CertificateError;

/// One replica of a channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consenter {
    /// The consenter's number in the channel, from the mapping (BFT) or its position counted from 1 (etcdraft).
    pub id: u32,
    /// The host at which other replicas reach the consenter.
    pub host: String,
    /// The port at which other replicas reach the consenter.
    pub port: u16,
    /// The MSP of the consenter's organization. On etcdraft, the first MSP whose TLS authorities issued the server
    /// certificate; `None` if there is none or its ID exceeds 4 KiB. The node may sign as a member of another MSP.
    pub msp_id: Option<String>,
    /// The consenter's signing identity, only on type BFT with capability V3_0.
    pub identity: Option<ConsenterIdentity>,
    pub client_tls_cert: Certificate,
    pub server_tls_cert: Certificate,
}

/// The identity by which a consenter signs blocks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsenterIdentity {
    /// The parsed signing certificate.
    pub certificate: Certificate,
    /// The PEM bytes as configured, which the BlockValidation policy repeats.
    pub pem: Bytes,
}

/// Why a consenter set is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConsentersError {
    /// There are no consenters.
    #[error("there are no consenters")]
    Empty,
    /// There are more than [`CONSENTERS_MAX`] consenters.
    #[error("{0} consenters are more than {CONSENTERS_MAX}")]
    TooMany(usize),
    /// A consenter has id 0; ids start at 1.
    #[error("consenter at {address}: id 0 is not allowed")]
    ZeroId {
        /// The consenter's `host:port`.
        address: String,
    },
    /// Two consenters with one id.
    #[error("id {id} is used twice, by {first} and {second}")]
    RepeatedId {
        id: u32,
        /// `host:port` of the first consenter with this id.
        first: String,
        /// `host:port` of the second consenter with this id.
        second: String,
    },
    /// A port outside of 1 to 65535.
    #[error("consenter {id}: port {port} is not a TCP port")]
    Port { id: u32, port: u32 },
    /// A consenter has an empty host.
    #[error("consenter {id}: the host is empty")]
    NoHost { id: u32 },
    /// An MSP that the channel does not have.
    #[error("consenter {id}: MSP {msp_id:?} is not defined on the channel")]
    UnknownMsp { id: u32, msp_id: String },
    /// A certificate of a consenter does not parse.
    #[error("consenter {id}: {what}: {why}")]
    Certificate {
        id: u32,
        /// Which certificate: identity, client TLS or server TLS.
        what: &'static str,
        why: CertificateError,
    },
}

impl Consenter {
    /// The certificate by whose key other replicas recognise this one: its identity (BFT) or its server TLS certificate
    /// (etcdraft).
    #[must_use]
    pub fn pinned_certificate(&self) -> &Certificate {
        self.identity.as_ref().map_or(&self.server_tls_cert, |identity| &identity.certificate)
    }

    /// The key of [`Consenter::pinned_certificate`], as `SubjectPublicKeyInfo` in DER.
    #[must_use]
    pub fn pinned_key(&self) -> &Bytes {
        self.pinned_certificate().spki_der()
    }

    /// The consenter's address for other replicas, `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

/// Reads and validates the consenters of a BFT channel from its value `Orderers`, and sorts them by id.
pub(crate) fn read_mapping(mapping: &Orderers, msps: &Msps, origin: Origin) -> Result<Vec<Consenter>, ConsentersError> {
    check_count(mapping.consenter_mapping.len())?;
    let mut by_id: BTreeMap<u32, Consenter> = BTreeMap::new();
    for entry in &mapping.consenter_mapping {
        let consenter = read_mapping_entry(entry, msps, origin)?;
        let second = consenter.address();
        if let Some(first) = by_id.insert(entry.id, consenter) {
            return Err(ConsentersError::RepeatedId { id: entry.id, first: first.address(), second });
        }
    }
    Ok(by_id.into_values().collect())
}

/// Reads and validates the consenters of an etcdraft channel from its consensus metadata, and numbers them from 1.
pub(crate) fn read_raft(
    metadata: &ConfigMetadata,
    organizations: &BTreeMap<String, OrdererOrganization>,
    msps: &Msps,
    origin: Origin,
) -> Result<Vec<Consenter>, ConsentersError> {
    check_count(metadata.consenters.len())?;
    let ids = 1u32..;
    ids.zip(&metadata.consenters).map(|(id, entry)| read_raft_entry(id, entry, organizations, msps, origin)).collect()
}

fn check_count(count: usize) -> Result<(), ConsentersError> {
    match count {
        0 => Err(ConsentersError::Empty),
        1..=CONSENTERS_MAX => Ok(()),
        _ => Err(ConsentersError::TooMany(count)),
    }
}

fn read_mapping_entry(entry: &MappingEntry, msps: &Msps, origin: Origin) -> Result<Consenter, ConsentersError> {
    let id = entry.id;
    if id == 0 {
        let address = format!("{}:{}", entry.host, entry.port);
        return Err(ConsentersError::ZeroId { address });
    }
    if msps.msp(&entry.msp_id).is_none() {
        return Err(ConsentersError::UnknownMsp { id, msp_id: entry.msp_id.clone() });
    }
    let certificate = read_certificate(id, "identity", &entry.identity, origin)?;
    Ok(Consenter {
        id,
        host: read_host(id, &entry.host)?,
        port: read_port(id, entry.port)?,
        msp_id: Some(entry.msp_id.clone()),
        identity: Some(ConsenterIdentity { certificate, pem: entry.identity.clone() }),
        client_tls_cert: read_certificate(id, "client TLS certificate", &entry.client_tls_cert, origin)?,
        server_tls_cert: read_certificate(id, "server TLS certificate", &entry.server_tls_cert, origin)?,
    })
}

fn read_raft_entry(
    id: u32,
    entry: &RaftEntry,
    organizations: &BTreeMap<String, OrdererOrganization>,
    msps: &Msps,
    origin: Origin,
) -> Result<Consenter, ConsentersError> {
    let server_tls_cert = read_certificate(id, "server TLS certificate", &entry.server_tls_cert, origin)?;
    let issuer = tls_issuers(&server_tls_cert, organizations, msps).next();
    Ok(Consenter {
        id,
        host: read_host(id, &entry.host)?,
        port: read_port(id, entry.port)?,
        msp_id: issuer.filter(|id| id.len() <= COPIED_ID_BYTES_MAX).map(str::to_owned),
        identity: None,
        client_tls_cert: read_certificate(id, "client TLS certificate", &entry.client_tls_cert, origin)?,
        server_tls_cert,
    })
}

/// The MSPs of the organizations whose TLS authorities have issued a certificate.
pub(crate) fn tls_issuers<'a>(
    certificate: &Certificate,
    organizations: &'a BTreeMap<String, OrdererOrganization>,
    msps: &Msps,
) -> impl Iterator<Item = &'a str> {
    let ids = organizations.values().map(|organization| organization.msp_id.as_str());
    ids.filter(|id| msps.msp(id).is_some_and(|msp| msp.has_issued_tls(certificate)))
}

fn read_host(id: u32, host: &str) -> Result<String, ConsentersError> {
    if host.is_empty() {
        return Err(ConsentersError::NoHost { id });
    }
    Ok(host.to_owned())
}

fn read_port(id: u32, port: u32) -> Result<u16, ConsentersError> {
    u16::try_from(port).ok().filter(|port| *port > 0).ok_or(ConsentersError::Port { id, port })
}

/// Parses a consenter's certificate. An unreadable one is an error in a new configuration. In one that is already in a
/// chain, the consenter stays a member, but cannot authenticate with that key.
fn read_certificate(id: u32, what: &'static str, pem: &[u8], origin: Origin) -> Result<Certificate, ConsentersError> {
    Certificate::from_pem(pem).or_else(|why| match origin {
        Origin::New => Err(ConsentersError::Certificate { id, what, why }),
        Origin::Stored => Ok(Certificate::unreadable(pem)),
    })
}

/// True if an encoded list has far too many consenters, whose entries are on average too short to hold a certificate.
/// Such a list should not be decoded, because each entry would then take over a hundred bytes.
pub(crate) fn has_too_many_tiny_entries(list: &[u8]) -> bool {
    contents(list, 1).count() > (4 * CONSENTERS_MAX).max(list.len() / ENTRY_BYTES_MIN)
}

const ENTRY_BYTES_MIN: usize = 64;

/// The longest MSP ID that is copied into etcdraft consenters. The configuration holds an ID once, but each consenter
/// gets a copy, which multiplies the memory.
const COPIED_ID_BYTES_MAX: usize = 4 << 10;
