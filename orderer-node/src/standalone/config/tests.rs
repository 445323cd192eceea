//! The documented example configuration, with mistakes made in it.
#![allow(clippy::unwrap_used)]

use std::assert_matches;
use std::time::Duration;

use super::*;

/// The documented example, with the files it names.
fn folder() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    write_msp(&dir.path().join("msp"));
    std::fs::create_dir(dir.path().join("tls")).unwrap();
    for name in ["client", "server"] {
        let pair = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let file = |extension: &str| dir.path().join(format!("tls/{name}.{extension}"));
        std::fs::write(file("crt"), pair.cert.pem()).unwrap();
        std::fs::write(file("key"), pair.signing_key.serialize_pem()).unwrap();
    }
    std::fs::copy(
        concat!(env!("CARGO_MANIFEST_DIR"), "/../frontend-shim/tests/data/chain/0.block"),
        dir.path().join("ch1.block"),
    )
    .unwrap();
    dir
}

/// An authority, and a certificate of it with its key.
fn write_msp(dir: &Path) {
    let mut authority = rcgen::CertificateParams::default();
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let authority_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let root = authority.self_signed(&authority_key).unwrap().pem();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let issuer = rcgen::Issuer::new(authority, authority_key);
    let leaf = rcgen::CertificateParams::default().signed_by(&key, &issuer).unwrap().pem();
    for (folder, content) in [("cacerts", root), ("signcerts", leaf), ("keystore", key.serialize_pem())] {
        std::fs::create_dir_all(dir.join(folder)).unwrap();
        std::fs::write(dir.join(folder).join("file.pem"), content).unwrap();
    }
}

/// Loads the example after a change to its text.
fn load(from: &str, to: &str) -> Result<Settings, SettingsError> {
    load_with_extras(from, to).map(|(settings, ..)| settings)
}

fn load_with_extras(from: &str, to: &str) -> Result<(Settings, Extras, Options), SettingsError> {
    let dir = folder();
    assert!(EXAMPLE.contains(from), "{from}");
    let text = EXAMPLE.replace("orderer1.example.com:7050", "127.0.0.1:7150").replace(from, to);
    std::fs::write(dir.path().join("frontend.toml"), text).unwrap();
    Settings::load_to_start(&dir.path().join("frontend.toml"))
}

fn error(from: &str, to: &str) -> String {
    load(from, to).unwrap_err().to_string()
}

const EXAMPLE: &str = include_str!("../../../../configs/frontend.toml");

#[test]
fn the_documented_example_is_understood() {
    let settings = load("", "").unwrap();
    assert_eq!(settings.msp.identity().msp_id(), "OrdererMSP");
    assert!(settings.data_dir.ends_with("data") && settings.data_dir.is_absolute());
    assert!(settings.status_socket.unwrap().ends_with("frontend-status.sock"));
    assert!(settings.stage_times && !load("stage_times = true", "stage_times = false").unwrap().stage_times);
    let exact = load("stage_times_exact = false", "stage_times_exact = true").unwrap();
    assert!(!settings.stage_times_exact && exact.stage_times_exact);
    let audit = load_with_extras("#[audit]\n#dir", "[audit]\ndir").unwrap().1.audit.unwrap();
    assert!(
        load_with_extras("", "").unwrap().1.audit.is_none() && audit.dir.ends_with("audit") && audit.dir.is_absolute()
    );
    assert_matches!(
        &settings.listeners[..],
        [ListenerSettings::Tls { client_authorities: None, .. }, ListenerSettings::Unix(_)]
    );
    let channel = settings.channels.values().next().unwrap();
    assert_eq!((channel.config.channel_id().as_str(), channel.group.view().n()), ("bftch", 4));
    assert_eq!(settings.addresses["127.0.0.1:7150"], "127.0.0.1:7050");
    assert_eq!(settings.authentication, Authentication::default());
    assert_eq!(settings.ordering, GroupSettings::default(), "the example shows the defaults");
}

#[test]
fn the_nodes_are_taken_for_a_group_of_the_settings_that_are_written() {
    let usual = load("", "").unwrap();
    let wide = load("window = 1", "window = 4").unwrap();
    let group = |settings: &Settings| settings.channels.values().next().unwrap().group.clone();
    assert_eq!((group(&wide).settings().window(), wide.ordering.window()), (4, 4));
    assert_eq!(group(&wide).plain_id(), group(&usual).plain_id());
    assert_ne!(group(&wide).id(), group(&usual).id());
    assert!(error("window = 1", "window = 99").ends_with("frontend.toml: ordering.window must be from 1 to 32"));
    assert!(error("delta = 0", "delta = 1").contains("ordering.heavy is empty, and delta is 1"));
}

#[test]
fn times_are_taken_as_strictly_as_is_written() {
    let settings = load("no_expiration_checks = false", "no_expiration_checks = true").unwrap();
    assert!(settings.authentication.no_expiration_checks);
    let settings = load("time_window_s = 900", "time_window_s = 30").unwrap();
    let narrow = Authentication { time_window: Duration::from_secs(30), ..Authentication::default() };
    assert_eq!(settings.authentication, narrow);
}

