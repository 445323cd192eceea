//! Executes docs/new-network.md, as read from the page, with the sample files that it names.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use integration::binary::{programs, workspace};
use integration::machine::ports::free_ports;
use integration::skip::say_skipped;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use super::release::Fabric;

/// What the page asks to be free. The test moves them.
const PORTS: [&str; 6] = ["7050", "7051", "7052", "8443", "9443", "9444"];

#[test]
fn the_page_leads_from_keys_to_a_block_that_a_peer_commits() {
    let what = "from keys to an open channel";
    let Some(fabric) = Fabric::v3(what) else { return };
    let Some(samples) = fabric.sample_file() else {
        return say_skipped(&format!("{what}: FABRIC_CFG_PATH does not name the folder of Fabric's core.yaml"));
    };
    let first = free_ports(6).unwrap();
    let moved = |path: &str| {
        let text = fs::read_to_string(workspace().join(path)).unwrap();
        let marked = PORTS.iter().zip('a'..).fold(text, |text, (port, mark)| text.replace(port, &format!("\0{mark}")));
        ('a'..)
            .zip(first..first + 6)
            .fold(marked, |text, (mark, port)| text.replace(&format!("\0{mark}"), &port.to_string()))
    };

    let home = tempfile::tempdir().unwrap();
    let at = |path: &str| home.path().join(path);
    for folder in ["fabric-samples", "bft-orderer/configs/network", "empty"] {
        fs::create_dir_all(at(folder)).unwrap();
    }
    symlink(&fabric.programs, at("fabric-samples/bin")).unwrap();
    symlink(samples, at("fabric-samples/config")).unwrap();
    for file in ["configs/orderer.yaml", "configs/network/configtx.yaml", "configs/network/crypto-config.yaml"] {
        fs::write(at("bft-orderer").join(file), moved(file)).unwrap();
    }

    let page = moved("docs/new-network.md");
    let script: String = page.split("```sh\n").skip(1).map(|rest| rest.split_once("```").unwrap().0).collect();
    let printed = File::create(at("printed")).unwrap();
    let mut shell = Command::new("timeout");
    shell.args(["300", "bash", "-euc", &script]).current_dir(at("empty")).process_group(0).env("HOME", home.path());
    shell.env("PATH", format!("{}:{}", programs().unwrap().display(), std::env::var("PATH").unwrap()));
    let mut shell = shell.stdout(printed.try_clone().unwrap()).stderr(printed).spawn().unwrap();
    let ended = shell.wait().unwrap();
    // A page that fails halfway leaves its nodes running.
    killpg(Pid::from_raw(shell.id().try_into().unwrap()), Signal::SIGKILL).ok();

    let printed = fs::read_to_string(at("printed")).unwrap();
    assert!(ended.success(), "{ended}\n{printed}");
    assert_eq!(printed.matches("Status: 201").count(), 4, "{printed}");
    assert!(printed.contains("\"height\":2") && !printed.contains("WARNING"), "{printed}");
}
