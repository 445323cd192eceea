//! A node whose key moves between its file and a token.
#![allow(clippy::unwrap_used)]

use std::sync::Mutex;

use fabric_channel::Certificate;
use mod_smart::GroupId;
use mod_smart::codec::Writer;
use ordering_frontend::identity::token::{Device, TokenKey};

use super::*;

/// A token that derives a secret, and stores one unless it is read-only.
struct Vault {
    key: SigningKey,
    stored: Arc<Mutex<Option<[u8; 32]>>>,
    is_read_only: bool,
}

impl Device for Vault {
    fn sessions(&self) -> usize {
        1
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Cause> {
        Ok(self.key.sign(message))
    }

    fn secret(&self, _: &[u8]) -> Result<Secret, Cause> {
        let derived = Secret { value: [1; 32], origin: SecretSource::Derived };
        Ok(self.stored.lock().unwrap().map_or(derived, |value| Secret { value, origin: SecretSource::Kept }))
    }

    fn store_secret(&self, _: &[u8], value: [u8; 32]) -> Result<(), Cause> {
        if self.is_read_only {
            return Err(Cause::NotKept { object: "object".into(), why: "read-only".into() });
        }
        *self.stored.lock().unwrap() = Some(value);
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyIn {
    File,
    Token,
    Both,
}

struct Node {
    pair: rcgen::KeyPair,
    stored: Arc<Mutex<Option<[u8; 32]>>>,
    is_read_only: bool,
    groups: tempfile::TempDir,
}

impl Node {
    fn new() -> Self {
        let (pair, groups) = (rcgen::KeyPair::generate().unwrap(), tempfile::tempdir().unwrap());
        Self { pair, stored: Arc::default(), is_read_only: false, groups }
    }

    fn folder(&self, group: u8) -> PathBuf {
        self.groups.path().join(format!("g{group}"))
    }

    /// Starts a group, in which its place is the group's number, and leaves a binding and a journal.
    fn enter(&self, group: u8, key_in: KeyIn) -> Result<VotePublicKey, String> {
        let file = || SigningKey::from_pem(self.pair.serialize_pem().as_bytes()).unwrap();
        let vault = Vault { key: file(), stored: Arc::clone(&self.stored), is_read_only: self.is_read_only };
        let pinned = if key_in == KeyIn::File {
            file()
        } else {
            let token = TokenKey::over("vault", vault).unwrap();
            SigningKey::in_token(token, file().spki_der(), (key_in == KeyIn::Both).then(file))
        };
        let certificate = rcgen::CertificateParams::default().self_signed(&self.pair).unwrap();
        let mut pins = vec![crate::keys::test_authority::pinned().1; group.into()];
        pins.push(Certificate::from_der(certificate.der()).unwrap().public_key().clone());
        let (dir, me) = (self.folder(group), ReplicaId(group.into()));
        let (folders, levels) = ((dir.clone(), dir.join("journal")), (Level::FIRST, Level::FIRST));
        let own = OwnMember { me, pinned: Arc::new(pinned), levels, folders };
        let keyring = NodeKeyring::new(GroupId([group; 32]), pins, Vec::new());
        let (_, binding) = own.sign(&keyring).map_err(|error| error.to_string())?;
        let mut writer = Writer::default();
        binding.encode(&mut writer);
        for (folder, name) in [("vote-keys", "bindings"), ("journal", "segment")] {
            fs::create_dir_all(dir.join(folder)).unwrap();
            fs::write(dir.join(folder).join(name), []).unwrap();
        }
        fs::write(dir.join("vote-keys/bindings"), writer.finish()).unwrap();
        Ok(binding.vote_key)
    }

    fn lose_binding(&self, group: u8) {
        fs::remove_dir_all(self.folder(group).join("vote-keys")).unwrap();
    }
}

#[test]
fn on_a_disk_of_the_first_release_a_key_moves_into_a_token_only_with_its_file() {
    let node = Node::new();
    let voted = node.enter(0, KeyIn::File);
    node.lose_binding(0);
    assert!(node.enter(0, KeyIn::Token).unwrap_err().contains("start once with that file"));
    assert_eq!(node.stored.lock().unwrap().replace([2; 32]), None);
    assert!(node.enter(0, KeyIn::Both).unwrap_err().contains("keeps another secret"));
    *node.stored.lock().unwrap() = None;
    assert_eq!([node.enter(0, KeyIn::Both).unwrap(), node.enter(0, KeyIn::Token).unwrap()], [voted.unwrap(); 2]);
}

#[test]
fn a_node_that_began_with_a_token_starts_without_a_stored_binding() {
    let node = Node::new();
    fs::create_dir_all(node.folder(0).join("journal")).unwrap();
    let voted = node.enter(0, KeyIn::Token).unwrap();
    node.lose_binding(0);
    assert_eq!(node.enter(0, KeyIn::Token), Ok(voted));
}

#[test]
fn a_new_group_stores_no_secret_that_would_displace_that_of_another() {
    let mut node = Node::new();
    let voted = node.enter(0, KeyIn::File).unwrap();
    assert!(node.enter(1, KeyIn::Token).unwrap_err().contains("has voted in group g0"));
    assert_eq!(*node.stored.lock().unwrap(), None);
    assert_eq!([node.enter(1, KeyIn::Both), node.enter(0, KeyIn::Token)], [Ok(voted), Ok(voted)]);

    // The groups of a former key do not count, with or without bindings.
    node.lose_binding(1);
    (node.pair, node.stored) = (rcgen::KeyPair::generate().unwrap(), Arc::default());
    assert_ne!(node.enter(2, KeyIn::Token).unwrap(), voted);
}

#[test]
fn a_token_that_cannot_store_the_secret_of_a_file_names_remedies_that_work() {
    let node = Node { is_read_only: true, ..Node::new() };
    let error = node.enter(0, KeyIn::Both).unwrap_err();
    assert!(error.contains("remove it from the keystore") && !error.contains("random"), "{error}");
    assert_eq!(node.enter(0, KeyIn::Token).unwrap(), node.enter(0, KeyIn::Token).unwrap());
}
