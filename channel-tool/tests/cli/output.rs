//! What writing an update does to the files that are there.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use super::{channel, data};

const DRAFT: &str = "update batch-size --config {b}/bft/genesis.block --max-messages 20 --out";
const SIGNER: &str = "--msp-dir {d}/crypto/org1 --msp-id Org1MSP";

#[test]
fn an_update_is_not_written_over_a_private_key() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let pem = fs::read(data("crypto/org1/keystore/priv_sk")).unwrap();
    let der = replica_host::files::credentials::private_key(&pem).unwrap().secret_der().to_vec();
    let wrap = format!("update wrap {SIGNER} {{d}}/bft/config_update_envelope_signed.pb --out");
    for key in [pem, der] {
        fs::write(folder.join("key"), &key).unwrap();
        for command in [DRAFT, wrap.as_str()] {
            channel(&format!("{command} {{t}}/key"), folder).fails_with("it holds a private key");
            assert_eq!(fs::read(folder.join("key")).unwrap(), key);
        }
    }
}

#[test]
fn an_update_leaves_the_files_beside_it_as_they_are() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    fs::write(folder.join("u.pb.new"), "another update").unwrap();
    fs::create_dir(folder.join("updates")).unwrap();
    channel(&format!("{DRAFT} {{t}}/u.pb"), folder).succeeds();
    channel(&format!("{DRAFT} {{t}}/updates"), folder).fails_with("updates");
    assert_eq!(fs::read_to_string(folder.join("u.pb.new")).unwrap(), "another update");
    assert_eq!(fs::read_dir(folder).unwrap().count(), 3);
}

#[test]
fn a_signature_reaches_the_file_behind_a_link_which_keeps_its_mode() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let shared = folder.join("shared.pb");
    channel(&format!("{DRAFT} {{t}}/shared.pb"), folder).succeeds();
    fs::set_permissions(&shared, fs::Permissions::from_mode(0o660)).unwrap();
    symlink("shared.pb", folder.join("link.pb")).unwrap();
    channel(&format!("update sign {SIGNER} {{t}}/link.pb"), folder).succeeds();
    channel(&format!("update sign {SIGNER} {{t}}/shared.pb"), folder).fails_with("has signed it already");
    assert_eq!(fs::metadata(&shared).unwrap().permissions().mode() & 0o777, 0o660);
}

#[test]
fn a_device_is_written_and_not_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    // Through a link, so that a failure of this test cannot replace the device.
    symlink("/dev/null", folder.join("null")).unwrap();
    channel(&format!("{DRAFT} {{t}}/null"), folder).succeeds();
    assert!(folder.join("null").is_symlink());
}

#[test]
fn whoever_drafts_over_a_signed_update_is_told() {
    let folder = tempfile::tempdir().unwrap();
    let draft = || channel(&format!("{DRAFT} {{t}}/u.pb"), folder.path()).succeeds();
    let note = "note: it replaces an update with 1 signatures";
    draft();
    assert!(!draft().contains("note: it replaces"));
    channel(&format!("update sign {SIGNER} {{t}}/u.pb"), folder.path()).succeeds();
    assert!(draft().contains(note));
}
