//! Random updates of roots, revocation lists, node OUs, policies, organisations and consenters. The guard must take
//! exactly those after which the channel works.

use std::collections::BTreeMap;

use bytes::Bytes;
use channel_life::guard::{self, Refusal};
use fabric_channel::authoring::edit::{
    BatchEdit, ConsenterEdit, ConsenterSelector, NewConsenter, add_consenter, remove_consenter, replace_consenter,
};
use fabric_channel::config_tree::{ConfigTree, PolicyBody};
use fabric_proto::common::implicit_meta_policy::Rule;
use fabric_proto::common::{Block, Status};
use fabric_proto::msp::msp_role::MspRoleType::{self, Admin, Client, Member, Orderer};
use fastrand::Rng;
use integration::client::answer;
use integration::material::ORDERER_MSP_ID;
use integration::site::wait_until;
use prost::Message as _;

use super::authorities::Holder;
use super::edits::{
    FIRST, add_organization, advised, drop_node_ous, edit_msp, group, implicit, node_ous, out_of, set_policy,
};
use super::model::{Kind, Model, SECOND};
use crate::fabric::release::Fabric;
use crate::fabric::stage::Stage;

#[test]
fn after_every_accepted_update_the_next_block_verifies_and_a_further_update_passes() {
    let seeds = std::env::var("GUARD_SEEDS").map_or(4, |seeds| seeds.parse().unwrap());
    let mut seen = BTreeMap::<_, [usize; 2]>::new();
    for (seed, kind) in (0..seeds).zip([Kind::Bft, Kind::Raft].into_iter().cycle()) {
        let (mut model, mut random) = (Model::new(kind), Rng::with_seed(seed));
        for step in 0..80 {
            let topic = pick(&mut random, &TOPICS);
            let at = format!("seed {seed}, {kind:?}, step {step}, {topic:?}");
            if let Some(is_accepted) = take_step(&mut model, topic, &mut random, &at) {
                seen.entry(topic).or_default()[usize::from(is_accepted)] += 1;
            }
            restart_a_node(&mut model, &mut random);
            follow_advice(&model, &at);
        }
    }
    println!("refused and accepted: {seen:?}");
    assert!(TOPICS.iter().all(|topic| seen.get(topic).is_some_and(|counts| !counts.contains(&0))), "{seen:?}");
}

/// Returns whether the guard has accepted the update; none if that did not come to the guard.
fn take_step(model: &mut Model, topic: Topic, random: &mut Rng, at: &str) -> Option<bool> {
    prepare_newcomers(model);
    let next = model.update(&model.config, |tree| edit(model, topic, random, tree))?.next;
    match (model.judge(&next, &model.all_signers()), model.works(&next)) {
        (Ok(_), Ok(())) => {
            model.config = next;
            let further = model.further_update(&model.config).unwrap().next;
            assert!(model.judge(&further, &model.signers(&[])).is_ok(), "{at}: a further update is refused");
            Some(true)
        }
        (Ok(_), Err(why)) => panic!("{at}: accepted, and {why}"),
        // The rule of execution cannot see that nodes have renewed what the mapping names.
        (Err(why), Ok(())) if !is_about_named_writers(model, &next) && keeps_an_administrator(model, &next) => {
            panic!("{at}: it works, and is refused: {why}")
        }
        (Err(Refusal::Undecided(why)), _) => panic!("{at}: all signers are known: {why}"),
        (Err(Refusal::Stops(_)), _) => Some(false),
    }
}

/// The second organisation may keep the channel going while the first one is locked out.
fn keeps_an_administrator(model: &Model, next: &fabric_channel::ChannelConfig) -> bool {
    let is_valid = |it: &Holder| next.msps().identity(it.msp_id, &it.pem).is_ok_and(|it| it.validity().is_ok());
    model.administrators.iter().filter(|it| it.msp_id == ORDERER_MSP_ID).any(is_valid)
}

fn is_about_named_writers(model: &Model, next: &fabric_channel::ChannelConfig) -> bool {
    is_bft(model)
        && blockcutter::update_rule::check(&model.config, next)
            .is_err_and(|why| why.to_string().contains("no consenter has a"))
}

