//! The guard in real nodes and in the `channel` tool: at an update, a join and a recovery.

use std::fs;

use bytes::Bytes;
use fabric_channel::authoring::edit::{
    ConsenterEdit, ConsenterSelector, NewConsenter, add_consenter, replace_consenter, set_endpoints,
};
use fabric_channel::config_tree::{ConfigTree, Group};
use fabric_proto::common::{Block, Status};
use fabric_proto::msp::msp_role::MspRoleType::{Member, Orderer};
use integration::administration::channel;
use integration::client::answer;
use integration::material::ORDERER_MSP_ID;
use integration::site::wait_until;
use prost::Message as _;

use super::authorities::{Authority, Holder};
use super::edits::{FIRST, advised, drop_node_ous, edit_msp, edit_raft, group, out_of, set_policy};
use super::model::Model;
use crate::admin::{get, join};
use crate::faults::operators::{Recovery, joining};
use crate::orderers::Orderers;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn the_advised_policy_works_without_node_ous_and_one_that_asks_for_orderers_is_refused() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let administrator = Authority::of_orderers(&orderers.keys).enrol("admin");
    orderers.genesis = orderers.raft_genesis_with(&[1, 2, 3, 4], |channel| {
        drop_node_ous(orderer_group(channel).groups.get_mut(FIRST[1]).unwrap(), &administrator.pem);
    });
    let mut model = Model::of(&orderers.keys, &orderers.genesis);
    model.administrators = vec![administrator];
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;
    let is_named = async || {
        orderers.order(1, 1).await;
        Ok(orderers.said(1).contains("BlockValidation to OutOf"))
    };
    wait_until("a policy is named", is_named).await.unwrap();
    let warnings = async || orderers.section(1, "warnings").await.to_string();
    assert!(warnings().await.contains("believe blocks signed by 1 of its 4 orderers"), "{}", warnings().await);

    let setting = |policy| |tree: &mut ConfigTree| set_policy(group(tree, &["Orderer"]), "BlockValidation", policy);
    let why = refusal(&orderers, &model, setting(out_of(3, &[(ORDERER_MSP_ID, Orderer); 4]))).await;
    assert!(why.contains("no block would be valid after it") && why.contains("`.member`"), "{why}");
    put_in_force(&orderers, &mut model, setting(advised(&orderers.said(1)))).await;
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain(&sent).await;
    assert!(!warnings().await.contains("believe blocks"), "{}", warnings().await);

    // Only the nodes know whose certificates these are.
    let list = model.authorities[0].revoke(model.nodes[2..4].iter().map(|node| &node.signs_as.pem));
    let why = refusal(&orderers, &model, |tree| publish(tree, list)).await;
    assert!(why.contains("consenter 3 at") && why.contains("revoked"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn the_only_endpoint_of_a_channel_may_stop_only_if_that_may_pause() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let mut model = Model::of(&orderers.keys, &orderers.genesis);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    orderers.order(1, 1).await;
    let is_ok = r#""status":"OK""#;
    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop", is_ok).await, 200);
    let ours = [orderers.address(1)];
    put_in_force(&orderers, &mut model, |tree| set_endpoints(tree, FIRST[1], &ours).unwrap()).await;
    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop", "the only endpoint").await, 503);
    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop?may-pause", is_ok).await, 200);
    assert_eq!(orderers.wait_for_page(2, "/ok-to-stop", is_ok).await, 200);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn blocks_that_wait_for_a_node_with_a_revoked_certificate_are_certified_once_it_is_renewed() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis_with(&[1, 2, 3, 4], |channel| {
        set_policy(orderer_group(channel), "BlockValidation", out_of(3, &[(ORDERER_MSP_ID, Member); 4]));
    });
    let mut model = Model::of(&orderers.keys, &orderers.genesis);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;
    // Then it knows that the others vote, and as whom they sign.
    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop", r#""status":"OK""#).await, 200);
    let list = model.authorities[0].revoke([&model.nodes[2].signs_as.pem]);
    put_in_force(&orderers, &mut model, |tree| publish(tree, list)).await;

    // The others take a frozen node for a signer for some seconds.
    orderers.process(4).pause().unwrap();
    sent.extend(orderers.order(1, 5).await);
    let waits = async || Ok(orderers.command(3, &["status"]).unwrap_or_else(|it| it).contains("not certified yet"));
    wait_until("node 3 has signed a block in vain", waits).await.unwrap();
    renew(&orderers, &mut model, 3);
    orderers.check_chain_at(&[1, 2, 3], &sent).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn on_etcdraft_a_second_tls_key_is_changed_only_when_the_first_node_runs_with_its_own() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4]);
    let mut model = Model::of(&orderers.keys, &orderers.genesis);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    let client_keys = [4, 5]
        .map(|at| ConsenterEdit { client_tls_cert_pem: Some(model.nodes[at].tls.clone()), ..ConsenterEdit::default() });

    put_in_force(&orderers, &mut model, |tree| replace(tree, 4, &client_keys[0])).await;
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "the TLS client key of this node").await, 503);
    assert_eq!(get(orderers.operations(4), "/readyz").await.status, 200);
    let why = refusal(&orderers, &model, |tree| replace(tree, 3, &client_keys[1])).await;
    assert!(why.contains(&format!("{} (its node has another TLS client key)", orderers.address(4))), "{why}");

    // A node that has just started has not been told of that key, and no link of node 4 is accepted that could tell it.
    orderers.crash(1).await;
    orderers.wait_until_ready(1).await;
    let second = model.update(&model.config, |tree| replace(tree, 3, &client_keys[1])).unwrap().envelope;
    let (status, why) = send(&orderers, &second).await;
    assert_eq!(status, Status::ServiceUnavailable, "{why}");
    assert!(why.contains(&format!("{} (its node has no link", orderers.address(4))), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_second_consenter_is_changed_only_when_the_first_runs_as_the_channel_names_it() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let mut model = Model::of(&orderers.keys, &orderers.genesis);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    for id in 1..=4 {
        orderers.wait_until_ready(id).await;
    }
    let none = ConsenterEdit::default;
    let client_key = |at: usize| ConsenterEdit { client_tls_cert_pem: Some(model.nodes[at].tls.clone()), ..none() };
    let identity = |at: usize| ConsenterEdit { identity_pem: Some(model.nodes[at].signs_as.pem.clone()), ..none() };
    let (client_keys, identities) = ([4, 5].map(client_key), [4, 5].map(identity));

    let both =
        |tree: &mut ConfigTree| [3, 4].into_iter().zip(&client_keys).for_each(|(id, key)| replace(tree, id, key));
    let why = refusal(&orderers, &model, both).await;
    assert!(why.contains(&format!("{} (its node has another TLS client key)", orderers.address(4))), "{why}");

    let update = model.update(&model.config, |tree| replace(tree, 4, &identities[0]));
    let update = update.unwrap();
    assert_eq!(send(&orderers, &update.envelope).await.0, Status::Success);
    model.config = update.next;
    orderers.wait_for_relation(4, "follower", "active").await;
    orderers.wait_until_ready(1).await;
    let second = model.update(&model.config, |tree| replace(tree, 3, &identities[1])).unwrap().envelope;
    let is_refused = async || {
        let (status, why) = answer(&orderers.endpoint(1), second.clone()).await?;
        assert_eq!(status, Status::ServiceUnavailable, "it passes once node 4 has its new key: {why}");
        Ok(why.contains("another enrolment key") && why.contains("no session in the present group"))
    };
    wait_until("both nodes are named", is_refused).await.unwrap();
    orderers.check_chain_at(&[1, 2, 3], &orderers.order(1, 5).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_consenter_gets_a_key_that_no_node_shows_only_if_the_others_satisfy_the_policy() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis_with(&[1, 2, 3, 4], |channel| demand(orderer_group(channel), 4, 4));
    let model = Model::of(&orderers.keys, &orderers.genesis);
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    see_certified(&orderers).await;
    let key = Some(model.nodes[4].tls.clone());
    let new_key = ConsenterEdit { server_tls_cert_pem: key.clone(), client_tls_cert_pem: key, ..Default::default() };

    let why = refusal(&orderers, &model, |tree| replace(tree, 4, &new_key)).await;
    assert!(["no block would be valid", "consenter 4 at", "relax"].iter().all(|it| why.contains(it)), "{why}");

    let relaxing = model.update(&model.config, |tree| {
        replace(tree, 4, &new_key);
        demand(group(tree, &["Orderer"]), 3, 4);
    });
    assert_eq!(send(&orderers, &relaxing.unwrap().envelope).await, (Status::Success, String::new()));
    orderers.wait_for_relation(4, "follower", "active").await;
    see_certified(&orderers).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn an_added_consenter_that_every_block_needs_is_refused_with_its_reason_until_it_passes_the_trial() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4]);
    let model = Model::of(&orderers.keys, &orderers.genesis);
    orderers.set(5..=5, "ORDERER_BFT_ORDERING_FAULTMODEL", "crash");
    orderers.start_and_join(&[1, 2, 3, 4, 5]).await;
    see_certified(&orderers).await;
    orderers.wait_for_relation(5, "follower", "active").await;
    let fifth = NewConsenter {
        id: None,
        host: "127.0.0.1".to_owned(),
        port: model.nodes[4].port,
        msp_id: None,
        identity_pem: None,
        client_tls_cert_pem: model.nodes[4].tls.clone(),
        server_tls_cert_pem: model.nodes[4].tls.clone(),
    };
    let adding = |tree: &mut ConfigTree| {
        add_consenter(tree, &fifth).unwrap();
        demand(group(tree, &["Orderer"]), 5, 5);
    };

    let why = refusal(&orderers, &model, adding).await;
    let reason = format!("consenter 5 at {}: it has other shared settings", orderers.address(5));
    assert!(why.contains("no block would be valid") && why.contains(&reason), "{why}");

    orderers.kill(5);
    orderers.wipe(5);
    orderers.set(5..=5, "ORDERER_BFT_ORDERING_FAULTMODEL", "byzantine");
    orderers.start_and_join(&[5]).await;
    orderers.wait_for_relation(5, "follower", "active").await;
    let update = model.update(&model.config, adding).unwrap();
    assert_eq!(send(&orderers, &update.envelope).await, (Status::Success, String::new()));
    orderers.wait_for_relation(5, "consenter", "active").await;
    see_certified(&orderers).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn superseded_certificates_are_revoked_only_after_the_channel_names_their_renewals() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let mut model = Model::of(&orderers.keys, &orderers.genesis);
    let list = model.authorities[0].revoke(model.nodes[2..4].iter().map(|node| &node.signs_as.pem));
    (3..=4).for_each(|id| renew(&orderers, &mut model, id));
    orderers.start_and_join(&[1, 2, 3, 4]).await;
    let mut sent = orderers.order(1, 5).await;

    let why = refusal(&orderers, &model, |tree| publish(tree, list.clone())).await;
    assert!(["consenter 3 at", "consenter 4 at", "revoked", "--identity"].iter().all(|it| why.contains(it)), "{why}");
    let file = orderers.file("update.pb");
    fs::write(&file, model.update(&model.config, |tree| publish(tree, list.clone())).unwrap().envelope).unwrap();
    let explained = channel(&["explain", "--config", &orderers.file("genesis.block"), "--update", &file]).unwrap_err();
    assert!(format!("{explained:#}").contains("no block would be valid after it"), "{explained:#}");

    // Open links would hide that nobody has these keys, until the nodes restart.
    let spare = |at: usize| ConsenterEdit {
        server_tls_cert_pem: Some(model.nodes[at].tls.clone()),
        ..ConsenterEdit::default()
    };
    let why =
        refusal(&orderers, &model, |tree| (3..=4).for_each(|id| replace(tree, id, &spare(id as usize + 1)))).await;
    assert!(why.contains("without a live quorum"), "{why}");

    let renewal = ConsenterEdit { identity_pem: Some(model.nodes[2].signs_as.pem.clone()), ..ConsenterEdit::default() };
    put_in_force(&orderers, &mut model, |tree| {
        replace(tree, 3, &renewal);
        publish(tree, list);
    })
    .await;
    sent.extend(orderers.order(2, 5).await);
    orderers.check_chain(&sent).await;
    let warning = format!("the signatures of consenter 4 at {} do not count", orderers.address(4));
    orderers.wait_for_page(1, "/status.json", &warning).await;
    wait_until(&warning, async || Ok(orderers.said(1).contains(&warning))).await.unwrap();
    assert_eq!(orderers.wait_for_page(4, "/readyz?all", "signatures of this node do not count").await, 503);
    assert_eq!(orderers.wait_for_page(1, "/ok-to-stop", "do no work for it (node 4)").await, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_genesis_block_under_which_the_channel_could_not_go_on_is_refused_and_the_name_stays_free() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.start_again(1).await;
    let stranger = Authority::new(ORDERER_MSP_ID, "stranger", None).enrol("orderer").pem;
    type Flaw<'a> = &'a dyn Fn(&mut Group);
    let flaws: [(Flaw<'_>, &str); 4] = [
        (
            &|it| edit_raft(it, |raft| raft.consenters[3].server_tls_cert = stranger.clone()),
            "TLS certificate is not accepted",
        ),
        (&|it| edit_raft(it, |raft| raft.options.as_mut().unwrap().election_tick = 1), "(1) must be greater"),
        (&|it| set_policy(it, "BlockValidation", out_of(2, &[(ORDERER_MSP_ID, Member), ("Typo", Member)])), "no block"),
        (&|it| set_policy(it, "Admins", out_of(1, &[("Typo", Member)])), "cannot be changed"),
    ];
    for (flaw, why) in flaws {
        let block = orderers.raft_genesis_with(&[1, 2, 3, 4], |channel| flaw(orderer_group(channel)));
        let refused = join(orderers.admin(1), &block).await;
        assert!(refused.status == 400 && refused.text().contains(why), "{why}: {}", refused.text());
        assert_eq!(why.contains("greater"), refused.text().contains(FABRICS_TICKS), "{}", refused.text());
        let file = orderers.file("flawed.block");
        fs::write(&file, block).unwrap();
        let error = channel(&["verify", "--genesis", &file, &file]).unwrap_err().root_cause().to_string();
        assert!(error.contains("nodes refuse to begin this channel") && error.contains(why), "{error}");
    }
    assert_eq!(join(orderers.admin(1), &orderers.raft_genesis(&[1, 2, 3, 4])).await.status, 201);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn a_recovery_without_one_key_is_refused_before_any_fence_and_succeeds_without_that_consenter() {
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    orderers.set(1..=5, "ORDERER_BFT_ORDERING_FAULTMODEL", "crash");
    orderers.genesis = orderers.raft_genesis(&[1, 2, 3, 4, 5]);
    fs::write(orderers.file("genesis.block"), &orderers.genesis).unwrap();
    orderers.start_and_join(&[1, 2, 3, 4, 5]).await;
    let mut sent = orderers.order(1, 5).await;
    orderers.check_chain(&sent).await;
    (1..=5).for_each(|id| orderers.kill(id));
    (4..=5).for_each(|id| orderers.wipe(id));

    let (recovery, joins) = (Recovery::new(&orderers, "recovery"), joining(orderers.file("genesis.block")));
    (1..=4).for_each(|id| drop(recovery.take(&orderers, "gather", id, &joins)));
    recovery.take(&orderers, "authorise", 1, "");
    recovery.is_refused(
        &orderers,
        "propose",
        1,
        "",
        "needs 5 of its 5 consenters, and `gather` has not been run for consenter 5",
    );
    recovery.is_refused(&orderers, "gather", 1, "--without 9", "no such consenter");
    recovery.is_refused(&orderers, "gather", 1, "--without 4 --without 5", "cannot do without them");
    recovery.take(&orderers, "gather", 1, "--without 5");

    // Certificates that the channel does not accept.
    orderers.set(3..=4, "ORDERER_GENERAL_LOCALMSPID", "Typo");
    (3..=4).for_each(|id| drop(recovery.take(&orderers, "gather", id, "")));
    recovery.take(&orderers, "authorise", 1, "");
    recovery.is_refused(&orderers, "propose", 1, "", "MSP Typo is not defined");
    assert!((1..=4).all(|id| !orderers.data(id).join("joined/FENCED").exists()));
    orderers.set(3..=4, "ORDERER_GENERAL_LOCALMSPID", ORDERER_MSP_ID);
    (3..=4).for_each(|id| drop(recovery.take(&orderers, "gather", id, "")));

    assert!(recovery.take(&orderers, "propose", 1, "").contains("begins once 4 of its 4 consenters run"));
    for step in ["sign", "apply"] {
        (1..=4).for_each(|id| drop(recovery.take(&orderers, step, id, "")));
    }
    for id in 1..=4 {
        orderers.start_again(id).await;
    }
    sent.extend(orderers.order(4, 5).await);
    orderers.check_chain(&sent).await;
}

/// What node 1 answers to an update, once it knows enough.
pub(super) async fn send(orderers: &Orderers, update: &Bytes) -> (Status, String) {
    let answered = std::cell::RefCell::new(None);
    let is_decided = async || {
        let (status, info) = answer(&orderers.endpoint(1), update.clone()).await?;
        answered.replace(Some((status, info)));
        Ok(status != Status::ServiceUnavailable)
    };
    drop(wait_until("the node decides", is_decided).await);
    answered.take().unwrap()
}

async fn refusal(orderers: &Orderers, model: &Model, edit: impl FnOnce(&mut ConfigTree)) -> String {
    let (status, info) = send(orderers, &model.update(&model.config, edit).unwrap().envelope).await;
    assert_eq!(status, Status::BadRequest, "{info}");
    info
}

async fn put_in_force(orderers: &Orderers, model: &mut Model, edit: impl FnOnce(&mut ConfigTree)) {
    let update = model.update(&model.config, edit).unwrap();
    orderers.put_in_force(1, update.envelope).await;
    model.config = update.next;
}

/// Node 1 takes an envelope and delivers it. The verifier of `check_chain` knows only policies that ask for a quorum.
async fn see_certified(orderers: &Orderers) {
    let sent = orderers.order(1, 1).await;
    let has_it = |block: &Vec<u8>| Block::decode(&block[..]).unwrap().entries().contains(&sent[0]);
    let is_delivered = async || Ok(orderers.blocks(1).await.unwrap_or_default().iter().any(has_it));
    wait_until("the envelope is delivered", is_delivered).await.unwrap();
}

/// Lets blocks need the signatures of so many members.
fn demand(orderer: &mut Group, needed: usize, of: usize) {
    set_policy(orderer, "BlockValidation", out_of(needed, &vec![(ORDERER_MSP_ID, Member); of]));
}

/// Gives a node another certificate for its key.
fn renew(orderers: &Orderers, model: &mut Model, id: u16) {
    let node: &mut Holder = &mut model.nodes[usize::from(id) - 1].signs_as;
    *node = model.authorities[0].renew(node, "orderer");
    let file = format!("msp/signcerts/o{id}.orderer.example.com-cert.pem");
    fs::write(orderers.keys.orderer(id.into()).join(file), &node.pem).unwrap();
}

fn publish(tree: &mut ConfigTree, list: Bytes) {
    edit_msp(group(tree, &FIRST), |msp| msp.revocation_list = vec![list]);
}

fn replace(tree: &mut ConfigTree, id: u32, edit: &ConsenterEdit) {
    replace_consenter(tree, &ConsenterSelector::Id(id), edit).unwrap();
}

fn orderer_group(channel: &mut Group) -> &mut Group {
    channel.groups.get_mut("Orderer").unwrap()
}

/// The whole answer of Fabric's orderer, with the quotation marks of JSON.
const FABRICS_TICKS: &str = "\"cannot join: failed to determine cluster membership from join-block: failed to validate config \
                             metadata of ordering config: ElectionTick (1) must be greater than HeartbeatTick (1)\"";
