//! The `orderer` program from outside: its commands, what it says, how it ends.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use skips::deadline::{InTime as _, Watchdog};

/// The program in a folder, with nothing in its environment but these variables.
fn orderer(dir: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_orderer"));
    command.current_dir(dir).args(arguments).env_clear().envs(variables.iter().copied());
    command
}

fn told(output: &Output) -> (Option<i32>, String) {
    (output.status.code(), String::from_utf8(output.stderr.clone()).unwrap())
}

#[test]
fn version_is_printed_in_the_shape_of_fabrics_programs() {
    let dir = tempfile::tempdir().unwrap();
    let output = orderer(dir.path(), &["version"], &[]).output_in_time().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let version = env!("CARGO_PKG_VERSION");
    assert!(output.status.success());
    assert!(text.starts_with(&format!("orderer:\n Version: {version}\n Commit SHA: ")), "{text}");
    assert!(text.contains(&format!("\n OS/Arch: {}/", std::env::consts::OS)), "{text}");
}

#[test]
fn what_keeps_it_from_starting_is_the_last_line() {
    let dir = tempfile::tempdir().unwrap();
    let named = dir.path().join("named");
    let cfg = ("FABRIC_CFG_PATH", named.to_str().unwrap());
    let (code, text) = told(&orderer(dir.path(), &[], &[cfg]).output_in_time().unwrap());
    assert_eq!(code, Some(1));
    let looked = format!("orderer: no orderer.yaml: looked for {}", named.join("orderer.yaml").display());
    assert!(text.starts_with(&looked), "{text}");

    let file = dir.path().join("orderer.yaml");
    std::fs::write(&file, "General:\n  ListenPort: many\n").unwrap();
    let (code, text) = told(&orderer(dir.path(), &["start"], &[]).output_in_time().unwrap());
    let expected = format!("orderer: {}:2: General.ListenPort = \"many\" is not a port", file.display());
    assert_eq!((code, text.starts_with(&expected)), (Some(1), true), "{text}");

    std::fs::write(&file, "General: {TLS: {Enabled: true, Certificate: a, PrivateKey: b}}\n").unwrap();
    let (code, text) = told(&orderer(dir.path(), &[], &[]).output_in_time().unwrap());
    let last = text.lines().last().unwrap();
    let (file, msp) = (file.display(), dir.path().join("msp"));
    let expected = format!("orderer: {file}: General.LocalMSPDir is not set, and its default is {msp:?}, which cannot");
    assert_eq!((code, last.starts_with(&expected), last.matches("No such file").count()), (Some(1), true, 1), "{text}");

    let as_json = [("FABRIC_LOGGING_FORMAT", "json"), ("FABRIC_LOGGING_SPEC", "fatal")];
    let (_, text) = told(&orderer(dir.path(), &[], &as_json).output_in_time().unwrap());
    let line: serde_json::Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    assert_eq!((&line["level"], &line["msg"]), (&"error".into(), &last.into()));

    assert_eq!(told(&orderer(dir.path(), &["stop"], &[]).output_in_time().unwrap()).0, Some(2));
}

/// A node that wants nothing but these settings, started without a terminal.
fn start(dir: &Path) -> (Child, Watchdog) {
    start_on(dir, 0)
}

fn start_on(dir: &Path, port: u16) -> (Child, Watchdog) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(dir.join("server.crt"), made.cert.pem()).unwrap();
    std::fs::write(dir.join("server.key"), made.signing_key.serialize_pem()).unwrap();
    let rest = "TLS: {Enabled: true, Certificate: server.crt, PrivateKey: server.key}\n\
                Kafka: {Verbose: false}\nUnheardOf: 1\n";
    std::fs::write(dir.join("orderer.yaml"), format!("General:\n  ListenPort: {port}\n  {rest}")).unwrap();
    let msp = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/msp");
    let data = dir.join("data");
    let variables = [
        ("ORDERER_GENERAL_LOCALMSPDIR", msp.to_str().unwrap()),
        ("ORDERER_GENERAL_LOCALMSPID", "OrdererMSP"),
        ("ORDERER_GENERAL_BOOTSTRAPMETHOD", "none"),
        ("ORDERER_FILELEDGER_LOCATION", data.to_str().unwrap()),
        ("FABRIC_LOGGING_SPEC", "info:msp=error"),
        ("FABRIC_LOGGING_FORMAT", "%{level:.4s} [%{module}] %{message}"),
    ];
    let mut command = Command::new("setsid");
    command.arg(env!("CARGO_BIN_EXE_orderer")).current_dir(dir).env_clear().envs(variables);
    let node = command.stderr(Stdio::piped()).spawn().unwrap();
    let watchdog = Watchdog::of(&node);
    (node, watchdog)
}

fn told_at_its_end(node: Child, _watchdog: Watchdog) -> (Option<i32>, String) {
    told(&node.wait_with_output().unwrap())
}

