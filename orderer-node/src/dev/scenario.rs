//! The steps of a `dev` run, from waiting for the channels to open to the final checks.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{bail, ensure};
use blockcutter::config_block::cut_timeout;
use fabric_channel::{ChannelConfig, go_duration};
use replica_host::settings::GroupSettings;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};

use super::agreement::{self, Agreement, BlockRange};
use super::display::Display;
use super::fleet::{ChannelStatus, Fleet};
use super::follower::Follower;
use super::network::Network;
use super::network_file::{NetworkFile, NodeEntry, ProcessEntry};
use super::plan::VerificationOption;
use crate::client::{Endpoint, EnvelopeFactory, Latencies, LatencyRecorder, LoadCounts, LoadPlan, OpenLoop};

/// The command-line options that concern the load and the duration of a `dev` run.
pub(super) struct ScenarioOptions {
    pub(super) verification: VerificationOption,
    pub(super) rate_per_s: Option<u32>,
    pub(super) duration: Option<Duration>,
}

/// One `dev` run on a network whose processes have been started.
pub(super) struct Scenario<'a> {
    description: &'a NetworkFile,
    config: &'a ChannelConfig,
    /// The nodes by name.
    endpoints: Vec<(String, Endpoint)>,
    /// Where load is sent: the standalone frontends if there are any, otherwise the nodes.
    load_endpoints: Vec<Endpoint>,
    factory: EnvelopeFactory,
    verification: VerificationOption,
    rate_per_s: Option<u32>,
    duration: Option<Duration>,
}

/// The client tasks of a run: the load, and the reader of the chain that measures latencies.
struct InFlight {
    recorder: Arc<LatencyRecorder>,
    follower: Follower,
    load: Option<OpenLoop>,
}

impl<'a> Scenario<'a> {
    /// Prepares the client's identity and the endpoints of a run.
    ///
    /// # Errors
    /// The client's keys or an authority's certificate cannot be used.
    pub(super) fn new(
        network: &'a Network,
        description: &'a NetworkFile,
        options: ScenarioOptions,
    ) -> anyhow::Result<Self> {
        let factory = description.user(&description.channel)?;
        let endpoint = |node: &NodeEntry| Ok((node.name.clone(), ProcessEntry::from(node).endpoint()?));
        let endpoints = description.nodes.iter().map(endpoint).collect::<anyhow::Result<_>>()?;
        let load_endpoints = description.entry_points().map(ProcessEntry::endpoint).collect::<Result<_, _>>()?;
        Ok(Self {
            description,
            config: &network.config,
            endpoints,
            load_endpoints,
            factory,
            verification: options.verification,
            rate_per_s: options.rate_per_s,
            duration: options.duration,
        })
    }

    /// Runs until the time is over, then checks the outcome; without a duration it runs forever. Failures that do not
    /// end the run are added to `failures`.
    ///
    /// # Errors
    /// The nodes do not open, all exit, or their chains cannot be checked.
    pub(super) async fn play(
        &self,
        fleet: &mut Fleet,
        display: &mut Display,
        failures: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let channel_count = self.description.channels.len();
        let statuses = fleet.wait_until_open(&self.description.channel, channel_count).await?;
        for further in self.description.channels.iter().skip(1) {
            fleet.wait_until_open(&further.name, channel_count).await?;
        }
        let since = statuses.iter().map(|status| status.height).max().unwrap_or(0).max(1);
        self.introduce(display, since);
        let mut in_flight = self.begin(since);
        self.watch(&in_flight, fleet, display, failures).await?;
        let counts = match in_flight.load.take() {
            Some(load) => Some(load.stop(ANSWER_TIMEOUT).await),
            None => None,
        };
        let height = self.wait_for_quiet(&in_flight.recorder, fleet).await?;
        note_ended(fleet, display, failures);
        ensure!(height >= since, "the nodes are at height {height}, and began at {since}");
        failures.extend(in_flight.follower.broken());
        if let Some(counts) = &counts {
            display.say(&describe_load(counts, &conditions(self.verification, &self.description.ordering)));
            if counts.due < self.expected_due() / 10 * 9 {
                display.say("the load fell behind: this machine cannot sign and send as many");
            }
            failures.extend(check_load(counts, &in_flight.recorder));
        }
        let agreement = self.check_agreement(fleet, BlockRange { since, height }).await?;
        if failures.is_empty() {
            display.say(&summary(&agreement, &in_flight.recorder.latencies()));
        }
        Ok(())
    }

