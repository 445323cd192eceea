//! The rules for updates of the metadata of type etcdraft.
//!
//! They cover options and consenters, of which only one may change at a time. Two differ from Fabric's. Whether enough
//! consenters are running is not checked, because that does not follow from the configuration. And Fabric accepts an
//! expired certificate of any issuer for a consenter that stays, whereas here its issuer must still be known. See
//! fabric-channel/CONTRACT.md#raft-consenters.

use std::collections::BTreeSet;

use bytes::Bytes;
use fabric_proto::etcdraft::{ConfigMetadata, Consenter, Options};
use fabric_proto::go;
use thiserror::Error;

use crate::config::channel_config::{ChannelConfig, ConsensusType};
use crate::config::consenter::has_too_many_tiny_entries;
use crate::config::go_duration::{self, DurationError};
use crate::config::orderer_group::OrdererGroup;
use crate::msp::chain::{CaTree, ChainError};
use crate::msp::manager::Msps;
use crate::x509::certificate::Certificate;
use crate::x509::error::CertificateError;

/// Whether a new consenter's certificate may have expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpiryCheck {
    /// Expiry is not checked. Replicas use this when they recompute an update, because all must get the same result at
    /// any time.
    Skip,
    /// The certificate must be valid now. For the admission of an update, which one frontend decides once.
    At {
        /// Now, in seconds since the Unix epoch.
        now_unix_s: i64,
    },
}

/// Why a channel of type etcdraft cannot get this consensus metadata.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RaftMetadataError {
    /// The next type is neither etcdraft nor BFT.
    #[error("type {0:?} cannot follow type \"etcdraft\"")]
    Type(String),
    /// Type BFT without endpoints.
    #[error("type BFT needs Endpoints of every orderer organization, {0} has none")]
    NoEndpoints(String),
    /// The present metadata is unusable, so no change can be validated.
    #[error("the present metadata of type etcdraft is empty or does not parse")]
    Present,
    /// The new metadata does not parse.
    #[error("the metadata does not parse as etcdraft metadata")]
    Malformed,
    /// The options are absent.
    #[error("the options are missing")]
    NoOptions,
    /// `heartbeat_tick`, `election_tick` or `max_inflight_blocks` is zero.
    #[error("option {0} must not be 0")]
    OptionZero(&'static str),
    /// The election timeout is too short.
    #[error("option election_tick ({election}) must be greater than heartbeat_tick ({heartbeat})")]
    ElectionTick {
        /// Ticks until an election.
        election: u32,
        /// Ticks between heartbeats.
        heartbeat: u32,
    },
    /// The tick interval is zero or not a duration.
    #[error("option tick_interval: {0}")]
    TickInterval(DurationError),
    /// There are no consenters.
    #[error("there are no consenters")]
    NoConsenters,
    /// A certificate does not parse.
    #[error("consenter {address}: its {what} TLS certificate: {why}")]
    Certificate {
        /// The consenter's `host:port`.
        address: String,
        /// Which TLS certificate: `client` or `server`.
        what: &'static str,
        why: CertificateError,
    },
    /// No TLS authority of an orderer organization accepts a certificate.
    #[error("consenter {address}: its {what} TLS certificate is not accepted by the orderer organizations: {why}")]
    Issuer {
        /// The consenter's `host:port`.
        address: String,
        /// Which TLS certificate: `client` or `server`.
        what: &'static str,
        /// Why the certificate has no valid chain.
        why: ChainError,
    },
    /// A new consenter's certificate is not valid now.
    #[error("consenter {address}: its {what} TLS certificate, or that of its issuer, has expired or is not yet valid")]
    Expired {
        /// The consenter's `host:port`.
        address: String,
        /// Which TLS certificate: `client` or `server`.
        what: &'static str,
    },
    /// Two consenters with one certificate.
    #[error("consenter {address} has a TLS certificate of another consenter")]
    Duplicate {
        /// The consenter's `host:port`.
        address: String,
    },
    /// More than one consenter is added, or more than one removed.
    #[error(
        "only one consenter can be added, removed or replaced at a time; the update adds {added}, removes {removed}"
    )]
    SeveralChanges {
        /// The number of added consenters.
        added: usize,
        /// The number of removed consenters.
        removed: usize,
    },
}

/// Checks how an update changes the consensus metadata of a channel of type etcdraft. `msps` are those of the next
/// configuration.
pub(crate) fn check(
    current: &OrdererGroup,
    next: &OrdererGroup,
    msps: &Msps,
    expiry: ExpiryCheck,
) -> Result<(), RaftMetadataError> {
    let metadata = &next.consensus_type.metadata;
    if metadata.is_empty() {
        return Ok(());
    }
    match next.consensus_type.r#type.as_str() {
        "etcdraft" => {}
        "BFT" => return check_endpoints(next),
        other => return Err(RaftMetadataError::Type(other.to_owned())),
    }
    let old = decode_present(&current.consensus_type.metadata)?;
    if has_too_many_tiny_entries(metadata) {
        return Err(RaftMetadataError::Malformed);
    }
    let new = go::decode::<ConfigMetadata>(metadata.clone()).map_err(|_| RaftMetadataError::Malformed)?;
    let authorities = tls_authorities(next, msps);
    check_metadata(&new, &authorities)?;
    let added = changes(&old.consenters, &new.consenters)?;
    match (expiry, added) {
        (ExpiryCheck::At { now_unix_s }, Some(added)) => check_certificates(added, &authorities, Some(now_unix_s)),
        _ => Ok(()),
    }
}

