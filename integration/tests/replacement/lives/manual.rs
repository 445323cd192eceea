//! Executes the procedures of the manual line by line, as read from its pages.
//!
//! A shell expands each line. `channel` is our tool and file commands are the system's. The test emulates `osnadmin`,
//! `peer`, `curl` and `systemctl`, so that a life needs neither Fabric nor systemd. An unknown line fails the life.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use channel_tool::arguments::Arguments;
use clap::Parser as _;
use fabric_proto::common::Status;
use futures::FutureExt as _;
use futures::future::join_all;
use integration::binary::workspace;
use integration::site::wait_until;
use nix::sys::signal::Signal;
use orderer_node::client::{BroadcastClient, Connection, EnvelopeFactory};
use skips::deadline::InTime as _;
use tokio::time::timeout;

use super::Life;
use super::plan::Oddity;
use crate::admin::{delete, get};
use crate::orderers::{CHANNEL, Orderers};

impl Life {
    /// Executes the procedure of this name for a node.
    pub(super) async fn follow(&mut self, procedure: &str, id: u16) {
        let manual = PAGES.map(|page| fs::read_to_string(workspace().join(page)).unwrap()).concat();
        let heading = format!("<!-- executed by a test: {procedure} -->\n```sh\n");
        let (_, rest) = manual.split_once(&heading).unwrap_or_else(|| panic!("the manual has no {heading}"));
        let lines = rest.split_once("```").unwrap().0.replace("\\\n", "").replace("mychannel", CHANNEL);
        let (variables, at) = (self.variables(id), self.another(id));
        for line in lines.lines() {
            let (command, remark) = line.split_once(" # ").unwrap_or((line, ""));
            let expanded = shell(&format!("printf '%s\\n' {command}"), &variables);
            // Files without a folder lie in that of the life.
            let is_file = |word: &str| word.ends_with(".block") || word.ends_with(".pb");
            let placed = |word: &str| if is_file(word) { self.orderers.file(word) } else { word.to_owned() };
            let words: Vec<String> = expanded.lines().map(placed).collect();
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            match words[..] {
                ["cp" | "mv" | "mkdir", ..] => drop(shell(command, &variables)),
                ["channel", ..] => channel(&words),
                ["orderer", "restore", "--from", backup, "--start", "systemctl start orderer"] => {
                    self.restore(id, backup).await
                }
                ["systemctl", "stop", "orderer"] => self.orderers.stop(id, Signal::SIGTERM).await,
                ["systemctl", "start", "orderer"] => self.orderers.start_again(id).await,
                ["peer", "channel", "fetch", "config", file, "-c", CHANNEL, ORDERER] => {
                    fs::write(file, self.newest_config(at).await).unwrap();
                }
                ["peer", "channel", "update", "-f", file, "-c", CHANNEL, ORDERER] => self.send_update(at, file).await,
                ["osnadmin", "channel", "join", "-c", CHANNEL, "--config-block", file, ADMIN] => {
                    self.join(id, &fs::read(file).unwrap()).await;
                }
                ["osnadmin", "channel", "remove", "-c", CHANNEL, ADMIN] => {
                    assert_eq!(delete(self.orderers.admin(id), CHANNEL).await.status, 204);
                }
                // The manual leaves this out for a node that is down.
                ["osnadmin", "channel", "list", ..] if self.late == Some(id) => {}
                ["osnadmin", "channel", "list", "-c", CHANNEL, ADMIN] => {
                    until(self.orderers.admin(id), &format!("/participation/v1/channels/{CHANNEL}"), remark).await;
                }
                ["curl", "--fail", url] => {
                    until(self.orderers.operations(id), url.strip_prefix(OPERATIONS).unwrap(), remark).await;
                }
                _ => panic!("the operator does not know how to do this: {line}"),
            }
        }
    }

    async fn restore(&mut self, id: u16, backup: &str) {
        let restore = |orderers: &Orderers| {
            tokio::task::block_in_place(|| orderers.command(id, &["restore", "--from", backup, "--wait", "120"]))
                .unwrap()
        };
        // The command would refuse: a proxy answers with the keys of its stopped node, and a withholder seems to be down.
        match self.orderers.has_proxy(id) || matches!(self.plan.oddity, Oddity::Withholds(_)) {
            true => integration::folder::copy(backup.as_ref(), &self.orderers.data(id)).unwrap(),
            false => drop(restore(&self.orderers)),
        }
        self.orderers.start_again(id).await;
        restore(&self.orderers);
    }

