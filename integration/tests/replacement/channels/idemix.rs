//! A channel that has an Idemix MSP and capability V3_0, as a Fabric later than 3.1.5 makes it.

use block_store::group::ordering_group;
use blockcutter::{Command, Ordering, command};
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_channel::config_tree::ConfigTree;
use fabric_proto::common::Block;
use fabric_proto::msp::MspConfig;
use mod_smart::{Client, InstanceId, ReplicaId};
use prost::Message as _;
use prost::encoding::bytes::encode as put_field;
use rcgen::KeyPair;

use crate::orderers::Orderers;
use crate::out_of_service::with_tree;

#[tokio::test(flavor = "multi_thread")]
async fn its_x509_members_are_served_and_it_moves_on_when_the_idemix_msp_is_removed() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = with_idemix(&orderers.genesis);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;
    orderers.change(2, &["batch-size", "--max-messages", "3"]).await;
    orderers.crash(3).await;
    sent.extend(orderers.order(3, 5).await);
    orderers.change(1, &["org", "remove", "--application", ANONYMOUS]).await;
    sent.extend(orderers.order(4, 5).await);
    orderers.check_chain(&sent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_group_that_an_earlier_release_can_be_in_counts_a_vote_to_open_it() {
    let plain = Orderers::prepare_with_spare_keys(5).await.genesis.clone();
    let genesis = with_idemix(&plain);
    let [before, config] = [&plain, &genesis].map(config_of);
    let [usual, group] = [&before, &config].map(|config| ordering_group(config).unwrap());
    assert_ne!(usual.id(), group.id());

    let vote = command::encode(&[Command::OpenChannel { channel: config.channel_id().clone(), genesis }]);
    let counts_vote = |mut ordering: Ordering| {
        let empty = ordering.snapshot();
        ordering.apply(InstanceId(1), Client::Replica(ReplicaId(0)), &vote, &mut Vec::new());
        ordering.snapshot() != empty
    };
    assert!(counts_vote(Ordering::without_earlier_releases(group.view().clone())));
    assert!(!counts_vote(Ordering::new(usual.view().clone())));
    assert!(!counts_vote(Ordering::without_marks(usual.view().clone())));
}

fn config_of(block: &Bytes) -> ChannelConfig {
    ChannelConfig::from_block(&Block::decode(block.clone()).unwrap()).unwrap()
}

fn with_idemix(genesis: &Bytes) -> Bytes {
    let mut tree: ConfigTree = config_of(genesis).bundle().tree().clone();
    add_idemix(&mut tree);
    with_tree(Block::decode(genesis.clone()).unwrap(), tree)
}

pub(super) fn add_idemix(tree: &mut ConfigTree) {
    let application = tree.root.as_mut().unwrap().groups.get_mut("Application").unwrap();
    // With the policies of another organisation, so that the channel's majorities stay within reach.
    let mut organisation = application.groups.values().next().unwrap().clone();
    organisation.values.get_mut("MSP").unwrap().value = definition();
    application.mod_policy = "/Channel/Orderer/Admins".to_owned();
    application.groups.insert(ANONYMOUS.to_owned(), organisation);
}

fn definition() -> Bytes {
    let (mut issuer_key, mut definition) = (Vec::new(), Vec::new());
    for attribute in ["OU", "Role", "EnrollmentID", "RevocationHandle"] {
        put_field(1, &attribute.as_bytes().to_vec(), &mut issuer_key);
        put_field(4, &Vec::new(), &mut issuer_key);
    }
    let revocation_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap().public_key_pem();
    for (number, content) in [(1, ANONYMOUS.into()), (2, issuer_key), (4, revocation_key.into_bytes())] {
        put_field(number, &content, &mut definition);
    }
    MspConfig { r#type: 1, config: definition.into() }.encode_to_vec().into()
}

const ANONYMOUS: &str = "Anonymous";