/// A node that is no consenter joins with a certificate that the channel accepts, or its join is refused.
fn prepare_newcomers(model: &mut Model) {
    let is_valid = |holder: &Holder| {
        model.config.msps().identity(holder.msp_id, &holder.pem).is_ok_and(|identity| identity.validity().is_ok())
    };
    for node in &mut model.nodes {
        if model.config.consenters().iter().all(|it| it.port != node.port) && !is_valid(&node.signs_as) {
            let choices = model.authorities.iter().flat_map(|authority| UNITS.map(|unit| (authority, unit)));
            let valid = choices.map(|(authority, unit)| authority.renew(&node.signs_as, unit)).find(is_valid);
            node.signs_as = valid.unwrap();
        }
    }
}

/// An operator gives a node another certificate, and takes that back if the channel stops.
fn restart_a_node(model: &mut Model, random: &mut Rng) {
    let at = random.usize(..model.nodes.len());
    let renewed = renewal(model, &model.nodes[at].signs_as, random);
    let is_valid = model.config.msps().identity(renewed.msp_id, &renewed.pem).is_ok_and(|it| it.validity().is_ok());
    if is_valid || random.u8(..16) == 0 {
        let before = std::mem::replace(&mut model.nodes[at].signs_as, renewed);
        if model.works(&model.config).is_err() {
            model.nodes[at].signs_as = before;
        }
    }
}

