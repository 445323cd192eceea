//! The orderers that a channel's configuration names, as Deliver sources of blocks.

use std::sync::Arc;
use std::time::Duration;

use fabric_channel::ChannelConfig;
use frontend_shim::identity::signing::SigningIdentity;
use replica_host::tls::identity::TlsIdentity;
use rustls_pki_types::CertificateDer;
use tokio::time::timeout;

use crate::client::{ClientError, DeliverClient, Endpoint, EnvelopeFactory, Seek};

/// Who this node is towards the orderers that it pulls blocks from.
#[derive(Clone, Debug)]
pub(super) struct Puller {
    identity: Arc<SigningIdentity>,
    /// The TLS identities to try, in this order. None stands for a connection in the clear.
    transports: Vec<Option<TlsIdentity>>,
}

/// One address of an orderer.
#[derive(Debug)]
pub(super) struct Source {
    address: String,
    /// The ways to connect, each with the signer of requests that are bound to it.
    ways: Vec<(Endpoint, EnvelopeFactory)>,
}

impl Puller {
    /// Connects as Fabric's orderer does: over TLS, with the cluster's client certificate. Where that fails, it
    /// connects as its own listener is set up, with the `server` certificate or in the clear: networks of the first
    /// release may accept nothing else. Blocks are verified however they come.
    pub(super) fn new(identity: Arc<SigningIdentity>, client: &TlsIdentity, server: Option<&TlsIdentity>) -> Self {
        let mut transports = vec![Some(client.clone())];
        if server.is_none_or(|server| server.certificate() != client.certificate()) {
            transports.push(server.cloned());
        }
        Self { identity, transports }
    }

    /// Every address that a configuration names, with the TLS authorities of the organisation behind it.
    pub(super) fn sources(&self, config: &ChannelConfig) -> Vec<Source> {
        let mut sources = Vec::new();
        for organization in config.orderer_organizations().values() {
            let is_theirs = |msp_id: &str| msp_id == organization.msp_id;
            sources.extend(organization.endpoints.iter().map(|address| self.source(address, config, is_theirs)));
        }
        let is_any = |msp_id: &str| config.is_orderer_msp(msp_id);
        sources.extend(config.orderer_addresses().iter().map(|address| self.source(address, config, is_any)));
        sources
    }

    fn source(&self, address: &str, config: &ChannelConfig, is_trusted: impl Fn(&str) -> bool) -> Source {
        // The source may lack a quorum until this node has its blocks.
        let asker = EnvelopeFactory::new(config.channel_id().clone(), self.identity.as_ref().clone()).best_effort();
        let way = |transport: &Option<TlsIdentity>| {
            let Some(identity) = transport else { return Some((Endpoint::tcp(address), asker.clone())) };
            let msps = config.msps().iter().filter(|msp| is_trusted(msp.id()));
            let authorities = msps.flat_map(|msp| msp.tls_roots().iter().chain(msp.tls_intermediates()));
            let authorities = authorities.map(|it| CertificateDer::from(it.der().to_vec())).collect();
            let endpoint = Endpoint::trusting(address, authorities, Some(identity))
                .inspect_err(|error| tracing::warn!(address, %error, "an orderer that cannot be asked for blocks"));
            Some((endpoint.ok()?, asker.clone().bound_to(identity.certificate())))
        };
        Source { address: address.to_owned(), ways: self.transports.iter().filter_map(way).collect() }
    }
}

impl Source {
    pub(super) fn name(&self) -> &str {
        &self.address
    }

    /// Requests a range in the first way that works. The error is that of the first way.
    pub(super) async fn open(&self, seek: Seek) -> Result<DeliverClient, ClientError> {
        let failed = |why: &str| ClientError::Connect { endpoint: self.address.clone(), why: why.to_owned() };
        let mut first_error = None;
        for (endpoint, asker) in &self.ways {
            let opening = async { DeliverClient::open(&endpoint.connect().await?, asker, seek).await };
            match timeout(OPEN_TIMEOUT, opening).await.unwrap_or_else(|_| Err(failed("no answer"))) {
                Ok(blocks) => return Ok(blocks),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| failed("the TLS authorities of its organisation are unusable")))
    }
}

/// How long a source may take to accept a connection and a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
