//! Executes the manual's commands that change the shared settings, with the flags that a test wishes.

use std::fs;
use std::process::Command;

use bytes::Bytes;
use fabric_proto::common::Status;
use integration::administration::channel;
use integration::binary::{programs, workspace};
use integration::client::answer;
use integration::site::wait_until;
use skips::deadline::InTime as _;

use crate::orderers::{CHANNEL, Orderers};

impl Orderers {
    /// From their next start on, all nodes have a status socket.
    pub fn give_sockets(&mut self) {
        for id in 1..=5 {
            self.set(id..=id, "ORDERER_BFT_SOCKETS_STATUS", &self.socket(id));
        }
    }

    pub fn socket(&self, id: u16) -> String {
        self.file(&format!("{id}.sock"))
    }

    /// Proposes at a node and signs, which leaves `update.pb`. Gives what the first command prints, or its error.
    pub fn propose(&self, at: u16, wish: &str) -> Result<String, String> {
        let [propose, ..] = commands();
        assert!(propose.contains(EXAMPLE), "{propose}");
        self.propose_by(at, &propose.replace(EXAMPLE, wish))
    }

    /// The same with a whole command line in place of the manual's.
    pub fn propose_by(&self, at: u16, command: &str) -> Result<String, String> {
        let [_, sign, ..] = commands();
        let report = self.shell(&self.socket(at), command)?;
        self.shell("", &sign).unwrap();
        Ok(report)
    }

    /// What `peer channel update` would send of the last proposal.
    pub fn proposal(&self) -> Bytes {
        let [_, _, send, _] = commands();
        assert_eq!(send, format!("peer channel update -f update.pb -c {CHANNEL} $orderer"));
        let ((user, msp_id), file, ready) = (self.keys.user(), self.file("update.pb"), self.file("ready.pb"));
        channel(&["update", "wrap", "--msp-dir", user.to_str().unwrap(), "--msp-id", msp_id, "--out", &ready, &file])
            .unwrap();
        fs::read(ready).unwrap().into()
    }

    /// Sends the last proposal until a node takes it.
    pub async fn send_proposal(&self, at: u16) {
        let (update, mut last) = (self.proposal(), None);
        let is_taken = async || {
            last = answer(&self.endpoint(at), update.clone()).await.ok();
            Ok(matches!(last, Some((Status::Success, _))))
        };
        assert!(wait_until("the proposal is taken", is_taken).await.is_ok(), "{last:?}");
    }

    /// Waits until the process at this socket shows settings with this text. Gives all that it shows.
    pub async fn shows(&self, socket: &str, text: &str) -> String {
        let ([.., show], mut shown) = (commands(), String::new());
        let is_shown = async || {
            shown = self.shell(socket, &show).unwrap_or_else(|error| error);
            Ok(shown.contains(text))
        };
        assert!(wait_until(text, is_shown).await.is_ok(), "{socket} does not show {text:?}: {shown}");
        shown
    }

    /// Runs a line in the folder of the network. Gives its output, or its error.
    pub fn shell(&self, socket: &str, line: &str) -> Result<String, String> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-uc", line]).current_dir(self.file("")).env("PATH", programs().unwrap());
        let output =
            shell.env("socket", socket).env("admin_msp", self.keys.orderer_administrator().0).output_in_time().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }
}

fn commands() -> [String; 4] {
    let page = fs::read_to_string(workspace().join("docs/configuration.md")).unwrap();
    let (_, rest) = page.split_once("<!-- executed by a test: change the settings -->\n```sh\n").unwrap();
    let lines = rest.split_once("```").unwrap().0.replace("\\\n", "").replace("mychannel", CHANNEL);
    lines.lines().map(str::to_owned).collect::<Vec<_>>().try_into().unwrap()
}

/// The flags in the manual.
const EXAMPLE: &str = "--window 4 --checkpoint-interval 50";
