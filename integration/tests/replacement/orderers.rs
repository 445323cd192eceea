//! Four `orderer` processes, each with nothing but the sample `orderer.yaml` and an environment.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use integration::client::{assert_same, blocks, broadcast, key_of};
use integration::crypto_folder::{CryptoFolder, Person};
use integration::fabric::{BlockSigners, FabricNetwork, cryptogen, raft_genesis};
use integration::material::{self, Cutting, ORDERER_MSP_ID, ORDERERS};
use integration::network::{alone, temporary_folder};
use integration::ports::free_ports;
use integration::process::{Process, read_log, tail};
use integration::site::PATIENCE;
use integration::verifier::{VerifiedBlock, Verifier};
use integration::{administration, binary};
use nix::sys::signal::Signal;
use orderer_node::client::{Content, DeliverClient, Endpoint, EnvelopeFactory, Position, Seek};
use prost::Message as _;
use replica_host::tls::identity::TlsIdentity;
use tempfile::TempDir;
use tokio::sync::{OwnedMutexGuard, Semaphore, SemaphorePermit};

use crate::admin::get;
use crate::new_tls::NewTls;
use crate::proxy::{FaultyProxy, Manner};
use crate::release::{Fabric, Release};

pub const CHANNEL: &str = "testchannel";
pub const EMBEDDED_FRONTEND: &str = "ORDERER_BFT_EMBEDDEDFRONTEND";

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
    processes: BTreeMap<u16, Process>,
    place: Place,
}

struct Place {
    /// Of node 1; the others behind it, then the administrators' ports, those of the operations endpoints, and places to move to.
    port: u16,
    folder: TempDir,
    _turn: SemaphorePermit<'static>,
    /// Held where the ports cannot be chosen.
    _alone: Option<OwnedMutexGuard<()>>,
}

impl Place {
    async fn find() -> Self {
        // These networks wait for timeouts most of the time.
        static AT_ONCE: Semaphore = Semaphore::const_new(2);
        let turn = AT_ONCE.acquire().await.unwrap();
        tokio::task::spawn_blocking(binary::orderer).await.unwrap().unwrap();
        Self { port: free_ports(4 * PLACES).unwrap(), folder: temporary_folder().unwrap(), _turn: turn, _alone: None }
    }

    /// Keys for a peer, and for as many nodes as there are places.
    fn new_keys(&self) -> CryptoFolder {
        let folder = self.folder.path().join("crypto");
        orderer_node::dev::make_keys(&folder, PLACES).unwrap();
        CryptoFolder::at(&folder)
    }

    /// Of a channel of type BFT that the first four nodes order.
    fn genesis(&self, keys: &CryptoFolder, channel: &str, message_count_max: u32) -> Bytes {
        let cutting = Cutting { message_count_max, ..Cutting::default() };
        let profile = material::profile_with(keys.path(), channel, self.port, &cutting, &[1, 2, 3, 4]).unwrap();
        material::genesis_block(&profile).unwrap()
    }

    fn raft_genesis(&self, fabric: &Fabric, crypto: &CryptoFolder, signers: BlockSigners) -> Bytes {
        let orderers = (0..ORDERERS).map(|at| format!("127.0.0.1:{}", self.port + at)).collect();
        let network = FabricNetwork { crypto: crypto.clone(), orderers, folder: self.folder.path().to_owned() };
        let cutting = Cutting { message_count_max: 10, ..Cutting::default() };
        raft_genesis(&fabric.programs, &network, CHANNEL, signers, &cutting).unwrap()
    }

    /// Where a channel says that its nodes are.
    async fn at(port: u16) -> Self {
        Self { port, _alone: Some(alone().await), ..Self::find().await }
    }
}

impl Orderers {
    pub async fn start(has_admin_tls: bool) -> Self {
        Self::start_cutting(5, has_admin_tls).await
    }

    /// With so many envelopes in a full block.
    pub async fn start_cutting(message_count_max: u32, has_admin_tls: bool) -> Self {
        Self::prepare_cutting(message_count_max, has_admin_tls).await.started().await
    }