fn follow_advice(model: &Model, at: &str) {
    let advice = guard::weak_policy(&model.config).map(|weak| weak.advice(&model.config, &model.all_signers()));
    let Some(advice) = advice.filter(|advice| advice.contains("OutOf")) else { return };
    let next = model.edited(|tree| set_policy(group(tree, &["Orderer"]), "BlockValidation", advised(&advice)));
    assert!(model.judge(&next, &model.all_signers()).is_ok() && model.works(&next).is_ok(), "{at}: {advice}");
    assert_eq!(guard::weak_policy(&next), None, "{at}: {advice}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_real_peer_commits_what_follows_every_accepted_update_of_a_sample() {
    let Some(fabric) = Fabric::v3(SAMPLE) else { return };
    try_sample(&fabric).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_of_v2_5_commits_what_follows_every_accepted_update_of_a_sample() {
    let Some(fabric) = Fabric::v2_5(SAMPLE) else { return };
    try_sample(&fabric).await;
}

async fn try_sample(fabric: &Fabric) {
    let mut stage = Stage::set(fabric).await;
    let mut model = Model::of(&stage.orderers.keys, &stage.orderers.genesis);
    let (mut random, mut counts) = (Rng::with_seed(1), [0; 2]);
    // The nodes keep their files, and the test's client has to keep its rights.
    let topics =
        [Topic::Roots, Topic::Revocation, Topic::NodeOus, Topic::BlockValidation, Topic::Revocation, Topic::Size];
    for topic in topics.into_iter().cycle().take(30) {
        let Some(update) = model.update(&model.config, |tree| edit(&model, topic, &mut random, tree)) else { continue };
        let mut answers = Vec::new();
        // A node whose certificate is revoked takes nothing, and one may not know all signers yet.
        let mut taken = None;
        for id in (1..=4).cycle().take(40) {
            let (status, info) = answer(&stage.orderers.endpoint(id), update.envelope.clone()).await.unwrap();
            if status != Status::ServiceUnavailable {
                taken = Some((id, status == Status::Success));
                break;
            }
            answers.push(info);
            stage.order(valid_node(&model), 1).await;
        }
        let (_, is_accepted) = taken.unwrap_or_else(|| panic!("{topic:?}: {answers:?}"));
        assert_eq!(is_accepted, model.works(&update.next).is_ok(), "{topic:?}");
        counts[usize::from(is_accepted)] += 1;
        if is_accepted {
            model.config = update.next;
            see_peer_follow(&mut stage, &model).await;
        }
    }
    println!("refused and accepted: {counts:?}");
    assert!(counts.iter().all(|count| *count >= 3), "{counts:?}");
}

/// The peer commits the model's configuration, and a block after it.
async fn see_peer_follow(stage: &mut Stage, model: &Model) {
    let (id, orderers) = (valid_node(model), &stage.orderers);
    let is_in_force = async || {
        let block = orderers.config_block(id).await.map(|block| Block::decode(&block[..]).unwrap());
        let config = block.map(|block| fabric_channel::ChannelConfig::from_block(&block).unwrap());
        Ok(config.is_some_and(|config| config.sequence() == model.config.sequence()))
    };
    wait_until("the update is in force", is_in_force).await.unwrap();
    let height = orderers.blocks(id).await.unwrap().len() as u64;
    stage.order(id, 1).await;
    stage.peer.commits(height..=height).await.unwrap();
}

fn valid_node(model: &Model) -> u16 {
    let counts =
        |it: &&fabric_channel::Consenter| guard::signature_counts(&model.config, &model.all_signers(), it).is_ok();
    model.config.consenters().iter().find(counts).unwrap().id as u16
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    Roots,
    Revocation,
    NodeOus,
    BlockValidation,
    Rights,
    Organizations,
    Consenters,
    Size,
}

const TOPICS: [Topic; 10] = [
    Topic::Roots,
    Topic::Roots,
    Topic::Revocation,
    Topic::NodeOus,
    Topic::BlockValidation,
    Topic::Rights,
    Topic::Organizations,
    Topic::Consenters,
    Topic::Consenters,
    Topic::Size,
];

fn edit(model: &Model, topic: Topic, random: &mut Rng, tree: &mut ConfigTree) {
    let [first, root, intermediate, second] = &model.authorities;
    match topic {
        Topic::Roots => edit_msp(group(tree, &FIRST), |msp| {
            let (from, to) = pick(random, &[(0, 0), (0, 1), (0, 1), (1, 1)]);
            msp.root_certs = model.authorities[from..=to].iter().map(|it| it.pem.clone()).collect();
            let has_intermediate = msp.root_certs.contains(&root.pem) && random.bool();
            msp.intermediate_certs = Vec::from_iter(has_intermediate.then(|| intermediate.pem.clone()));
            // Units that name an authority would keep it from going.
            msp.fabric_node_ous.iter_mut().for_each(|units| {
                let orderers = units.orderer_ou_identifier.take().unwrap().organizational_unit_identifier;
                *units = node_ous(&orderers, &Bytes::new());
            });
        }),
        Topic::Revocation => {
            let named = model.config.consenters().iter().filter_map(|it| Some(&it.identity.as_ref()?.pem));
            let mut all: Vec<_> =
                model.config.consenters().iter().map(|it| &model.node(it).signs_as.pem).chain(named).collect();
            random.shuffle(&mut all);
            all.truncate(random.usize(..4));
            let lists = [first, root, intermediate].map(|authority| authority.revoke(all.iter().copied()));
            edit_msp(group(tree, &FIRST), |msp| msp.revocation_list = lists.to_vec());
        }
        Topic::NodeOus if random.u8(..3) == 0 => {
            drop_node_ous(group(tree, &FIRST), &model.administrators[pick(random, &[0, 0, 1, 2])].pem);
        }
        Topic::NodeOus => edit_msp(group(tree, &FIRST), |msp| {
            let certifier = pick(random, &[&Bytes::new(), &Bytes::new(), &first.pem, &root.pem]).clone();
            (msp.fabric_node_ous, msp.admins) = (Some(node_ous(pick(random, &UNITS), &certifier)), Vec::new());
        }),
        Topic::BlockValidation => {
            let policy = policy(random, model.config.consenters().len());
            set_policy(group(tree, &["Orderer"]), "BlockValidation", policy);
        }
        Topic::Rights => match random.u8(..5) {
            0 => set_policy(group(tree, &FIRST), "Writers", policy_of_one(random)),
            1 => set_policy(group(tree, &FIRST), "Admins", out_of(1, &[(pick(random, &MSPS), Admin)])),
            2 => set_policy(group(tree, &["Orderer"]), "Writers", meta(random, "Writers")),
            3 => set_policy(group(tree, &["Orderer"]), "Admins", meta(random, "Admins")),
            _ => {
                let name = pick(random, &["Admins", "ADMINS", "OrdererOrg/Admins", "/Channel/Orderer/Admins"]);
                name.clone_into(&mut group(tree, &["Orderer"]).values.get_mut("BatchSize").unwrap().mod_policy);
            }
        },
        Topic::Organizations => {
            if group(tree, &["Orderer"]).groups.remove(SECOND).is_none() {
                add_organization(tree, SECOND, &second.pem);
            }
        }
        Topic::Consenters => edit_consenters(model, random, tree),
        Topic::Size => {
            let size = Some(pick(random, &[6_000, 200_000, 1_000_000]));
            BatchEdit { absolute_max_bytes: size, preferred_max_bytes: size, ..BatchEdit::default() }
                .apply(tree)
                .unwrap();
        }
    }
}

fn edit_consenters(model: &Model, random: &mut Rng, tree: &mut ConfigTree) {
    let node = &model.nodes[random.usize(..model.nodes.len())];
    let named = if random.u8(..3) == 0 { renewal(model, &node.signs_as, random) } else { node.signs_as.clone() };
    let (msp_id, identity_pem) = is_bft(model).then(|| (named.msp_id.to_owned(), named.pem)).unzip();
    let which = model.config.consenters().iter().find(|it| it.port == node.port).map(|it| ConsenterSelector::Id(it.id));
    match which {
        None => {
            let (host, port, tls) = ("127.0.0.1".to_owned(), node.port, node.tls.clone());
            let (client_tls_cert_pem, server_tls_cert_pem) = (tls.clone(), tls);
            let new =
                NewConsenter { id: None, host, port, msp_id, identity_pem, client_tls_cert_pem, server_tls_cert_pem };
            add_consenter(tree, &new).unwrap();
        }
        Some(which) if is_bft(model) && random.u8(..3) > 0 => {
            replace_consenter(tree, &which, &ConsenterEdit { msp_id, identity_pem, ..ConsenterEdit::default() })
                .unwrap();
        }
        // The last one cannot be drafted away, so that never comes to the guard.
        Some(_) if model.config.consenters().len() == 1 => {}
        Some(which) => remove_consenter(tree, &which).unwrap(),
    }
}

fn renewal(model: &Model, holder: &Holder, random: &mut Rng) -> Holder {
    model.authorities[random.usize(..4)].renew(holder, pick(random, &UNITS))
}

fn policy(random: &mut Rng, consenters: usize) -> PolicyBody {
    if random.u8(..3) == 0 {
        return meta(random, "Writers");
    }
    let entries: Vec<_> = (0..consenters).map(|_| (pick(random, &MSPS), pick(random, &ROLES))).collect();
    out_of(random.usize(1..=consenters), &entries)
}

fn policy_of_one(random: &mut Rng) -> PolicyBody {
    out_of(1, &[(pick(random, &MSPS), pick(random, &ROLES))])
}

fn meta(random: &mut Rng, sub_policy: &str) -> PolicyBody {
    implicit(
        pick(random, &[Rule::Any, Rule::Any, Rule::All, Rule::Majority]),
        pick(random, &[sub_policy, sub_policy, "None"]),
    )
}

fn is_bft(model: &Model) -> bool {
    model.config.consenters()[0].identity.is_some()
}

fn pick<T: Copy>(random: &mut Rng, choices: &[T]) -> T {
    choices[random.usize(..choices.len())]
}

const UNITS: [&str; 4] = ["orderer", "orderer", "orderer", "ordering"];
const MSPS: [&str; 4] = [ORDERER_MSP_ID, ORDERER_MSP_ID, ORDERER_MSP_ID, SECOND];
const ROLES: [MspRoleType; 6] = [Member, Member, Orderer, Orderer, Orderer, Client];
const SAMPLE: &str = "a sample of random updates";