    fn begin(&self, since: u64) -> InFlight {
        let recorder = Arc::new(LatencyRecorder::new());
        let endpoints: Vec<Endpoint> = self.endpoints.iter().map(|(_, endpoint)| endpoint.clone()).collect();
        let follower = Follower::start(endpoints, self.factory.clone(), since, Arc::clone(&recorder));
        let load = self.rate_per_s.map(|rate_per_s| {
            let plan = LoadPlan { endpoints: self.load_endpoints.clone(), streams_per_endpoint: 1, rate_per_s };
            OpenLoop::start(plan, self.factory.sign_ahead(DATA_BYTES), Arc::clone(&recorder))
        });
        InFlight { recorder, follower, load }
    }

    /// Prints the status every second until the time is over.
    async fn watch(
        &self,
        in_flight: &InFlight,
        fleet: &mut Fleet,
        display: &mut Display,
        failures: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        let end = self.duration.map(|duration| Instant::now() + duration);
        let mut ticks = interval(STATUS_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut counted, mut counted_at) = (0, ticks.tick().await);
        loop {
            tokio::select! {
                () = sleep_until(end.unwrap_or(counted_at)), if end.is_some() => return Ok(()),
                _ = ticks.tick() => {}
            }
            note_ended(fleet, display, failures);
            if fleet.alive() == 0 {
                bail!("all nodes have ended: {}", failures.join("; "));
            }
            if let Some(broken) = in_flight.follower.broken() {
                bail!("the chain is broken: {broken}");
            }
            let statuses = fleet.statuses(&self.description.channel).await;
            let (now, envelopes) = (Instant::now(), in_flight.follower.envelopes());
            let rate = (envelopes - counted) as f64 / (now - counted_at).as_secs_f64();
            (counted, counted_at) = (envelopes, now);
            display.status(&self.status_line(&statuses, rate, &in_flight.recorder.latencies()));
        }
    }

    fn status_line(&self, statuses: &[ChannelStatus], rate: f64, latencies: &Latencies) -> String {
        let height = statuses.iter().map(|status| status.height).max().unwrap_or(0);
        let mut line = format!("height {height} | {rate:.0} envelopes/s | leader {}", self.leader(statuses));
        line += &format!(" | {} of {} nodes answer", statuses.len(), self.endpoints.len());
        if latencies.count > 0 {
            line += &format!(" | p50 {} p99 {}", millis(latencies.p50), millis(latencies.p99));
        }
        line
    }

    /// How many envelopes the load should have scheduled by the end of the run: its rate times the duration.
    fn expected_due(&self) -> u64 {
        u64::from(self.rate_per_s.unwrap_or(0)) * self.duration.unwrap_or_default().as_secs()
    }

    /// The leader that most of the answering nodes report.
    fn leader(&self, statuses: &[ChannelStatus]) -> String {
        let votes = |leader: u16| statuses.iter().filter(|status| status.leader == Some(leader)).count();
        let leader = statuses.iter().filter_map(|status| status.leader).max_by_key(|leader| votes(*leader));
        let node = leader.and_then(|leader| self.endpoints.get(usize::from(leader)));
        node.map_or("unknown", |(name, _)| name).to_owned()
    }

