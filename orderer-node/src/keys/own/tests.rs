//! A node whose key moves between its file and a token.
#![allow(clippy::unwrap_used)]

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::sync::Mutex;

use fabric_channel::Certificate;
use frontend_shim::identity::token::{Cause, Device, TokenKey};
use mod_smart::GroupId;
use mod_smart::codec::Writer;

use super::*;

/// A token that offers a secret, and stores one unless it has an objection.
struct Vault {
    key: SigningKey,
    stored: Arc<Mutex<Option<[u8; 32]>>>,
    offered: Secret,
    objection: Option<Cause>,
}

impl Device for Vault {
    fn sessions(&self) -> usize {
        1
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Cause> {
        Ok(self.key.sign(message))
    }

    fn secret(&self, _: &[u8]) -> Result<Secret, Cause> {
        let offered = self.offered.clone();
        Ok(self.stored.lock().unwrap().map_or(offered, |value| Secret { value, origin: SecretSource::Kept }))
    }

    fn store_secret(&self, _: &[u8], value: [u8; 32]) -> Result<(), Cause> {
        if let Some(cause) = &self.objection {
            return Err(cause.clone());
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
    offered: Secret,
    objection: Option<Cause>,
    root: tempfile::TempDir,
}

impl Node {
    fn new() -> Self {
        let (pair, root) =
            (rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), tempfile::tempdir().unwrap());
        fs::create_dir(root.path().join("msp")).unwrap();
        let offered = Secret { value: [1; 32], origin: SecretSource::Derived };
        Self { pair, stored: Arc::default(), offered, objection: None, root }
    }

    fn with_token_that_only_signs() -> Self {
        let offered = Secret { value: [1; 32], origin: SecretSource::New };
        Self { offered, objection: Some(Cause::NoDataObjects("refused".into())), ..Self::new() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn folder(&self, group: u8) -> PathBuf {
        self.path(&format!("data/groups/g{group}"))
    }

    fn secret_files(&self) -> Vec<PathBuf> {
        entries(&self.path("msp")).unwrap()
    }

    /// Starts a group, in which its place is the group's number, and leaves a binding and a journal.
    fn enter(&self, group: u8, key_in: KeyIn) -> Result<VotePublicKey, String> {
        let file = || SigningKey::from_pem(self.pair.serialize_pem().as_bytes()).unwrap();
        let (offered, objection) = (self.offered.clone(), self.objection.clone());
        let vault = Vault { key: file(), stored: Arc::clone(&self.stored), offered, objection };
        let pinned = if key_in == KeyIn::File {
            file()
        } else {
            let token = TokenKey::over("vault", vault).unwrap();
            SigningKey::in_token(token, file().spki_der(), (key_in == KeyIn::Both).then(file))
                .with_msp_dir(&self.path("msp"))
        };
        let certificate = rcgen::CertificateParams::default().self_signed(&self.pair).unwrap();
        let mut pins = vec![crate::keys::test_authority::pinned().1; group.into()];
        pins.push(Certificate::from_der(certificate.der()).unwrap().public_key().clone());
        let (dir, me) = (self.folder(group), ReplicaId(group.into()));
        let folders = (dir.clone(), dir.join("journal"));
        let own = OwnMember { me, pinned: Arc::new(pinned), level: Level::FIRST, folders };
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
fn a_new_group_starts_beside_what_the_file_system_keeps_for_itself() {
    let node = Node::new();
    fs::create_dir_all(node.folder(0).join("journal")).unwrap();
    fs::write(node.folder(0).join("journal/.DS_Store"), "").unwrap();
    // Not even root can look into a cycle.
    for name in ["lost+found", ".snapshot"] {
        symlink(name, node.path("data/groups").join(name)).unwrap();
    }
    node.enter(0, KeyIn::Token).unwrap();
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
    (node.pair, node.stored) = (rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), Arc::default());
    assert_ne!(node.enter(2, KeyIn::Token).unwrap(), voted);
}

#[test]
fn a_token_that_cannot_store_the_secret_of_a_file_names_remedies_that_work() {
    let node = Node { objection: Some(not_kept()), ..Node::new() };
    let error = node.enter(0, KeyIn::Both).unwrap_err();
    assert!(error.contains("remove it from the keystore") && !error.contains("random"), "{error}");
    assert_eq!(node.enter(0, KeyIn::Token).unwrap(), node.enter(0, KeyIn::Token).unwrap());
}

#[test]
fn a_secret_in_a_file_outlives_the_disk_and_a_change_of_the_token() {
    let mut node = Node::with_token_that_only_signs();
    let voted = node.enter(0, KeyIn::Token).unwrap();
    assert_eq!(fs::metadata(&node.secret_files()[0]).unwrap().permissions().mode() & 0o077, 0);
    fs::remove_dir_all(node.path("data")).unwrap();
    (node.offered, node.objection) = (Secret { value: [2; 32], origin: SecretSource::Derived }, None);
    assert_eq!(node.enter(0, KeyIn::Token), Ok(voted));
    assert_eq!(node.stored.lock().unwrap().replace([3; 32]), None);
    assert!(node.enter(0, KeyIn::Token).unwrap_err().contains("two vote secrets"));

    // Another key with the same folders has a secret of its own.
    (node.pair, node.stored) = (rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(), Arc::default());
    assert_ne!(node.enter(1, KeyIn::Token).unwrap(), voted);
}

#[test]
fn a_lost_or_damaged_file_is_not_replaced() {
    let mut node = Node::with_token_that_only_signs();
    node.enter(0, KeyIn::Token).unwrap();
    node.offered.value = [2; 32];
    let file = node.secret_files().remove(0);
    fs::write(&file, "01").unwrap();
    assert!(node.enter(0, KeyIn::Token).unwrap_err().contains("64 hexadecimal digits"));
    fs::remove_file(&file).unwrap();
    assert!(node.enter(0, KeyIn::Token).unwrap_err().contains("has voted in group"));

    // As restored from a backup.
    fs::remove_dir_all(node.path("data/groups")).unwrap();
    assert!(node.enter(0, KeyIn::Token).unwrap_err().contains("has had another vote secret"));
    assert!(node.secret_files().is_empty());

    fs::remove_dir_all(node.path("data")).unwrap();
    symlink(node.path("not-mounted"), &file).unwrap();
    node.enter(0, KeyIn::Token).unwrap_err();
}

#[test]
fn only_a_refusal_of_a_secret_that_is_not_derived_makes_a_file() {
    for cause in [not_kept(), Cause::Failed("busy".into())] {
        let node = Node { objection: Some(cause), ..Node::with_token_that_only_signs() };
        node.enter(0, KeyIn::Token).unwrap_err();
        assert!(node.secret_files().is_empty());
    }
    let mut node = Node::with_token_that_only_signs();
    node.offered.origin = SecretSource::Derived;
    node.enter(0, KeyIn::Token).unwrap();
    assert!(node.secret_files().is_empty());
}

#[test]
fn a_key_moves_into_a_token_that_only_signs() {
    let node = Node::with_token_that_only_signs();
    let voted = node.enter(0, KeyIn::File).unwrap();
    assert_eq!([node.enter(0, KeyIn::Both), node.enter(0, KeyIn::Token)], [Ok(voted), Ok(voted)]);
}

#[test]
fn an_operator_provides_the_file_that_the_node_cannot_write() {
    let node = Node::with_token_that_only_signs();
    fs::remove_dir(node.path("msp")).unwrap();
    let error = node.enter(0, KeyIn::Token).unwrap_err();
    let (_, file) = error.split_once("`openssl rand -hex 32` into ").unwrap();
    fs::create_dir(node.path("msp")).unwrap();
    fs::write(file, "07".repeat(32)).unwrap();
    assert_eq!(node.enter(0, KeyIn::Token), Ok(VoteKey::from_secret([7; 32]).public()));
}

fn not_kept() -> Cause {
    Cause::NotKept { object: "object".into(), why: "read-only".into() }
}
