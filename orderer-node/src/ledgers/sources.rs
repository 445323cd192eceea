//! The orderers that a channel's configuration names, as Deliver sources of blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use channel_life::recovery::VotingReport;
use fabric_channel::{ChannelConfig, Consenter};
use fabric_proto::common::{Block, HeaderType, Status};
use fabric_proto::orderer::BroadcastResponse;
use frontend_client::late_start::ConsenterAddresses;
use frontend_shim::api::client::broadcast_response;
use frontend_shim::identity::signing::SigningIdentity;
use futures::StreamExt as _;
use futures::future::join_all;
use replica_host::tls::identity::TlsIdentity;
use rustls_pki_types::CertificateDer;
use tokio::time::timeout;

use crate::client::{ClientError, DeliverClient, Endpoint, EnvelopeFactory, Seek, Server};
use crate::data_folder::join_block::group_of;

/// The identities and routes with which this node pulls blocks from other orderers.
#[derive(Clone, Debug)]
pub(crate) struct Puller {
    identity: Arc<SigningIdentity>,
    /// Are the consenters asked too, beside the endpoints? One orderer may then answer at two addresses.
    asks_consenters: bool,
    /// The address to dial in place of each address that channels name.
    address_overrides: Arc<BTreeMap<String, String>>,
    /// The TLS identities to try, in this order. None stands for a connection in the clear.
    transports: Vec<Option<TlsIdentity>>,
    has_fallen_back: Arc<AtomicBool>,
}

/// One address of an orderer.
#[derive(Debug)]
pub(crate) struct Source {
    address: String,
    server: Server,
    /// The ways to connect to the address, in the order in which they are tried. Each has a signer whose requests are
    /// bound to its TLS certificate.
    routes: Vec<(Endpoint, EnvelopeFactory)>,
    /// Has it been logged, for any source, that the first way to connect failed and a fallback was used?
    has_fallen_back: Arc<AtomicBool>,
}

/// Why a request to a source has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    /// The source is connected but has not answered in time. Fabric's orderer sends not even the headers of its
    /// response until it has a block.
    #[error("no block for {} s", .0.as_secs())]
    Silent(Duration),
    /// Every way to connect has failed. The text has the error of each.
    #[error("{0}")]
    Failed(String),
}

impl Puller {
    /// Connects as Fabric's orderer does: over TLS, with the cluster's client certificate. Where that fails, it
    /// connects as its own listener is set up, with the `server` certificate or in the clear: networks of release 0.1.0
    /// may accept nothing else. Blocks are verified however they come.
    pub(crate) fn new(identity: Arc<SigningIdentity>, client: &TlsIdentity, server: Option<&TlsIdentity>) -> Self {
        let mut transports = vec![Some(client.clone())];
        if server.is_none_or(|server| server.certificate() != client.certificate()) {
            transports.push(server.cloned());
        }
        Self {
            identity,
            asks_consenters: false,
            address_overrides: Arc::default(),
            transports,
            has_fallen_back: Arc::default(),
        }
    }

    /// Applies the operator's replacements for addresses of consenters.
    pub(crate) fn with_address_overrides(self, address_overrides: BTreeMap<String, String>) -> Self {
        Self { address_overrides: Arc::new(address_overrides), ..self }
    }

    /// Also asks the consenters at their own addresses, because the endpoints of a channel may all be frontends.
    pub(crate) fn asking_consenters(self) -> Self {
        Self { asks_consenters: true, ..self }
    }

    /// Do so many orderers have this genesis block that one of them is correct? This is for a genesis block whose data
    /// no hash covers.
    pub(crate) async fn confirms_genesis(&self, config: &ChannelConfig, genesis: &Block) -> bool {
        let sources = self.endpoints_and_consenters(config);
        let answers = join_all(sources.iter().map(|source| source.has_genesis(genesis))).await;
        let agreeing = sources.iter().zip(answers).filter(|(_, answer)| matches!(answer, Ok(true)));
        let agreeing: BTreeSet<_> = agreeing.map(|(source, _)| source.name()).collect();
        witnesses(config).is_ok_and(|witnesses| witnesses.include_correct(agreeing))
    }

    /// The sources that are asked by default: the channel's endpoints, and its consenters if
    /// [`Self::asking_consenters`] was called.
    pub(crate) fn sources(&self, config: &ChannelConfig) -> Vec<Source> {
        if self.asks_consenters { self.endpoints_and_consenters(config) } else { self.endpoints(config) }
    }