    /// Waits until nothing is in flight and all running nodes have the same height.
    async fn wait_for_quiet(&self, recorder: &LatencyRecorder, fleet: &Fleet) -> anyhow::Result<u64> {
        let quiet = (self.config.batch_timeout() * 2).max(QUIET_MIN);
        let deadline = Instant::now() + QUIET_TIMEOUT;
        let (mut last, mut last_change) = (Vec::new(), Instant::now());
        loop {
            let statuses = fleet.statuses(&self.description.channel).await;
            if statuses != last {
                (last, last_change) = (statuses, Instant::now());
            }
            let time_limit = if recorder.outstanding() == 0 { quiet } else { quiet * OUTSTANDING_TIMEOUT_FACTOR };
            let heights: Vec<u64> = last.iter().map(|status| status.height).collect();
            let is_equal = heights.windows(2).all(|pair| pair[0] == pair[1]);
            if let (true, Some(height)) = (is_equal && last_change.elapsed() >= time_limit, heights.first()) {
                return Ok(*height);
            }
            if Instant::now() > deadline {
                let heights: Vec<String> = last.iter().map(|it| format!("{} at {}", it.name, it.height)).collect();
                bail!(
                    "the nodes do not settle at one height within {} s: {}",
                    QUIET_TIMEOUT.as_secs(),
                    heights.join(", ")
                );
            }
            sleep(QUIET_POLL_INTERVAL).await;
        }
    }

    /// Compares the chains of the running nodes.
    async fn check_agreement(&self, fleet: &Fleet, range: BlockRange) -> anyhow::Result<Agreement> {
        let statuses = fleet.statuses(&self.description.channel).await;
        let lives = |name: &str| statuses.iter().any(|status| status.name == name);
        let nodes: Vec<_> = self.endpoints.iter().filter(|(name, _)| lives(name)).cloned().collect();
        agreement::check(&nodes, &self.factory, self.config, range).await
    }

    /// Prints what a Fabric client needs to connect.
    fn introduce(&self, display: &mut Display, height: u64) {
        let network = self.description;
        let batch = self.config.batch_size();
        let timeout = go_duration::format(cut_timeout(self.config));
        let (count, channel) = (batch.max_message_count, &network.channel);
        display.say(&format!(
            "channel {channel} at height {height}: blocks of up to {count} envelopes, or after {timeout}"
        ));
        for node in &network.nodes {
            display.say(&format!(
                "  {:<4} {:<22} pid {:<8} log {}",
                node.name,
                node.address,
                node.pid,
                node.log.display()
            ));
        }
        for frontend in &network.frontends {
            let (name, address, log) = (&frontend.name, &frontend.address, frontend.log.display());
            display.say(&format!("  {name:<4} {address:<22} pid {:<8} log {log}", frontend.pid));
        }
        if let [_, further @ ..] = &network.channels[..]
            && !further.is_empty()
        {
            let names: Vec<&str> = further.iter().map(|channel| channel.name.as_str()).collect();
            display.say(&format!("further channels {}", names.join(", ")));
        }
        let Some(first) = network.nodes.first() else { return };
        let (msp, ca) = (network.client.msp_dir.display(), first.tls_ca.display());
        display.say(&format!("genesis block   {}", network.genesis.display()));
        display.say(&format!("TLS authority   {ca}"));
        display.say(&format!("client's MSP    {msp} ({})", network.client.msp_id));
        display.say(&format!("all keys        {}", network.crypto.display()));
        display.say("try:");
        display.say(&format!("  CORE_PEER_LOCALMSPID={} CORE_PEER_MSPCONFIGPATH={msp} \\", network.client.msp_id));
        display.say(&format!(
            "  peer channel fetch newest newest.block -c {channel} -o {} --tls --cafile {ca}",
            first.address
        ));
    }
}

fn note_ended(fleet: &mut Fleet, display: &mut Display, failures: &mut Vec<String>) {
    for ended in fleet.newly_ended() {
        let text = format!("{} {}, see {}", ended.name, ended.how, ended.log.display());
        display.say(&text);
        failures.push(text);
    }
}

/// Describes the nodes' verification, durability and shared settings, in the terms of [`crate::config`].
fn conditions(verification: VerificationOption, settings: &GroupSettings) -> String {
    let verification = match verification {
        VerificationOption::Full => "verification full: client signatures by the frontend and by every node",
        VerificationOption::Frontends => "verification frontends: client signatures by the frontend alone",
    };
    format!("{verification}; durability full; {settings}")
}

