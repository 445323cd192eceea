//! The verdicts of the members on odd updates that a faulty frontend has passed on.

use std::sync::Arc;

use block_store::certificate::PushVerifier;
use block_store::group::ordering_group;
use blockcutter::update_rule::Signers;
use bytes::Bytes;
use channel_life::guard::{self, Known};
use fabric_channel::authoring::edit::{BatchEdit, set_acl};
use fabric_channel::config_transaction::{EnvelopeSigner, SignError};
use fabric_channel::config_tree::{ConfigTree, PolicyBody, Value};
use fabric_channel::serialise;
use fabric_proto::common::{MetadataSignature, SignatureHeader};
use fabric_proto::der;
use fabric_proto::metadata::{SignerHeader, signature_preimage};
use fabric_proto::msp::FabricMspConfig;
use fabric_proto::orderer::ConsensusType;
use fabric_proto::smartbft::Options;
use frontend_client::finality::Finality;
use frontend_client::message::Push;
use frontend_client::tally::SignatureVerifier as _;
use mod_smart::ReplicaId;
use mod_smart::settings::GroupSettings;
use prost::Message as _;

use super::certificates::{Draft, Issued, ODD, UTC_TIME, address, dns};
use super::channel::{Channel, Guard, KEEPER, ODD_GROUP, Step};
use super::oddities::{KEYS, UNUSUAL, USUAL, oddity};
use super::policies::{
    ADMIN, MEMBER, combined, content, entry, implicit, nested, number, one, out_of, principal, role, signature_policy,
    signed_by,
};
use crate::channels::guard::edits::{edit_msp, edit_raft, group};
use crate::channels::guard::model::Kind;

#[test]
fn a_certificate_is_ordered_in_any_place_if_it_is_usual_and_in_none_if_it_is_not() {
    let mut channel = Channel::new(Kind::Raft);
    for (oddities, is_usual) in [(USUAL, true), (UNUSUAL, false)] {
        for (name, change) in oddities {
            let root = Draft::authority().with(change).self_signed();
            let intermediate = Draft::authority().with(change).signed_by(&channel.root);
            let administrator = Draft::administrator().with(change).signed_by(&channel.root);
            let named = one(principal(2, &serialise(ODD, &administrator.pem)));
            let mut steps = vec![
                listing(&channel, &root, |msp| &mut msp.root_certs),
                listing(&channel, &root, |msp| &mut msp.tls_root_certs),
                listing(&channel, &intermediate, |msp| &mut msp.intermediate_certs),
                listing(&channel, &administrator, |msp| &mut msp.admins),
                with_policy(&channel, named),
            ];
            // This signer is not even needed.
            steps.push(Step { signers: vec![administrator], ..with_policy(&channel, one(role(MEMBER))) });
            let plain = channel.config.clone();
            for (place, step) in steps.iter().enumerate() {
                let verdict = channel.order(step);
                assert_eq!(verdict.is_ok(), is_usual, "{name} in place {place}: {verdict:?}");
                channel.config = plain.clone();
            }
        }
    }
}

#[test]
fn an_ed25519_key_is_ordered_only_where_every_peer_of_the_channel_reads_it() {
    for kind in [Kind::Raft, Kind::Bft] {
        let mut channel = Channel::new(kind);
        for (name, change) in KEYS {
            let is_read = kind == Kind::Bft || *name != "a key of Ed25519";
            let root = Draft::authority().with(change).self_signed();
            assert_eq!(channel.order(&listing(&channel, &root, |msp| &mut msp.tls_root_certs)), Ok(()), "{name}");
            let signers = vec![Draft::administrator().with(change).signed_by(&channel.root)];
            let signed = Step { signers, ..with_policy(&channel, one(role(MEMBER))) };
            for step in [signed, listing(&channel, &root, |msp| &mut msp.root_certs)] {
                let why = channel.order(&step).err();
                assert_eq!(why.map(|why| why.contains("peers of Fabric 2")), (!is_read).then_some(true), "{name}");
            }
        }
    }
}

