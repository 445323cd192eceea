//! Prunes the nodes of a network as their operator does, and reads what they still have.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use orderer_node::client::{DeliverClient, Seek};

use super::{CHANNEL, DATA, Network};
use crate::administration::channel;
use crate::binary::orderer;
use crate::client::{Key, Outcome, key_of};
use crate::site::{NodeId, wait_until};

impl Network {
    /// `orderer` with these arguments, on the socket of a node.
    ///
    /// # Errors
    /// There is no such node.
    pub fn command(&self, id: NodeId, arguments: &[&str]) -> anyhow::Result<Command> {
        let mut command = Command::new(orderer()?);
        command.args(arguments).arg("--socket").arg(self.status_socket(id)?);
        Ok(command)
    }

    /// The command that prunes the channel at a node. Without an archive it discards even the last copy.
    ///
    /// # Errors
    /// There is no such node.
    pub fn prune_command(&self, id: NodeId, below: u64, archive: Option<&Path>) -> anyhow::Result<Command> {
        let mut command = self.command(id, &["prune", "--channel", CHANNEL, "--below", &below.to_string()])?;
        match archive {
            Some(archive) => command.arg("--archive").arg(archive),
            None => command.args(["--discard", "--last-copy"]),
        };
        Ok(command)
    }

    /// Runs that command, and returns what it prints.
    ///
    /// # Errors
    /// What the command says.
    pub fn prune(&self, id: NodeId, below: u64, archive: Option<&Path>) -> anyhow::Result<String> {
        output_of(self.prune_command(id, below, archive)?)
    }

    /// The highest number that a node accepts, as its refusal of a higher one names it.
    ///
    /// # Errors
    /// It names none.
    pub fn highest_first_block(&self, id: NodeId) -> anyhow::Result<u64> {
        let refusal = self.prune(id, u64::MAX, None).err().context("the node has dropped all blocks")?.to_string();
        let (_, number) = refusal.rsplit_once("The highest possible number is ").with_context(|| refusal.clone())?;
        Ok(number.trim().parse()?)
    }

    /// The first block that the status of a node shows; 0 if it is not pruned. Waits until the node answers.
    ///
    /// # Errors
    /// That takes too long.
    pub async fn first_block(&self, id: NodeId) -> anyhow::Result<u64> {
        wait_until(&format!("node {id} has the channel"), async || Ok(self.height(id).await.is_ok())).await?;
        let report = self.status(id).await?;
        Ok(report.sections.get("pruned").and_then(|pruned| pruned[0]["first_block"].as_u64()).unwrap_or(0))
    }

    /// The folder of a node's ledger.
    #[must_use]
    pub fn ledger_dir(&self, id: NodeId) -> PathBuf {
        self.file(id, DATA).join("ledger").join(CHANNEL)
    }

    /// Bytes of the files in it.
    #[must_use]
    pub fn ledger_bytes(&self, id: NodeId) -> u64 {
        let files = fs::read_dir(self.ledger_dir(id)).into_iter().flatten();
        files.filter_map(|entry| Some(entry.ok()?.metadata().ok()?.len())).sum()
    }

    /// Waits until these nodes are quiet, and returns their height. From block `from` on they must have the same
    /// envelopes in the same order: each acknowledged one of the load once, and nothing else but config updates.
    ///
    /// # Errors
    /// What is not as it should be.
    pub async fn check_ordered_since(&self, from: u64, ids: &[NodeId], outcome: &Outcome) -> anyhow::Result<u64> {
        let height = self.wait_until_quiet(ids).await?;
        let (one, others) = ids.split_first().context("no node was asked")?;
        let ordered = self.envelopes(*one, from..height).await?;
        for id in others {
            ensure!(self.envelopes(*id, from..height).await? == ordered, "nodes {one} and {id} have other envelopes");
        }
        let mut occurrences = BTreeMap::new();
        ordered.into_iter().for_each(|key| *occurrences.entry(key).or_default() += 1);
        ensure!(!outcome.acknowledged.is_empty(), "no envelope was acknowledged");
        outcome.check_occurrences(&occurrences)?;
        Ok(height)
    }

    async fn envelopes(&self, id: NodeId, numbers: Range<u64>) -> anyhow::Result<Vec<Key>> {
        let (connection, seek) = (self.endpoint(id)?.connect().await?, Seek::range(numbers.start, numbers.end - 1));
        let (mut stream, mut keys) = (DeliverClient::open(&connection, self.user(), seek).await?, Vec::new());
        while let Some(block) = stream.next().await? {
            keys.extend(block.entries().iter().filter(|_| !block.is_config()).map(|entry| key_of(entry)));
        }
        Ok(keys)
    }
}

/// Runs a command of [`Network::command`], and returns what it prints.
///
/// # Errors
/// What the command says.
pub fn output_of(mut command: Command) -> anyhow::Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs the line with which a pruning says that its archive can be checked, and returns the report.
///
/// # Errors
/// There is no such line, or the archive does not verify.
pub fn verify_archive(printed: &str) -> anyhow::Result<String> {
    let line = printed.lines().find_map(|line| line.split_once("check it with: channel "));
    channel(&line.context("no archive was written")?.1.split(' ').collect::<Vec<_>>())
}
