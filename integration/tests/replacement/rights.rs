//! A config update revokes the right to read blocks, even on connections that are already open.
//! That concerns frontends as well as nodes that fetch blocks.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use block_store::fetch::{FetchRequest, FetchResponse};
use bytes::Bytes;
use fabric_channel::{BlockVerifier, ChannelConfig};
use fabric_proto::common::{Block, Status};
use fabric_proto::metadata::{parse_signatures_slot, signatures_slot};
use fabric_proto::{ChannelId, Envelope};
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::identity::signing::SigningIdentity;
use frontend_shim::links::frame::{ToFrontend, ToNode};
use integration::administration;
use integration::binary::frontend_shim;
use integration::client::{answer, blocks, broadcast};
use integration::crypto_folder::CryptoFolder;
use integration::folder::temporary_folder;
use integration::machine::ports::free_ports;
use integration::material::{self, Cutting};
use integration::site::{in_time, wait_until};
use integration::standalone::StandaloneFrontend;
use orderer_node::client::EnvelopeFactory;
use orderer_node::execution::signer::{BlockSigner, SignatureStyle};
use prost::Message as _;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::admin::{get, join};
use crate::caller::{Call, Caller, enrolment, new_name};
use crate::orderers::{CHANNEL, Orderers, user_of};

#[tokio::test(flavor = "multi_thread")]
async fn the_log_says_why_a_writer_or_reader_is_refused() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.order(1, 1).await;
    let stranger = user_of(&(orderers.keys.user().0, "MisspeltMSP"));
    assert!(broadcast(&orderers.endpoint(1), [stranger.transaction_of_size(10)]).await.is_err());
    assert!(blocks(&orderers.endpoint(1), &stranger, 1).await.is_err());
    for what in ["refused an envelope", "refused a deliver request"] {
        let tells = |line: &str| [what, "WARN", "127.0.0.1:", "MisspeltMSP"].iter().all(|word| line.contains(word));
        wait_until(what, async || Ok(orderers.said(1).lines().any(tells))).await.unwrap();
    }
}