    /// The same, and nobody runs yet.
    pub async fn prepare_cutting(message_count_max: u32, has_admin_tls: bool) -> Self {
        let place = Place::find().await;
        let cutting = Cutting { message_count_max, ..Cutting::default() };
        let genesis = material::genesis(CHANNEL, place.port, &cutting).unwrap();
        Self::prepare_at(place, (CryptoFolder::at(&material::crypto()), None), genesis, has_admin_tls)
    }

    /// With a second TLS authority in the orderers' organisation.
    pub async fn start_with_two_authorities() -> Self {
        let place = Place::find().await;
        let cutting = Cutting { message_count_max: 5, ..Cutting::default() };
        let new_tls = NewTls::in_folder(place.folder.path());
        let all: Vec<_> = (1..=ORDERERS).collect();
        let mut profile = material::profile_of(CHANNEL, place.port, &cutting, &all).unwrap();
        profile.orderer_organizations[0].msp.tls_root_certs.push(new_tls.authority_pem.clone());
        let genesis = material::genesis_block(&profile).unwrap();
        Self::prepare_at(place, (CryptoFolder::at(&material::crypto()), Some(new_tls)), genesis, false).started().await
    }

    /// With keys made for a peer and as many nodes as there are places, of which four run.
    /// The channel is of the type that the release knows. Their administrators come over TLS.
    pub async fn start_with_new_keys(fabric: &Fabric) -> Self {
        let place = Place::find().await;
        let crypto = place.new_keys();
        let genesis = match fabric.release {
            Release::V3 => place.genesis(&crypto, CHANNEL, 10),
            Release::V2_5 => place.raft_genesis(fabric, &crypto, BlockSigners::ThreeOfFour),
        };
        Self::prepare_at(place, (crypto, None), genesis, true).started().await
    }

    /// Orderers of Fabric itself, with keys and a first block that its tools made. Their administrators come over TLS.
    pub async fn start_stock(fabric: &Fabric) -> Self {
        let place = Place::find().await;
        let crypto = cryptogen(&fabric.programs, place.folder.path()).unwrap();
        let genesis = match fabric.release {
            Release::V3 => place.genesis(&crypto, CHANNEL, 5),
            Release::V2_5 => place.raft_genesis(fabric, &crypto, BlockSigners::One),
        };
        let stock = Some(fabric.programs.clone());
        let prepared = Self::prepare_at(place, (crypto, None), genesis, true);
        Self { stock, sample_file: fabric.sample_file().unwrap(), ..prepared }.started().await
    }

    /// Nobody runs yet. Nodes are at and behind the port that this channel names, and have the keys of the test data.
    pub async fn prepare(port: u16, genesis: Bytes) -> Self {
        let keys = (CryptoFolder::at(&material::crypto()), None);
        Self::prepare_at(Place::at(port).await, keys, genesis, false)
    }

    /// With keys for as many nodes as there are places, of which four order the channel and run.
    pub async fn start_with_spare_keys() -> Self {
        Self::prepare_with_spare_keys(5).await.started().await
    }

    /// The same, and nobody runs yet.
    pub async fn prepare_with_spare_keys(message_count_max: u32) -> Self {
        let place = Place::find().await;
        let keys = place.new_keys();
        let genesis = place.genesis(&keys, CHANNEL, message_count_max);
        Self::prepare_at(place, (keys, None), genesis, false)
    }

    async fn started(mut self) -> Self {
        for id in 1..=ORDERERS {
            self.start_again(id).await;
        }
        self
    }

    fn prepare_at(
        place: Place,
        (keys, new_tls): (CryptoFolder, Option<NewTls>),
        genesis: Bytes,
        has_admin_tls: bool,
    ) -> Self {
        std::fs::write(place.folder.path().join("genesis.block"), &genesis).unwrap();
        let user = user_of(&keys.user());
        let (processes, moved, keys_of) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        Self {
            genesis,
            keys,
            user,
            new_tls,
            moved,
            keys_of,
            has_admin_tls,
            settings: BTreeMap::new(),
            frontend: None,
            proxies: BTreeMap::new(),
            stock: None,
            sample_file: binary::workspace().join("configs"),
            processes,
            place,
        }
    }

    /// Has it been started, and not stopped?
    pub fn runs(&self, id: u16) -> bool {
        self.processes.contains_key(&id)
    }

    /// Every node that is started from now on is ours.
    pub fn replace(&mut self) {
        self.stock = None;
    }