/// Checks the etcdraft options and consenters of a configuration on its own, for one that no update has led to, such as
/// a genesis block. A configuration of type BFT passes.
///
/// # Errors
///
/// [`RaftMetadataError`]. Every update that leaves the flaw in place is refused with the same error.
pub fn check_raft_metadata(config: &ChannelConfig) -> Result<(), RaftMetadataError> {
    match (config.consensus(), config.bundle().orderer()) {
        (ConsensusType::EtcdRaft { metadata }, Some(orderer)) => {
            check_metadata(metadata, &tls_authorities(orderer, config.msps()))
        }
        _ => Ok(()),
    }
}

fn check_metadata(metadata: &ConfigMetadata, authorities: &CaTree) -> Result<(), RaftMetadataError> {
    check_options(metadata.options.as_ref())?;
    if metadata.consenters.is_empty() {
        return Err(RaftMetadataError::NoConsenters);
    }
    metadata.consenters.iter().try_for_each(|consenter| check_certificates(consenter, authorities, None))?;
    check_duplicates(&metadata.consenters)
}

fn check_endpoints(next: &OrdererGroup) -> Result<(), RaftMetadataError> {
    let without_endpoints = next.organizations.iter().find(|(_, organization)| organization.endpoints.is_empty());
    without_endpoints.map_or(Ok(()), |(name, _)| Err(RaftMetadataError::NoEndpoints(name.clone())))
}

fn decode_present(metadata: &Bytes) -> Result<ConfigMetadata, RaftMetadataError> {
    if metadata.is_empty() {
        return Err(RaftMetadataError::Present);
    }
    go::decode::<ConfigMetadata>(metadata.clone()).map_err(|_| RaftMetadataError::Present)
}

fn check_options(options: Option<&Options>) -> Result<(), RaftMetadataError> {
    let options = options.ok_or(RaftMetadataError::NoOptions)?;
    for (value, name) in [
        (options.heartbeat_tick, "heartbeat_tick"),
        (options.election_tick, "election_tick"),
        (options.max_inflight_blocks, "max_inflight_blocks"),
    ] {
        if value == 0 {
            return Err(RaftMetadataError::OptionZero(name));
        }
    }
    let (election, heartbeat) = (options.election_tick, options.heartbeat_tick);
    if election <= heartbeat {
        return Err(RaftMetadataError::ElectionTick { election, heartbeat });
    }
    // A negative interval passes, as in Fabric; `ConfigChange::check_orderable` refuses it.
    let magnitude = options.tick_interval.strip_prefix('-').filter(|rest| !rest.starts_with(['+', '-']));
    go_duration::parse_positive(magnitude.unwrap_or(&options.tick_interval))
        .map_err(RaftMetadataError::TickInterval)?;
    Ok(())
}

/// The TLS authorities of all orderer organizations together.
fn tls_authorities(orderer: &OrdererGroup, msps: &Msps) -> CaTree {
    let organizations = orderer.organizations.values().filter_map(|organization| msps.msp(&organization.msp_id));
    let (mut roots, mut intermediates) = (Vec::new(), Vec::new());
    for msp in organizations {
        roots.extend_from_slice(msp.tls_roots());
        intermediates.extend_from_slice(msp.tls_intermediates());
    }
    CaTree::new(roots, intermediates)
}

fn check_certificates(
    consenter: &Consenter,
    authorities: &CaTree,
    now_unix_s: Option<i64>,
) -> Result<(), RaftMetadataError> {
    for (pem, what) in [(&consenter.client_tls_cert, "client"), (&consenter.server_tls_cert, "server")] {
        let certificate = Certificate::from_pem(pem).map_err(|why| {
            let address = address(consenter);
            RaftMetadataError::Certificate { address, what, why }
        })?;
        authorities.check_tls(&certificate, now_unix_s).map_err(|why| {
            let address = address(consenter);
            match why {
                ChainError::OutsideOfValidity => RaftMetadataError::Expired { address, what },
                why => RaftMetadataError::Issuer { address, what, why },
            }
        })?;
    }
    Ok(())
}

/// Checks that no two consenters share a certificate, client or server.
fn check_duplicates(consenters: &[Consenter]) -> Result<(), RaftMetadataError> {
    let mut seen: BTreeSet<&Bytes> = BTreeSet::new();
    for consenter in consenters {
        let certificates = [&consenter.server_tls_cert, &consenter.client_tls_cert];
        if certificates.iter().any(|certificate| seen.contains(certificate)) {
            return Err(RaftMetadataError::Duplicate { address: address(consenter) });
        }
        seen.extend(certificates);
    }
    Ok(())
}

/// The added consenter, if there is one. Consenters are identified by their client certificates; one removal with one
/// addition is a replacement.
fn changes<'a>(old: &[Consenter], new: &'a [Consenter]) -> Result<Option<&'a Consenter>, RaftMetadataError> {
    let is_in = |consenters: &[Consenter], wanted: &Consenter| {
        consenters.iter().any(|consenter| consenter.client_tls_cert == wanted.client_tls_cert)
    };
    let mut added = new.iter().filter(|consenter| !is_in(old, consenter));
    let first = added.next();
    let added = usize::from(first.is_some()) + added.count();
    let removed = old.iter().filter(|consenter| !is_in(new, consenter)).count();
    if added > 1 || removed > 1 {
        return Err(RaftMetadataError::SeveralChanges { added, removed });
    }
    Ok(first)
}

fn address(consenter: &Consenter) -> String {
    format!("{}:{}", consenter.host, consenter.port)
}
