//! The listeners of a standalone frontend.

use super::*;

fn listeners_of(section: &str) -> Result<Vec<ClientListener>, String> {
    let loaded = parse_with(&format!("{MINIMAL}BFT:\n{section}"), &[]).map_err(|error| error.to_string())?;
    Ok(loaded.config.frontend_listeners())
}

fn tcp(address: &str) -> ListenOn {
    ListenOn::Tcp(address.parse().unwrap())
}

fn unix(path: &str, mode: Option<u32>) -> ListenOn {
    ListenOn::Unix { path: path.into(), mode }
}

#[test]
fn without_a_list_a_frontend_listens_where_a_node_would() {
    let [general, socket] = &listeners_of("  Sockets: {Broadcast: b.sock}").unwrap()[..] else { panic!() };
    assert_eq!((&general.on, &general.tls), (&tcp("127.0.0.1:7050"), &config(MINIMAL).tls));
    assert_eq!((&socket.on, &socket.tls), (&unix("/etc/fabric/b.sock", None), &None));
}

#[test]
fn a_listed_address_is_plain_only_if_general_tls_is_off() {
    let text = format!("{MINIMAL}BFT:\n  Listeners: [{{Address: 'a:1'}}, {{Socket: s}}]");
    let have_tls = |enabled| {
        let variables = [
            ("ORDERER_GENERAL_TLS_ENABLED", enabled),
            ("ORDERER_GENERAL_CLUSTER_CLIENTCERTIFICATE", "a.crt"),
            ("ORDERER_GENERAL_CLUSTER_CLIENTPRIVATEKEY", "a.key"),
        ];
        let listeners = parse_with(&text, &variables).unwrap().config.frontend_listeners();
        listeners.iter().map(|listener| listener.tls.is_some()).collect::<Vec<_>>()
    };
    assert_eq!(have_tls("true"), [true, false]);
    assert_eq!(have_tls("false"), [false, false]);
}

#[test]
fn a_list_replaces_the_general_listener() {
    let section = "  Listeners:
    - Address: 0.0.0.0:7060
    - socket: f.sock
      Mode: 0660
      TLS: {Certificate: a.crt, PrivateKey: a.key, ClientAuthRequired: true, ClientRootCAs: [ca.crt]}";
    let [address, socket] = &listeners_of(section).unwrap()[..] else { panic!() };
    assert_eq!((&address.on, &address.tls), (&tcp("0.0.0.0:7060"), &config(MINIMAL).tls));
    assert_eq!(socket.on, unix("/etc/fabric/f.sock", Some(0o660)));
    let tls = socket.tls.as_ref().unwrap();
    assert_eq!((&tls.server, tls.client_auth_required), (&pair("/etc/fabric/a.crt", "/etc/fabric/a.key"), true));
    assert_eq!(tls.client_root_cas, [Path::new("/etc/fabric/ca.crt")]);
}

#[test]
fn no_mistake_leaves_a_listener_more_open_than_it_was_meant() {
    for (entry, expected) in [
        ("{Address: 'a:1', TSL: {Certificate: a, PrivateKey: b}}", ":9: unknown key `BFT.Listeners.TSL`"),
        ("{Address: 'a:1', TLS: {Certificate: a, PrivateKey: b, ClientAuth: true}}", "unknown key"),
        ("{Address: 'a:1', TLS: {ClientAuthRequired: true}}", "BFT.Listeners.TLS.Certificate is missing"),
        ("{Address: 'a:1', TLS: {Certificate: , PrivateKey: }}", "BFT.Listeners.TLS.Certificate is missing"),
        ("{Address: 'a:1', TLS: true}", "needs a section of keys"),
        ("{Socket: s, Mode: 0689}", "is not a mode in octal"),
        ("{Socket: s, Mode: 7777}", "is not a mode in octal"),
        ("{Address: 'a:1', Mode: 0600}", "Mode goes with Socket only"),
        ("{Address: 'a:1', Socket: s}", "either an Address or a Socket"),
        ("{}", "either an Address or a Socket"),
        ("'a:1'", "needs a section of keys"),
    ] {
        let error = listeners_of(&format!("  Listeners: [{entry}]")).unwrap_err();
        assert!(error.contains(expected), "{entry}: {error}");
    }
    let error = parse_with(MINIMAL, &[("ORDERER_BFT_LISTENERS", "a:1")]).unwrap_err().to_string();
    assert!(error.contains("is a list in the file"), "{error}");
}

#[test]
fn a_frontend_needs_only_a_client_certificate_and_a_way_to_a_channel() {
    let folder = tempfile::tempdir().unwrap();
    let text = "General: {LocalMSPDir: ., Cluster: {ClientCertificate: orderer.yaml, ClientPrivateKey: orderer.yaml}}";
    std::fs::write(folder.path().join("orderer.yaml"), text).unwrap();
    let refusal = |program, variables: &[_]| {
        load_for(program, &environment(variables), folder.path()).err().map(|error| error.to_string())
    };
    let admin = [("ORDERER_ADMIN_LISTENADDRESS", "127.0.0.1:9443")];
    assert_eq!(refusal(Program::Frontend, &admin), None);
    assert_eq!(refusal(Program::Frontend, &[("ORDERER_BFT_CHANNELS", "orderer.yaml")]), None);
    assert!(refusal(Program::Frontend, &[]).unwrap().contains("BFT.Channels is empty, and there is no Admin listener"));
    assert!(refusal(Program::Node, &admin).unwrap().contains("General.TLS.Enabled must be true"));
}
