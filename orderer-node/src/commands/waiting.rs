//! How commands wait: for other operators, and until their node serves.

use std::fmt::Display;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use frontend_shim::status::query;
use replica_host::log::printable::in_one_line;

use crate::status::socket::ShortPath;

/// The flags of a procedure that ends with the start of its node.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct StartArgs {
    /// A shell command that starts the node, such as 'systemctl start orderer'. Then wait until the node serves.
    #[arg(long, value_name = "COMMAND")]
    start: Option<String>,
    /// Exit with 1 after so many seconds of waiting between two steps. The same command goes on later. Default: no limit.
    #[arg(long, value_name = "SECONDS")]
    wait: Option<u64>,
}

/// A wait with an optional time limit, which prints what it is waiting for.
pub(crate) struct Wait {
    limit: Option<Duration>,
    began: Instant,
    said: Option<(String, Instant)>,
}

impl StartArgs {
    pub(crate) const fn is_given(&self) -> bool {
        self.start.is_some() || self.wait.is_some()
    }

    pub(crate) fn wait(&self) -> Wait {
        Wait::of(self.wait.map(Duration::from_secs))
    }

    /// Starts the node with the command of `--start`, or else tells the operator to start it. Returns whether it was
    /// started.
    pub(crate) fn start(&self) -> anyhow::Result<bool> {
        let Some(command) = &self.start else {
            tell("start the node now, and run this command again: it then waits until the node serves");
            return Ok(false);
        };
        tell(format!("starting the node: {command}"));
        let ended = std::process::Command::new("/bin/sh").arg("-c").arg(command).status().context("--start")?;
        ensure!(ended.success(), "`{command}` has ended with {ended}: start the node, and run this command again");
        Ok(true)
    }
}

impl Wait {
    pub(crate) fn of(limit: Option<Duration>) -> Self {
        Self { limit, began: Instant::now(), said: None }
    }

    /// Prints what is awaited if that has changed, and sleeps briefly. Fails when the time limit has passed.
    pub(crate) async fn pause(&mut self, awaited: &str) -> anyhow::Result<()> {
        let awaited = awaited.trim_end().to_owned();
        ensure!(
            self.limit.is_none_or(|limit| self.began.elapsed() < limit),
            "still waiting; run this command again to go on:\n{awaited}"
        );
        // Ignore digits when comparing messages. They count seconds and blocks, so they change all the time.
        let without_numbers = |text: &str| text.replace(|it: char| it.is_ascii_digit(), "");
        let is_news = |(said, at): &(String, Instant)| {
            *said != awaited && (without_numbers(said) != without_numbers(&awaited) || at.elapsed() > REPEAT_AFTER)
        };
        if self.said.as_ref().is_none_or(is_news) {
            tell_with_details("waiting:", &awaited);
            self.said = Some((awaited, Instant::now()));
        }
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }

    /// Waits until the node is ready for these channels, or for all if none is named. `socket` is called before each
    /// attempt, because a node that starts with a new data folder has yet to record where its socket is.
    pub(crate) async fn until_ready(
        mut self,
        socket: impl Fn() -> PathBuf,
        channels: &[impl Display],
    ) -> anyhow::Result<()> {
        let named: Vec<_> = channels.iter().map(|channel| format!("channel={channel}")).collect();
        let route = format!("/readyz?{}", if named.is_empty() { "all".to_owned() } else { named.join("&") });
        loop {
            match query(ShortPath::to(&socket()).path(), &route).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(reasons)) => self.pause(&reasons).await?,
                Err(error) => {
                    self.pause(&format!("{error}; if the node has ended, its last log line says why")).await?
                }
            }
        }
    }
}

/// Prints a line for the operator. A closed output stops no step.
pub(crate) fn tell(line: impl Display) {
    // Keep the output on one line, because other nodes and configurations choose some of its words.
    let _ = writeln!(std::io::stdout(), "{}", in_one_line(line.to_string().into()));
}

/// Prints a heading, and the lines of `details` indented below it.
pub(crate) fn tell_with_details(heading: impl Display, details: &str) {
    tell(heading);
    details.lines().for_each(|line| tell(format_args!("  {line}")));
}

const PAUSE: Duration = Duration::from_millis(250);
const REPEAT_AFTER: Duration = Duration::from_secs(5);
