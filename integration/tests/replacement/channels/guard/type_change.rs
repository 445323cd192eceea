//! A running channel changes from type etcdraft to BFT, and gets capability V3_0 only afterwards.

use fabric_channel::ChannelConfig;
use fabric_channel::config_tree::{ConfigTree, Group};
use fabric_proto::common::{Capabilities, Capability, Status};
use fabric_proto::orderer::ConsensusType;
use fabric_proto::orderer::consensus_type::State;
use integration::site::wait_until;
use prost::Message as _;

use super::edits::{group, make_raft};
use super::model::{Kind, Model};
use super::nodes::send;
use crate::channels::idemix::add_idemix;
use crate::orderers::Orderers;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn type_bft_may_come_before_its_capability_but_the_maintenance_ends_only_with_both() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let bft = Model::of(&orderers.keys, &orderers.genesis).config;
    orderers.genesis = orderers.raft_genesis_with(&[1, 2, 3, 4], |channel| set_capability(channel, "V2_0"));
    let mut model = Model::of(&orderers.keys, &orderers.genesis);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.reach_level(5).await;
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;

    change(&orderers, &mut model, |tree| set_state(tree, State::Maintenance)).await;
    change(&orderers, &mut model, |tree| make_bft(tree, &bft)).await;
    assert!(model.update(&model.config, |tree| set_state(tree, State::Normal)).is_none());
    orderers.crash(2).await;
    let warns = async || Ok(orderers.section(1, "warnings").await.to_string().contains("cannot leave maintenance"));
    wait_until("the node warns", warns).await.unwrap();

    change(&orderers, &mut model, |tree| set_capability(group(tree, &[]), "V3_0")).await;
    change(&orderers, &mut model, |tree| set_state(tree, State::Normal)).await;
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain(&sent).await;
}

#[test]
fn type_bft_without_its_capability_is_refused_where_that_is_taken_away_or_could_not_follow() {
    let mut model = Model::new(Kind::Bft);
    let bft = model.config.clone();
    let verdict = |model: &Model, edit: &dyn Fn(&mut ConfigTree)| {
        let next = model.edited(|tree| {
            set_capability(group(tree, &[]), "V2_0");
            make_bft(tree, &bft);
            edit(tree);
        });
        blockcutter::update_rule::check(&model.config, &next).map_err(|why| why.to_string())
    };
    assert!(verdict(&model, &|_| {}).unwrap_err().contains("keep that capability"));
    model.config = model.edited(|tree| {
        make_raft(tree);
        set_capability(group(tree, &[]), "V2_0");
    });
    assert_eq!(verdict(&model, &|_| {}), Ok(()));
    assert!(verdict(&model, &add_idemix).unwrap_err().contains("Idemix"));
}

/// Clients read no blocks in maintenance, so the heights show that the update is in force.
async fn change(orderers: &Orderers, model: &mut Model, edit: impl FnOnce(&mut ConfigTree)) {
    let update = model.update(&model.config, edit).unwrap();
    let height = async |id| orderers.info(id).await["height"].as_u64().unwrap();
    let before = height(1).await;
    let (status, info) = send(orderers, &update.envelope).await;
    assert_eq!(status, Status::Success, "{info}");
    for id in 1..=4 {
        wait_until("the update is in force", async || Ok(height(id).await > before)).await.unwrap();
        orderers.wait_for_relation(id, "consenter", "active").await;
    }
    model.config = update.next;
}

/// Takes type, consenters and BlockValidation from a configuration of type BFT, and stays in maintenance.
fn make_bft(tree: &mut ConfigTree, bft: &ChannelConfig) {
    let (orderer, bft) = (group(tree, &["Orderer"]), bft.bundle().tree().group("Orderer").unwrap());
    for name in ["ConsensusType", "Orderers"] {
        orderer.values.insert(name.to_owned(), bft.values[name].clone());
    }
    orderer.policies.insert("BlockValidation".to_owned(), bft.policies["BlockValidation"].clone());
    set_state(tree, State::Maintenance);
}

fn set_state(tree: &mut ConfigTree, state: State) {
    let value = &mut group(tree, &["Orderer"]).values.get_mut("ConsensusType").unwrap().value;
    let consensus = ConsensusType { state: state.into(), ..ConsensusType::decode(value.clone()).unwrap() };
    *value = consensus.encode_to_vec().into();
}

/// The orderers' administrators may change it alone.
fn set_capability(channel: &mut Group, name: &str) {
    let entry = channel.values.get_mut("Capabilities").unwrap();
    entry.value = Capabilities { capabilities: [(name.to_owned(), Capability {})].into() }.encode_to_vec().into();
    entry.mod_policy = "/Channel/Orderer/Admins".to_owned();
}