#[test]
fn a_revocation_list_is_ordered_unless_it_has_an_unknown_version() {
    let mut channel = Channel::new(Kind::Raft);
    for (version, is_usual) in [(&[][..], true), (&[2, 1, 1], true), (&[2, 1, 2], false)] {
        let list = channel.root.revocation_list(version, der::write(UTC_TIME, b"200101000000Z"));
        let step = channel.reset(move |it| edit_msp(it, |msp| msp.revocation_list.push(list.clone())));
        assert_eq!(channel.order(&step).is_ok(), is_usual, "{version:?}");
    }
}

#[test]
fn a_policy_is_ordered_only_within_what_every_release_reads() {
    let mut channel = Channel::new(Kind::Raft);
    let threshold = |n| signature_policy(&out_of(1, &[out_of(n, &[signed_by(0)])]), &[role(MEMBER)]);
    let unused = signature_policy(&signed_by(0), &[role(MEMBER), nested(role(ADMIN), 9)]);
    for (policy, refusal) in [
        (threshold(0), None),
        (threshold(2), None),
        (threshold(3), Some("far above")),
        (threshold(-1), Some("negative")),
        (one(nested(role(ADMIN), 8)), None),
        (one(nested(role(ADMIN), 9)), Some("8 levels")),
        (one(combined(&vec![role(ADMIN); 1024])), None),
        (one(combined(&vec![combined(&vec![role(ADMIN); 205]); 5])), Some("1,024 parts")),
        (unused, Some("8 levels")),
        (one(combined(&[])), Some("without parts")),
        (one(role(5)), Some("unknown role")),
        (one(principal(5, &[])), Some("unknown kind")),
        (one([role(ADMIN), number(3, 1)].concat()), Some("protobuf field")),
        (signature_policy(&[out_of(-1, &[]), signed_by(0)].concat(), &[role(ADMIN)]), Some("protobuf field")),
        (implicit(2, "Admins"), None),
        (implicit(3, "Admins"), Some("ANY, ALL and MAJORITY")),
        (implicit(0, "/Channel/Application/OddXAdmins"), Some("relative name")),
    ] {
        let description = format!("{:.80}", format!("{policy:?}"));
        assert_refusal(channel.order(&with_policy(&channel, policy)), refusal, &description);
    }
}

#[test]
fn the_absolute_name_of_a_policy_needs_the_root_and_its_separator() {
    let mut channel = Channel::new(Kind::Raft);
    for (name, refusal) in
        [("/Channel/Readers", None), ("/ChannelXReaders", Some("/Channel/")), ("/Channel", Some("/Channel/"))]
    {
        let guard = Guard { mod_policy: name.to_owned(), ..Guard::new(one(role(ADMIN))) };
        let [adding, _] = channel.guarded(guard, Vec::new());
        assert_refusal(channel.order(&adding), refusal, name);
        let acl = Step::new(move |tree| {
            set_acl(tree, "qscc/GetChainInfo", "/Channel/Readers").unwrap();
            let acls =
                content(1, &[content(1, b"qscc/GetChainInfo"), content(2, &content(1, name.as_bytes()))].concat());
            group(tree, &["Application"]).values.get_mut("ACLs").unwrap().value = acls.into();
        });
        assert_refusal(channel.order(&Step { signers: vec![channel.administrator.clone()], ..acl }), refusal, name);
    }
}