#[test]
fn a_time_window_of_zero_is_the_usual_one_as_at_a_node() {
    assert_eq!(load("time_window_s = 900", "time_window_s = 0").unwrap().authentication, Authentication::default());
}

#[test]
fn mistakes_are_named() {
    assert!(error("\ndata_dir = ", "\ndata_dir = \"\" #").contains("data_dir is empty"));
    let unknown = error("status_socket", "status_sock");
    assert!(unknown.contains("unknown key `status_sock`; did you mean `status_socket`?"), "{unknown}");
    assert!(error("tls/client.key", "none").contains("frontend.toml: identity.private_key: cannot read "));
    assert!(error("\"127.0.0.1:7050", "\"grpcs://a:7050").contains("is a URL"));
    assert!(error("data_dir = \"data\"", "").contains("data_dir"));
    assert!(error("dir = \"msp\"", "dir = \"tls\"").contains("signcerts"));
    assert!(error("unix = \"frontend.sock\"", "").contains("listener 2"));
    assert!(error("unix = ", "tcp = \"0.0.0.0:1\"\nunix = ").contains("listener 2"));
    assert!(error("tls/server.key", "tls/client.key").contains("does not belong to the certificate"));
    assert!(error("ch1.block", "other.block").contains("other.block"));
    assert!(error("ch1.block", "tls/server.key").contains("server.key: not a block"));
    assert!(error("[[channel]]\ngenesis = \"ch1.block\"", "").contains("no [[channel]]"));
    let twice = "[[channel]]\ngenesis = \"ch1.block\"\n[[channel]]\ngenesis = \"ch1.block\"";
    assert!(error("[[channel]]\ngenesis = \"ch1.block\"", twice).contains("bftch has a genesis block already"));
    assert!(error("\"requested\"", "\"demanded\"").contains("demanded"));
}

#[test]
fn a_frontend_without_an_msp_does_not_start_and_is_told_what_to_add() {
    let error = error("[msp]\ndir = \"msp\"\nid = \"OrdererMSP\"", "");
    assert!(error.contains("there is no [msp]") && error.contains("satisfies the channels' Readers"), "{error}");
}

#[test]
fn the_mode_of_a_socket_is_octal_and_no_program_loses_it_silently() {
    let (.., options) = load_with_extras("#mode", "mode").unwrap();
    assert_eq!(options.sockets.values().map(|socket| socket.mode).collect::<Vec<_>>(), [Some(0o660)]);
    for wrong in ["mode = 660", "mode = '0689'", "mode = '7777'"] {
        assert!(error("#mode = \"0660\"", wrong).contains("in octal and in quotes"), "{wrong}");
    }
    let dir = folder();
    std::fs::write(dir.path().join("frontend.toml"), EXAMPLE.replace("#mode", "mode")).unwrap();
    assert!(Settings::load(&dir.path().join("frontend.toml")).unwrap_err().to_string().contains("from_toml"));
}

#[test]
fn with_an_admin_listener_it_needs_no_channel() {
    let admin = "[admin]\nlisten_address = '127.0.0.1:9443'";
    assert!(load("[[channel]]\ngenesis = \"ch1.block\"", admin).unwrap().channels.is_empty());
    assert!(error("ledger_mib_max = 0", "ledger_mib_max = 5").contains("ledger_mib_max: must be 0 for no bound"));
}

#[test]
fn a_node_that_no_first_block_names_may_be_named_later() {
    let dir = folder();
    std::fs::write(dir.path().join("frontend.toml"), EXAMPLE).unwrap();
    let settings = Settings::load(&dir.path().join("frontend.toml")).unwrap();
    assert_eq!(settings.addresses["orderer1.example.com:7050"], "127.0.0.1:7050");
}

#[test]
fn signature_tables_are_on_unless_they_are_turned_off() {
    let is_off = |line| load_with_extras("signature_tables = true", line).unwrap().1.no_signature_tables;
    assert_eq!(["", "signature_tables = true", "signature_tables = false"].map(is_off), [false, false, true]);
}

#[test]
fn a_file_from_windows_is_read() {
    let dir = folder();
    let text = format!("\u{feff}{}", EXAMPLE.replace("= 8192", "= 2e4").replace('\n', "\r\n"));
    let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(dir.path().join("frontend.toml"), wide).unwrap();
    assert_eq!(Settings::load(&dir.path().join("frontend.toml")).unwrap().connections_max, 20_000);
}

#[test]
fn no_error_shows_the_pin() {
    for pin in ["pin = 987654", "pin = 0987654", "pin = x987654", "pin = '987654", "pin: 987654", "pni = '987654'"] {
        let section = format!("id = 'OrdererMSP'\n[msp.pkcs11]\nlibrary = 'p11.so'\nlabel = 'a'\n{pin}");
        let error = load("id = \"OrdererMSP\"", &section).unwrap_err();
        assert_matches!(error, SettingsError::Syntax { .. }, "{error}");
        assert!(!format!("{error} {error:?}").contains("987654"), "{error:?}");
    }
}
