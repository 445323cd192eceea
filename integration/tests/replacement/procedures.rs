//! The guided procedures. A shell executes their commands as the manual has them.

mod check;
mod recover;
mod renew;
mod restore;

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use integration::binary::{programs, workspace};
use integration::site::{STEP_TIMEOUT, wait_until};

use crate::orderers::{CHANNEL, Orderers};

/// Where the manual shows a command: a page under `docs`, and the name of a code block on it.
#[derive(Clone, Copy)]
struct DocumentedCommand {
    page: &'static str,
    block: &'static str,
}

/// A command of the manual that runs for one node. It is killed when this is dropped.
struct Running {
    id: u16,
    child: Child,
    printed: PathBuf,
    /// Appears when the command has run `systemctl start orderer`.
    start_asked: PathBuf,
}

impl Running {
    /// Executes the code block of `command`, with `options` at its end.
    fn start(orderers: &Orderers, command: DocumentedCommand, id: u16, options: &str) -> Self {
        let DocumentedCommand { page, block } = command;
        let page = fs::read_to_string(workspace().join("docs").join(page)).unwrap();
        let (_, rest) = page.split_once(&format!("<!-- executed by a test: {block} -->\n```sh\n")).unwrap();
        let line = rest.split_once("\n```").unwrap().0.replace("mychannel", CHANNEL);
        let tools = PathBuf::from(orderers.file(&format!("operator-{id}")));
        let (systemctl, start_asked, printed) = (tools.join("systemctl"), tools.join("start"), tools.join("printed"));
        if fs::create_dir(&tools).is_ok() {
            fs::write(&systemctl, format!("#!/bin/sh\n[ \"$*\" = 'start orderer' ] && : >{}\n", start_asked.display()))
                .unwrap();
            fs::set_permissions(&systemctl, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let mut shell = Command::new("/bin/sh");
        shell.args(["-uc", &format!("exec {line} {options}")]).env_clear().envs(orderers.environment(id));
        shell.env("PATH", format!("{}:{}", programs().unwrap().display(), tools.display())).env("sources", "");
        shell.env("folder", orderers.file("recovery")).env("updates", orderers.file("updates"));
        shell.env("backup", orderers.backup(id)).env("admin_msp", orderers.keys.orderer_administrator().0);
        let output = File::create(&printed).unwrap();
        let child = shell.stdin(Stdio::null()).stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap();
        Self { id, child, printed, start_asked }
    }

    fn printed(&self) -> String {
        fs::read_to_string(&self.printed).unwrap()
    }

    async fn says(&self, words: &str) {
        let waited = wait_until(words, async || Ok(self.printed().contains(words))).await;
        assert!(waited.is_ok(), "node {}: no {words:?} in\n{}", self.id, self.printed());
    }

    /// What it has printed.
    async fn succeeds(self, orderers: &mut Orderers) -> String {
        all_succeed(orderers, vec![self]).await.remove(0)
    }

    async fn fails(self, orderers: &mut Orderers, words: &str) {
        let (is_success, printed) = outcomes(orderers, vec![self]).await.remove(0);
        assert!(!is_success && printed.contains(words), "no failure with {words:?}:\n{printed}");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}

async fn all_succeed(orderers: &mut Orderers, commands: Vec<Running>) -> Vec<String> {
    let outcomes = outcomes(orderers, commands).await;
    outcomes.iter().for_each(|(is_success, printed)| assert!(is_success, "{printed}"));
    outcomes.into_iter().map(|(_, printed)| printed).collect()
}

/// Stands in for systemd until the commands have ended, or one has failed.
async fn outcomes(orderers: &mut Orderers, mut commands: Vec<Running>) -> Vec<(bool, String)> {
    let since = Instant::now();
    loop {
        for command in &commands {
            if fs::remove_file(&command.start_asked).is_ok() {
                orderers.start_again(command.id).await;
            }
        }
        let ends: Vec<_> = commands.iter_mut().map(|it| it.child.try_wait().unwrap().map(|it| it.success())).collect();
        let printed = commands.iter().map(Running::printed);
        if ends.contains(&Some(false)) || !ends.contains(&None) {
            return ends.iter().map(|end| *end != Some(false)).zip(printed).collect();
        }
        assert!(since.elapsed() < 2 * STEP_TIMEOUT, "{}", printed.collect::<Vec<_>>().join("\n---\n"));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The lines of a node's status that warn.
async fn warnings(orderers: &Orderers, id: u16) -> String {
    orderers.section(id, "warnings").await.to_string()
}

async fn wait_for_warning(orderers: &Orderers, id: u16, words: &str) {
    let waited = wait_until(words, async || Ok(warnings(orderers, id).await.contains(words))).await;
    assert!(waited.is_ok(), "node {id}: no {words:?} in {}", warnings(orderers, id).await);
}