#[test]
fn a_policy_in_force_authorises_only_what_it_would_in_every_release() {
    let mut channel = Channel::new(Kind::Raft);
    let (administrator, oversized) = (vec![channel.administrator.clone()], nested(role(ADMIN), 9));
    let either = |n| signature_policy(&out_of(n, &[signed_by(0), signed_by(1)]), &[oversized.clone(), role(ADMIN)]);
    let misnamed = Guard { mod_policy: "/ChannelXReaders".to_owned(), ..Guard::new(one(role(ADMIN))) };
    for (guard, refusal) in [
        (Guard::new(one(oversized.clone())), Some("not every release")),
        (Guard::new(implicit(7, "Admins")), Some("not every release")),
        (misnamed, Some("not every release")),
        (Guard::new(either(1)), None),
        (Guard::new(signature_policy(&out_of(-1, &[]), &[])), None),
    ] {
        let description = format!("{} {:?}", guard.mod_policy, guard.policy);
        let [adding, changing] = channel.guarded(guard, administrator.clone());
        channel.execute(&adding);
        assert_refusal(channel.order(&changing), refusal, &description);
    }
}

#[test]
fn one_organisation_with_an_odd_policy_in_force_cannot_block_the_others() {
    let mut channel = Channel::new(Kind::Raft);
    channel.execute(
        &channel.reset(|it| it.policies.get_mut("Admins").unwrap().policy = Some(one(nested(role(ADMIN), 9)))),
    );
    let adding = |name: &'static str, rule| {
        let policy = entry(implicit(rule, "Admins"), &format!("/Channel/Application/{name}"));
        Step::new(move |tree| drop(group(tree, &ODD_GROUP).policies.insert(name.to_owned(), policy.clone())))
    };
    for (name, rule, refusal) in [("Any", 0, None), ("All", 1, Some("not every release"))] {
        let mut tree = channel.config.bundle().tree().clone();
        group(&mut tree, &["Application"]).policies.insert(name.to_owned(), entry(implicit(rule, "Admins"), KEEPER));
        channel.store(tree);
        channel.order(&adding(name, 0)).unwrap();
        let changing = Step { signers: vec![channel.administrator.clone()], ..adding(name, 2) };
        assert_refusal(channel.order(&changing), refusal, name);
    }
}

#[test]
fn a_signer_counts_below_an_odd_constraint_in_force_only_without_such_a_name() {
    let mut channel = Channel::new(Kind::Raft);
    let root = Draft::authority().with(oddity("a network with host bits")).self_signed();
    for (name, refusal) in [(address("198.51.100.7"), Some("unusual constraint")), (dns("example.com"), None)] {
        let signer = Draft::administrator().with(|it| it.name_also(&[name])).signed_by(&root);
        let guard = Guard { roots: vec![root.pem.clone()], ..Guard::new(one(role(ADMIN))) };
        let [adding, changing] = channel.guarded(guard, vec![signer]);
        channel.execute(&adding);
        assert_refusal(channel.order(&changing), refusal, "the signer");
    }
}

#[test]
fn an_odd_certificate_in_force_may_stay_and_sign_but_not_spread() {
    let mut channel = Channel::new(Kind::Raft);
    let [harmless, refused] = ["a final dot", "a mapped address"].map(oddity);
    let root = Draft::authority().with(harmless).self_signed();
    let administrators = [harmless, refused].map(|it| Draft::administrator().with(it).signed_by(&channel.root));
    let (pem, listed) = (root.pem.clone(), administrators.clone().map(|it| it.pem));
    channel.execute(&channel.reset(move |organisation| {
        edit_msp(organisation, |msp| (msp.tls_root_certs, msp.admins) = (vec![pem.clone()], listed.to_vec()));
    }));
    let adding = |certificate: Issued, signer: &Issued| Step {
        signers: vec![signer.clone()],
        ..Step::new(move |tree| edit_msp(group(tree, &ODD_GROUP), |msp| msp.root_certs.push(certificate.pem.clone())))
    };
    let plain = || Draft::authority().self_signed();
    assert_refusal(channel.order(&adding(root, &administrators[0])), Some("final dot"), "another list");
    assert_refusal(channel.order(&adding(plain(), &administrators[1])), Some("IPv4-mapped"), "a refused signer");
    assert_refusal(channel.order(&adding(plain(), &administrators[0])), None, "a listed signer");
}

