//! All nodes must trust the same frontends.
//! That holds however certificates change and however many frontends there are.
//!
//! A node that trusts another frontend than the rest would stop them all.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use block_store::group::ordering_group;
use bytes::Bytes;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use frontend_client::message::Bodies;
use frontend_shim::admission::order::{Order, Submission, Submit as _};
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::links::frontend::{Frontend, FrontendHandle, FrontendSetup, NodeAddress, NodeEndpoint};
use integration::administration::ready;
use integration::client::{Outcome, broadcast, key_of, occurrences};
use integration::material::{self, Cutting};
use integration::network::{CHANNEL, Network};
use integration::site::{NodeId, wait_until};
use mod_smart::{Limits, ReplicaId};
use prost::Message as _;
use rcgen::ExtendedKeyUsagePurpose;
use replica_host::net::directory::Directory;
use replica_host::settings::WrittenSettings;
use replica_host::tls::identity::TlsIdentity;

use super::chains::chain_after;
use super::own_tls::{FOR_ALL, OwnTls};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn clients_of_a_node_whose_certificate_has_ended_are_served_after_the_others_have_started_again() {
    const AGED: NodeId = 4;
    let keys = OwnTls::new();
    let end = SystemTime::now() + Duration::from_secs(5);
    keys.certify(AGED, end);
    let mut network = start(&keys, Vec::new()).await;
    network.expect_unreachable(AGED);
    let mut sent = order(&network, AGED).await;
    tokio::time::sleep(end.duration_since(SystemTime::now()).unwrap_or_default() + Duration::from_secs(1)).await;
    for id in [1, 2, 3, AGED] {
        network.kill(id).unwrap();
        network.start_node(id).unwrap();
        network.wait_until_open().await.unwrap();
        sent.extend(order(&network, AGED).await);
    }
    // Clients outside of its machine would look at its certificate.
    all_are_ordered_once(&network, &[1, 2, 3], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_renewed_tls_root_beside_the_old_one_keeps_nobody_out_after_a_restart_of_all_nodes() {
    let keys = OwnTls::new();
    let mut network = start(&keys, vec![keys.renewed_root()]).await;
    network.kill_all().unwrap();
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    let administrators = [(material::orderer_administrator_msp(), material::ORDERER_MSP_ID)];
    let sender = (material::user_msp(), material::PEER_MSP_ID);
    let update = ready(network.genesis(), &["batch-size", "--max-messages", "3"], &administrators, &sender.0, sender.1);
    broadcast(&network.endpoint(1).unwrap(), [update.unwrap()]).await.unwrap();
    for id in network.ids() {
        let is_in_force = async || Ok(network.status(id).await?.channels[0].config_sequence == 1);
        wait_until("the update is in force", is_in_force).await.unwrap();
    }
    // No node's: only the organisation vouches for it, by a certificate that is good for clients alone.
    let identity = keys.member(&[ExtendedKeyUsagePurpose::ClientAuth]);
    let frontend = frontend(&network, &identity, &network.ids());
    let sent = submit(&network, &frontend, 1).await;
    all_are_ordered_once(&network, &network.ids(), &[sent]).await;
}

/// Many frontends of one certificate have sessions with two nodes when another one comes to the other two.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_certificate_with_many_frontends_does_not_keep_the_group_from_ordering() {
    let keys = OwnTls::new();
    let mut network = start(&keys, Vec::new()).await;
    let identity = keys.member(&FOR_ALL);
    let mut frontends = Vec::new();
    for _ in 0..64 {
        frontends.push(frontend(&network, &identity, &[1, 2]));
    }
    for frontend in &frontends {
        is_in_reach(frontend).await;
    }
    let regency = network.ordering(1).await.unwrap().regency;
    let one_more = frontend(&network, &identity, &[3, 4]);
    let mut sent = vec![submit(&network, &one_more, 0).await];
    for id in network.ids() {
        sent.extend(order(&network, id).await);
    }
    all_are_ordered_once(&network, &network.ids(), &sent).await;
    // A slow machine may cost one.
    assert!(network.ordering(1).await.unwrap().regency <= regency + 1, "leaders were given up for it");

    network.kill_all().unwrap();
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    sent.push(submit(&network, &one_more, 0).await);
    sent.extend(order(&network, 1).await);
    all_are_ordered_once(&network, &network.ids(), &sent).await;
}

/// Four nodes with these keys, and with more TLS roots in their organisation.
async fn start(keys: &OwnTls, more_roots: Vec<Bytes>) -> Network {
    let profile = |port| {
        let mut profile = material::profile_with(keys.folder(), CHANNEL, port, &Cutting::default(), &[1, 2, 3, 4])?;
        profile.orderer_organizations[0].msp.tls_root_certs.extend(more_roots);
        Ok(profile)
    };
    let mut network = Network::prepare_of(keys.folder(), &WrittenSettings::default(), profile).await.unwrap();
    network.set("BFT.Ordering.DecisionTime", "1s").unwrap();
    network.start_all().unwrap();
    network.wait_until_open().await.unwrap();
    network
}

/// Sends a few envelopes to a node from its own machine.
async fn order(network: &Network, id: NodeId) -> Vec<Bytes> {
    let envelopes: Vec<Bytes> = (0..50).map(|_| network.user().transaction_of_size(200)).collect();
    broadcast(&network.unix_endpoint(id).unwrap(), envelopes.clone()).await.unwrap();
    envelopes
}

/// A frontend of its own in front of these nodes.
fn frontend(network: &Network, identity: &TlsIdentity, ids: &[NodeId]) -> FrontendHandle {
    let genesis = Block::decode(network.genesis().clone()).unwrap();
    let group = ordering_group(&ChannelConfig::from_block(&genesis).unwrap()).unwrap();
    let directory = Arc::new(Directory::of_group(&group));
    let node = |id: &NodeId| NodeEndpoint {
        replica: ReplicaId(*id as u16 - 1),
        address: NodeAddress::Dial(Arc::clone(&directory)),
    };
    Frontend::start(FrontendSetup {
        group,
        nodes: ids.iter().map(node).collect(),
        identity: identity.clone(),
        enrolment: LocalMsp::load(&material::orderer(1).join("msp"), material::ORDERER_MSP_ID)
            .unwrap()
            .identity()
            .clone(),
        bodies: Bodies::SharedLedger,
        session_window: Limits::default().session_window,
    })
    .unwrap()
}

/// Waits until it has sessions with so many nodes that what they hold cannot be lost.
async fn is_in_reach(frontend: &FrontendHandle) {
    let has_two = async || Ok(frontend.counters().nodes.iter().filter(|node| node.connected).count() >= 2);
    wait_until("the frontend has sessions with two nodes", has_two).await.unwrap();
}

/// Has a frontend submit one envelope under the configuration of this sequence.
async fn submit(network: &Network, frontend: &FrontendHandle, sequence: u64) -> Bytes {
    is_in_reach(frontend).await;
    let envelope = network.user().transaction_of_size(200);
    let order = Order::Envelope { sequence, envelope: envelope.clone() };
    frontend.submit(Submission::new(&ChannelId::new(CHANNEL).unwrap(), order)).await.unwrap();
    envelope
}

async fn all_are_ordered_once(network: &Network, ids: &[NodeId], sent: &[Bytes]) {
    let keys = || sent.iter().map(|envelope| key_of(envelope)).collect();
    let outcome = Outcome { sent: keys(), acknowledged: keys() };
    let found = occurrences(&chain_after(network, ids, &outcome).await);
    let wrong = sent.iter().filter(|envelope| found.get(&key_of(envelope)) != Some(&1)).count();
    assert_eq!(wrong, 0, "of {} envelopes", sent.len());
}