    /// Starts all nodes again, with these variables besides.
    pub async fn restart_with(&mut self, variables: &[(&str, &str)]) {
        variables.iter().for_each(|(name, value)| self.set(1..=PLACES, name, value));
        for id in 1..=ORDERERS {
            self.stop(id, Signal::SIGTERM).await;
        }
        for id in 1..=ORDERERS {
            self.start_again(id).await;
        }
    }

    /// From their next start on, these nodes have this variable.
    pub fn set(&mut self, ids: RangeInclusive<u16>, name: &str, value: &str) {
        for id in ids {
            self.settings.entry(id).or_default().insert(name.to_owned(), value.to_owned());
        }
    }

    /// From now on, or from its first start on, a node lies.
    pub async fn lie(&mut self, id: u16, manner: Manner) {
        let runs = self.runs(id);
        if runs {
            self.stop(id, Signal::SIGTERM).await;
        }
        self.proxies.insert(id, FaultyProxy::put(self.port_of(id), self.new_port(id), manner).await);
        if runs {
            self.start_again(id).await;
        }
    }

    /// How often a node that lies has done so.
    pub fn lies(&self, id: u16) -> u64 {
        self.proxies[&id].lies()
    }

    /// A first block with which nobody began.
    pub fn another_genesis(&self) -> Bytes {
        self.place.genesis(&self.keys, CHANNEL, 6)
    }

    /// Starts a node and waits until it says that it serves.
    pub async fn start_again(&mut self, id: u16) {
        let stock = self.stock.as_ref().map(|programs| programs.join("orderer"));
        self.start_by(id, Command::new(stock.unwrap_or_else(|| binary::orderer().unwrap()))).await;
    }

    /// The same with a command that becomes the program in some other way.
    pub async fn start_by(&mut self, id: u16, command: Command) {
        // The log goes on where an earlier start ended.
        let (since, before) = (Instant::now(), read_log(&self.log(id)).matches(SERVING).count());
        self.launch(id, command);
        self.serves_after(id, since, before).await;
    }

    /// Waits until a node that waited for something says that it serves.
    pub async fn serves_again(&mut self, id: u16) {
        let before = read_log(&self.log(id)).matches(SERVING).count();
        self.serves_after(id, Instant::now(), before).await;
    }

    async fn serves_after(&mut self, id: u16, since: Instant, before: usize) {
        while self.processes[&id].log().matches(SERVING).count() == before {
            self.processes.get_mut(&id).unwrap().ensure_running().unwrap();
            assert!(since.elapsed() < PATIENCE, "{}", self.processes[&id].log_tail());
            tokio::time::sleep(POLL).await;
        }
    }

    /// Starts a node by a command, and that is all.
    pub fn launch(&mut self, id: u16, mut command: Command) {
        command.env_clear().envs(self.environment(id));
        let process = Process::start(&format!("orderer {id}"), &mut command, &self.log(id)).unwrap();
        self.processes.insert(id, process);
    }

    /// Waits until a node has ended by itself.
    pub async fn wait_for_end(&mut self, id: u16) -> ExitStatus {
        let mut process = self.processes.remove(&id).unwrap();
        tokio::task::spawn_blocking(move || process.wait(PATIENCE)).await.unwrap().unwrap()
    }

    /// No node has ended by itself.
    pub fn assert_all_run(&mut self) {
        self.processes.values_mut().try_for_each(Process::ensure_running).unwrap();
    }

    /// SIGKILL, and a new start.
    pub async fn crash(&mut self, id: u16) {
        self.processes.remove(&id).unwrap().kill().unwrap();
        self.start_again(id).await;
    }

    /// SIGKILL.
    pub fn kill(&mut self, id: u16) {
        self.processes.remove(&id).unwrap().kill().unwrap();
    }

    /// Asks a node to end, which it does in good order.
    pub async fn stop(&mut self, id: u16, signal: Signal) {
        let process = self.processes.remove(&id).unwrap();
        let stopping = move || process.stop(signal, Duration::from_secs(10));
        let status = tokio::task::spawn_blocking(stopping).await.unwrap().unwrap();
        // That of Fabric does not say how it ended.
        assert!(status.success() || self.stock.is_some(), "orderer {id}: {status}");
    }

    /// Where a node keeps everything but its journals.
    pub fn data(&self, id: u16) -> PathBuf {
        self.folder(id).join("ledger")
    }

