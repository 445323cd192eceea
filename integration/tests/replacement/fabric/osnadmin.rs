//! Fabric's `osnadmin` over the participation API, with client certificates.

use std::path::{Path, PathBuf};
use std::process::Command;

use integration::site::wait_until;
use replica_host::tls::identity::load_certificates;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use skips::deadline::InTime as _;

use crate::fabric::release::{Fabric, Release};
use crate::orderers::{CHANNEL, Orderers};

/// Fabric's tool.
pub struct Osnadmin<'a> {
    program: PathBuf,
    orderers: &'a Orderers,
}

impl<'a> Osnadmin<'a> {
    pub fn new(programs: &Path, orderers: &'a Orderers) -> Self {
        Self { program: programs.join("osnadmin"), orderers }
    }

    /// What `osnadmin channel ...` prints about a node.
    pub fn run(&self, id: u16, arguments: &[&str]) -> String {
        let tls = self.orderers.keys.orderer(id.into()).join("tls");
        let mut command = Command::new(&self.program);
        command.arg("channel").args(arguments);
        command
            .args(["-o", &format!("127.0.0.1:{}", self.orderers.admin(id))])
            .arg("--ca-file")
            .arg(tls.join("ca.crt"));
        command.arg("--client-cert").arg(tls.join("server.crt")).arg("--client-key").arg(tls.join("server.key"));
        let output = command.output_in_time().unwrap();
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{said}{}", String::from_utf8_lossy(&output.stderr));
        said
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn osnadmin_joins_lists_fetches_updates_and_removes() {
    let Some(fabric) = Fabric::v3(OSNADMIN) else { return };
    osnadmin_does_what_it_can(&fabric).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn osnadmin_of_v2_5_joins_lists_and_removes() {
    let Some(fabric) = Fabric::v2_5(OSNADMIN) else { return };
    osnadmin_does_what_it_can(&fabric).await;
}

async fn osnadmin_does_what_it_can(fabric: &Fabric) {
    let mut orderers = Orderers::prepare_cutting(5, true).await;
    for id in 1..=4 {
        let dir = orderers.folder(id).join("audit");
        orderers.set(id..=id, "ORDERER_BFT_AUDIT_DIR", dir.to_str().unwrap());
    }
    let orderers = orderers.started().await;
    let osnadmin = Osnadmin::new(&fabric.programs, &orderers);
    for id in [4, 2, 1, 3] {
        let said =
            osnadmin.run(id, &["join", "--channelID", CHANNEL, "--config-block", &orderers.file("genesis.block")]);
        assert!(said.starts_with("Status: 201"), "{said}");
    }
    let mut sent = orderers.order(1, 20).await;
    orderers.check_chain(&sent).await;
    let said = osnadmin.run(1, &["list"]);
    assert!(said.starts_with("Status: 200") && said.contains(CHANNEL), "{said}");
    let said = osnadmin.run(1, &["list", "--channelID", CHANNEL]);
    assert!(said.contains("\"consensusRelation\": \"consenter\""), "{said}");

    // That of v2.5 cannot fetch and update.
    if fabric.release == Release::V3 {
        let (block, update) = (orderers.file("config.block"), orderers.file("update.pb"));
        osnadmin.run(2, &["fetch", "--channelID", CHANNEL, "--blockID", "config", "--outputfile", &block]);
        std::fs::write(&update, orderers.batch_size_update(&std::fs::read(&block).unwrap())).unwrap();
        let said = osnadmin.run(2, &["update", "--channelID", CHANNEL, "--config-update-envelope", &update]);
        assert!(said.starts_with("Status: 201"), "{said}");
    }
    sent.extend(orderers.order(3, 10).await);
    orderers.check_chain(&sent).await;

    let said = osnadmin.run(3, &["remove", "--channelID", CHANNEL]);
    assert!(said.starts_with("Status: 204"), "{said}");
    assert!(osnadmin.run(3, &["list"]).contains("\"channels\": null"));

    assert_audited(&orderers, 1, &["join 201", "list 200", "list 200"]).await;
    assert_audited(&orderers, 3, &["join 201", "remove 204", "list 200"]).await;
    if fabric.release == Release::V3 {
        assert_audited(&orderers, 2, &["join 201", "fetch 200", "update 201"]).await;
    }
}

/// The node's audit log has these actions and answers in this order, each with the certificate that the tool showed.
async fn assert_audited(orderers: &Orderers, id: u16, expected: &[&str]) {
    let shown = load_certificates(&orderers.keys.orderer(id.into()).join("tls/server.crt")).unwrap();
    let shown = hex::encode(Sha256::digest(&shown[0]));
    let log = || std::fs::read_to_string(orderers.folder(id).join("audit/administrators.log")).unwrap();
    let is_complete = async || {
        let entries: Vec<Value> = log().lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let of_tool =
            entries.iter().filter(|it| it["way"] == "osnadmin" && it["caller"]["certificate"]["sha256"] == *shown);
        let mut calls = of_tool.map(|it| format!("{} {}", it["action"], it["answer"]["status"]).replace('"', ""));
        // The test's own requests stand between them.
        Ok(expected.iter().all(|expected| calls.any(|call| call == *expected)))
    };
    assert!(wait_until("the audit entries", is_complete).await.is_ok(), "node {id} lacks {expected:?}:\n{}", log());
}

const OSNADMIN: &str = "osnadmin over the participation API";