    /// Sends an update amid envelopes, of which a move leaves some over.
    async fn send_update(&mut self, at: u16, file: &str) {
        let (user, msp_id) = self.orderers.keys.user();
        channel(&["channel", "update", "wrap", "--msp-dir", user.to_str().unwrap(), "--msp-id", msp_id, file]);
        let (endpoint, user) = (self.orderers.endpoint(at), &self.orderers.user);
        // It is refused as long as one of the new consenters is out of reach.
        let is_taken = async || {
            let Ok(connection) = endpoint.connect().await else { return Ok(false) };
            let (administrator, update) = (BroadcastClient::open(&connection), fs::read(file)?);
            let (is_taken, taken) = amid_envelopes(is_taken(&administrator, update.into()), &connection, user).await;
            self.sent.extend(taken);
            Ok(is_taken)
        };
        wait_until("the update is taken", is_taken).await.unwrap();
    }

    /// The node's environment, and what the manual asks its reader to set.
    fn variables(&self, id: u16) -> BTreeMap<String, String> {
        let text = |path: &Path| path.display().to_string();
        let keys = &self.orderers.keys;
        let asked = [
            ("admin", ADMIN.to_owned()),
            ("orderer", ORDERER.to_owned()),
            ("operations", OPERATIONS.to_owned()),
            ("id", id.to_string()),
            ("address", self.orderers.address(id)),
            ("admin_msp", text(&keys.orderer_administrator().0)),
            ("new_msp", text(&keys.orderer(5).join("msp"))),
            ("backup", self.orderers.file(&format!("backup-{id}"))),
        ];
        let mut variables = self.orderers.environment(id);
        variables.extend(asked.map(|(name, value)| (name.to_owned(), value)));
        variables
    }
}

/// Sends envelopes ever more slowly while an update is in progress, and some right behind its acknowledgement. Gives
/// those that were taken.
async fn amid_envelopes(
    update: impl Future<Output = bool>,
    at: &Connection,
    user: &EnvelopeFactory,
) -> (bool, Vec<Bytes>) {
    let (client, update) = (BroadcastClient::open(at), update.shared());
    let send = async |turn: u64| {
        let envelope = user.transaction_of_size(10);
        let is_refused = timeout(Duration::from_millis(turn * turn), update.clone()).await == Ok(false);
        (!is_refused && is_taken(&client, envelope.clone()).await).then_some(envelope)
    };
    let taken = join_all((1..=AROUND_AN_UPDATE).map(send)).await;
    (update.await, taken.into_iter().flatten().collect())
}

async fn is_taken(client: &BroadcastClient, envelope: Bytes) -> bool {
    let Ok(pending) = client.submit(envelope).await else { return false };
    pending.answer().await.is_ok_and(|answer| answer.status == Status::Success)
}

/// Asks until the answer is a success and holds every word that the remark quotes.
async fn until(port: u16, path: &str, remark: &str) {
    assert!(remark.starts_with("until "), "{remark}");
    let mut last = String::new();
    let is_so = async || {
        let answer = get(port, path).await;
        last = answer.text();
        let mut quoted = remark.split('"').skip(1).step_by(2);
        Ok(answer.status == 200 && quoted.all(|word| last.contains(&format!("\"{word}\""))))
    };
    assert!(wait_until(remark, is_so).await.is_ok(), "waited in vain {remark}: {last}");
}

fn channel(words: &[&str]) {
    let mut report = String::new();
    let done = channel_tool::run(Arguments::try_parse_from(words).unwrap(), &mut report);
    assert!(done.is_ok(), "{words:?}: {done:?}\n{report}");
}

fn shell(command: &str, variables: &BTreeMap<String, String>) -> String {
    let output = Command::new("sh").args(["-uc", command]).envs(variables).output_in_time().unwrap();
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

const PAGES: [&str; 2] = ["docs/consenters.md", "docs/backup-and-recovery.md"];

const AROUND_AN_UPDATE: u64 = 15;

/// What stands for the routes to the node's two endpoints, and to another orderer.
const ADMIN: &str = "ADMIN";
const OPERATIONS: &str = "OPERATIONS";
const ORDERER: &str = "ORDERER";
