//! Four `orderer` processes, each configured only by an environment over the sample `orderer.yaml`.

mod chain;
mod environment;
mod folders;
pub mod new_tls;
mod place;
mod processes;
mod serving;
mod setup;
mod updates;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fabric_proto::ChannelId;
use integration::crypto_folder::{CryptoFolder, Person};
use integration::fabric::FabricNetwork;
use integration::material::Cutting;
use integration::process::{Process, read_log, tail};
use integration::site::STEP_TIMEOUT;
use orderer_node::client::{Endpoint, EnvelopeFactory};
use replica_host::tls::identity::TlsIdentity;

use self::place::Place;
use crate::admin::get;
use crate::faults::proxy::FaultyProxy;
use crate::orderers::new_tls::NewTls;

pub const CHANNEL: &str = "testchannel";
pub const EMBEDDED_FRONTEND: &str = "ORDERER_BFT_EMBEDDEDFRONTEND";
/// Where the nodes of the stock chain in the test data are. It stands in its signed blocks, so it cannot be chosen.
pub const FIXTURE_PORT: u16 = 19_400;

pub struct Orderers {
    pub genesis: Bytes,
    pub keys: CryptoFolder,
    /// User1 of Org1.
    pub user: EnvelopeFactory,
    /// A second TLS authority, and what it gave a node that moves.
    new_tls: Option<NewTls>,
    /// The nodes that have moved.
    moved: BTreeSet<u16>,
    /// The nodes that have the keys of another one in the folder.
    keys_of: BTreeMap<u16, u16>,
    has_admin_tls: bool,
    /// Variables that a test adds, by node.
    settings: BTreeMap<u16, BTreeMap<String, String>>,
    /// Where clients go instead of to any node.
    pub frontend: Option<Endpoint>,
    /// The proxies in front of faulty nodes.
    proxies: BTreeMap<u16, FaultyProxy>,
    /// The release whose own orderers run.
    stock: Option<PathBuf>,
    /// The folder of the `orderer.yaml` that all nodes read.
    sample_file: PathBuf,
    is_checked_before_steps: bool,
    /// The nodes that shut ordinary clients out on purpose.
    unreachable_nodes: BTreeSet<u16>,
    processes: BTreeMap<u16, Process>,
    place: Place,
}

impl Orderers {
    /// A first block with which nobody began.
    pub fn another_genesis(&self) -> Bytes {
        self.place.genesis(&self.keys, CHANNEL, 6)
    }

    /// Where a node keeps everything but its journals.
    pub fn data(&self, id: u16) -> PathBuf {
        self.folder(id).join("ledger")
    }

    /// The log of a node since the first start.
    pub fn said(&self, id: u16) -> String {
        read_log(&self.log(id))
    }

    /// Everything that belongs to a node alone.
    pub fn folder(&self, id: u16) -> PathBuf {
        self.place.folder.path().join(id.to_string())
    }

    /// The port of a node's participation API.
    pub fn admin(&self, id: u16) -> u16 {
        self.place.port + PLACES + id - 1
    }

    /// The port of a node's operations endpoint.
    pub fn operations(&self, id: u16) -> u16 {
        self.place.port + 2 * PLACES + id - 1
    }

    /// Waits for what the runbooks wait for.
    pub async fn wait_until_ready(&self, id: u16) {
        let since = Instant::now();
        while get(self.operations(id), "/readyz?all").await.status != 200 {
            let why = get(self.operations(id), "/readyz?all").await.text();
            assert!(since.elapsed() < STEP_TIMEOUT, "orderer {id}: {why}");
            tokio::time::sleep(POLL).await;
        }
    }