    /// The channel's endpoints and consenters, each address once. The endpoints alone may lead to too few consenters.
    pub(crate) fn endpoints_and_consenters(&self, config: &ChannelConfig) -> Vec<Source> {
        let (mut sources, mut consenters) = (self.endpoints(config), self.consenters(config));
        consenters.retain(|consenter| sources.iter().all(|source| source.address != consenter.address));
        sources.append(&mut consenters);
        sources
    }

    /// The consenters as sources, at their own addresses. A port that serves only the cluster gives no blocks.
    pub(crate) fn consenters(&self, config: &ChannelConfig) -> Vec<Source> {
        let addresses = config.consenters().iter().map(Consenter::address);
        addresses.map(|address| self.source(&address, config, |msp_id| config.is_orderer_msp(msp_id))).collect()
    }

    /// Every address that a configuration names for clients, with the TLS authorities of the organisations that list
    /// it. Several may list one load balancer, which is still one source.
    pub(crate) fn endpoints(&self, config: &ChannelConfig) -> Vec<Source> {
        let organizations = || config.orderer_organizations().values();
        let source = |address: &String| {
            let is_trusted = |msp_id: &str| {
                config.orderer_addresses().contains(address) && config.is_orderer_msp(msp_id)
                    || organizations().any(|it| it.msp_id == msp_id && it.endpoints.contains(address))
            };
            self.source(address, config, is_trusted)
        };
        let (listed, mut seen) = (organizations().flat_map(|it| &it.endpoints), BTreeSet::new());
        let addresses = listed.chain(config.orderer_addresses()).filter(|address| seen.insert(*address));
        addresses.map(source).collect()
    }

    /// A source at this address. Its TLS certificate must come from an organisation whose MSP ID `is_trusted` accepts.
    pub(crate) fn source(&self, address: &str, config: &ChannelConfig, is_trusted: impl Fn(&str) -> bool) -> Source {
        let dialled = self.address_overrides.get(address).map_or(address, String::as_str);
        let route = |transport: &Option<TlsIdentity>| {
            // Mark the requests as best effort, so that a source answers even without a quorum. It may lack one until
            // this node has its blocks.
            let asker = EnvelopeFactory::new(config.channel_id().clone(), self.identity.current()).best_effort();
            let Some(identity) = &transport.as_ref().map(TlsIdentity::current) else {
                return Some((Endpoint::tcp(address).via(dialled), asker));
            };
            let msps = config.msps().iter().filter(|msp| is_trusted(msp.id()));
            let authorities = msps.flat_map(|msp| msp.tls_roots().iter().chain(msp.tls_intermediates()));
            let authorities = authorities.map(|it| CertificateDer::from(it.der().to_vec())).collect();
            let endpoint = Endpoint::trusting(address, authorities, Some(identity))
                .inspect_err(|error| tracing::warn!(address, %error, "an orderer that cannot be asked for blocks"));
            Some((endpoint.ok()?.via(dialled), asker.bound_to(identity.certificate())))
        };
        Source {
            address: address.to_owned(),
            server: Server::Orderer,
            routes: self.transports.iter().filter_map(route).collect(),
            has_fallen_back: Arc::clone(&self.has_fallen_back),
        }
    }
}

impl Source {
    /// An orderer with one route.
    #[cfg(test)]
    pub(crate) fn at(endpoint: Endpoint, asker: EnvelopeFactory) -> Self {
        let (address, server) = (endpoint.name().to_owned(), Server::Orderer);
        Self { address, server, routes: vec![(endpoint, asker)], has_fallen_back: Arc::default() }
    }

    /// Treats this address as a peer's instead of an orderer's.
    pub(crate) fn of_peer(self) -> Self {
        Self { server: Server::Peer, ..self }
    }

    pub(crate) const fn is_peer(&self) -> bool {
        matches!(self.server, Server::Peer)
    }

    pub(crate) fn name(&self) -> &str {
        &self.address
    }

    /// Requests a range by the first route that works. A source that is connected has `answer_timeout` to answer.
    pub(crate) async fn open(&self, seek: Seek, answer_timeout: Duration) -> Result<DeliverClient, OpenError> {
        let mut errors = Vec::new();
        for (endpoint, asker) in &self.routes {
            let opened = match endpoint.connect().await {
                Ok(connection) => {
                    timeout(answer_timeout, DeliverClient::open_at(self.server, &connection, asker, seek)).await
                }
                Err(error) => Ok(Err(error)),
            };
            match opened.map_err(|_| OpenError::Silent(answer_timeout))? {
                Ok(blocks) => {
                    self.log_fallback(&errors);
                    return Ok(blocks);
                }
                // Our signing key has failed, so trying another route is pointless.
                Err(ClientError::Material(why)) => return Err(OpenError::Failed(why)),
                Err(error) => errors.push(error.to_string()),
            }
        }
        if errors.is_empty() {
            errors.push(UNUSABLE_AUTHORITIES.to_owned());
        }
        Err(OpenError::Failed(errors.join(&format!("; {FALLBACK}: "))))
    }

