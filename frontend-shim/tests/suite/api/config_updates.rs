//! Configuration updates, from a client's stream into force.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use bytes::Bytes;
use fabric_channel::config_transaction::{EnvelopeSigner, SignError};
use fabric_channel::config_tree::{Group, PolicyBody, PolicyEntry, Value};
use fabric_channel::{Bundle, ChannelConfig, derived_bft_policy};
use fabric_proto::common::signature_policy::{NOutOf, Type};
use fabric_proto::common::{
    ConfigSignature, ConfigUpdate, ConfigUpdateEnvelope, HeaderType, SignaturePolicy, SignaturePolicyEnvelope, Status,
};
use fabric_proto::orderer::consensus_type::State;
use fabric_proto::orderer::{BatchSize, BatchTimeout, ConsensusType};
use frontend_client::limits::SUBMIT_TIMEOUT;
use frontend_shim::admission::order::Order;
use frontend_shim::api::client::broadcast_response;
use frontend_shim::limits::{UPDATE_DECISION_WAIT, UPDATES_BYTES_MAX};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use prost::Message;

use crate::support::chain::{CHANNEL, header_of, orderer, signed, writer};
use crate::support::clock::skip;
use crate::support::network::eventually;
use crate::support::sequencer::Sequencer;
use crate::support::server::{Accepting, Server, TIMEOUT, envelopes};

/// A channel whose elements every writer may change, with a cluster of one behind it.
async fn world() -> (Server, Arc<Sequencer>) {
    let mut server = Server::new(1, Arc::new(Accepting));
    let mut tree = server.channel.config().bundle().tree().clone();
    tree.root.as_mut().unwrap().groups.values_mut().for_each(free_admins);
    free_admins(tree.root.as_mut().unwrap());
    let config = ChannelConfig::from_bundle(Bundle::from_tree(CHANNEL, tree).unwrap()).unwrap();
    server.channel.install_config(config);
    let sequencer = Sequencer::new(server.channels.clone());
    server.serve_by(Arc::clone(&sequencer) as _, Some(Arc::new(orderer())));
    (server, sequencer)
}