    pub async fn wait_until_not_ready(&self, id: u16) {
        let since = Instant::now();
        while get(self.operations(id), "/readyz").await.status == 200 {
            assert!(since.elapsed() < STEP_TIMEOUT, "orderer {id} stays ready");
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until a page of a node's operations endpoint has these words, and gives its status code.
    pub async fn wait_for_page(&self, id: u16, path: &str, words: &str) -> u16 {
        let since = Instant::now();
        loop {
            let page = get(self.operations(id), path).await;
            if page.text().contains(words) {
                return page.status;
            }
            assert!(since.elapsed() < STEP_TIMEOUT, "orderer {id}: no {words:?} in\n{}", page.text());
            tokio::time::sleep(POLL).await;
        }
    }

    pub async fn wait_for_log(&self, id: u16, words: &str) {
        let waited = integration::site::wait_until(words, async || Ok(self.said(id).contains(words))).await;
        assert!(waited.is_ok(), "orderer {id}: no {words:?} in\n{}", tail(&self.said(id), 30));
    }

    pub fn file(&self, name: &str) -> String {
        self.place.folder.path().join(name).display().to_string()
    }

    /// A section of a node's status.
    pub async fn section(&self, id: u16, name: &str) -> serde_json::Value {
        get(self.operations(id), "/status.json").await.json()["sections"][name].take()
    }

    pub async fn info(&self, id: u16) -> serde_json::Value {
        get(self.admin(id), &format!("/participation/v1/channels/{CHANNEL}")).await.json()
    }

    /// The first block of another channel of these nodes.
    pub fn genesis_of(&self, channel: &str) -> Bytes {
        self.place.genesis(&self.keys, channel, Cutting::default().message_count_max)
    }

    /// From now on envelopes, updates and checks are for another channel.
    pub fn turn_to(&mut self, channel: &str, genesis: Bytes) {
        let (msp, msp_id) = self.keys.user();
        self.user = EnvelopeFactory::load(ChannelId::new(channel).unwrap(), &msp, msp_id).unwrap();
        self.genesis = genesis;
    }

    /// Waits until the first group is at this level at all four nodes.
    pub async fn reach_level(&self, level: u16) {
        for id in 1..=4 {
            let has_risen = async || Ok(self.section(id, "levels").await[0]["level"] == level);
            integration::site::wait_until(&format!("node {id} is at level {level}"), has_risen).await.unwrap();
        }
    }

    /// The same for every group that runs.
    pub async fn reach_level_in_all_groups(&self, level: u16) {
        for id in 1..=4 {
            let have_risen = async || {
                let groups = self.section(id, "levels").await;
                Ok(groups.as_array().is_some_and(|all| !all.is_empty() && all.iter().all(|it| it["level"] == level)))
            };
            integration::site::wait_until(&format!("node {id} is at level {level}"), have_risen).await.unwrap();
        }
    }

    /// Waits until the participation API of a node says this of the channel.
    pub async fn wait_for_relation(&self, id: u16, relation: &str, status: &str) {
        let since = Instant::now();
        loop {
            let info = self.info(id).await;
            if info["consensusRelation"] == relation && info["status"] == status {
                return;
            }
            assert!(since.elapsed() < STEP_TIMEOUT, "orderer {id} stays at {info}\n{}", tail(&self.said(id), 30));
            tokio::time::sleep(POLL).await;
        }
    }

    pub fn endpoint(&self, id: u16) -> Endpoint {
        self.frontend.clone().unwrap_or_else(|| Endpoint::tls(&self.address(id), &self.authorities(), None).unwrap())
    }

    /// The same for a client that shows a TLS certificate: that of another node.
    pub fn endpoint_with_certificate(&self, id: u16, of: u16) -> Endpoint {
        let tls = self.keys.orderer(of.into()).join("tls");
        let identity = TlsIdentity::load(&tls.join("server.crt"), &tls.join("server.key")).unwrap();
        Endpoint::tls(&self.address(id), &self.authorities(), Some(&identity)).unwrap()
    }

    /// What Fabric's programs are told of them, and of those that may come.
    pub fn for_fabric(&self) -> FabricNetwork {
        let orderers = (1..=PLACES).map(|id| self.address(id)).collect();
        FabricNetwork { crypto: self.keys.clone(), orderers, folder: self.place.folder.path().to_owned() }
    }

    pub fn address(&self, id: u16) -> String {
        format!("127.0.0.1:{}", self.port_of(id))
    }

    /// Where a node listens for clients and other nodes.
    pub fn port_of(&self, id: u16) -> u16 {
        if self.moved.contains(&id) { self.new_port(id) } else { self.place.port + id - 1 }
    }

    fn new_port(&self, id: u16) -> u16 {
        self.place.port + 3 * PLACES + id - 1
    }

    /// Of the nodes' TLS certificates.
    fn authorities(&self) -> PathBuf {
        self.new_tls.as_ref().map_or_else(|| self.keys.tls_authority(), |new_tls| new_tls.authorities.clone())
    }

    fn log(&self, id: u16) -> PathBuf {
        self.place.folder.path().join(format!("{id}.log"))
    }
}

/// Signs for the test channel as this identity.
pub fn user_of((msp, msp_id): &Person) -> EnvelopeFactory {
    EnvelopeFactory::load(ChannelId::new(CHANNEL).unwrap(), msp, msp_id).unwrap()
}

/// The greatest number of nodes.
const PLACES: u16 = 8;

const POLL: Duration = Duration::from_millis(100);
