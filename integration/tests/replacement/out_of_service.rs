//! Tests of what a node says when it cannot do its work for a channel.

mod client_certificates;
mod frontends;
mod hung_disk;
mod identity;
mod quorum;
mod serving;

use std::fs;
use std::time::Duration;

use bytes::Bytes;
use fabric_channel::config_tree::{ConfigTree, Group};
use fabric_channel::{ChannelConfig, ConfigContent};
use fabric_proto::common::{Block, Envelope, Payload, Status};
use fabric_proto::etcdraft::{ConfigMetadata, Consenter, Options};
use fabric_proto::orderer::ConsensusType;
use integration::client::answer;
use integration::material::{self, Cutting};
use integration::site::{STEP_TIMEOUT, in_time, wait_until};
use orderer_node::client::{ClientError, DeliverClient, EnvelopeFactory, Seek};
use prost::Message as _;

use crate::admin::{delete, get, join};
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_a_channel_that_cannot_be_opened_are_sent_to_another_node() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1]).await;
    orderers.kill(1);
    fs::write(orderers.data(1).join(format!("joined/{CHANNEL}.block")), "no block").unwrap();
    orderers.start_again(1).await;
    orderers.wait_for_reason(1, "the join block that was kept cannot be read").await;
    orderers.assert_sends_away(1, "out of service").await;
    assert_eq!(end_of(orderers.read(1, &orderers.user, 0).await).await, (0, UNAVAILABLE.to_owned()));
    let fetched = get(orderers.admin(1), &format!("/participation/v1/channels/{CHANNEL}/blocks/newest")).await;
    assert!(fetched.text().contains("out of service at this node: it cannot be taken up"), "{}", fetched.text());

    assert_eq!(delete(orderers.admin(1), CHANNEL).await.status, 204);
    assert_eq!(orderers.answer(1).await, (Status::BadRequest, "channel does not exist".to_owned()));
    assert_eq!(end_of(orderers.read(1, &orderers.user, 0).await).await, (0, "NOT_FOUND".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_block_under_another_name_makes_no_channel_of_that_name() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_and_join(&[1]).await;
    orderers.kill(1);
    let joined = orderers.data(1).join("joined");
    fs::rename(joined.join(format!("{CHANNEL}.block")), joined.join(format!("{CHANNEL}.old.block"))).unwrap();
    orderers.start_again(1).await;
    orderers.wait_for_reason(1, &format!("{CHANNEL}.old.block is a block of channel {CHANNEL}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_whose_group_cannot_start_leaves_nothing_behind() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.bft_genesis(&[1]);
    orderers.start_again(1).await;
    let journals = orderers.folder(1).join("wal");
    drop(fs::remove_dir_all(&journals));
    fs::write(&journals, "a file in the place of the folder").unwrap();
    let first = join(orderers.admin(1), &orderers.genesis).await;
    let second = join(orderers.admin(1), &orderers.genesis).await;
    assert_eq!((first.status, first.text()), (400, second.text()));
    assert!(first.text().contains("wal"), "{}", first.text());
    for cause in ["Not a directory", "File exists"] {
        assert!(!first.text().contains(&format!("): {cause}")), "the cause is told twice: {}", first.text());
    }
    orderers.assert_nothing_is_joined(1).await;

    fs::remove_file(&journals).unwrap();
    assert_eq!(join(orderers.admin(1), &orderers.genesis).await.status, 201);
    let sent = orderers.order(1, 5).await;
    orderers.check_chain_at(&[1], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_group_that_a_channel_has_left_does_not_warn_of_members_that_are_gone() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.set(1..=1, "FABRIC_LOGGING_SPEC", "debug");
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.order(1, 5).await;
    orderers.change(1, &["consenter", "remove", "--id", "4"]).await;
    orderers.wait_for_relation(4, "follower", "active").await;
    orderers.order(1, 5).await;
    orderers.kill(4);
    for what in ["no link: ", "no session with "] {
        let is_quiet = async || Ok(orderers.said(1).lines().any(|line| line.contains(what) && line.contains("DEBU")));
        wait_until(what, is_quiet).await.unwrap();
    }
}

impl Orderers {
    pub async fn start_and_join(&mut self, ids: &[u16]) {
        for &id in ids {
            self.start_again(id).await;
            let joined = join(self.admin(id), &self.genesis).await;
            assert_eq!(joined.status, 201, "{}", joined.text());
        }
    }

    /// Waits until `/readyz` and the status report of a node give this reason.
    async fn wait_for_reason(&self, id: u16, reason: &str) {
        let ask = async || get(self.operations(id), "/readyz").await;
        let waited = wait_until(reason, async || Ok(ask().await.text().contains(reason))).await;
        let answer = ask().await;
        assert!(waited.is_ok() && answer.status == 503, "no {reason:?} in {}", answer.text());
        assert!(get(self.operations(id), "/status.json").await.text().contains(reason));
    }

    /// Waits until the status report of a node has this warning, and the node is ready all the same.
    async fn wait_for_warning(&self, id: u16, warning: &str) {
        let is_there = async || Ok(get(self.operations(id), "/status.json").await.text().contains(warning));
        wait_until(warning, is_there).await.unwrap();
        wait_until("it is ready", async || Ok(get(self.operations(id), "/readyz").await.status == 200)).await.unwrap();
    }

    async fn assert_sends_away(&self, id: u16, why: &str) {
        let (status, info) = self.answer(id).await;
        assert!(
            status == Status::ServiceUnavailable && info.contains("try another one") && info.contains(why),
            "{info}"
        );
    }

    async fn assert_nothing_is_joined(&self, id: u16) {
        assert_eq!(get(self.admin(id), &format!("/participation/v1/channels/{CHANNEL}")).await.status, 404);
        for folder in ["groups", "ledger", "joined"] {
            let entries = fs::read_dir(self.data(id).join(folder)).into_iter().flatten();
            let left: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).filter(|name| name != "lock").collect();
            assert!(left.is_empty(), "{folder}: {left:?}");
        }
    }

    async fn answer(&self, id: u16) -> (Status, String) {
        answer(&self.endpoint(id), self.user.transaction_of_size(10)).await.unwrap()
    }

    async fn read(&self, id: u16, reader: &EnvelopeFactory, from: u64) -> DeliverClient {
        DeliverClient::open(&self.endpoint(id).connect().await.unwrap(), reader, Seek::from(from)).await.unwrap()
    }

    pub fn bft_genesis(&self, consenters: &[u16]) -> Bytes {
        self.bft_genesis_of(CHANNEL, consenters)
    }

    /// The same for any channel.
    pub fn bft_genesis_of(&self, channel: &str, consenters: &[u16]) -> Bytes {
        let port = self.address(1).rsplit_once(':').unwrap().1.parse().unwrap();
        let profile = material::profile_with(self.keys.path(), channel, port, &Cutting::default(), consenters);
        material::genesis_block(&profile.unwrap()).unwrap()
    }

    /// Of a channel of type etcdraft with [`ELECTION_TIMEOUT`], whose blocks any orderer may sign.
    pub fn raft_genesis(&self, consenters: &[u16]) -> Bytes {
        self.raft_genesis_with(consenters, |_| {})
    }

    /// The same after a change of the channel's group.
    pub fn raft_genesis_with(&self, consenters: &[u16], change: impl FnOnce(&mut Group)) -> Bytes {
        let block = Block::decode(self.bft_genesis(consenters)).unwrap();
        let config = ChannelConfig::from_block(&block).unwrap();
        let consenters = config.consenters().iter().map(|consenter| Consenter {
            host: consenter.host.clone(),
            port: consenter.port.into(),
            client_tls_cert: consenter.client_tls_cert.to_pem().into(),
            server_tls_cert: consenter.server_tls_cert.to_pem().into(),
        });
        let tick_interval = format!("{}ms", ELECTION_TIMEOUT.as_millis() / 10);
        let options = Options {
            tick_interval,
            election_tick: 10,
            heartbeat_tick: 1,
            max_inflight_blocks: 5,
            snapshot_interval_size: 1 << 24,
        };
        let metadata = ConfigMetadata { consenters: consenters.collect(), options: Some(options) };
        let consensus =
            ConsensusType { r#type: "etcdraft".to_owned(), metadata: metadata.encode_to_vec().into(), state: 0 };
        let mut tree = config.bundle().tree().clone();
        let orderer = tree.root.as_mut().unwrap().groups.get_mut("Orderer").unwrap();
        orderer.values.remove("Orderers");
        orderer.values.get_mut("ConsensusType").unwrap().value = consensus.encode_to_vec().into();
        orderer.policies.insert("BlockValidation".to_owned(), orderer.policies["Writers"].clone());
        change(tree.root.as_mut().unwrap());

        with_tree(block, tree)
    }
}

/// A genesis block with another configuration.
pub fn with_tree(mut block: Block, tree: ConfigTree) -> Bytes {
    let data = block.data.as_mut().unwrap();
    let mut envelope = Envelope::decode(data.data[0].clone()).unwrap();
    let mut payload = Payload::decode(envelope.payload).unwrap();
    payload.data = ConfigContent { config: Some(tree), last_update: None }.encode().into();
    envelope.payload = payload.encode_to_vec().into();
    data.data[0] = envelope.encode_to_vec().into();
    block.header.as_mut().unwrap().data_hash = Bytes::copy_from_slice(&data.hash());
    block.encode_to_vec().into()
}

/// How many blocks a stream still brings, and the status that ends it.
async fn end_of(mut stream: DeliverClient) -> (usize, String) {
    let mut blocks = 0;
    in_time("the stream ends", async {
        loop {
            match tokio::time::timeout(STEP_TIMEOUT, stream.next()).await.expect("the stream should end") {
                Ok(Some(_)) => blocks += 1,
                Err(ClientError::Status { status, .. }) => return (blocks, status),
                other => panic!("{other:?}"),
            }
        }
    })
    .await
}

const UNAVAILABLE: &str = "SERVICE_UNAVAILABLE";

const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
