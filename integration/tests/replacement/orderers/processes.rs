//! The life cycle of the `orderer` processes.

use std::process::{Command, ExitStatus};
use std::time::Instant;

use integration::binary;
use integration::material::ORDERERS;
use integration::process::{Process, read_log};
use integration::site::STEP_TIMEOUT;
use nix::sys::signal::Signal;
use skips::deadline::InTime as _;

use super::{Orderers, PLACES, POLL};
use crate::faults::proxy::{FaultyProxy, Misbehaviour};

impl Orderers {
    /// Has it been started, and not stopped?
    pub fn runs(&self, id: u16) -> bool {
        self.processes.contains_key(&id)
    }

    /// Every node that is started from now on is ours.
    pub fn replace(&mut self) {
        self.stock = None;
    }

    /// Every node that is started from now on is Fabric's.
    pub fn return_to(&mut self, programs: &std::path::Path) {
        self.stock = Some(programs.to_owned());
    }

    /// Runs a command of our `orderer` with the settings of a node. Gives what it has printed.
    pub fn command(&self, id: u16, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(binary::orderer().unwrap());
        let output = command.args(arguments).env_clear().envs(self.environment(id)).output_in_time().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(said) } else { Err(said) }
    }

    /// Starts all nodes again, with these variables besides.
    pub async fn restart_with(&mut self, variables: &[(&str, &str)]) {
        variables.iter().for_each(|(name, value)| self.set(1..=PLACES, name, value));
        for id in 1..=ORDERERS {
            self.stop(id, Signal::SIGTERM).await;
        }
        for id in 1..=ORDERERS {
            self.start_again(id).await;
        }
    }

    /// From now on, or from its first start on, a node misbehaves.
    pub async fn lie(&mut self, id: u16, misbehaviour: Misbehaviour) {
        let runs = self.runs(id);
        if runs {
            self.stop(id, Signal::SIGTERM).await;
        }
        self.proxies.insert(id, FaultyProxy::put(self.port_of(id), self.new_port(id), misbehaviour).await);
        if runs {
            self.start_again(id).await;
        }
    }

    /// From their next start on, all nodes behave.
    pub fn end_lies(&mut self) {
        self.proxies.clear();
    }

    pub fn has_proxy(&self, id: u16) -> bool {
        self.proxies.contains_key(&id)
    }

    /// How often a faulty node has misbehaved.
    pub fn lies(&self, id: u16) -> u64 {
        self.proxies[&id].lies()
    }

    /// Starts a node and waits until it logs that it serves.
    pub async fn start_again(&mut self, id: u16) {
        let stock = self.stock.as_ref().map(|programs| programs.join("orderer"));
        self.start_by(id, Command::new(stock.unwrap_or_else(|| binary::orderer().unwrap()))).await;
    }

    /// The same with a command that becomes the program in some other way.
    pub async fn start_by(&mut self, id: u16, command: Command) {
        // The log goes on where an earlier start ended.
        let (since, before) = (Instant::now(), read_log(&self.log(id)).matches(SERVING).count());
        self.launch(id, command);
        self.serves_after(id, since, before).await;
    }

    /// Waits until a node that waited for something logs that it serves.
    pub async fn serves_again(&mut self, id: u16, remedy: impl FnOnce()) {
        let before = read_log(&self.log(id)).matches(SERVING).count();
        remedy();
        self.serves_after(id, Instant::now(), before).await;
    }

    async fn serves_after(&mut self, id: u16, since: Instant, before: usize) {
        while self.processes[&id].log().matches(SERVING).count() == before {
            self.processes.get_mut(&id).unwrap().ensure_running().unwrap();
            assert!(since.elapsed() < STEP_TIMEOUT, "{}", self.processes[&id].log_tail());
            tokio::time::sleep(POLL).await;
        }
    }

    /// Starts a node by a command, and that is all.
    pub fn launch(&mut self, id: u16, mut command: Command) {
        self.before_step();
        // The gate has settings for the allocator.
        let allocator = std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"MIMALLOC_"));
        command.env_clear().envs(allocator).envs(self.environment(id));
        let process = Process::start(&format!("orderer {id}"), &mut command, &self.log(id)).unwrap();
        self.processes.insert(id, process);
    }

    /// Waits until a node has ended by itself.
    pub async fn wait_for_end(&mut self, id: u16) -> ExitStatus {
        let mut process = self.processes.remove(&id).unwrap();
        tokio::task::spawn_blocking(move || process.wait(STEP_TIMEOUT)).await.unwrap().unwrap()
    }

    /// No node has ended by itself.
    pub fn assert_all_run(&mut self) {
        self.processes.values_mut().try_for_each(Process::ensure_running).unwrap();
    }

    /// SIGKILL, and a new start.
    pub async fn crash(&mut self, id: u16) {
        self.kill(id);
        self.start_again(id).await;
    }

    /// SIGKILL.
    pub fn kill(&mut self, id: u16) {
        self.before_step();
        self.processes.remove(&id).unwrap().kill().unwrap();
    }

    /// Asks a node to end, which it does in good order.
    pub async fn stop(&mut self, id: u16, signal: Signal) {
        self.before_step();
        let process = self.processes.remove(&id).unwrap();
        let stopping = move || process.stop(signal, STEP_TIMEOUT);
        let status = tokio::task::spawn_blocking(stopping).await.unwrap().unwrap();
        // That of Fabric does not say how it ended.
        assert!(status.success() || self.stock.is_some(), "orderer {id}: {status}");
    }

    /// The process of a node that runs.
    pub fn process(&self, id: u16) -> &Process {
        self.before_step();
        &self.processes[&id]
    }
}

const SERVING: &str = "Beginning to serve requests";
