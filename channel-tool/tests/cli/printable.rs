//! What an administrator reads before signing shows every character that could mislead.

use super::{channel, data};

/// As long as `OrdererMSP`, with a reversal of direction and an invisible tag.
const HOSTILE: &str = "Ord\u{202e}\u{e0041}";
const SHOWN: &str = r"Ord\u{202e}\u{e0041}";

/// Copies a file of the test data, with the hostile name for the orderers' MSP.
fn with_hostile_name(from: &str, to: &std::path::Path) {
    let mut bytes = std::fs::read(data(from)).unwrap();
    while let Some(at) = bytes.windows(HOSTILE.len()).position(|it| it == b"OrdererMSP") {
        bytes[at..at + HOSTILE.len()].copy_from_slice(HOSTILE.as_bytes());
    }
    std::fs::write(to, bytes).unwrap();
}

#[test]
fn inspect_shows_hidden_characters_and_its_json_decodes_to_them() {
    let folder = tempfile::tempdir().unwrap();
    with_hostile_name("raft/config_after.block", &folder.path().join("block"));
    let text = channel("inspect {t}/block", folder.path()).succeeds();
    assert!(text.is_ascii() && text.contains(SHOWN), "{text}");
    let json = channel("inspect --json {t}/block", folder.path()).succeeds();
    assert!(json.is_ascii(), "{json}");
    assert!(serde_json::from_str::<serde_json::Value>(&json).unwrap().to_string().contains(HOSTILE));
}

#[test]
fn explain_update_and_their_refusals_show_hidden_characters() {
    let folder = tempfile::tempdir().unwrap();
    with_hostile_name("bft/config_update_envelope_signed.pb", &folder.path().join("signed.pb"));
    let change = "--config {b}/bft/genesis.block -o {t}/u.pb";
    for arguments in [
        "explain --config {b}/bft/genesis.block --update {t}/signed.pb".to_owned(),
        format!("update org remove --application {HOSTILE} {change}"),
        format!("update org add --application Org3 --definition {{d}}/crypto/org2 --msp-id {HOSTILE} {change}"),
    ] {
        let ended = channel(&arguments, folder.path());
        let said = ended.report + &ended.error;
        assert!(said.is_ascii() && said.contains(SHOWN), "{arguments}: {said}");
    }
}
