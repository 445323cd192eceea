//! Settings as editors, templates and compose files write them.

use frontend_shim::identity::token::{KeyId, Pin, TokenSettings};

use super::*;

#[test]
fn a_file_from_windows_means_the_same() {
    let folder = tempfile::tempdir().unwrap();
    let read = |bytes: &[u8]| {
        std::fs::write(folder.path().join("orderer.yaml"), bytes).unwrap();
        load(&environment(&[]), folder.path()).unwrap()
    };
    let plain = read(MINIMAL.as_bytes());
    let marked = format!("\u{feff}{}", MINIMAL.replace('\n', "\r\n"));
    assert_eq!(read(marked.as_bytes()), plain);
    assert_eq!(read(&marked.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()), plain);
    assert_eq!(read(MINIMAL.replace(": ", ":\t").as_bytes()), plain);
    std::fs::write(folder.path().join("orderer.yaml"), [MINIMAL.as_bytes(), b"# Z\xfcrich"].concat()).unwrap();
    let error = load(&environment(&[]), folder.path()).unwrap_err().to_string();
    assert!(error.contains("line 8 is not text in UTF-8"), "{error}");
}

#[test]
fn a_value_means_the_same_in_every_form() {
    for (name, plain, forms) in [
        ("GENERAL_MAXRECVMSGSIZE", "10485760", &["1.048576e+07", "10_485_760", "10 MB", "10Mi", "0xa00000"][..]),
        ("GENERAL_LISTENPORT", "7051", &["7051.0", "\"7051\"", "7051\r"]),
        ("GENERAL_LISTENADDRESS", "0.0.0.0", &["'0.0.0.0'", "0.0.0.0 "]),
        ("GENERAL_TLS_CLIENTAUTHREQUIRED", "true", &["yes", "On", "Y", "\"true\""]),
        ("GENERAL_AUTHENTICATION_TIMEWINDOW", "1m", &["60000000000", "60 s", "'1m0s'"]),
        ("GENERAL_TLS_CLIENTROOTCAS", "[a, b]", &["[\"a\",\"b\"]", "\"[a, b]\"", "[a,b,]\r"]),
        ("GENERAL_BCCSP_SW_SECURITY", "256", &["384", "256.0"]),
        ("METRICS_PROVIDER", "prometheus", &["\"prometheus\"", "Prometheus\r"]),
        ("BFT_ORDERING_LEADERS", "[3, 1]", &["3,1", "3 1", "[\"3\", 1.0]"]),
        ("BFT_CONNECTIONSMAX", "20000", &["2e+04"]),
    ] {
        let read = |value: &str| parse_with(MINIMAL, &[(&format!("ORDERER_{name}"), value)]).unwrap();
        assert!(read(plain).config != config(MINIMAL) || name.ends_with("SECURITY"), "{name} is read");
        for form in forms {
            assert_eq!(read(form), read(plain), "{name}={form}");
        }
    }
}

#[test]
fn a_name_keeps_its_quotes_with_a_warning() {
    let loaded = parse_with(MINIMAL, &[("ORDERER_GENERAL_LOCALMSPID", "\"OrdererMSP\"")]).unwrap();
    assert_eq!(loaded.config.msp.id, "\"OrdererMSP\"");
    assert!(loaded.notices[0].text.starts_with("ORDERER_GENERAL_LOCALMSPID: General.LocalMSPID has quotes"));
}

fn with_token(keys: &str) -> String {
    MINIMAL.replace("General:\n", &format!("General:\n  BCCSP: {{Default: PKCS11, PKCS11: {{{keys}}}}}\n"))
}

#[test]
fn a_token_is_set_in_the_file_or_in_variables() {
    let text = with_token("Library: p11.so, Label: a, Pin: 0123, Security: 384, AltID: b, KeyIDs: [{SKI: 1f, ID: c}]");
    let token = TokenSettings {
        library: "p11.so".into(),
        label: "a".to_owned(),
        pin: Pin::new("0123"),
        alt_id: Some("b".to_owned()),
        key_ids: vec![KeyId { ski: "1f".to_owned(), id: "c".to_owned() }],
    };
    assert_eq!(config(&text).token.as_ref(), Some(&token));
    let variables = [
        ("ORDERER_GENERAL_BCCSP_DEFAULT", "PKCS11"),
        ("ORDERER_GENERAL_BCCSP_PKCS11_LIBRARY", "p11.so"),
        ("ORDERER_GENERAL_BCCSP_PKCS11_LABEL", "a"),
        ("ORDERER_GENERAL_BCCSP_PKCS11_PIN", "0123"),
        ("ORDERER_GENERAL_BCCSP_PKCS11_ALTID", "b"),
    ];
    let from_variables = parse_with(MINIMAL, &variables).unwrap().config.token;
    assert_eq!(from_variables, Some(TokenSettings { key_ids: Vec::new(), ..token }));
    let unused = parse_with(MINIMAL, &variables[1..]).unwrap();
    assert!(unused.config.token.is_none() && unused.notices[0].text.contains("Default is not PKCS11"));
    let error = parse_with(MINIMAL, &variables[..3]).unwrap_err().to_string();
    assert!(error.ends_with("General.BCCSP.PKCS11.Pin is missing, and General.BCCSP.Default is PKCS11"), "{error}");
}

#[test]
fn the_pin_is_never_shown() {
    for pin in ["Pin: 987654", "Pin: ' 987654'", "Pin: [987654]", "Pin: *987654", "Pin: 1, Pin:987654", "Pin: '987654"]
    {
        let read = parse_with(&with_token(&format!("Library: p11.so, Label: a, {pin}")), &[]);
        assert!(!format!("{read:?}").contains("987654"), "{read:?}");
    }
}

#[test]
fn a_blank_variable_leaves_the_value_of_the_file() {
    let text = MINIMAL.replace("  TLS:\n", "  TLS:\n    ClientAuthRequired: true\n");
    for blank in ["\r", " ", "\"\""] {
        let loaded = parse_with(&text, &[("ORDERER_GENERAL_TLS_CLIENTAUTHREQUIRED", blank)]).unwrap();
        assert!(loaded.config.tls.unwrap().client_auth_required, "{blank:?}");
    }
}

#[test]
fn numbers_of_our_own_section_may_have_leading_zeros() {
    let with = |interval: &str, id: &str| {
        config(&format!("{MINIMAL}BFT:\n  Ordering: {{CheckpointInterval: {interval}, Leaders: [{id}]}}\n"))
    };
    assert_eq!(with("0100", "010"), with("100", "10"));
}

#[test]
fn a_pin_that_became_a_key_is_not_shown() {
    for pin in ["Pin 9876", "Pin:9876", "Pin: 12,9876", "Pin 9876 Label: a"] {
        let text = MINIMAL.replace("General:\n", &format!("General:\n  BCCSP: {{PKCS11: {{{pin}}}}}\n"));
        let said = notices(&text, &[]).concat();
        assert!(said.contains("unknown key") && !said.contains("9876"), "{said}");
    }
}

#[test]
fn security_level_is_ignored_as_in_fabric_with_the_right_key_named() {
    let text = MINIMAL.replace("General:\n", "General:\n  BCCSP: {SW: {SecurityLevel: 384}}\n");
    assert!(notices(&text, &[]).concat().ends_with("which is ignored; did you mean `Security`?"));
}
