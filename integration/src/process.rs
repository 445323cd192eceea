//! A child process that a test can signal or await.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// A process that is killed when this is dropped.
#[derive(Debug)]
pub struct Process {
    name: String,
    log: PathBuf,
    child: Child,
}

/// What a process has in its environment, besides that of this one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(crate) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.envs(&self.0);
        command
    }

    pub(crate) fn set(&mut self, variables: &[(&str, &str)]) {
        self.0.extend(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    }
}

impl Process {
    /// Starts `command`; what it prints is appended to `log`.
    ///
    /// # Errors
    /// It cannot be started, or the log cannot be written.
    pub fn start(name: &str, command: &mut Command, log: &Path) -> anyhow::Result<Self> {
        let file = File::options().create(true).append(true).open(log);
        let file = file.with_context(|| format!("cannot write {}", log.display()))?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let child = command.spawn().with_context(|| format!("cannot start {name}"))?;
        Ok(Self { name: name.to_owned(), log: log.to_owned(), child })
    }

    /// Starts a node or a standalone frontend with the settings file `config`.
    pub fn start_with_settings(name: &str, mut program: Command, config: &Path, log: &Path) -> anyhow::Result<Self> {
        Self::start(name, program.arg("start").env("FABRIC_CFG_PATH", config.with_file_name("")), log)
    }

    /// Its name in error messages.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Everything that it, and those before it with the same log, have printed.
    #[must_use]
    pub fn log(&self) -> String {
        read_log(&self.log)
    }

    /// SIGKILL: it cannot do anything any more, not even close its files in order.
    ///
    /// # Errors
    /// It has ended already.
    pub fn kill(mut self) -> anyhow::Result<()> {
        self.signal(Signal::SIGKILL)?;
        let status = self.child.wait()?;
        if status.signal() != Some(Signal::SIGKILL as i32) {
            bail!("{} had ended before it was killed: {status}", self.name);
        }
        Ok(())
    }

    /// SIGSTOP: its sockets stay open but are not read.
    ///
    /// # Errors
    /// It has ended.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal(Signal::SIGSTOP)
    }

    /// SIGCONT.
    ///
    /// # Errors
    /// It has ended.
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal(Signal::SIGCONT)
    }

    /// Sends a signal and waits for the end.
    ///
    /// # Errors
    /// It does not end in time.
    pub fn stop(mut self, signal: Signal, timeout: Duration) -> anyhow::Result<ExitStatus> {
        self.signal(signal)?;
        self.wait(timeout)
    }

    /// Waits for the end.
    ///
    /// # Errors
    /// It does not come in time.
    pub fn wait(&mut self, timeout: Duration) -> anyhow::Result<ExitStatus> {
        let since = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if since.elapsed() > timeout {
                bail!("{} does not end", self.name);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// How it ended, if it has.
    ///
    /// # Errors
    /// The system call fails.
    pub fn ended(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Checks that it has not exited.
    ///
    /// # Errors
    /// It has; the text gives the exit status and the end of its log.
    pub fn ensure_running(&mut self) -> anyhow::Result<()> {
        match self.ended()? {
            Some(status) => bail!("{} has ended: {status}\n{}", self.name, self.log_tail()),
            None => Ok(()),
        }
    }

    /// The last lines of its log, for an error message.
    #[must_use]
    pub fn log_tail(&self) -> String {
        tail(&self.log(), LOG_TAIL_LINES)
    }

    /// Bytes of memory it has in use now.
    ///
    /// # Errors
    /// It has ended.
    pub fn resident_bytes(&self) -> anyhow::Result<u64> {
        let path = format!("/proc/{}/status", self.id());
        let status = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
        let kilobytes: u64 = line.trim().trim_end_matches(" kB").parse().context("VmRSS")?;
        Ok(kilobytes * 1024)
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        kill(Pid::from_raw(self.id() as i32), signal).with_context(|| format!("cannot signal {}", self.name))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // One that has ended and been waited for cannot be killed any more, and need not be.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Polls `is_ready` until it holds (`true`) or the deadline has passed (`false`).
///
/// # Errors
/// One of the processes exits first.
pub(crate) async fn wait_until_ready<F: Future<Output = bool>>(
    processes: &mut [Process],
    deadline: Instant,
    mut is_ready: impl FnMut() -> F,
) -> anyhow::Result<bool> {
    while !is_ready().await {
        processes.iter_mut().try_for_each(Process::ensure_running)?;
        if Instant::now() >= deadline {
            return Ok(false);
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(true)
}

/// Runs a command to its end, and returns its standard output without surrounding white space.
///
/// # Errors
/// The command cannot be started, or fails.
pub fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = command.stderr(Stdio::inherit()).output().with_context(|| format!("cannot run {command:?}"))?;
    let printed = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    ensure!(output.status.success(), "{command:?} ended with {}\n{printed}", output.status);
    Ok(printed)
}

/// The text of a log file; empty if there is none.
#[must_use]
pub fn read_log(path: &Path) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

/// Fails if a process has panicked. Our programs survive the panic of a job or a stream, so often only the log tells.
/// Does nothing during a panic, which makes it safe in a destructor.
///
/// # Panics
/// The log has a panic; the text quotes the first one.
pub fn assert_no_panic(name: &str, log: &str) {
    if let Some(panic) = first_panic(log).filter(|_| !std::thread::panicking()) {
        panic!("{name} has panicked:\n{panic}");
    }
}

/// The programs' hook calls that of the standard library, which prints these words whether or not the panic is caught.
fn first_panic(log: &str) -> Option<String> {
    let lines: Vec<_> = log.lines().skip_while(|line| !line.contains(" panicked at ")).take(LOG_TAIL_LINES).collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// The last lines of a log.
#[must_use]
pub fn tail(text: &str, lines: usize) -> String {
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

/// The pause between two polls of a condition.
pub(crate) const POLL: Duration = Duration::from_millis(50);
const LOG_TAIL_LINES: usize = 20;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// The test runs itself as that process, because the wording is the toolchain's.
    #[test]
    fn a_panic_that_a_process_survives_is_found_in_its_log() {
        if std::env::var_os("AS_SURVIVOR").is_some() {
            assert!(std::thread::spawn(|| "no number".parse::<u8>().expect("on purpose")).join().is_err());
            return;
        }
        let name = "process::tests::a_panic_that_a_process_survives_is_found_in_its_log";
        let (folder, mut command) = (tempfile::tempdir().unwrap(), Command::new(std::env::current_exe().unwrap()));
        command.args(["--nocapture", "--exact", name]).env("AS_SURVIVOR", "1");
        let mut survivor = Process::start("the survivor", &mut command, &folder.path().join("log")).unwrap();
        assert!(survivor.wait(Duration::from_secs(60)).unwrap().success(), "{}", survivor.log());
        assert!(first_panic(&survivor.log()).is_some_and(|it| it.contains("on purpose")), "{}", survivor.log());
        assert_eq!(first_panic("all is well\n"), None);
    }
}