/// A block holds the client's own signature, so a peer needs to trust no node for it.
#[tokio::test(flavor = "multi_thread")]
async fn the_keys_of_all_nodes_make_no_signature_of_a_client() {
    let orderers = &Network::start(&[1]).await.orderers;
    let (msp, msp_id) = orderers.keys.user();
    let client = LocalMsp::load(&msp, msp_id).unwrap().identity().clone();
    let is_by_client = |envelope: Bytes| {
        let envelope = Envelope::decode(envelope).unwrap();
        client.certificate().public_key().verify(envelope.payload(), envelope.signature()).is_ok()
    };
    assert!(is_by_client(Block::decode(&orderers.blocks(1).await.unwrap()[1][..]).unwrap().entries()[0].clone()));
    for id in 1..=4 {
        let posing =
            SigningIdentity::new(msp_id, client.certificate().clone(), Arc::clone(enrolment(&orderers.keys, id).key()));
        let forged = EnvelopeFactory::new(ChannelId::new(CHANNEL).unwrap(), posing).transaction_of_size(10);
        assert!(!is_by_client(forged.clone()));
        assert_eq!(answer(&orderers.endpoint(1), forged).await.unwrap().0, Status::Forbidden);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_identity_of_a_frontend_signs_no_block_that_peers_accept() {
    let orderers = &Network::start(&[1]).await.orderers;
    let config = ChannelConfig::from_block(&Block::decode(orderers.genesis.clone()).unwrap()).unwrap();
    let block = Block::decode(&orderers.blocks(1).await.unwrap()[1][..]).unwrap();
    let is_accepted = |signer: u32, style| {
        let (mut block, signer) = (block.clone(), BlockSigner::new(Arc::new(enrolment(&orderers.keys, signer))));
        let (header, metadata) = (block.header.as_ref().unwrap(), block.metadata.as_mut().unwrap());
        let value = parse_signatures_slot(metadata).unwrap().value;
        metadata.metadata[0] = signatures_slot(value.clone(), vec![signer.sign(style, &value, &header.der()).unwrap()]);
        BlockVerifier::new(&config).verify_block(&block, 1, None).is_ok()
    };
    assert!(is_accepted(1, SignatureStyle::Identifier(1)), "the consenter's own signature");
    // Orderer 2 is of the consenter's organisation, and has its role.
    assert!(!is_accepted(2, SignatureStyle::Identifier(1)) && !is_accepted(2, SignatureStyle::Creator));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tls_certificate_of_an_orderer_organisation_reads_nothing_without_the_identity_of_a_reader() {
    let network = Network::start(&[1]).await;
    let mut of_earlier_release = network.guest();
    of_earlier_release.enrolment = None;
    let answer = of_earlier_release.greet(of_earlier_release.credential(&new_name())).await.hear().await;
    assert_matches!(answer, Some(ToFrontend::Refused(why)) if why.contains("give it a local MSP"));

    // Its TLS certificate is the guests', and the channel knows neither its MSP nor the authority of that.
    let strangers = temporary_folder().unwrap();
    let (keys, program) = (CryptoFolder::at(&strangers.path().join("crypto")), frontend_shim().unwrap());
    orderer_node::dev::make_keys(keys.path(), 1).unwrap();
    let [own, guests] = [&keys, &network.guests].map(|keys| keys.orderer(1));
    for file in ["tls/server.crt", "tls/server.key"] {
        std::fs::copy(guests.join(file), own.join(file)).unwrap();
    }
    let mut frontend = StandaloneFrontend::start_with(&program, &own, &network.orderers.genesis).unwrap();
    let is_refused = async || Ok(frontend.log().contains("its enrolment identity may not read"));
    wait_until("the node refuses the frontend", is_refused).await.unwrap();
    network.order_block(CHANNEL, 2).await;
    assert_eq!((frontend.height().await, frontend.seen_of(0).await.unwrap().sessions), (1, 0));

    frontend.set("General.LocalMSPDir", guests.join("msp")).unwrap();
    frontend.set("General.LocalMSPID", GUESTS).unwrap();
    frontend.restart().unwrap();
    let has_all = async || Ok(frontend.height().await >= 3 && frontend.seen_of(0).await?.sessions > 0);
    wait_until("as a reader it gets the blocks", has_all).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_organisation_reads_no_more_over_a_session_that_stood_before() {
    let network = Network::start(&[1]).await;
    let mut leaves = network.guest().session().await;
    let mut stays = network.host().session().await;
    for session in [&mut leaves, &mut stays] {
        session.say(subscribe(CHANNEL)).await;
        assert_eq!(next_block(session).await, Some(1));
    }
    let removal = network.remove_guests().await;
    assert_eq!(next_block(&mut leaves).await, None);
    assert_eq!(next_block(&mut stays).await, Some(removal));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_organisation_reads_nothing_through_a_group_that_the_channel_has_left() {
    let network = Network::start(&[1, 2, 3]).await;
    let guest = network.guest();
    let fetched = async |number| {
        let mut session = guest.greet(guest.credential(&new_name())).await;
        session.say(fetch(CHANNEL, number)).await;
        next_block(&mut session).await
    };
    assert_eq!(fetched(1).await, Some(1));
    network.remove_consenter_2().await;
    let removal = network.remove_guests().await;
    assert_eq!([fetched(1).await, fetched(removal).await], [None, None]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_consenter_fetches_no_more_over_a_connection_that_stood_before() {
    let network = Network::start(&[1, 2, 3]).await;
    let mut reading = network.host().reading().await;
    let mut fetched = async |from| {
        reading.say(FetchRequest::Blocks { channel: ChannelId::new(CHANNEL).unwrap(), from, count: 1 }.encode()).await;
        let FetchResponse::Block(block) = reading.told().await? else { return None };
        assert_eq!(reading.told().await, Some(FetchResponse::End(from + 1)));
        Some(block.number)
    };
    assert_eq!(fetched(1).await, Some(1));
    network.remove_consenter_2().await;
    assert_eq!(fetched(3).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_organisation_reads_only_those_channels_of_a_group_that_name_it() {
    const OTHER: &str = "without-guests";
    let network = Network::start(&[1]).await;
    let genesis = material::genesis_of(OTHER, network.port, &cutting(), &[1]).unwrap();
    assert_eq!(join(network.orderers.admin(1), &genesis).await.status, 201);
    network.order_block(OTHER, 1).await;
    let (mut guest, mut host) = (network.guest().session().await, network.host().session().await);
    let mut given = Vec::new();
    for ask in [subscribe(OTHER), fetch(OTHER, 1)] {
        guest.say(ask.clone()).await;
        host.say(ask).await;
        assert_eq!(next_block(&mut host).await, Some(1));
        given.push(timeout(QUIET, next_block(&mut guest)).await.ok().flatten());
    }
    assert_eq!(given, [None, None]);
    guest.say(subscribe(CHANNEL)).await;
    assert_eq!(next_block(&mut guest).await, Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_whose_organisation_was_removed_says_that_it_gets_no_blocks() {
    let mut network = Network::start(&[1]).await;
    let (orderers, msp) = (&mut network.orderers, network.guests.orderer(1).join("msp"));
    orderers.set(2..=2, "ORDERER_GENERAL_LOCALMSPID", GUESTS);
    orderers.set(2..=2, "ORDERER_GENERAL_LOCALMSPDIR", &msp.display().to_string());
    orderers.start_again(2).await;
    assert_eq!(join(orderers.admin(2), &orderers.genesis).await.status, 201);
    assert_eq!(orderers.wait_for_page(2, "/readyz?all", r#""status":"OK""#).await, 200);
    network.remove_guests().await;
    assert_eq!(network.orderers.wait_for_page(2, "/readyz?all", "remove the channel here").await, 503);
    assert_eq!(get(network.orderers.operations(2), "/readyz").await.status, 200, "it may order other channels");
}

/// A channel of two orderer organisations: the hosts, whose nodes order it, and the guests, who have frontends only.
struct Network {
    orderers: Orderers,
    port: u16,
    guests: CryptoFolder,
    _folder: TempDir,
}

impl Network {
    /// These consenters run, and have ordered block 1.
    async fn start(consenters: &[u16]) -> Self {
        let (port, folder) = (free_ports(24).unwrap(), temporary_folder().unwrap());
        let guests = CryptoFolder::at(&folder.path().join("crypto"));
        orderer_node::dev::make_keys(guests.path(), 1).unwrap();
        let mut theirs = material::profile_with(guests.path(), CHANNEL, port, &cutting(), &[1]).unwrap();
        let mut organisation = theirs.orderer_organizations.remove(0);
        (organisation.name, organisation.msp.msp_id) = (GUESTS.to_owned(), GUESTS.to_owned());
        let mut profile = material::profile_of(CHANNEL, port, &cutting(), consenters).unwrap();
        profile.orderer_organizations.push(organisation);
        let mut orderers = Orderers::prepare(port, material::genesis_block(&profile).unwrap()).await;
        for &id in consenters {
            orderers.start_again(id).await;
            assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
        }
        let network = Self { orderers, port, guests, _folder: folder };
        network.order_block(CHANNEL, 1).await;
        network
    }

    fn guest(&self) -> Caller {
        Caller::new(&self.orderers, &self.guests, 1)
    }

    /// With the key of node 2, whether that is a consenter or not.
    fn host(&self) -> Caller {
        Caller::new(&self.orderers, &self.orderers.keys, 2)
    }

    async fn remove_guests(&self) -> u64 {
        self.change(&["org", "remove", "--orderer", GUESTS]).await
    }

    /// The channel moves to another group, which orders one block.
    async fn remove_consenter_2(&self) {
        let removal = self.change(&["consenter", "remove", "--id", "2"]).await;
        self.order_block(CHANNEL, removal + 1).await;
    }

    /// Both organisations sign it. Gives the number of its block, once node 1 serves that.
    async fn change(&self, wish: &[&str]) -> u64 {
        let Self { orderers, guests, .. } = self;
        let number = orderers.blocks(1).await.unwrap().len() as u64;
        let signers = [orderers.keys.orderer_administrator(), (guests.orderer_administrator().0, GUESTS)];
        let (config, (user, msp_id)) = (orderers.config_block(1).await.unwrap(), orderers.keys.user());
        let update = administration::ready(&config, wish, &signers, &user, msp_id).unwrap();
        broadcast(&orderers.endpoint(1), [update]).await.unwrap();
        // Streams of Deliver may end when the channel moves.
        let is_served = async || Ok(orderers.config_block(1).await.is_some_and(|newest| newest != config));
        wait_until("the change is in force", is_served).await.unwrap();
        number
    }

    async fn order_block(&self, channel: &str, number: u64) {
        let user = material::user(channel).unwrap();
        self.orderers.order_from(&user, 1, 1, 10).await;
        blocks(&self.orderers.endpoint(1), &user, number + 1).await.unwrap();
    }
}

/// The number of the next block that is pushed; `None` if the session ends before.
async fn next_block(session: &mut Call) -> Option<u64> {
    in_time("a block is pushed", async {
        loop {
            if let ToFrontend::Push(push) = session.hear().await? {
                return Some(push.number);
            }
        }
    })
    .await
}

fn subscribe(channel: &str) -> Bytes {
    ToNode::Subscribe { channel: ChannelId::new(channel).unwrap(), from: 1, until: 100 }.encode()
}

fn fetch(channel: &str, number: u64) -> Bytes {
    ToNode::FetchBlock { channel: ChannelId::new(channel).unwrap(), number }.encode()
}

fn cutting() -> Cutting {
    Cutting { message_count_max: 1, ..Cutting::default() }
}

const GUESTS: &str = "Guests";

/// So long nothing comes where nothing should, after another who asked later was served.
const QUIET: Duration = Duration::from_millis(150);
