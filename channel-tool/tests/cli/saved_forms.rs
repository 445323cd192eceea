//! Arguments and files as people write them.

use std::fs;
use std::path::Path;

use super::{channel, data};

const DRAFT: &str = "--config {b}/bft/genesis.block --out {t}/u.pb";

/// The update that a command writes.
fn update(command: &str, folder: &Path) -> Vec<u8> {
    channel(&format!("update {command} {DRAFT}"), folder).succeeds();
    fs::read(folder.join("u.pb")).unwrap()
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn no_address_is_stored_that_nobody_can_dial() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let endpoints = "endpoints --org OrdererOrg --set";
    assert_eq!(update(&format!("{endpoints} a:1,{{s}}b:2"), folder), update(&format!("{endpoints} a:1,b:2"), folder));
    fs::remove_file(folder.join("u.pb")).unwrap();
    let organization = "org add --definition {d}/crypto/org2 --msp-id Org3MSP";
    for command in [
        format!("{endpoints} "),
        "consenter replace --id 1 --address ".to_owned(),
        format!("{organization} --application Org3 --anchor-peers "),
        format!("{organization} --orderer Org3 --endpoints "),
    ] {
        for (address, cause) in [("grpcs://a:7050", "is a URL"), ("a:7050;b:7050", "is more than one address")] {
            let ended = channel(&format!("update {command}{address} {DRAFT}"), folder);
            assert!(ended.code == 2 && ended.error.contains(cause), "{command}{address}: {}", ended.error);
        }
    }
    assert!(!folder.join("u.pb").exists());
}

#[test]
fn a_size_may_have_a_unit() {
    let folder = tempfile::tempdir().unwrap();
    let with = |size: &str| update(&format!("batch-size --absolute-bytes {size}"), folder.path());
    assert_eq!(with("98{s}MB"), with("102760448"));
}

#[test]
fn an_msp_folder_from_windows_defines_the_same_organisation() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let add = |definition: &str| {
        update(&format!("org add --application Org3 --msp-id Org3MSP --msp-dir {definition}"), folder)
    };
    for part in ["cacerts", "tlscacerts"] {
        fs::create_dir_all(folder.join("msp").join(part)).unwrap();
        for file in fs::read_dir(data("crypto/org2").join(part)).unwrap().map(Result::unwrap) {
            let copy = folder.join("msp").join(part).join(file.file_name());
            fs::write(copy, utf16(&fs::read_to_string(file.path()).unwrap())).unwrap();
        }
    }
    fs::write(folder.join("msp/cacerts/.DS_Store"), b"\0\0\0\x01Bud1").unwrap();
    let units = fs::read_to_string(data("crypto/org2/config.yaml")).unwrap();
    fs::write(folder.join("msp/config.yaml"), utf16(&units)).unwrap();
    assert_eq!(add("{t}/msp"), add("{d}/crypto/org2"));
}

#[test]
fn json_from_windows_is_read_or_named() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let block: serde_json::Value = serde_json::from_slice(&fs::read(data("bft/config_after.json")).unwrap()).unwrap();
    let groups = &block["data"]["data"][0]["payload"]["data"]["config"]["channel_group"]["groups"];
    let mut json = groups["Application"]["groups"]["Org2"].clone();
    let add = "org add --application Org3 --definition {t}/org.json";
    let with = |bytes: &[u8]| {
        fs::write(folder.join("org.json"), bytes).unwrap();
        update(add, folder)
    };
    let text = format!("{json:#}").replace("Org2MSP", "Org3MSP");
    assert_eq!(with(format!("\u{feff}{text}").as_bytes()), with(text.as_bytes()));
    assert_eq!(with(text.as_bytes()), with(&utf16(&text)));
    channel("inspect {t}/org.json", folder).fails_with("this is JSON");
    channel("explain --config {b}/bft/genesis.block --update {t}/org.json", folder).fails_with("this is JSON");

    // PowerShell writes a list of one item as that item.
    let roots = &mut json["values"]["MSP"]["value"]["config"]["tls_root_certs"];
    *roots = roots[0].clone();
    fs::write(folder.join("org.json"), json.to_string()).unwrap();
    channel(&format!("update {add} {DRAFT}"), folder).fails_with("tls_root_certs: a list in brackets is expected");
}