    /// What a node has said since the first start.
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

    pub async fn wait_until_ready(&self, id: u16) {
        let since = Instant::now();
        while get(self.operations(id), "/readyz").await.status != 200 {
            let why = get(self.operations(id), "/readyz").await.text();
            assert!(since.elapsed() < PATIENCE, "orderer {id}: {why}");
            tokio::time::sleep(POLL).await;
        }
    }

    pub async fn wait_until_not_ready(&self, id: u16) {
        let since = Instant::now();
        while get(self.operations(id), "/readyz").await.status == 200 {
            assert!(since.elapsed() < PATIENCE, "orderer {id} stays ready");
            tokio::time::sleep(POLL).await;
        }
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

    /// Has a node take so many envelopes, once the channel is open there.
    pub async fn order(&self, id: u16, count: usize) -> Vec<Bytes> {
        self.order_from(&self.user, id, (count, 10)).await
    }

    /// The same with envelopes of this client, of so many bytes.
    pub async fn order_from(&self, user: &EnvelopeFactory, id: u16, (count, bytes): (usize, usize)) -> Vec<Bytes> {
        let since = Instant::now();
        let envelopes: Vec<Bytes> = (0..count).map(|_| user.transaction_of_size(bytes)).collect();
        while let Err(error) = broadcast(&self.endpoint(id), envelopes.clone()).await {
            assert!(since.elapsed() < PATIENCE, "orderer {id}: {error:#}\n{}", tail(&self.processes[&id].log(), 75));
            tokio::time::sleep(POLL).await;
        }
        envelopes
    }

    /// An update of the batch size, ready to be sent.
    pub fn batch_size_update(&self, config_block: &[u8]) -> Bytes {
        let wish = ["batch-size", "--max-messages", "3"];
        let (user, msp_id) = self.keys.user();
        administration::ready(config_block, &wish, &[self.keys.orderer_administrator()], (&user, msp_id)).unwrap()
    }

    /// An update that names another port and another TLS certificate for a node, ready to be sent.
    pub fn move_update(&self, id: u16) -> Bytes {
        let (number, address) = (id.to_string(), format!("127.0.0.1:{}", self.new_port(id)));
        let certificate = self.new_tls.as_ref().unwrap().certificate.display().to_string();
        let named = ["consenter", "replace", "--id", &number, "--address", &address];
        let wish = [&named[..], &["--client-tls", &certificate, "--server-tls", &certificate]].concat();
        let (user, msp_id) = self.keys.user();
        administration::ready(&self.genesis, &wish, &[self.keys.orderer_administrator()], (&user, msp_id)).unwrap()
    }

    /// Has a node take the first update of the channel, and waits until all nodes serve the block that brings it.
    pub async fn put_in_force(&self, at: u16, update: Bytes) {
        broadcast(&self.endpoint(at), [update]).await.unwrap();
        let since = Instant::now();
        let is_config = |block: &Vec<u8>| fabric_proto::block::is_config(Block::decode(&block[..]).unwrap().entries());
        for id in 1..=ORDERERS {
            while !self.blocks(id).await.unwrap_or_default().iter().skip(1).any(is_config) {
                assert!(since.elapsed() < PATIENCE, "orderer {id}: {}", self.processes[&id].log_tail());
                tokio::time::sleep(POLL).await;
            }
        }
    }

    /// A change of the configuration in this block, as the `channel` tool words it, ready to be sent.
    pub fn update(&self, config_block: &[u8], wish: &[&str]) -> Bytes {
        let (user, msp_id) = self.keys.user();
        administration::ready(config_block, wish, &[self.keys.orderer_administrator()], (&user, msp_id)).unwrap()
    }

    /// The newest config block that a node serves.
    pub async fn config_block(&self, id: u16) -> Option<Vec<u8>> {
        let is_config = |block: &Vec<u8>| fabric_proto::block::is_config(Block::decode(&block[..]).unwrap().entries());
        self.blocks(id).await?.into_iter().rev().find(is_config)
    }

    /// Has a node take a change, and waits until it serves the block that brings it, which is given.
    pub async fn change(&self, at: u16, wish: &[&str]) -> Vec<u8> {
        let since = Instant::now();
        let before = self.config_block(at).await.unwrap();
        broadcast(&self.endpoint(at), [self.update(&before, wish)]).await.unwrap();
        loop {
            if let Some(now) = self.config_block(at).await.filter(|now| *now != before) {
                return now;
            }
            assert!(since.elapsed() < PATIENCE, "orderer {at}: {}", tail(&self.said(at), 20));
            tokio::time::sleep(POLL).await;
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
            assert!(since.elapsed() < PATIENCE, "orderer {id} stays at {info}\n{}", tail(&self.said(id), 30));
            tokio::time::sleep(POLL).await;
        }
    }

    /// How the `channel` tool is told where a node is and who it is, with the keys of `whose`.
    pub fn described(&self, id: u16, whose: u16) -> Vec<String> {
        let keys = self.keys.orderer(whose.into());
        let file = |name: &str| keys.join(name).display().to_string();
        let (tls, identity) =
            (file("tls/server.crt"), file(&format!("msp/signcerts/o{whose}.orderer.example.com-cert.pem")));
        let words = ["--address", &self.address(id), "--msp-id", ORDERER_MSP_ID, "--identity", &identity];
        [&words[..], &["--client-tls", &tls, "--server-tls", &tls]].concat().into_iter().map(str::to_owned).collect()
    }

    /// From its next start on, a node has the keys of another one in the folder.
    pub fn change_keys(&mut self, id: u16, whose: u16) {
        self.keys_of.insert(id, whose);
    }

    /// From its next start on, a node is where such an update says.
    pub fn move_to_new_place(&mut self, id: u16) {
        self.moved.insert(id);
    }

    /// All nodes come to hold one chain, verified and equal, with each of these envelopes once in it; says how many blocks
    /// the last of them has.
    pub async fn check_chain(&self, sent: &[Bytes]) -> u64 {
        self.check_chain_at(&[1, 2, 3, 4], sent).await
    }

    /// The same of these nodes.
    pub async fn check_chain_at(&self, ids: &[u16], sent: &[Bytes]) -> u64 {
        let wanted: BTreeSet<_> = sent.iter().map(|envelope| key_of(envelope)).collect();
        let mut first: Option<Vec<VerifiedBlock>> = None;
        for &id in ids {
            let since = Instant::now();
            let chain = loop {
                let blocks = self.blocks(id).await.unwrap_or_default();
                let entries = blocks.iter().flat_map(|block| Block::decode(&block[..]).unwrap().entries().to_vec());
                let mut found = BTreeSet::new();
                entries.for_each(|envelope| assert!(found.insert(key_of(&envelope)), "an envelope is in it twice"));
                if wanted.is_subset(&found) {
                    break self.verified(&blocks);
                }
                let log = self.processes[&id].log();
                let missing: Vec<_> =
                    (0..sent.len()).filter(|at| !found.contains(&key_of(&sent[*at]))).take(50).collect();
                assert!(
                    since.elapsed() < PATIENCE,
                    "orderer {id}: envelopes {missing:?} are missing\n{}",
                    tail(&log, 20)
                );
                tokio::time::sleep(POLL).await;
            };
            let common = first.as_ref().map_or(0, |first| first.len().min(chain.len()));
            assert_same(&first.as_ref().unwrap_or(&chain)[..common], &chain[..common]).unwrap();
            first = Some(chain);
        }
        first.map_or(1, |chain| 1 + chain.len() as u64)
    }

    fn verified(&self, blocks: &[Vec<u8>]) -> Vec<VerifiedBlock> {
        let mut verifier = Verifier::from_genesis(&self.genesis).unwrap();
        blocks.iter().skip(1).map(|block| verifier.verify_next(block).unwrap()).collect()
    }

    /// The encoded blocks up to the newest one that a node serves at the moment.
    pub async fn blocks(&self, id: u16) -> Option<Vec<Vec<u8>>> {
        let newest = Seek { from: Position::Newest, to: Position::Newest, content: Content::Blocks };
        let connection = self.endpoint(id).connect().await.ok()?;
        let newest = DeliverClient::open(&connection, &self.user, newest).await.ok()?.next().await.ok()??;
        blocks(&self.endpoint(id), &self.user, newest.header?.number + 1).await.ok()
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

    /// The process of a node that runs.
    pub fn process(&self, id: u16) -> &Process {
        &self.processes[&id]
    }

    pub fn address(&self, id: u16) -> String {
        format!("127.0.0.1:{}", self.port_of(id))
    }

    /// Where a node listens for clients and other nodes.
    fn port_of(&self, id: u16) -> u16 {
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

    /// What a deployer sets.
    pub fn environment(&self, id: u16) -> BTreeMap<String, String> {
        let whose = self.keys_of.get(&id).copied().unwrap_or(id);
        let (keys, data) = (self.keys.orderer(whose.into()), self.folder(id));
        let key = |name: &str| keys.join(name).display().to_string();
        let (mut certificate, mut private_key) = (key("tls/server.crt"), key("tls/server.key"));
        if let Some(new_tls) = self.new_tls.as_ref().filter(|_| self.moved.contains(&id)) {
            certificate = new_tls.certificate.display().to_string();
            private_key = new_tls.key.display().to_string();
        }
        let authority = self.authorities().display().to_string();
        let listens_at = if self.proxies.contains_key(&id) { self.new_port(id) } else { self.port_of(id) };
        let mut set = BTreeMap::from(
            [
                ("FABRIC_CFG_PATH", self.sample_file.display().to_string()),
                ("FABRIC_LOGGING_SPEC", "info".to_owned()),
                ("ORDERER_GENERAL_LISTENADDRESS", "127.0.0.1".to_owned()),
                ("ORDERER_GENERAL_LISTENPORT", listens_at.to_string()),
                ("ORDERER_GENERAL_LOCALMSPID", ORDERER_MSP_ID.to_owned()),
                ("ORDERER_GENERAL_LOCALMSPDIR", key("msp")),
                ("ORDERER_GENERAL_TLS_ENABLED", "true".to_owned()),
                ("ORDERER_GENERAL_TLS_CERTIFICATE", certificate.clone()),
                ("ORDERER_GENERAL_TLS_PRIVATEKEY", private_key.clone()),
                ("ORDERER_GENERAL_TLS_ROOTCAS", format!("[{authority}]")),
                ("ORDERER_GENERAL_BOOTSTRAPMETHOD", "none".to_owned()),
                ("ORDERER_CHANNELPARTICIPATION_ENABLED", "true".to_owned()),
                ("ORDERER_FILELEDGER_LOCATION", self.data(id).display().to_string()),
                ("ORDERER_CONSENSUS_WALDIR", data.join("wal").display().to_string()),
                ("ORDERER_CONSENSUS_SNAPDIR", data.join("snapshots").display().to_string()),
                ("ORDERER_GENERAL_CLUSTER_CLIENTCERTIFICATE", certificate.clone()),
                ("ORDERER_GENERAL_CLUSTER_CLIENTPRIVATEKEY", private_key.clone()),
                ("ORDERER_ADMIN_LISTENADDRESS", format!("127.0.0.1:{}", self.admin(id))),
                ("ORDERER_OPERATIONS_LISTENADDRESS", format!("127.0.0.1:{}", self.operations(id))),
                ("ORDERER_METRICS_PROVIDER", "prometheus".to_owned()),
                ("ORDERER_ADMIN_TLS_ENABLED", self.has_admin_tls.to_string()),
            ]
            .map(|(name, value)| (name.to_owned(), value)),
        );
        if self.has_admin_tls {
            let more = [
                ("ORDERER_ADMIN_TLS_CERTIFICATE", certificate),
                ("ORDERER_ADMIN_TLS_PRIVATEKEY", private_key),
                ("ORDERER_ADMIN_TLS_CLIENTAUTHREQUIRED", "true".to_owned()),
                ("ORDERER_ADMIN_TLS_CLIENTROOTCAS", format!("[{authority}]")),
            ];
            set.extend(more.map(|(name, value)| (name.to_owned(), value)));
        }
        set.extend(self.settings.get(&id).cloned().unwrap_or_default());
        set
    }
}

/// Somebody of the channel.
pub fn user_of((msp, msp_id): &Person) -> EnvelopeFactory {
    EnvelopeFactory::load(ChannelId::new(CHANNEL).unwrap(), msp, msp_id).unwrap()
}

/// How many nodes there is room for.
const PLACES: u16 = 6;

const SERVING: &str = "Beginning to serve requests";
const POLL: Duration = Duration::from_millis(100);
