//! Executes the commands of docs/upgrading.md, as read from the page.
//!
//! A shell runs each line, with the system's folders mapped below the node's folder. The test emulates `systemctl` and
//! `curl`.

use std::fs;
use std::process::Command;

use integration::binary::{programs, workspace};
use integration::process::run;
use nix::sys::signal::Signal;

use crate::orderers::Orderers;

/// Executes the procedure of this name on a node, and gives what it prints.
pub async fn follow(orderers: &mut Orderers, procedure: &str, id: u16) -> String {
    let page = fs::read_to_string(workspace().join("docs/upgrading.md")).unwrap();
    let (_, rest) = page.split_once(&format!("<!-- executed by a test: {procedure} -->\n```sh\n")).unwrap();
    let root = orderers.folder(id);
    let places = [("/usr/local/bin", "bin"), ("/etc/hyperledger/fabric", "etc"), ("/run/orderer", "run")];
    if !root.join("release").exists() {
        ["bin", "etc", "run", "release/bin"].iter().for_each(|name| fs::create_dir_all(root.join(name)).unwrap());
        for name in ["orderer", "frontend-shim"] {
            std::os::unix::fs::symlink(programs().unwrap().join(name), root.join("release/bin").join(name)).unwrap();
        }
    }
    let mut printed = String::new();
    for line in rest.split_once("```").unwrap().0.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["systemctl", "stop", "orderer"] => orderers.stop(id, Signal::SIGTERM).await,
            ["systemctl", "start", "orderer"] => start(orderers, id).await,
            ["curl", "--fail", .., "\"$operations/readyz?all\""] => orderers.wait_until_ready(id).await,
            _ => {
                let line = places.iter().fold(line.to_owned(), |line, (there, here)| line.replace(there, here));
                assert!(!line.contains(" /"), "this would leave the node's folder: {line}");
                let mut shell = Command::new("sh");
                shell.arg("-uc").arg(format!("PATH=$PWD/bin:$PATH; release=release; {line}"));
                printed += &run(shell.current_dir(&root).envs(orderers.environment(id))).unwrap();
            }
        }
    }
    printed
}

/// As the unit does.
async fn start(orderers: &mut Orderers, id: u16) {
    let root = orderers.folder(id);
    orderers.set(id..=id, "ORDERER_BFT_SOCKETS_STATUS", root.join("run/status.sock").to_str().unwrap());
    for line in fs::read_to_string(root.join("etc/orderer.env")).unwrap_or_default().lines() {
        let (name, value) = line.split_once('=').unwrap();
        orderers.set(id..=id, name, value);
    }
    orderers.start_by(id, Command::new(root.join("bin/orderer"))).await;
}