#[test]
fn members_refuse_a_configuration_whose_creator_peers_would_not_accept() {
    struct Careless(Issued);
    impl EnvelopeSigner for Careless {
        fn creator(&self) -> Bytes {
            self.0.creator()
        }

        fn sign(&self, _: &[u8]) -> Result<Bytes, SignError> {
            self.0.sign(b"something else")
        }
    }
    let mut channel = Channel::new(Kind::Raft);
    let anybody = signature_policy(&out_of(0, &[]), &[]);
    channel
        .order(&channel.reset(move |it| it.policies.get_mut("Writers").unwrap().policy = Some(anybody.clone())))
        .unwrap();
    let (step, plain) = (with_policy(&channel, one(role(ADMIN))), channel.administrator.clone());
    let mapped = Draft::administrator().with(oddity("a mapped address")).signed_by(&channel.root);
    let stranger = Draft::administrator().signed_by(&Draft::authority().self_signed());
    assert_refusal(channel.order_as(&mapped, &step), Some("IPv4-mapped"), "an unreadable creator");
    assert_refusal(channel.order_as(&stranger, &step), Some("would ignore"), "an unknown creator");
    assert_refusal(channel.order_as(&Careless(plain.clone()), &step), Some("would ignore"), "a wrong signature");
    assert_refusal(channel.order_as(&plain, &step), None, "a valid creator");
}

#[test]
fn a_block_signature_that_peers_cannot_read_is_not_collected() {
    let channel = Channel::new(Kind::Raft);
    let verifier = PushVerifier::new(&channel.config, Arc::new(ordering_group(&channel.config).unwrap()));
    for (name, refusal) in [("addresses", None), ("a mapped address", Some("IPv4-mapped"))] {
        let signer = Draft::administrator().with(oddity(name)).signed_by(&channel.root);
        let header = SignatureHeader { creator: signer.creator(), nonce: Bytes::from_static(&[1; 24]) };
        let mut signature = MetadataSignature { signature_header: header.encode_to_vec().into(), ..Default::default() };
        signature.signature = signer.sign(&signature_preimage(&[], &SignerHeader::of(&signature), b"header")).unwrap();
        let push = Push {
            channel: channel.config.channel_id().clone(),
            number: 1,
            finality: Finality::Decided,
            previous_hash: [0; 32],
            data_hash: [0; 32],
            metadata_value: Bytes::new(),
            signature: signature.encode_to_vec().into(),
            body: None,
        };
        assert_refusal(verifier.verify(ReplicaId(0), b"header", &push).map(drop), refusal, name);
    }
}

#[test]
fn options_at_which_fabrics_orderers_halt_are_refused() {
    let mut channel = Channel::new(Kind::Bft);
    let changes: [(fn(&mut Options), _); 7] = [
        (|it| it.incoming_message_buffer_size = 0, Some("incoming_message_buffer_size")),
        (|it| it.incoming_message_buffer_size = 1 << 60, Some("at most")),
        (|it| it.request_pool_size = 0, Some("request_pool_size")),
        (|it| it.leader_heartbeat_count = 0, Some("leader_heartbeat_count")),
        (|it| it.request_forward_timeout = "2m".to_owned(), Some("request_forward_timeout")),
        (|it| it.request_max_bytes = 1 << 30, Some("AbsoluteMaxBytes")),
        // Fabric takes the first two from the batch size.
        (|it| (it.request_batch_max_count, it.request_batch_max_bytes, it.request_max_bytes) = (0, 0, 4 << 20), None),
    ];
    for (change, refusal) in changes {
        let step = Step::new(move |tree| edit_bft_options(tree, change));
        assert_refusal(channel.order(&step), refusal, "the options");
    }
    let smaller = BatchEdit { absolute_max_bytes: Some(3 << 20), ..BatchEdit::default() };
    let step = Step::new(move |tree| smaller.apply(tree).unwrap());
    assert_refusal(channel.order(&step), Some("AbsoluteMaxBytes"), "the batch size");

    let mut channel = Channel::new(Kind::Raft);
    let step = Step::new(|tree| {
        edit_raft(group(tree, &["Orderer"]), |it| it.options.as_mut().unwrap().max_inflight_blocks = u32::MAX);
    });
    assert_refusal(channel.order(&step), Some("max_inflight_blocks"), "Raft's options");
}