    /// Broadcasts a new envelope with this data to the source. Returns the envelope and the route that it took.
    pub(crate) async fn broadcast(&self, data: &[u8]) -> anyhow::Result<(Bytes, &Endpoint)> {
        // Use the type MESSAGE, because an endorser transaction that does not parse would end the event streams of
        // applications at the peers.
        let (envelope, endpoint, answer) = self.offer(HeaderType::Message, data).await?;
        ensure!(answer.status() == Status::Success, "{}: {}", answer.status().as_str_name(), answer.info);
        Ok((envelope, endpoint))
    }

    /// Finds out whether the orderer reports a lack of votes. It first sends an envelope that every orderer refuses, so
    /// that no block is written. An orderer that does not serve the channel answers that with another status, but gives
    /// its reason only for a valid envelope, which is sent next.
    pub(crate) async fn voting_report(&self) -> anyhow::Result<VotingReport> {
        let (_, _, answer) = self.offer(HeaderType::Config, b"orderer restore").await?;
        Ok(match answer.status() {
            // Only Fabric's wording tells this refusal from the BAD_REQUEST for an unknown channel.
            Status::BadRequest if answer.info.contains("cannot be processed directly") => VotingReport::NoComplaint,
            Status::ServiceUnavailable => {
                let (_, _, answer) = self.offer(HeaderType::Message, b"orderer restore").await?;
                VotingReport::of_refusal(&answer.info)
            }
            _ => VotingReport::Unclear,
        })
    }

    async fn offer(&self, kind: HeaderType, data: &[u8]) -> anyhow::Result<(Bytes, &Endpoint, BroadcastResponse)> {
        let mut first_error = None;
        for (endpoint, author) in &self.routes {
            match endpoint.connect().await {
                Ok(connection) => {
                    let envelope = author.envelope(kind, data);
                    let requests = futures::stream::iter([envelope.clone()]).chain(futures::stream::pending());
                    let answer = connection.client().broadcast(requests).await?.message().await?;
                    let answer = broadcast_response(answer.context("the stream has ended without an answer")?)?;
                    return Ok((envelope, endpoint, answer));
                }
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.context(UNUSABLE_AUTHORITIES)?.into())
    }

    async fn has_genesis(&self, genesis: &Block) -> anyhow::Result<bool> {
        let mut blocks = self.open(Seek::range(0, 0), GENESIS_TIMEOUT).await?;
        Ok(timeout(GENESIS_TIMEOUT, blocks.next()).await??.is_some_and(|theirs| theirs.data == genesis.data))
    }

    fn log_fallback(&self, errors: &[String]) {
        if let Some(error) = errors.first()
            && !self.has_fallen_back.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(source = self.address, %error,
                "blocks are pulled {FALLBACK}, because TLS with the cluster's client certificate failed");
        }
    }
}

/// Has a server ended Deliver with this status?
pub(crate) fn has_status(error: &anyhow::Error, wanted: Status) -> bool {
    matches!(error.downcast_ref(), Some(ClientError::Status { status, .. }) if status == wanted.as_str_name())
}

/// Asks the consenters directly if too few of the `usual` sources have answered, since endpoints may be for clients
/// alone. Returns the `direct` answers if they are better. The two are never merged, or a faulty orderer would count
/// twice. `answering` lists the addresses that have answered.
pub(crate) async fn better_answers<A>(
    config: &ChannelConfig,
    usual: &A,
    direct: impl Future<Output = A>,
    answering: impl Fn(&A) -> Vec<String>,
) -> Option<A> {
    let so_far = AnswerCount::of(config, &answering(usual));
    if so_far == AnswerCount::Enough {
        return None;
    }
    let direct = direct.await;
    (AnswerCount::of(config, &answering(&direct)) > so_far).then_some(direct)
}

/// How many orderers have answered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum AnswerCount {
    Nobody,
    TooFew,
    /// So many have answered that a correct one is among them.
    Enough,
}

