//! The settings in force, as `orderer config` prints them.

use super::*;

/// Every key that is printed has a value here that is not its default.
const UNUSUAL: &str = r#"
General:
  ListenAddress: '::1'
  ListenPort: 7051
  TLS: {Enabled: true, Certificate: "a: #1.crt", PrivateKey: 'null', ClientAuthRequired: true, ClientRootCAs: [ca.crt], TLSHandshakeTimeShift: 48h}
  Keepalive: {ServerInterval: 1h2m, ServerTimeout: 1.5s}
  ConnectionTimeout: 9s
  MaxRecvMsgSize: 10 MB
  MaxSendMsgSize: 20 MB
  MaxConcurrentStreams: 1
  Limits:
    DeliverSeekTimeout: 2s
    Concurrency: {DeliverPreAuth: 3, DeliverService: 4, DeliverHeaderService: 5, ClusterReplication: 6, BroadcastPreAuth: 7, BroadcastService: 8}
  Throttling: {Rate: 500, InactivityTimeout: 7s}
  LocalMSPDir: /msp
  LocalMSPID: "0123"
  BCCSP:
    Default: PKCS11
    SW: {FileKeyStore: {KeyStore: /keys}}
    PKCS11: {Library: p11.so, Label: 'true', Pin: '98765432', AltID: alt, KeyIDs: [{SKI: ab, ID: cd}]}
  Authentication: {TimeWindow: 30s, NoExpirationChecks: true}
  Cluster:
    {ListenAddress: 0.0.0.0, ListenPort: 7060, ServerCertificate: c.crt, ServerPrivateKey: c.key, ClientCertificate: d.crt,
     ClientPrivateKey: d.key, CertExpirationWarningThreshold: 1h}
FileLedger: {Location: "/data/\nü"}
Admin: {ListenAddress: '[::]:9443', TLS: {Enabled: true, Certificate: e.crt, PrivateKey: e.key, ClientAuthRequired: true}}
Operations: {ListenAddress: 'example.com:8443', TLS: {Enabled: true, Certificate: f.crt, PrivateKey: f.key}}
Metrics: {Provider: statsd, Statsd: {Network: tcp, Address: 'a:1', WriteInterval: 3s, Prefix: p}}
ChannelParticipation: {MaxRequestBodySize: 2 MB}
BFT:
  JournalDir: /journals
  Durability: none
  Verification: frontends
  SignatureTables: false
  StageTimes: false
  StageTimesExact: true
  ConnectionsMax: 9
  Channels: [a.block, b.block]
  AddressOverrides: ['o2:7050=10.0.0.2:1']
  Listeners: [{Address: 'a:2'}, {Socket: s, Mode: 0660, TLS: {Certificate: g.crt, PrivateKey: g.key}}]
  Audit: {Dir: audit, MaxSize: 20 MB}
  Ordering:
    {RequestTimeout: 12s, RequestTimeoutMax: 1m, DecisionTime: 250ms, CheckpointInterval: 7, BatchRequestsMax: 9, Level: 2,
     RestTime: 4s, LedgerMiBMax: 128, ScrubMiBPerSecond: 0, ServeFollowed: true, TakeOverWithout: ['o4:7050'], Delta: 1,
     Heavy: [2, 1], Leaders: [3], Window: 4, Tentative: true}
  Sockets: {Broadcast: b.sock, Status: s.sock}
"#;

const PIN: (&str, &str) = ("ORDERER_GENERAL_BCCSP_PKCS11_PIN", "98765432");

fn printed(text: &str) -> String {
    SettingsFile::of(&parse_with(text, &[]).unwrap().config).text().unwrap()
}

#[test]
fn what_is_printed_reads_back_as_the_same_settings() {
    let crash = format!("{MINIMAL}BFT: {{EmbeddedFrontend: false, Ordering: {{FaultModel: crash}}}}");
    for text in [MINIMAL, UNUSUAL, &crash] {
        let again = parse(&printed(text), Path::new("/elsewhere/orderer.yaml"), &environment(&[PIN])).unwrap();
        assert_eq!(
            (again.config, again.notices),
            (parse_with(text, &[]).unwrap().config, Vec::new()),
            "{}",
            printed(text)
        );
    }
}

#[test]
fn the_pin_is_not_printed() {
    assert!(printed(UNUSUAL).contains("p11.so") && !printed(UNUSUAL).contains(PIN.1));
}

#[test]
fn every_key_with_an_effect_is_printed() {
    let mut shown = Vec::new();
    collect_keys("", &yaml::read(&printed(UNUSUAL)).unwrap(), &mut shown);
    // These are secret, are only checked, or are another name of a key that is printed.
    let left_out = ["_PIN", "METHOD", "_HASH", "_SECURITY", "_KEYSTORE", "PARTICIPATION_ENABLED"];
    let is_missing = |name: &String| !shown.contains(name) && !left_out.iter().any(|end| name.ends_with(end));
    assert_eq!(keys::variables().filter(is_missing).collect::<Vec<_>>(), [] as [String; 0]);
}
