//! The commands that the users of a peer run with the `peer` program.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use serde_json::json;

use super::Peer;
use crate::crypto_folder::Person;
use crate::fabric::chaincode::Chaincode;
use crate::fabric::program::{output_of, run};
use crate::site::wait_until;

impl Peer {
    /// From now on the commands go to this node, by its place in the network; before, to the first one.
    pub const fn turn_to(&mut self, node: usize) {
        self.node = node;
    }

    /// Has it join the channel whose block 0 a node gives; waits until it can.
    ///
    /// # Errors
    /// It cannot for too long.
    pub async fn join(&self, channel: &str) -> anyhow::Result<()> {
        self.fetch("oldest", channel)?;
        let block = self.block_file("oldest");
        let person = self.network.crypto.peer_administrator();
        wait_until("the peer joins the channel", async || {
            Ok(run(self.command(&person, &["channel", "join", "-b"]).arg(&block)).is_ok())
        })
        .await
    }

    /// `peer channel fetch POSITION` from a node, as its own administrator; the block's bytes.
    ///
    /// # Errors
    /// What the program says.
    pub fn fetch(&self, position: &str, channel: &str) -> anyhow::Result<Vec<u8>> {
        self.fetch_as(&self.network.crypto.peer_administrator(), position, channel)
    }

    /// The same as somebody.
    ///
    /// # Errors
    /// What the program says.
    pub fn fetch_as(&self, person: &Person, position: &str, channel: &str) -> anyhow::Result<Vec<u8>> {
        let file = self.block_file(position);
        let mut command = self.command(person, &["channel", "fetch", position]);
        run(self.towards_node(command.arg(&file).args(["-c", channel])))?;
        fs::read(&file).with_context(|| format!("cannot read {}", file.display()))
    }

    /// `peer channel signconfigtx` as this administrator.
    ///
    /// # Errors
    /// What the program says.
    pub fn sign_update(&self, person: &Person, update: &Path) -> anyhow::Result<()> {
        run(self.command(person, &["channel", "signconfigtx", "-f"]).arg(update))
    }

    /// `peer channel update` towards a node as this administrator, who signs too.
    ///
    /// # Errors
    /// What the program says.
    pub fn update(&self, person: &Person, channel: &str, update: &Path) -> anyhow::Result<()> {
        let mut command = self.command(person, &["channel", "update", "-c", channel, "-f"]);
        run(self.towards_node(command.arg(update)))
    }

    /// Installs a chaincode, and has this organisation, the only one of the channel, approve and commit its definition.
    ///
    /// # Errors
    /// What the program says.
    pub fn deploy(&self, channel: &str, chaincode: &Chaincode) -> anyhow::Result<()> {
        let administrator = self.network.crypto.peer_administrator();
        run(self.command(&administrator, &["lifecycle", "chaincode", "install"]).arg(chaincode.package()))?;
        let definition = ["-C", channel, "--name", Chaincode::NAME, "--version", "1", "--sequence", "1"];
        let approve = ["lifecycle", "chaincode", "approveformyorg", "--package-id", chaincode.id()];
        run(self.towards_node(self.command(&administrator, &approve).args(definition)))?;
        run(self.towards_node(self.command(&administrator, &["lifecycle", "chaincode", "commit"]).args(definition)))
    }

    /// `peer chaincode invoke` towards a node as a user, who waits until this peer has committed the transaction as valid.
    ///
    /// # Errors
    /// What the program says.
    pub fn invoke(&self, channel: &str, arguments: &[&str]) -> anyhow::Result<()> {
        let call = json!({ "Args": arguments }).to_string();
        let invoke = ["chaincode", "invoke", "--waitForEvent", "-C", channel, "-n", Chaincode::NAME, "-c", &call];
        run(self.towards_node(&mut self.command(&self.network.crypto.user(), &invoke)))
    }

    /// `peer chaincode query` as a user; what the chaincode says.
    ///
    /// # Errors
    /// What the program says.
    pub fn query(&self, channel: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let call = json!({ "Args": arguments }).to_string();
        let query = ["chaincode", "query", "-C", channel, "-n", Chaincode::NAME, "-c", &call];
        let said = output_of(&mut self.command(&self.network.crypto.user(), &query))?;
        Ok(String::from_utf8(said)?.trim_end().to_owned())
    }

    /// The file that `peer channel fetch POSITION` writes.
    #[must_use]
    pub fn block_file(&self, position: &str) -> PathBuf {
        self.folder.join(format!("{position}.block"))
    }

    fn command(&self, (folder, msp_id): &Person, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments).env("FABRIC_CFG_PATH", &self.folder);
        command.env("CORE_PEER_MSPCONFIGPATH", folder).env("CORE_PEER_LOCALMSPID", msp_id);
        command
    }

    fn towards_node<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command
            .args(["-o", &self.network.orderers[self.node], "--tls", "--cafile"])
            .arg(self.network.crypto.tls_authority())
    }
}
