//! Nodes run from the unpacked image, and on another kind of processor.
//!
//! `OCI_ARCHIVE` names the file of the image, and `ARM64_BIN` a folder with programs for arm64. The parts `image` and
//! `arm64` of `.ci/long` build them.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use integration::binary::PROGRAMS;
use integration::folder;
use integration::process::run;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::admin::join;
use crate::orderers::{CHANNEL, Orderers};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: image"]
async fn a_node_orders_from_the_image_as_its_user_by_its_own_command_and_by_a_start_script() {
    let can_unpack = nix::unistd::geteuid().is_root() && run(Command::new("umoci").arg("--version")).is_ok();
    let Some(archive) = std::env::var_os("OCI_ARCHIVE").filter(|_| can_unpack) else {
        return skips::missing("a node from the image needs root, umoci, and the image's file in OCI_ARCHIVE");
    };
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let (root, process) = unpack(archive.as_ref(), orderers.file("image").as_ref());
    let keys = root.join("var/hyperledger/orderer");
    for part in ["msp", "tls"] {
        folder::copy(&orderers.keys.orderer(4).join(part), &keys.join(part)).unwrap();
    }
    // As mounted secrets are: root's, and readable.
    run(Command::new("chmod").args(["-R", "a+rX", "msp", "tls"]).current_dir(&keys)).unwrap();
    let strings =
        |list: &Value| list.as_array().unwrap().iter().map(|it| it.as_str().unwrap().to_owned()).collect::<Vec<_>>();
    let mut variables = strings(&process["env"]);
    let own =
        orderers.environment(4).into_iter().filter(|(name, _)| name.contains("_LISTEN") || name.ends_with("MSPID"));
    variables.extend(own.map(|(name, value)| format!("{name}={value}")));
    let files = [("LOCALMSPDIR", "msp"), ("TLS_CERTIFICATE", "tls/server.crt"), ("TLS_PRIVATEKEY", "tls/server.key")];
    variables.extend(files.map(|(name, file)| format!("ORDERER_GENERAL_{name}=/var/hyperledger/orderer/{file}")));
    let inside = |words: &[String]| {
        let mut command = Command::new("/usr/sbin/chroot");
        command.arg(format!("--userspec={}:{}", process["user"]["uid"], process["user"]["gid"])).arg(&root);
        command.args(["/usr/bin/env", "-i"]).args(&variables).args(words);
        command
    };
    for name in PROGRAMS {
        assert!(run(&mut inside(&[name.to_owned(), "--version".to_owned()])).unwrap().starts_with(name));
    }

    orderers.start_by(4, inside(&strings(&process["args"]))).await;
    assert_eq!(join(orderers.admin(4), &orderers.genesis).await.status, 201);
    orderers.start_and_join(&[1, 2]).await;
    let mut sent = orderers.order(4, 5).await;
    orderers.stop(4, Signal::SIGTERM).await;
    // Hyperledger Bevel decodes a block into this folder first.
    let script = "echo YmxvY2s= | cat | base64 -d > /var/hyperledger/orderer/orderer.genesis.block && exec orderer";
    orderers.start_by(4, inside(&["sh", "-c", script].map(str::to_owned))).await;
    sent.extend(orderers.order(4, 5).await);
    orderers.check_chain_at(&[1, 2, 4], &sent).await;
    run(&mut inside(&["orderer", "status"].map(str::to_owned))).unwrap();
    assert_eq!(fs::metadata(root.join("var/hyperledger/production/orderer/ledger").join(CHANNEL)).unwrap().uid(), 7051);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: arm64"]
async fn two_nodes_for_arm64_order_equal_blocks_with_two_others_and_data_moves_between_them() {
    let Some(programs) = std::env::var_os("ARM64_BIN").map(PathBuf::from) else {
        return skips::missing("ARM64_BIN names no folder with programs for arm64");
    };
    let mut orderers = Orderers::prepare_with_spare_keys(5).await;
    let emulated = || {
        let mut command = Command::new("/usr/bin/qemu-aarch64");
        // Debian and Ubuntu keep the libraries of their cross compiler there.
        command.args(["-L", "/usr/aarch64-linux-gnu"]).arg(programs.join("orderer"));
        command
    };
    orderers.start_and_join(&[1, 2]).await;
    for id in [3, 4] {
        orderers.start_by(id, emulated()).await;
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    // Every quorum has nodes of both kinds.
    orderers.reach_level(5).await;
    orderers.change(3, &["incarnation"]).await;
    let mut sent = Vec::new();
    for id in 1..=4 {
        sent.extend(orderers.order(id, 25).await);
    }
    orderers.check_chain(&sent).await;

    orderers.crash(4).await;
    orderers.wait_until_ready(4).await;
    orderers.kill(1);
    sent.extend(orderers.order(3, 25).await);
    orderers.start_by(1, emulated()).await;
    orderers.check_chain(&sent).await;
    (1..=4).for_each(|id| assert!(!orderers.said(id).contains("state that is not the quorum's")));
}

/// Unpacks an image. Returns its root, and the process that an engine would start.
fn unpack(archive: &Path, dir: &Path) -> (PathBuf, Value) {
    fs::create_dir_all(dir.join("layout")).unwrap();
    run(Command::new("tar").arg("-xf").arg(archive).current_dir(dir.join("layout"))).unwrap();
    let mut umoci = Command::new("umoci");
    umoci.args(["unpack", concat!("--image=layout:", env!("CARGO_PKG_VERSION")), "bundle"]);
    run(umoci.current_dir(dir)).unwrap();
    let mut bundle: Value = serde_json::from_slice(&fs::read(dir.join("bundle/config.json")).unwrap()).unwrap();
    (dir.join("bundle/rootfs"), bundle["process"].take())
}