impl AnswerCount {
    fn of(config: &ChannelConfig, addresses: &[String]) -> Self {
        if addresses.is_empty() {
            Self::Nobody
        } else if witnesses(config).is_ok_and(|it| it.include_correct(addresses.iter().map(String::as_str))) {
            Self::Enough
        } else {
            Self::TooFew
        }
    }
}

/// Maps a channel's endpoint and consenter addresses to its consenters, to tell whether a set of sources includes a
/// correct orderer.
pub(crate) fn witnesses(config: &ChannelConfig) -> anyhow::Result<ConsenterAddresses> {
    let group = group_of(config).map_err(anyhow::Error::msg)?;
    let consenters = group.consenters().iter().map(|it| (it.host.clone(), it.msp_id.clone())).collect();
    let mut addresses = Vec::new();
    for organization in config.orderer_organizations().values() {
        addresses.extend(organization.endpoints.iter().map(|it| (it.clone(), Some(organization.msp_id.clone()))));
    }
    addresses.extend(config.orderer_addresses().iter().map(|it| (it.clone(), None)));
    addresses.extend(group.consenters().iter().map(|it| (it.address(), it.msp_id.clone())));
    Ok(ConsenterAddresses::new(group.view().clone(), consenters, addresses))
}

const GENESIS_TIMEOUT: Duration = Duration::from_secs(10);

const UNUSABLE_AUTHORITIES: &str = "the TLS authorities of its organisation are unusable";

const FALLBACK: &str = "as General.TLS is set up (in the clear if it is off, and at a frontend)";

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use tokio::net::TcpListener;

    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel};
    use crate::keys::test_token::{failing_once, in_file};

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Takes connections and says nothing.
    async fn silent() -> (TcpListener, Endpoint) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::tcp(&listener.local_addr().unwrap().to_string());
        (listener, endpoint)
    }

    async fn error_of(endpoints: Vec<Endpoint>, identity: SigningIdentity, answer_timeout: Duration) -> OpenError {
        let asker = EnvelopeFactory::new(channel(), identity);
        let routes = endpoints.into_iter().map(|endpoint| (endpoint, asker.clone())).collect();
        let source =
            Source { address: "source".to_owned(), server: Server::Orderer, routes, has_fallen_back: Arc::default() };
        source.open(Seek::from(1), answer_timeout).await.unwrap_err()
    }

    #[tokio::test]
    async fn a_source_that_is_connected_and_has_no_block_yet_is_not_asked_by_another_route() {
        let ((_first, first_route), (second, second_route)) = (silent().await, silent().await);
        let error = error_of(vec![first_route, second_route], in_file(), Duration::from_secs(2)).await;
        assert_matches!(error, OpenError::Silent(_));
        assert!(timeout(Duration::from_millis(10), second.accept()).await.is_err());
    }

    #[tokio::test]
    async fn the_consenters_replace_the_endpoints_only_if_their_answers_count_for_more() {
        let config = World::new().config.clone();
        let some = |count: usize| config.consenters().iter().take(count).map(Consenter::address).collect::<Vec<_>>();
        for (usual, direct, replaces) in [(0, 0, false), (0, 1, true), (1, 1, false), (1, 2, true), (2, 4, false)] {
            let better = better_answers(&config, &some(usual), std::future::ready(some(direct)), Clone::clone).await;
            assert_eq!(better.is_some(), replaces, "{usual} and {direct} of four");
        }
    }

    #[tokio::test]
    async fn the_error_of_each_route_is_reported() {
        let folder = tempfile::tempdir().unwrap();
        let routes = ["first.sock", "second.sock"].map(|name| Endpoint::unix(&folder.path().join(name)));
        let error = error_of(routes.to_vec(), in_file(), TIMEOUT).await.to_string();
        assert!(error.contains("first.sock") && error.contains("second.sock"), "{error}");
    }

    /// The runtime has one thread.
    #[tokio::test]
    async fn a_slow_token_holds_up_no_other_task_and_its_failure_is_reported() {
        let (_listener, route) = silent().await;
        let (calls, mut called) = tokio::sync::mpsc::unbounded_channel();
        let token = failing_once(move || {
            let (hold, held) = std::sync::mpsc::channel::<()>();
            calls.send(hold).unwrap();
            let _ = held.recv_timeout(TIMEOUT);
        });
        let opening = tokio::spawn(error_of(vec![route], token, TIMEOUT));
        let hold = timeout(TIMEOUT, called.recv()).await.unwrap().expect("the token is asked");
        assert!(!opening.is_finished());
        drop(hold);
        let error = opening.await.unwrap().to_string();
        assert!(error.contains("cannot be signed") && error.contains("unplugged"), "{error}");
    }
}