/// Satisfied without any signature.
fn free_admins(group: &mut Group) {
    let rule = SignaturePolicy { r#type: Some(Type::NOutOf(NOutOf::default())) };
    let policy = SignaturePolicyEnvelope { version: 0, rule: Some(rule), identities: Vec::new() };
    let body = PolicyBody { kind: 1, value: policy.encode_to_vec().into(), ..PolicyBody::default() };
    if let Some(admins) = group.policies.get_mut("Admins") {
        admins.policy = Some(body);
    }
}

/// An update of one value of the orderer group, from this configuration.
fn update(config: &ChannelConfig, name: &str, value: &impl Message) -> Bytes {
    update_of(vec![(name, changed(config, name, value))], Vec::new())
}

fn changed(config: &ChannelConfig, name: &str, value: &impl Message) -> Value {
    let present = config.bundle().tree().group("Orderer").unwrap().values[name].clone();
    Value { version: present.version + 1, value: value.encode_to_vec().into(), ..present }
}

/// An update of values and policies of the orderer group.
fn update_of(values: Vec<(&str, Value)>, policies: Vec<(&str, PolicyEntry)>) -> Bytes {
    update_with(values, policies, Vec::new())
}

fn update_with(
    values: Vec<(&str, Value)>,
    policies: Vec<(&str, PolicyEntry)>,
    signatures: Vec<ConfigSignature>,
) -> Bytes {
    let set = |orderer: Group| {
        let group = |groups| Group { groups, mod_policy: "Admins".to_owned(), ..Group::default() };
        group([("Orderer".to_owned(), orderer)].into()).encode()
    };
    let bare = Group { mod_policy: "Admins".to_owned(), ..Group::default() };
    let mut changed = bare.clone();
    changed.values.extend(values.into_iter().map(|(name, value)| (name.to_owned(), value)));
    changed.policies.extend(policies.into_iter().map(|(name, policy)| (name.to_owned(), policy)));
    let update = ConfigUpdate { channel_id: CHANNEL.to_owned(), ..ConfigUpdate::default() };
    let mut bytes = update.encode_to_vec();
    for (number, set) in [(2, set(bare)), (3, set(changed))] {
        prost::encoding::bytes::encode(number, &set, &mut bytes);
    }
    let data = ConfigUpdateEnvelope { config_update: bytes.into(), signatures }.encode_to_vec();
    signed(&writer(), header_of(CHANNEL, HeaderType::ConfigUpdate), &data)
}

fn timeout(text: &str) -> BatchTimeout {
    BatchTimeout { timeout: text.to_owned() }
}

async fn send(server: &Server, envelope: Bytes) -> (Status, String) {
    let mut client = server.unix_client();
    let mut answers = client.broadcast(envelopes(vec![envelope])).await.unwrap();
    let answer = tokio::time::timeout(TIMEOUT, answers.next()).await.unwrap().unwrap().unwrap();
    let answer = broadcast_response(answer).unwrap();
    (answer.status(), answer.info)
}

async fn taken(server: &Server, envelope: Bytes) {
    assert_eq!(send(server, envelope).await, (Status::Success, String::new()));
}

fn size(max_message_count: u32) -> BatchSize {
    BatchSize { max_message_count, absolute_max_bytes: 1 << 20, preferred_max_bytes: 1 << 10 }
}

#[tokio::test]
async fn an_update_comes_into_force_and_judges_what_comes_after_it() {
    let (server, sequencer) = world().await;
    let limits = BatchSize { max_message_count: 7, absolute_max_bytes: 100_000, preferred_max_bytes: 1000 };
    taken(&server, update(&server.channel.config(), "BatchSize", &limits)).await;
    assert_eq!(server.channel.config().batch_size().max_message_count, 7);
    let [Order::Config { sequence: 0, .. }] = &sequencer.seen()[..] else { panic!("{:?}", sequencer.seen()) };
    let large = |bytes: usize| signed(&writer(), header_of(CHANNEL, HeaderType::Message), &vec![0; bytes]);
    let (status, info) = send(&server, large(100_001)).await;
    assert_eq!(status, Status::BadRequest);
    assert!(info.starts_with("message payload is ") && info.ends_with("maximum allowed 100000 bytes"), "{info}");
    taken(&server, large(10)).await;
    let seen = sequencer.seen();
    assert_matches!(seen.last().unwrap(), Order::Envelope { sequence: 1, .. }, "{seen:?}");
}

#[tokio::test]
async fn an_update_that_is_sent_again_gets_success_for_as_long_as_it_is_in_force() {
    let (server, sequencer) = world().await;
    let values = vec![("BatchSize", changed(&server.channel.config(), "BatchSize", &size(7)))];
    let first = update_of(values.clone(), Vec::new());
    let signed_anew = update_with(values, Vec::new(), vec![ConfigSignature::default()]);
    taken(&server, first.clone()).await;
    taken(&server, update(&server.channel.config(), "BatchTimeout", &timeout("7s"))).await;
    taken(&server, first.clone()).await;
    taken(&server, signed_anew.clone()).await;
    assert_eq!(sequencer.seen().len(), 2, "a copy is not submitted");
    let mut forged = signed_anew.to_vec();
    // The signature is the last field.
    *forged.last_mut().unwrap() ^= 1;
    assert_eq!(send(&server, forged.into()).await.0, Status::Forbidden);

    taken(&server, update(&server.channel.config(), "BatchSize", &size(8))).await;
    let (status, info) = send(&server, first).await;
    assert_eq!(status, Status::BadRequest);
    let start = "error applying config update to existing channel 'bftch': error authorizing update: error validating \
                 DeltaSet: value /Channel/Orderer/BatchSize has version ";
    assert!(info.starts_with(start) && info.contains("came into force in block 1,"), "{info}");
}

/// Has the cluster store both updates before it orders the first, runs `meanwhile`, and returns their answers.
async fn race(
    server: &Server,
    sequencer: &Sequencer,
    [first, second]: [Bytes; 2],
    meanwhile: impl FnOnce(),
) -> [(Status, String); 2] {
    let before = sequencer.seen().len();
    let stored = async |count| eventually("the update is stored", || sequencer.seen().len() >= before + count).await;
    sequencer.hold();
    let overtaken = async {
        stored(1).await;
        send(server, second).await
    };
    let ordering = async {
        stored(2).await;
        meanwhile();
        sequencer.release();
    };
    let (first, second, ()) = tokio::join!(send(server, first), overtaken, ordering);
    [first, second]
}

fn of_two_elements(config: &ChannelConfig) -> [Bytes; 2] {
    [update(config, "BatchTimeout", &timeout("7s")), update(config, "BatchSize", &size(7))]
}

fn statuses(answers: &[(Status, String); 2]) -> [Status; 2] {
    [answers[0].0, answers[1].0]
}

#[tokio::test]
async fn of_two_updates_that_race_the_second_is_wrapped_again() {
    let (server, sequencer) = world().await;
    let answers = race(&server, &sequencer, of_two_elements(&server.channel.config()), || ()).await;
    assert_eq!(statuses(&answers), [Status::Success; 2], "{answers:?}");
    let config = server.channel.config();
    assert_eq!((config.batch_timeout().as_secs(), config.batch_size().max_message_count), (7, 7));
    let (seen, left_out) = (sequencer.seen(), sequencer.left_out());
    assert_eq!((seen.len(), left_out.len()), (3, 1));
    assert_eq!(seen.iter().map(Order::sequence).collect::<Vec<_>>(), [0, 0, 1]);
    assert_eq!(left_out[0], seen[1]);
}

#[tokio::test]
async fn an_update_that_was_overtaken_and_finds_no_nodes_is_left_to_its_client() {
    let (server, sequencer) = world().await;
    let updates = of_two_elements(&server.channel.config());
    let answers = race(&server, &sequencer, updates.clone(), || sequencer.refuse(1)).await;
    assert_eq!(statuses(&answers), [Status::Success, Status::ServiceUnavailable], "{answers:?}");
    assert_eq!(server.channel.config().sequence(), 1);
    taken(&server, updates[1].clone()).await;
    assert_eq!(server.channel.config().batch_size().max_message_count, 7);
}

#[tokio::test]
async fn an_update_that_is_stored_and_not_decided_in_time_has_an_unknown_outcome() {
    let (server, sequencer) = world().await;
    let update = update(&server.channel.config(), "BatchTimeout", &timeout("7s"));
    sequencer.hold();
    let time_passes = async {
        eventually("the update is stored", || sequencer.seen().len() == 1).await;
        skip(SUBMIT_TIMEOUT * 2 + UPDATE_DECISION_WAIT).await;
    };
    let ((status, info), ()) = tokio::join!(send(&server, update.clone()), time_passes);
    assert!(
        status == Status::ServiceUnavailable && info.contains("may or may not come into force"),
        "{status:?} {info}"
    );
    sequencer.release();
    taken(&server, update).await;
    assert_eq!((server.channel.config().sequence(), sequencer.seen().len()), (1, 1));
}

#[tokio::test]
async fn an_update_whose_channel_is_closed_before_its_block_has_an_unknown_outcome() {
    let (server, sequencer) = world().await;
    sequencer.hold();
    let closing = async {
        eventually("the update is stored", || sequencer.seen().len() == 1).await;
        server.channels.remove(server.channel.id());
    };
    let update = update(&server.channel.config(), "BatchTimeout", &timeout("7s"));
    let ((status, info), ()) = tokio::join!(send(&server, update), closing);
    assert!(
        status == Status::ServiceUnavailable && info.contains("may or may not come into force"),
        "{status:?} {info}"
    );
}

#[tokio::test]
async fn updates_that_are_in_progress_are_bounded_in_bytes() {
    let (server, sequencer) = world().await;
    let config = server.channel.config();
    // Superfluous signatures make it large.
    let padding = ConfigSignature { signature_header: Bytes::new(), signature: vec![1; 1 << 20].into() };
    let values = || vec![("BatchTimeout", changed(&config, "BatchTimeout", &timeout("7s")))];
    let large = update_with(values(), Vec::new(), vec![padding.clone(), padding]);
    sequencer.hold();
    let mut waiting = FuturesUnordered::new();
    let (status, info) = loop {
        waiting.push(send(&server, large.clone()));
        let (count, sequencer) = (waiting.len(), &sequencer);
        tokio::select! {
            Some(refused) = waiting.next() => break refused,
            () = eventually("the update is stored", move || sequencer.seen().len() == count) => {}
        }
    };
    assert_eq!(
        (status, info.as_str()),
        (Status::ServiceUnavailable, "too many config updates are in progress, try again later")
    );
    assert!((5..=UPDATES_BYTES_MAX / (4 << 20)).contains(&waiting.len()), "{}", waiting.len());
    sequencer.release();
    waiting.count().await;
    taken(&server, update(&server.channel.config(), "BatchTimeout", &timeout("8s"))).await;
    assert_eq!(server.channel.config().sequence(), 2);
}

#[tokio::test]
async fn of_two_updates_of_one_element_the_second_gets_its_refusal() {
    let (server, sequencer) = world().await;
    let updates = ["7s", "8s"].map(|time| update(&server.channel.config(), "BatchTimeout", &timeout(time)));
    let answers = race(&server, &sequencer, updates, || ()).await;
    assert_eq!(statuses(&answers), [Status::Success, Status::BadRequest], "{answers:?}");
    assert!(answers[1].1.contains("BatchTimeout has version 1"), "{answers:?}");
    assert_eq!((sequencer.seen().len(), sequencer.left_out().len()), (2, 1));
    assert_eq!(server.channel.config().batch_timeout().as_secs(), 7);
}

#[tokio::test]
async fn an_update_that_two_orderers_wrapped_is_not_ordered_twice() {
    let (server, sequencer) = world().await;
    let update = update(&server.channel.config(), "BatchTimeout", &timeout("7s"));
    let answers = race(&server, &sequencer, [update.clone(), update], || ()).await;
    assert_eq!(statuses(&answers), [Status::Success; 2], "{answers:?}");
    assert_eq!((sequencer.seen().len(), sequencer.left_out().len()), (2, 1));
}

#[tokio::test]
async fn an_update_that_begins_maintenance_is_confirmed_again_and_the_one_that_it_overtakes_is_refused() {
    let (server, sequencer) = world().await;
    let config = server.channel.config();
    let value = config.bundle().tree().group("Orderer").unwrap().values["ConsensusType"].value.clone();
    let paused = ConsensusType { state: State::Maintenance.into(), ..ConsensusType::decode(value).unwrap() };
    let updates = [update(&config, "ConsensusType", &paused), update(&config, "BatchSize", &size(7))];
    let answers = race(&server, &sequencer, updates.clone(), || ()).await;
    assert_eq!(statuses(&answers), [Status::Success, Status::Forbidden], "{answers:?}");
    taken(&server, updates[0].clone()).await;
}

#[tokio::test]
async fn an_identity_that_may_not_write_signs_nothing_that_is_taken() {
    let (mut server, sequencer) = world().await;
    let stranger = frontend_shim::identity::signing::SigningIdentity::new(
        "NobodyMSP",
        orderer().certificate().clone(),
        orderer().key().clone(),
    );
    server.serve_by(Arc::clone(&sequencer) as _, Some(Arc::new(stranger)));
    let (status, info) = send(&server, update(&server.channel.config(), "BatchTimeout", &timeout("7s"))).await;
    assert_eq!(status, Status::ServiceUnavailable, "the submitter is not at fault");
    let why = "did not pass final checks: the identity of this orderer may not write, try another one: implicit policy";
    assert!(info.contains(why), "{info}");
    assert!(sequencer.seen().is_empty());
}

#[tokio::test]
async fn a_channel_moves_to_other_nodes_only_with_a_quorum_of_the_present_ones() {
    let (server, sequencer) = world().await;
    let config = server.channel.config();
    let value = config.bundle().tree().group("Orderer").unwrap().values["Orderers"].value.clone();
    let mut mapping = fabric_proto::common::Orderers::decode(value).unwrap();
    mapping.consenter_mapping.pop();
    let (status, info) = send(&server, update(&config, "Orderers", &mapping)).await;
    // The derived BlockValidation policy has to change with it, which Fabric finds out last.
    assert_eq!(status, Status::ServiceUnavailable, "{info}");

    let mut two_less = mapping.clone();
    two_less.consenter_mapping.pop();
    let (status, info) = send(&server, move_to(&config, &two_less)).await;
    assert_eq!(status, Status::BadRequest);
    let why = "the update keeps 2 of 4 consenters, but a channel moves only with a quorum of them, 3 (without the present \
               3, 4): do it in steps";
    assert_eq!(info, format!("error applying config update to existing channel 'bftch': {why}"));
    assert!(sequencer.seen().is_empty());
    assert_eq!(send(&server, move_to(&config, &mapping)).await.0, Status::Success, "three of four stay");
    assert_eq!(sequencer.seen().len(), 1);
}

/// An update to these consenters, with the BlockValidation policy that follows from them.
fn move_to(config: &ChannelConfig, mapping: &fabric_proto::common::Orderers) -> Bytes {
    let consenters = mapping.consenter_mapping.iter();
    let derived = derived_bft_policy(consenters.map(|entry| (entry.msp_id.as_str(), &entry.identity[..])));
    let present = config.bundle().tree().group("Orderer").unwrap().policies["BlockValidation"].clone();
    let body = PolicyBody { kind: derived.r#type, value: derived.value, ..PolicyBody::default() };
    let policy = PolicyEntry { version: present.version + 1, policy: Some(body), ..present };
    let values = vec![("Orderers", changed(config, "Orderers", mapping))];
    update_of(values, vec![("BlockValidation", policy)])
}

/// Signs like a token that may hang or fail.
#[derive(Default)]
struct Token {
    /// Write-locked to make signing hang.
    gate: RwLock<()>,
    calls: AtomicUsize,
    /// The call that fails, counted from 0.
    failing: Option<usize>,
}

impl EnvelopeSigner for Token {
    fn creator(&self) -> Bytes {
        orderer().creator()
    }

    fn sign(&self, payload: &[u8]) -> Result<Bytes, SignError> {
        let call = self.calls.fetch_add(1, Ordering::SeqCst);
        drop(self.gate.read());
        if self.failing == Some(call) {
            Err(SignError("unplugged".to_owned()))
        } else {
            Ok(orderer().sign(payload).into())
        }
    }
}

#[tokio::test]
async fn an_update_that_was_overtaken_is_told_of_a_failure_of_the_token() {
    let (mut server, sequencer) = world().await;
    server.serve_by(Arc::clone(&sequencer) as _, Some(Arc::new(Token { failing: Some(2), ..Token::default() })));
    let answers = race(&server, &sequencer, of_two_elements(&server.channel.config()), || ()).await;
    assert_eq!(statuses(&answers), [Status::Success, Status::ServiceUnavailable], "{answers:?}");
    assert!(answers[1].1.contains("unplugged"), "{answers:?}");
}

#[tokio::test]
#[allow(clippy::await_holding_lock)]
async fn a_token_that_hangs_holds_up_no_ordinary_envelope_and_no_update_beyond_its_deadline() {
    let ((mut server, sequencer), token) = (world().await, Arc::new(Token::default()));
    server.serve_by(sequencer as _, Some(Arc::clone(&token) as _));
    let _hanging = token.gate.write().unwrap();
    let update = update(&server.channel.config(), "BatchTimeout", &timeout("7s"));
    // Enough to occupy every thread of a pool.
    let threads = std::thread::available_parallelism().unwrap().get();
    let updates = futures::future::join_all((0..threads).map(|_| send(&server, update.clone())));
    let ordinary = async {
        eventually("the token is asked", || token.calls.load(Ordering::SeqCst) > 0).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        taken(&server, signed(&writer(), header_of(CHANNEL, HeaderType::Message), b"data")).await;
    };
    let (answers, ()) = tokio::join!(updates, ordinary);
    assert!(answers.iter().all(|(status, _)| *status == Status::ServiceUnavailable), "{answers:?}");
}
