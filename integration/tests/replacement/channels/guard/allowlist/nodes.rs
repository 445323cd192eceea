//! Real nodes and configurations that are not on the allowlist.

use fabric_channel::config_tree::ConfigTree;
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockData};
use nix::sys::signal::Signal;
use prost::Message as _;

use super::certificates::Draft;
use super::oddities::oddity;
use super::policies::{entry, out_of, signature_policy};
use super::verdicts::edit_bft_options;
use crate::admin::join;
use crate::channels::guard::edits::{edit_msp, group};
use crate::fabric::old_chains::{append, edited_config, store};
use crate::orderers::Orderers;

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_with_unreadable_and_unlisted_parts_is_taken_over_with_a_warning_and_not_exported() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    let roots =
        ["a key of ML-DSA", "a bit string in the name"].map(|it| Draft::authority().with(oddity(it)).self_signed());
    let former = edited_config(&orderers, 1, |tree| {
        edit_msp(group(tree, &ORG1), |msp| {
            msp.tls_root_certs.push(roots[0].pem.clone());
            msp.root_certs.push(roots[1].pem.clone());
        });
    });
    let in_force = edited_config(&orderers, 2, |tree| {
        edit_msp(group(tree, &ORG1), |msp| msp.tls_root_certs.push(roots[0].pem.clone()));
        add_negative_threshold(tree);
        edit_bft_options(tree, |options| options.request_pool_size = 0);
    });
    let mut chain = vec![Block::decode(orderers.genesis.clone()).unwrap()];
    append(&orderers, &mut chain, 1, former);
    append(&orderers, &mut chain, 2, in_force);
    (1..=4).for_each(|id| store(&orderers, id, &chain));

    let rehearsal = orderers.command(1, &["rehearse"]).unwrap();
    for id in 1..=4 {
        orderers.start_again(id).await;
    }
    orderers.order(1, 1).await;
    for words in ["a threshold is negative", "ignores a certificate"] {
        assert!(rehearsal.contains(words), "{rehearsal}");
        orderers.wait_for_page(1, "/status.json", words).await;
    }
    orderers.stop(4, Signal::SIGTERM).await;
    let said = orderers.command(4, &["export", "--to", &orderers.file("export"), "--abandon-waiting"]).unwrap_err();
    assert!(said.contains("request_pool_size") && said.contains("a threshold is negative"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_genesis_block_that_is_not_on_the_allowlist_is_not_joined() {
    let mut orderers = Orderers::prepare_with_spare_keys(1).await;
    orderers.start_again(1).await;
    let mut block = Block::decode(orderers.genesis.clone()).unwrap();
    block.data = Some(BlockData { data: vec![edited_config(&orderers, 0, add_negative_threshold)] });
    block.header.as_mut().unwrap().data_hash = data_hash(block.entries()).to_vec().into();
    let answer = join(orderers.admin(1), &block.encode_to_vec()).await;
    assert!(answer.status == 400 && answer.text().contains("a threshold is negative"), "{}", answer.text());
}

fn add_negative_threshold(tree: &mut ConfigTree) {
    let policy = entry(signature_policy(&out_of(-1, &[]), &[]), "Admins");
    group(tree, &ORG1).policies.insert("Spare".to_owned(), policy);
}

const ORG1: [&str; 2] = ["Application", "Org1"];
