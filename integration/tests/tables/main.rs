//! Whose signatures earn a table. Tables and their switch belong to the process, so each test runs in one of its own.
#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::process::Command;

use fabric_channel::{BlockVerifier, ChannelConfig, filters};
use fabric_proto::Envelope;
use fabric_proto::common::{Block, IdentifierHeader, MetadataSignature};
use fabric_proto::metadata::{SignerHeader, signature_preimage};
use frontend_shim::identity::local_msp::LocalMsp;
use integration::material::{self, Cutting, ORDERER_MSP_ID};
use integration::network::CHANNEL;
use mod_smart::{Client, GroupId, Keyring as _, ReplicaId, Signer as _};
use orderer_node::config;
use prost::Message as _;
use replica_host::keys::frontend::FrontendKey;
use replica_host::keys::{MemberKey, VoteBinding, VoteKey, VoteKeys};
use skips::deadline::InTime as _;

#[test]
fn clients_earn_tables() {
    alone(|| {
        configure("");
        assert_eq!(tables_after_clients(), (1, 1));
    });
}

#[test]
fn nothing_that_a_member_signs_in_its_group_earns_a_table() {
    alone(|| {
        let (key, me) = (Member(FrontendKey::generate().unwrap()), ReplicaId(0));
        let (keyring, vote_key) = (VoteKeys::of_ed25519(GROUP, vec![key.0.id().0]), VoteKey::derive(&key));
        let binding = VoteBinding::sign(GROUP, me, &vote_key, &key);
        keyring.bind(&binding).unwrap();
        for message in messages() {
            VoteKeys::of_ed25519(GROUP, vec![key.0.id().0]).bind(&binding).unwrap();
            assert!(keyring.verify_replica(me, &message, &vote_key.sign(&message)));
            assert!(keyring.verify_client(Client::Replica(me), &message, &vote_key.sign(&message)));
            assert!(keyring.verify_client(Client::Frontend(key.0.id()), &message, &key.0.sign(&message)));
            assert!(!keyring.verify_client(Client::Frontend(key.0.id()), b"another", &key.0.sign(&message)));
        }
        assert_eq!(tables(), (0, 0));
    });
}

#[test]
fn block_signatures_earn_no_table() {
    alone(|| {
        let msp = LocalMsp::load(&material::orderer(1).join("msp"), ORDERER_MSP_ID).unwrap();
        let verifier = BlockVerifier::new(&channel());
        let signer = IdentifierHeader { identifier: 1, ..Default::default() };
        let mut signed = MetadataSignature { identifier_header: signer.encode_to_vec().into(), ..Default::default() };
        for header in messages() {
            signed.signature =
                msp.identity().sign(&signature_preimage(b"", &SignerHeader::of(&signed), &header)).into();
            verifier.verify_signature(&header, b"", &signed).unwrap();
        }
        assert_eq!(tables(), (0, 0));
    });
}

#[test]
fn with_the_setting_nobody_earns_a_table() {
    alone(|| {
        configure("BFT: {SignatureTables: false}");
        assert_eq!(tables_after_clients(), (0, 0));
    });
}

#[test]
fn the_library_switches_the_tables_of_its_curve_off() {
    alone(|| {
        replicated_service::switch_signature_tables_off();
        assert_eq!(tables_after_clients().0, 0);
    });
}

/// Applies settings to this process, as the start of a node does.
fn configure(section: &str) {
    let text = format!("General: {{TLS: {{Enabled: true, Certificate: a, PrivateKey: b}}}}\n{section}");
    config::parse(&text, Path::new("orderer.yaml"), &Default::default()).unwrap().config.apply_to_process();
}

/// Starts this program again for the calling test only.
fn alone(test: impl FnOnce()) {
    if std::env::var_os(ALONE).is_some() {
        return test();
    }
    let mut command = Command::new(std::env::current_exe().unwrap());
    let output =
        command.args(["--exact", std::thread::current().name().unwrap()]).env(ALONE, "1").output_in_time().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains(" 1 passed"), "{said}");
}

/// Of Ed25519, and of P-256.
fn tables() -> (usize, usize) {
    (replica_host::keys::table_count(), fabric_channel::table_count())
}

/// The same after many signatures of one frontend and of one user.
fn tables_after_clients() -> (usize, usize) {
    let (keyring, frontend) = (VoteKeys::new(GROUP, Vec::new()), FrontendKey::generate().unwrap());
    let (config, user) = (channel(), material::user(CHANNEL).unwrap());
    for message in messages() {
        let (client, seal) = (Client::Frontend(frontend.id()), frontend.sign(&message));
        assert!(keyring.verify_client(client, &message, &seal) && !keyring.verify_client(client, b"another", &seal));
        let envelope = Envelope::decode(user.transaction_of_size(10)).unwrap();
        filters::begin(&config, &envelope, None).unwrap().finish(&config).unwrap();
    }
    tables()
}

/// More than any table needs.
fn messages() -> impl Iterator<Item = [u8; 1]> {
    (0..200).map(|number| [number])
}

fn channel() -> ChannelConfig {
    let genesis = material::genesis(CHANNEL, 7050, &Cutting::default()).unwrap();
    ChannelConfig::from_block(&Block::decode(genesis).unwrap()).unwrap()
}

/// A long-term key as the library's members have it.
struct Member(FrontendKey);

impl MemberKey for Member {
    fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.0.sign(message).0.to_vec()
    }

    fn derive_secret(&self, _: &[u8]) -> [u8; 32] {
        [1; 32]
    }
}

const GROUP: GroupId = GroupId([7; 32]);
const ALONE: &str = "TABLES_TEST_ALONE";