#[test]
fn it_serves_from_file_and_environment_until_it_is_told_to_stop() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _watchdog) = start(dir.path());
    let mut lines = BufReader::new(node.stderr.take().unwrap()).lines().map(Result::unwrap);
    let mut seen = Vec::new();
    let began =
        lines.by_ref().inspect(|line| seen.push(line.clone())).any(|line| line.contains("Beginning to serve requests"));
    assert!(began, "{seen:#?}");
    assert!(seen.last().unwrap().starts_with("INFO [orderer.common.server] Beginning to serve requests"), "{seen:#?}");
    let has = |start: &str| seen.iter().any(|line| line.starts_with(start));
    assert!(has("INFO [localconfig] Kafka: left over from older versions of Fabric"), "{seen:#?}");
    assert!(
        has("WARN [localconfig] ") && seen.iter().any(|line| line.contains("unknown key `UnheardOf`")),
        "{seen:#?}"
    );

    [Signal::SIGHUP, Signal::SIGUSR2, Signal::SIGALRM, Signal::SIGUSR1]
        .into_iter()
        .for_each(|signal| tell(&node, signal));
    // Another task logs when the certificates expire, before or after the line above.
    let answer = lines.find(|line| !line.contains("certificate will expire on")).unwrap();
    assert!(answer.contains("Received signal: 10 (SIGUSR1)"), "{answer}");
    tell(&node, Signal::SIGTERM);
    seen.extend(lines);
    assert!(node.wait().unwrap().success(), "{seen:#?}");
}

#[test]
fn a_second_process_with_other_settings_leaves_the_record_of_the_journal_folder() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _watchdog) = start(dir.path());
    let mut lines = BufReader::new(node.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("Beginning to serve requests")));
    let record = dir.path().join("data/journal-folder");
    std::fs::write(&record, "id\n/the/first/ones/volume").unwrap();
    let (second, watchdog) = start(dir.path());
    let (code, text) = told_at_its_end(second, watchdog);
    tell(&node, Signal::SIGTERM);
    node.wait().unwrap();
    assert!(code == Some(1) && text.contains("another process holds"), "{text}");
    assert!(record.exists());
}

#[test]
fn a_start_that_cannot_listen_leaves_the_record_of_the_journal_folder() {
    let (dir, taken) = (tempfile::tempdir().unwrap(), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let (record, before) = (dir.path().join("data/journal-folder"), "id\n/a/volume/that/comes/late");
    std::fs::create_dir(dir.path().join("data")).unwrap();
    std::fs::write(&record, before).unwrap();
    let (node, watchdog) = start_on(dir.path(), taken.local_addr().unwrap().port());
    let (_, text) = told_at_its_end(node, watchdog);
    assert!(text.contains("cannot listen"), "{text}");
    assert_eq!(std::fs::read_to_string(record).unwrap(), before);
}

#[test]
fn a_node_that_is_told_to_stop_while_it_starts_stops_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _watchdog) = start(dir.path());
    let mut lines = BufReader::new(node.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("verification: every envelope")), "it is about to open its first socket");
    tell(&node, Signal::SIGTERM);
    // The start goes on beside the stop until it next waits.
    let rest: Vec<_> = lines.collect();
    assert!(node.wait().unwrap().success(), "{rest:#?}");
    assert!(rest.iter().any(|line| line.contains("stopping signal=SIGTERM")), "{rest:#?}");
    assert!(!rest.iter().any(|line| line.starts_with("ERRO") || line.contains("panicked")), "{rest:#?}");
}

#[test]
fn a_node_whose_log_has_lost_its_reader_stops_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, _watchdog) = start(dir.path());
    let mut lines = BufReader::new(node.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains("Beginning to serve requests")));
    drop(lines);
    tell(&node, Signal::SIGTERM);
    assert!(node.wait().unwrap().success());
}

#[test]
fn a_consenter_with_two_addresses_gets_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    // The MSP folder holds no keys, so the program ends after its remarks on the settings.
    let yaml = "General: {ListenPort: 0, LocalMSPDir: '.', TLS: {Enabled: true, Certificate: pem, PrivateKey: pem}}\n\
                FileLedger: {Location: data}\n\
                BFT: {AddressOverrides: ['o2:7050=127.0.0.1:1', 'o2:7050=127.0.0.1:2']}\n";
    std::fs::write(dir.path().join("orderer.yaml"), yaml).unwrap();
    std::fs::write(dir.path().join("pem"), "").unwrap();
    std::fs::create_dir(dir.path().join("keystore")).unwrap();
    let (_, text) = told(&orderer(dir.path(), &[], &[]).output_in_time().unwrap());
    assert!(text.contains(r#""o2:7050" is repeated, so its address "127.0.0.1:1" is ignored"#), "{text}");
}

#[test]
fn the_settings_in_force_are_printed_without_the_pin() {
    let dir = tempfile::tempdir().unwrap();
    let yaml = "General:\n  ListenPrt: 1\n  TLS: {Enabled: true, Certificate: a, PrivateKey: b}\n  \
                BCCSP: {Default: PKCS11, PKCS11: {Library: p11.so, Label: l, Pin: '98765432'}}\n";
    std::fs::write(dir.path().join("orderer.yaml"), yaml).unwrap();
    let mut command = orderer(dir.path(), &["config"], &[]);
    let output = command.env("ORDERER_BFT_ORDERING_WINDOW", "4").output_in_time().unwrap();
    let [settings, remarks] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert!(output.status.success(), "{remarks}");
    assert!(settings.contains("\n    Window: 4\n") && settings.contains("\n  ListenPort: 7050\n"), "{settings}");
    assert!(remarks.contains("did you mean `ListenPort`?"), "{remarks}");
    assert!(!(settings + &remarks).contains("98765432"));
}

fn tell(node: &Child, signal: Signal) {
    kill(Pid::from_raw(i32::try_from(node.id()).unwrap()), signal).unwrap();
}
