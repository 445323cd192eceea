//! Memberships and keys as people write them.

use replicated_service::{LocalGroup, SecretKey, read_membership, write_membership};

#[test]
fn a_membership_reads_alike_however_it_is_saved_and_mistakes_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("membership.toml");
    let member = |id: u8| {
        format!("[[member]]\nid = {id}\naddress = \"node{id}:7100\"\nkey = \"{}\"\n", format!("a{id}").repeat(32))
    };
    let read = |text: &str| std::fs::write(&path, text).map(|()| read_membership(&path)).unwrap();
    let text = format!("name = \"stock\"\nany_client = true\n{}{}", member(1), member(2));
    let membership = read(&text).unwrap();
    let reordered = format!("\u{feff}any_client = true\nname = \"stock\"\n{}{}", member(2), member(1));
    assert_eq!(read(&reordered.replace('\n', "\r\n").replace("a1", "A1")).unwrap(), membership);
    write_membership(&path, &membership).unwrap();
    assert_eq!(read_membership(&path).unwrap(), membership);

    for (wrong, cause) in [
        (text.replace("any_client", "any_clients"), "any_clients"),
        (text.replace("a2", "a1"), "members 1 and 2 have the same key"),
        (text.replace("a2a2\"", "\""), "64 hexadecimal digits"),
        (text.replace("node2:7100", "node2"), "the address of member 2 is not host:port"),
        (format!("{text}[ordering]\ntentative = true"), "tentative must be off"),
    ] {
        let error = read(&wrong).unwrap_err().to_string();
        assert!(error.contains(cause) && error.contains("membership.toml"), "{error}");
    }
}

#[test]
fn a_key_is_never_overwritten_and_one_of_another_kind_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (path, key) = (folder.path().join("key"), SecretKey::generate().unwrap());
    key.save(&path).unwrap();
    assert!(SecretKey::generate().unwrap().save(&path).is_err());
    assert_eq!(SecretKey::load(&path).unwrap().public(), key.public());
    std::fs::write(&path, rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem())
        .unwrap();
    assert!(SecretKey::load(&path).unwrap_err().to_string().contains("no Ed25519 key"));
}

#[test]
fn a_local_group_that_is_refused_leaves_its_folder_to_the_next_attempt() {
    let folder = tempfile::tempdir().unwrap();
    LocalGroup::create_with(&folder, 4, |membership| membership.checkpoint_interval(0)).unwrap_err();
    LocalGroup::create(&folder, 4).unwrap();
    LocalGroup::create(&folder, 4).unwrap_err();
}

#[test]
fn a_local_group_leaves_the_folder_of_a_member_as_it_is() {
    for member in [2, 5] {
        let folder = tempfile::tempdir().unwrap();
        let membership = folder.path().join("membership.toml");
        std::fs::write(&membership, "in use").unwrap();
        SecretKey::generate().unwrap().save(folder.path().join(format!("member-{member}.key"))).unwrap();
        LocalGroup::create(&folder, 4).unwrap_err();
        assert_eq!(std::fs::read_to_string(&membership).unwrap(), "in use");
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 2);
    }
}

#[test]
fn a_local_group_that_cannot_be_written_leaves_no_keys() {
    let folder = tempfile::tempdir().unwrap();
    let obstacle = folder.path().join("membership.toml");
    std::fs::create_dir(&obstacle).unwrap();
    LocalGroup::create(&folder, 4).unwrap_err();
    std::fs::remove_dir(&obstacle).unwrap();
    LocalGroup::create(&folder, 4).unwrap();
}

#[test]
fn a_local_group_gets_no_port_of_another_whose_members_are_down() {
    let (folders, seed) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), fastrand::u64(..));
    let create = |folder| {
        // Both draw the same ports.
        fastrand::seed(seed);
        LocalGroup::create(folder, 4).unwrap()
    };
    let original = create(folders[0].path());
    let taken = original.new_member(5, original.membership().next()).unwrap().1.build().unwrap();
    let _clone = original.clone();
    drop(original);
    let second = create(folders[1].path());
    for member in second.membership().members() {
        assert!(taken.members().iter().all(|other| other.address != member.address), "{}", member.address);
    }
    LocalGroup::open(&folders[0]).unwrap();
    assert!(LocalGroup::open_with_ports(&folders[0]).unwrap_err().to_string().contains("is not free"));
}
