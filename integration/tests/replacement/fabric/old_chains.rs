//! Takeovers of chains that the tests write: without a data hash, with type `solo` or `kafka`, or at a follower.

use std::fs;
use std::sync::Arc;

use block_store::fabric_ledger::{FabricBlocks, FabricChainWriter};
use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::{ChannelConfig, ConfigContent};
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockData, BlockHeader, Envelope, Payload};
use fabric_proto::metadata::{block_metadata, metadata_value};
use fabric_proto::orderer::ConsensusType;
use frontend_shim::identity::local_msp::LocalMsp;
use integration::site::wait_until;
use nix::sys::signal::Signal;
use orderer_node::execution::signer::{BlockSigner, SignatureStyle};
use prost::Message as _;

use super::takeover::stock_chain;
use crate::admin::join;
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_chain_whose_genesis_block_has_no_data_hash_comes_and_goes() {
    let orderers = Orderers::prepare_with_spare_keys(1).await;
    let mut chain = vec![Block::decode(orderers.genesis.clone()).unwrap()];
    chain[0].header.as_mut().unwrap().data_hash.clear();
    is_refused(&orderers, &chain, "make one more block first");
    append(&orderers, &mut chain, 0, orderers.user.transaction_of_size(10));
    let orderers = comes_and_goes(orderers, &chain, "Header.DataHash is different").await;
    a_recovery_takes_block_0_from_no_single_source(&orderers, &chain[0]);
}

