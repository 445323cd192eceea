//! Operators who follow `docs/disaster-recovery.md`. A shell executes its commands as the page has them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use integration::binary::{programs, workspace};
use skips::deadline::InTime as _;

use crate::orderers::Orderers;

/// One recovery, with the folder that its operators pass on.
pub struct Recovery {
    pub folder: PathBuf,
}

impl Recovery {
    pub fn new(orderers: &Orderers, name: &str) -> Self {
        Self { folder: orderers.file(name).into() }
    }

    /// Takes a step for a node that does not run, and returns what it printed. It starts no node.
    pub fn take(&self, orderers: &Orderers, step: &str, id: u16, sources: &str) -> String {
        self.attempt(orderers, step, id, sources).unwrap_or_else(|error| panic!("{step} at node {id}: {error}"))
    }

    /// The same where the step has to fail with these words.
    pub fn is_refused(&self, orderers: &Orderers, step: &str, id: u16, sources: &str, words: &str) {
        let error = self.attempt(orderers, step, id, sources).expect_err(&format!("{step} at node {id}: {words}"));
        assert!(error.contains(words), "{step} at node {id}: {error}");
    }

    /// Kills a step after this time, unless it has ended.
    pub async fn interrupt(&self, orderers: &Orderers, step: &str, id: u16, sources: &str, after: Duration) {
        let mut child = self.command(orderers, step, id, sources).stdout(Stdio::null()).spawn().unwrap();
        tokio::time::sleep(after).await;
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Steps 3 to 6 of the manual by these nodes, which have gathered. The first one proposes.
    pub async fn finish(&self, orderers: &mut Orderers, ids: &[u16]) {
        self.take(orderers, "authorise", ids[0], "");
        self.take(orderers, "propose", ids[0], "");
        for step in ["sign", "apply"] {
            ids.iter().for_each(|id| drop(self.take(orderers, step, *id, "")));
        }
        for id in ids {
            orderers.start_again(*id).await;
        }
    }

    fn attempt(&self, orderers: &Orderers, step: &str, id: u16, sources: &str) -> Result<String, String> {
        let output =
            tokio::task::block_in_place(|| self.command(orderers, step, id, sources).output_in_time()).unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(said) } else { Err(said) }
    }

    fn command(&self, orderers: &Orderers, step: &str, id: u16, sources: &str) -> Command {
        let page = std::fs::read_to_string(workspace().join("docs/disaster-recovery.md")).unwrap();
        let (_, rest) = page.split_once(&format!("<!-- executed by a test: {step} -->\n```sh\n")).unwrap();
        let lines = rest.split_once("```").unwrap().0.lines();
        let [line] = lines.filter(|line| *line != "systemctl start orderer").collect::<Vec<_>>()[..] else {
            panic!("the operator knows one command for {step}")
        };
        let (admin_msp, admin_msp_id) = orderers.keys.orderer_administrator();
        let mut command = Command::new("/bin/sh");
        command.args(["-uc", &format!("exec {line}")]).env_clear().envs(orderers.environment(id));
        command.env("PATH", programs().unwrap()).env("folder", &self.folder).env("sources", sources);
        command.env("admin_msp", admin_msp).env("admin_msp_id", admin_msp_id);
        command
    }
}

/// The option that names a block to trust.
pub fn joining(block: impl AsRef<Path>) -> String {
    format!("--join {} ", block.as_ref().display())
}
