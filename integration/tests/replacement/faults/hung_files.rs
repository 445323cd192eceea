//! What `orderer` says while a file hangs. These tests only wait, so they take no turn among the networks.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;

use integration::binary;
use integration::process::Process;
use integration::site::{STEP_TIMEOUT, wait_until};
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::Mode;
use nix::unistd::{Pid, mkfifo};

/// The program in a folder, with nothing in its environment but these variables.
fn start(dir: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Process {
    let mut command = Command::new(binary::orderer().unwrap());
    command.current_dir(dir).args(arguments).env_clear().envs(variables.iter().copied());
    Process::start("orderer", &mut command, &dir.join("log")).unwrap()
}

#[test]
fn a_node_whose_start_hangs_stops_when_it_is_told_to_and_says_that_it_leaves_work() {
    let dir = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    fs::write(dir.path().join("server.crt"), made.cert.pem()).unwrap();
    fs::write(dir.path().join("server.key"), made.signing_key.serialize_pem()).unwrap();
    let yaml = "General: {ListenPort: 0, TLS: {Enabled: true, Certificate: server.crt, PrivateKey: server.key}}\n";
    fs::write(dir.path().join("orderer.yaml"), yaml).unwrap();
    let (data, fifo) = (dir.path().join("data"), dir.path().join("data/release.toml"));
    fs::create_dir(&data).unwrap();
    mkfifo(&fifo, Mode::S_IRWXU).unwrap();
    let variables = [
        ("ORDERER_GENERAL_LOCALMSPDIR", concat!(env!("CARGO_MANIFEST_DIR"), "/../orderer-node/tests/data/msp")),
        ("ORDERER_GENERAL_LOCALMSPID", "OrdererMSP"),
        ("ORDERER_GENERAL_BOOTSTRAPMETHOD", "none"),
        ("ORDERER_FILELEDGER_LOCATION", data.to_str().unwrap()),
    ];
    let mut node = start(dir.path(), &[], &variables);
    // It opens when the node opens the other end, and the node then waits for what is never written.
    let (sender, opened) = mpsc::channel();
    std::thread::spawn(move || drop(sender.send(File::options().write(true).open(fifo).unwrap())));
    let _writer = opened.recv_timeout(STEP_TIMEOUT).unwrap_or_else(|_| panic!("{}", node.log()));
    kill(Pid::from_raw(node.id() as i32), Signal::SIGTERM).unwrap();
    let (status, said) = (node.wait(STEP_TIMEOUT), node.log());
    assert!(status.as_ref().is_ok_and(|status| status.success()), "{status:?}: {said}");
    assert!(said.contains("stopping signal=SIGTERM") && said.contains("the process ends without it"), "{said}");
}

#[tokio::test]
async fn a_command_names_the_file_that_it_hangs_on() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("data/joined")).unwrap();
    // Opening it waits for a writer.
    mkfifo(&dir.path().join("data/joined/lock"), Mode::S_IRWXU).unwrap();
    let command = start(dir.path(), &["verify", "data"], &[]);
    wait_until("it says a line", async || Ok(command.log().contains('\n'))).await.unwrap();
    let said = command.log();
    assert!(said.lines().next().unwrap().contains("so far to open data/joined/lock"), "{said}");
}