/// At node 4, which is stopped, and has joined with a later block.
fn a_recovery_takes_block_0_from_no_single_source(orderers: &Orderers, genesis: &Block) {
    let dir = orderers.data(4).join("ledger").join(CHANNEL);
    fs::remove_file(orderers.data(4).join("exported")).unwrap();
    Ledger::open(&dir).unwrap().prune(3, b"{}").unwrap();
    // The segment of the first block may still have a copy. Its certificates are packed there, so look for its header.
    for file in fs::read_dir(&dir).unwrap().map(|file| file.unwrap().path()).filter(|file| file.is_file()) {
        let (mut bytes, entry) = (fs::read(&file).unwrap(), &genesis.entries()[0][..64]);
        if let Some(at) = bytes.windows(entry.len()).position(|bytes| bytes == entry) {
            bytes[at + entry.len() / 2..][..8].iter_mut().for_each(|byte| *byte = !*byte);
            fs::write(file, bytes).unwrap();
        }
    }
    let said = orderers.command(4, &["recover", "gather", "--folder", &orderers.file("recovery")]).unwrap_err();
    assert!(said.contains("block 0 has no data hash"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_chain_that_was_of_type_solo_and_kafka_comes_and_goes() {
    let orderers = Orderers::prepare_with_spare_keys(1).await;
    let mut chain = vec![Block::decode(orderers.genesis.clone()).unwrap()];
    chain[0].data = Some(BlockData { data: vec![config(&orderers, 0, "solo")] });
    chain[0].header.as_mut().unwrap().data_hash = data_hash(chain[0].entries()).to_vec().into();
    append(&orderers, &mut chain, 0, orderers.user.transaction_of_size(10));
    append(&orderers, &mut chain, 2, config(&orderers, 1, "kafka"));
    is_refused(&orderers, &chain, "migrate the channel to etcdraft");
    append(&orderers, &mut chain, 3, config(&orderers, 2, "BFT"));
    let mut relapse = chain.clone();
    append(&orderers, &mut relapse, 4, config(&orderers, 3, "solo"));
    is_refused(&orderers, &relapse, "block 4 in");
    comes_and_goes(orderers, &chain, "join with its newest config block").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_may_prune_without_a_restart_once_the_consenters_have_gone_on() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    let mut chain = vec![Block::decode(orderers.genesis.clone()).unwrap()];
    append(&orderers, &mut chain, 0, orderers.user.transaction_of_size(10));
    for id in [5, 1, 2, 3, 4] {
        store(&orderers, id, &chain);
        orderers.start_again(id).await;
    }
    // So short a chain has nothing to drop, so the reason tells how far the node is.
    let refusal = || orderers.command(5, &["prune", "--channel", CHANNEL, "--below", "1"]).unwrap_err();
    let is_taking_over = async || Ok(refusal().contains("still taking the channel over"));
    wait_until("the follower waits for the consenters", is_taking_over).await.unwrap();
    orderers.order(1, 1).await;
    let is_free = async || Ok(refusal().contains("envelopes of certified blocks must stay"));
    wait_until("only the newest envelopes must stay at the follower", is_free).await.unwrap();
}

/// A takeover, a restart, a lost disk and an export.
async fn comes_and_goes(mut orderers: Orderers, chain: &[Block], refusal_of_genesis: &str) -> Orderers {
    orderers.genesis = chain[0].encode_to_vec().into();
    (1..=4).for_each(|id| store(&orderers, id, chain));
    orderers.command(1, &["rehearse"]).unwrap();
    for id in 1..=4 {
        orderers.start_again(id).await;
    }
    let mut sent = orderers.order(1, 1).await;
    orderers.check_chain(&sent).await;
    let newest_config = orderers.change(1, &["batch-size", "--max-messages", "2"]).await;
    orderers.crash(2).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }

    let joined = orderers.data(3).join(format!("joined/{CHANNEL}.block"));
    let kept = Block::decode(&fs::read(joined).unwrap()[..]).unwrap();
    ChannelConfig::from_block(&kept).expect("a backup of the join block names consenters");

    orderers.kill(4);
    orderers.wipe(4);
    orderers.start_again(4).await;
    let refusal = join(orderers.admin(4), &orderers.genesis).await.text();
    assert!(refusal.contains(refusal_of_genesis), "{refusal}");
    assert_eq!(join(orderers.admin(4), &newest_config).await.status, 201);
    sent.extend(orderers.order(1, 2).await);
    orderers.check_chain(&sent).await;

    orderers.stop(4, Signal::SIGTERM).await;
    let to = orderers.file("export");
    orderers.command(4, &["export", "--to", &to, "--abandon-waiting"]).unwrap();
    let exported = FabricBlocks::open(format!("{to}/chains/{CHANNEL}").as_ref());
    assert!(exported.map(Result::unwrap).take(chain.len()).eq(chain.iter().cloned()));
    orderers
}

#[track_caller]
fn is_refused(orderers: &Orderers, chain: &[Block], why: &str) {
    store(orderers, 1, chain);
    let said = orderers.command(1, &["rehearse"]).unwrap_err();
    assert!(said.contains(why), "{said}");
    fs::remove_dir_all(stock_chain(orderers, 1)).unwrap();
}

/// Leaves the chain at a node as Fabric's orderer would.
pub fn store(orderers: &Orderers, id: u16, chain: &[Block]) {
    let mut writer = FabricChainWriter::open(&stock_chain(orderers, id)).unwrap();
    chain.iter().for_each(|block| writer.append(block).unwrap());
    writer.finish().unwrap();
}

/// Adds a block that three orderers have signed.
pub fn append(orderers: &Orderers, chain: &mut Vec<Block>, last_config: u64, entry: Bytes) {
    let header = BlockHeader {
        number: chain.len() as u64,
        previous_hash: chain.last().unwrap().header.as_ref().unwrap().hash().to_vec().into(),
        data_hash: data_hash([&entry]).to_vec().into(),
    };
    let sign = |id| {
        let environment = orderers.environment(id);
        let [dir, msp_id] = ["DIR", "ID"].map(|it| &environment[&format!("ORDERER_GENERAL_LOCALMSP{it}")]);
        let signer = BlockSigner::new(Arc::new(LocalMsp::load(dir.as_ref(), msp_id).unwrap().identity().clone()));
        signer.sign(SignatureStyle::Creator, &metadata_value(last_config, Bytes::new()), &header.der()).unwrap()
    };
    let metadata = Some(block_metadata(last_config, Bytes::new(), (1..=3).map(sign).collect()));
    chain.push(Block { header: Some(header), data: Some(BlockData { data: vec![entry] }), metadata });
}

/// The entry of the genesis block, with another sequence and consensus type.
fn config(orderers: &Orderers, sequence: u64, kind: &str) -> Bytes {
    edited_config(orderers, sequence, |tree| {
        let orderer = tree.root.as_mut().unwrap().groups.get_mut("Orderer").unwrap();
        let value = &mut orderer.values.get_mut("ConsensusType").unwrap().value;
        *value = ConsensusType { r#type: kind.to_owned(), ..ConsensusType::decode(value.clone()).unwrap() }
            .encode_to_vec()
            .into();
    })
}

/// The entry of the genesis block, with another sequence and an edit.
pub fn edited_config(orderers: &Orderers, sequence: u64, edit: impl FnOnce(&mut ConfigTree)) -> Bytes {
    let envelope = Envelope::decode(Block::decode(orderers.genesis.clone()).unwrap().entries()[0].clone()).unwrap();
    let payload = Payload::decode(envelope.payload.clone()).unwrap();
    let mut content = ConfigContent::decode(&payload.data).unwrap();
    let config = content.config.as_mut().unwrap();
    config.sequence = sequence;
    edit(config);
    let payload = Payload { data: content.encode().into(), ..payload };
    Envelope { payload: payload.encode_to_vec().into(), ..envelope }.encode_to_vec().into()
}
