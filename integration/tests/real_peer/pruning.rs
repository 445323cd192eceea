//! A real peer on a channel whose orderers are pruned (docs/pruning.md#prune-a-ledger).

use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use integration::client::broadcast;
use integration::crypto_folder::PEER_MSP_ID;
use integration::fabric::{FabricNetwork, Peer, cryptogen};
use integration::machine::ports::free_ports;
use integration::material::{Cutting, profile_with};
use integration::network::long_chain::Filler;
use integration::network::{CHANNEL, Network};
use integration::skip::fabric_programs;
use orderer_node::client::EnvelopeFactory;
use prost::Message as _;
use replica_host::settings::WrittenSettings;

#[tokio::test(flavor = "multi_thread")]
async fn a_real_peer_goes_on_committing_from_pruned_orderers_and_fetches_what_they_keep() {
    let Some(programs) = fabric_programs("a real peer with pruned orderers") else { return };
    let folder = tempfile::tempdir().unwrap();
    let crypto = cryptogen(&programs, folder.path()).unwrap();
    let user = EnvelopeFactory::load(ChannelId::new(CHANNEL).unwrap(), &crypto.user().0, PEER_MSP_ID).unwrap();
    let profile = |port| profile_with(crypto.path(), CHANNEL, port, &Cutting::default(), &[1, 2, 3, 4]);
    let mut network = Network::prepare_of(crypto.path(), &WrittenSettings::default(), profile).await.unwrap();
    let fillers = [(6, 1), (16, 4096)].map(|(blocks, envelopes)| Filler { blocks, envelopes, data_bytes: 16 });
    let height = network.lengthen_chain(&fillers).unwrap();
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    let orderers = network.ids().into_iter().map(|id| network.address(id)).collect();
    let for_fabric = FabricNetwork { crypto, orderers, folder: folder.path().to_owned() };
    let mut peer = Peer::start(&programs, for_fabric, free_ports(3).unwrap()).unwrap();
    peer.join(CHANNEL).await.unwrap();
    peer.commits(1..=height - 1).await.unwrap();

    for id in network.ids() {
        network.prune(id, 7, None).unwrap();
    }
    // Once over the streams that it has open, and once over new ones.
    for number in [height, height + 1] {
        if number > height {
            peer.stop().unwrap();
            peer.start_again().unwrap();
        }
        broadcast(&network.endpoint(1).unwrap(), [user.transaction_of_size(100)]).await.unwrap();
        peer.commits(number..=number).await.unwrap();
    }

    network.wait_for_height(1, height + 2).await.unwrap();
    for (position, number) in [("oldest", 0), ("config", 0), ("6", 6), ("7", 7), ("newest", height + 1)] {
        let block = Block::decode(&peer.fetch(position, CHANNEL).unwrap()[..]).unwrap();
        assert_eq!(block.header.unwrap().number, number, "peer channel fetch {position}");
    }
    let refusal = peer.fetch("5", CHANNEL).unwrap_err().to_string();
    assert!(refusal.contains("NOT_FOUND"), "{refusal}");
}