fn describe_load(counts: &LoadCounts, conditions: &str) -> String {
    let LoadCounts { due, acknowledged, refused, left_out, resent, .. } = counts;
    format!(
        "load: {due} envelopes due, {acknowledged} acknowledged, {refused} refused, {left_out} left out, {resent} sent again\n\
         conditions: {conditions}"
    )
}

/// Lists the failures of a load: lost, unanswered, repeated and refused envelopes. Envelopes that the load never sent
/// are no failure, because they only mean that this machine was too slow.
fn check_load(counts: &LoadCounts, recorder: &LatencyRecorder) -> Vec<String> {
    let unaccounted = recorder.unaccounted();
    let trouble = counts.trouble.as_deref().unwrap_or("no reason given");
    let findings = [
        (unaccounted.acknowledged as u64, "acknowledged envelopes are in no block".to_owned()),
        (unaccounted.unanswered as u64, format!("envelopes were never answered, last trouble: {trouble}")),
        (unaccounted.repeated, "envelopes are in the chain twice".to_owned()),
        (counts.refused, format!("envelopes were refused, last trouble: {trouble}")),
    ];
    findings.into_iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}")).collect()
}

fn summary(agreement: &Agreement, latencies: &Latencies) -> String {
    let Agreement { nodes, blocks, envelopes } = agreement;
    let mut line = format!("blocks={blocks} envelopes={envelopes} ");
    if latencies.count > 0 {
        line += &format!("p50={} p99={} ", millis(latencies.p50), millis(latencies.p99));
    }
    line + &format!("equal block hashes on {nodes} nodes")
}

fn millis(duration: Duration) -> String {
    format!("{:.1}ms", duration.as_secs_f64() * 1000.0)
}

/// The size of the data in each envelope of the load.
const DATA_BYTES: usize = 200;
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// How long the load waits for its last answers. Longer than a frontend waits before it gives up.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const QUIET_MIN: Duration = Duration::from_secs(1);
const QUIET_POLL_INTERVAL: Duration = Duration::from_millis(100);
const QUIET_TIMEOUT: Duration = Duration::from_secs(60);
/// While envelopes are still undelivered, the heights must stand still this many times longer before the final check
/// begins.
const OUTSTANDING_TIMEOUT_FACTOR: u32 = 5;

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::client::EnvelopeKey;

    #[test]
    fn the_summary_is_one_line() {
        let agreement = Agreement { nodes: 4, blocks: 1001, envelopes: 10_001 };
        let mut latencies = Latencies::default();
        assert_eq!(summary(&agreement, &latencies), "blocks=1001 envelopes=10001 equal block hashes on 4 nodes");
        (latencies.count, latencies.p50) = (10_001, Duration::from_micros(26_240));
        latencies.p99 = Duration::from_millis(1047);
        let expected = "blocks=1001 envelopes=10001 p50=26.2ms p99=1047.0ms equal block hashes on 4 nodes";
        assert_eq!(summary(&agreement, &latencies), expected);
    }

    #[test]
    fn only_what_is_lost_refused_or_repeated_counts_against_the_nodes() {
        let (recorder, now) = (LatencyRecorder::new(), Instant::now());
        let mut counts = LoadCounts { due: 10, acknowledged: 8, left_out: 1, resent: 5, ..LoadCounts::default() };
        assert!(check_load(&counts, &recorder).is_empty());
        let [lost, unanswered, repeated] = [b"1", b"2", b"3"].map(|it| EnvelopeKey::of(it));
        for key in [lost, unanswered, repeated] {
            recorder.on_submitted(key, now);
        }
        recorder.on_acknowledged(lost);
        recorder.on_delivered(repeated, now);
        recorder.on_delivered(repeated, now);
        (counts.refused, counts.trouble) = (2, Some("BAD_REQUEST: why".to_owned()));
        let expected = [
            "1 acknowledged envelopes are in no block",
            "1 envelopes were never answered, last trouble: BAD_REQUEST: why",
            "1 envelopes are in the chain twice",
            "2 envelopes were refused, last trouble: BAD_REQUEST: why",
        ];
        assert_eq!(check_load(&counts, &recorder), expected);
    }
}