#[test]
fn kafka_brokers_which_only_fabric_2_validates_are_refused() {
    let brokers = Value { value: content(1, b"no port").into(), mod_policy: "Admins".to_owned(), ..Value::default() };
    let step =
        Step::new(move |tree| drop(group(tree, &["Orderer"]).values.insert("KafkaBrokers".into(), brokers.clone())));
    assert_refusal(Channel::new(Kind::Raft).order(&step), Some("Kafka"), "the brokers");
}

#[test]
fn a_flaw_bars_a_genesis_block_and_is_warned_of_in_force_only_if_peers_stop_at_it() {
    let mut channel = Channel::new(Kind::Raft);
    let known = Known { signers: &Signers::default(), settings: &GroupSettings::default() };
    let (sound, root) =
        (guard::warnings(&channel.config, known), |name| Draft::authority().with(oddity(name)).self_signed());
    assert_eq!(guard::check_genesis(&channel.config, known), Ok(()));
    for (step, cause, stops_peers) in [
        (with_policy(&channel, signature_policy(&out_of(-1, &[]), &[])), "negative", true),
        (listing(&channel, &root("a mapped network"), |msp| &mut msp.tls_root_certs), "IPv4-mapped", true),
        (listing(&channel, &root("a constraint with two @"), |msp| &mut msp.root_certs), "more than one @", true),
        (listing(&channel, &root("a final dot"), |msp| &mut msp.root_certs), "final dot", false),
    ] {
        channel.execute(&step);
        assert_refusal(guard::check_genesis(&channel.config, known), Some(cause), "the genesis block");
        let mut warnings = guard::warnings(&channel.config, known);
        warnings.retain(|warning| !sound.contains(warning));
        assert_eq!(
            warnings.iter().map(|it| it.contains(cause)).collect::<Vec<_>>(),
            Vec::from_iter(stops_peers.then_some(true))
        );
    }
    assert_eq!(channel.order(&channel.reset(|_| {})), Ok(()));
    assert_eq!(guard::warnings(&channel.config, known), sound);
}

pub fn edit_bft_options(tree: &mut ConfigTree, change: fn(&mut Options)) {
    let value = &mut group(tree, &["Orderer"]).values.get_mut("ConsensusType").unwrap().value;
    let consensus = ConsensusType::decode(value.clone()).unwrap();
    let mut options = Options::decode(consensus.metadata.clone()).unwrap();
    change(&mut options);
    *value = ConsensusType { metadata: options.encode_to_vec().into(), ..consensus }.encode_to_vec().into();
}

/// Lists one more certificate in the plain organisation.
pub fn listing(channel: &Channel, certificate: &Issued, list: fn(&mut FabricMspConfig) -> &mut Vec<Bytes>) -> Step {
    let pem = certificate.pem.clone();
    channel.reset(move |organisation| edit_msp(organisation, |msp| list(msp).push(pem.clone())))
}

/// Adds a policy that nothing uses to the plain organisation.
fn with_policy(channel: &Channel, policy: PolicyBody) -> Step {
    let [adding, _] = channel.guarded(Guard::new(policy), Vec::new());
    adding
}

/// `refusal` is a part of the expected refusal, if one is expected.
#[track_caller]
pub fn assert_refusal(verdict: Result<(), String>, refusal: Option<&str>, description: &str) {
    match (verdict, refusal) {
        (Ok(()), None) => {}
        (Err(why), Some(part)) if why.contains(part) => {}
        (verdict, _) => panic!("{description}: expected {refusal:?}, got {verdict:?}"),
    }
}
