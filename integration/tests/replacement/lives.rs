//! Randomised lives of a channel.
//!
//! Operators follow the manual in any order and sometimes make mistakes, while clients send and nodes crash or
//! misbehave. After each step all nodes serve again. At the end there is one chain that holds every acknowledged
//! envelope once, no node has exited by itself, and no replica was accused.
//!
//! The number of a life determines everything ([`plan`]) except the timing of real processes. `LIVES=1000` runs that
//! many, starting at `LIFE` if it is set:
//!
//! ```text
//! LIVES=1000 cargo test -p integration --test replacement lives -- --ignored --nocapture
//! LIFE=17,40 cargo test -p integration --test replacement lives -- --ignored --nocapture
//! ```

mod beginning;
mod disaster;
mod manual;
mod plan;
mod settings;
mod steps;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use blockcutter::Level;
use blockcutter::limits::ORDERED_DIGESTS_MAX;
use bytes::Bytes;
use fabric_proto::ChannelId;
use fastrand::Rng;
use futures::FutureExt as _;
use integration::client::blocks;
use integration::process::tail;
use integration::site::wait_until;
use integration::standalone::StandaloneFrontend;
use integration::verifier::Verifier;
use nix::sys::signal::Signal;
use orderer_node::client::EnvelopeFactory;

use self::plan::{Beginning, Oddity, Plan, Step, With};
use crate::channels::quiescence::SHORT_QUIESCENCE;
use crate::clients::Clients;
use crate::orderers::{EMBEDDED_FRONTEND, Orderers};
use crate::upgrades::levels::LEVEL;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier: slow"]
async fn some_lives_of_a_channel_end_with_one_chain_and_everything_in_it() {
    let number = |text: &str| text.parse::<u64>().unwrap();
    let lives: Vec<u64> = match (std::env::var("LIFE"), std::env::var("LIVES")) {
        (first, Ok(count)) => (first.map_or(1, |first| number(&first))..).take(number(&count) as usize).collect(),
        (Ok(list), _) => list.split(',').map(number).collect(),
        _ => BY_DEFAULT.to_vec(),
    };
    let mut failed = Vec::new();
    for life in lives {
        let since = Instant::now();
        match AssertUnwindSafe(async { Life::begin(life).await.live().await }).catch_unwind().await {
            Ok(()) => println!("life {life}: well after {:.0} s", since.elapsed().as_secs_f64()),
            Err(_) => failed.push(life),
        }
    }
    assert!(failed.is_empty(), "these lives failed, and LIFE repeats them: {failed:?}");
}

struct Life {
    number: u64,
    plan: Plan,
    random: Rng,
    frontend: Option<StandaloneFrontend>,
    orderers: Orderers,
    /// A first block with which nobody began, made while all nodes have their first keys.
    another_genesis: Bytes,
    /// Who orders the channel now.
    consenters: BTreeSet<u16>,
    /// Who has not been started yet.
    late: Option<u16>,
    has_spare_key: bool,
    /// Whose disk was lost. The others change their leader for the sake of one node once in ten minutes.
    wiped: BTreeSet<u16>,
    /// Of whose blocks and join blocks there is a copy.
    backed_up: BTreeSet<u16>,
    /// The folders of groups that were deleted, by node.
    deleted: BTreeSet<(u16, OsString)>,
    /// What was acknowledged.
    sent: Vec<Bytes>,
}

impl Life {
    async fn live(mut self) {
        let clients = self.clients();
        if let Oddity::Misleads(byzantine) = self.plan.oddity {
            self.mislead_somebody(byzantine).await;
        }
        for (turn, (step, id)) in self.plan.steps.clone().into_iter().enumerate() {
            if let Beginning::TakenOver { percent, last_comes_before } = self.plan.beginning
                && let Some(late) = self.late.take_if(|_| last_comes_before == Some(turn))
            {
                self.come_late(late, percent).await;
            }
            if self.plan.rises_before == Some(turn) {
                self.rise().await;
            }
            self.take(step, id).await;
            self.orderers.assert_serving_is_true();
            if self.plan.has_short_quiescence && matches!(step, Step::Move | Step::Replace) {
                // The next step comes before the old group ends, meanwhile, or afterwards.
                tokio::time::sleep(SHORT_QUIESCENCE.mul_f64(0.7 + self.random.f64())).await;
            }
            tokio::time::sleep(Duration::from_millis(self.random.u64(..300))).await;
        }
        self.sent.extend(clients.stop().await);
        if self.plan.is_long {
            self.outlast_memories().await;
        }
        if self.ends_in_disaster() {
            self.survive_disaster().await;
        }
        self.end().await;
    }

    /// The nodes consent to the highest level, each with its next start.
    async fn rise(&mut self) {
        self.orderers.set(1..=4, LEVEL, &Level::HIGHEST.to_string());
        for id in self.present() {
            self.take(Step::Crash, id).await;
        }
    }

    async fn end(&mut self) {
        match self.plan.oddity {
            Oddity::WithoutClients(id) => {
                self.orderers.set(id..=id, EMBEDDED_FRONTEND, "true");
                self.orderers.crash(id).await;
            }
            Oddity::Withholds(id) => assert!(self.orderers.lies(id) > 0),
            Oddity::None | Oddity::BehindFrontend | Oddity::Misleads(_) => {}
        }
        let consenters: Vec<u16> = self.consenters.iter().copied().collect();
        self.orderers.check_chain_at(&consenters, &self.sent).await;
        self.all_are_well().await;
        if self.plan.has_bystander {
            self.bystander_orders().await;
        }
        for id in 1..=4 {
            self.orderers.stop(id, Signal::SIGTERM).await;
            let said = self.orderers.said(id);
            assert_eq!(said.lines().find(|line| NEVER_SAID.iter().any(|it| line.contains(it))), None);
        }
    }

    /// Others come to need blocks until one of them has been given a wrong one.
    async fn mislead_somebody(&mut self, byzantine: u16) {
        for with in [With::Genesis, With::NewestConfig].into_iter().cycle().take(MISLED_WITHIN) {
            if self.orderers.lies(byzantine) > 0 {
                return;
            }
            let id = self.another(byzantine);
            self.sent.extend(self.orderers.order(id, 15).await);
            self.take(Step::JoinAgain(with), id).await;
        }
        panic!("nobody was given a wrong block");
    }

    /// Orders more than groups remember, and starts all nodes again: a backlog somewhere comes up once more.
    async fn outlast_memories(&mut self) {
        let (at, before) = (self.another(0), self.sent.len());
        while self.sent.len() - before <= ORDERED_DIGESTS_MAX {
            self.sent.extend(self.orderers.order(at, 4_000).await);
        }
        self.take(Step::CrashAll, at).await;
        // What comes up late would be in the chain twice.
        tokio::time::sleep(Duration::from_secs(15)).await;
        self.sent.extend(self.orderers.order(at, 1).await);
    }

    /// The channel that stayed in the first group gets its first envelope, and every node serves it.
    async fn bystander_orders(&self) {
        let (msp, msp_id) = self.orderers.keys.user();
        let user = EnvelopeFactory::load(ChannelId::new(BYSTANDER).unwrap(), &msp, msp_id).unwrap();
        let sent = self.orderers.order_from(&user, self.plan.order[0], 1, 10).await;
        for id in 1..=4 {
            let served = blocks(&self.orderers.endpoint(id), &user, 2).await.unwrap();
            let mut verifier = Verifier::from_genesis(&self.orderers.genesis_of(BYSTANDER)).unwrap();
            assert_eq!(verifier.verify_next(&served[1]).unwrap().envelopes, sent);
        }
    }

    /// Each node runs, is what the configuration says, has the blocks that another had just now, and is ready: before
    /// that, no other may be missing.
    async fn all_are_well(&mut self) {
        for id in self.present() {
            self.orderers.assert_all_run();
            let relation = if self.consenters.contains(&id) { "consenter" } else { "follower" };
            let at = self.another(id);
            let height = self.height(at).await;
            let has_them = async || Ok(self.height(id).await >= height);
            wait_until(&format!("orderer {id} has {height} blocks"), has_them).await.unwrap();
            self.orderers.wait_for_relation(id, relation, "active").await;
            self.orderers.wait_until_ready(id).await;
        }
        for (id, group) in &self.deleted {
            // While a quorum has the group, the node may return to it, and takes no part in a founding.
            let is_back = self.orderers.data(*id).join("groups").join(group).exists();
            let rejoins = format!("of which it has no journal group={}", &group.to_string_lossy()[..8]);
            assert!(!is_back || self.orderers.said(*id).contains(&rejoins), "{group:?} is born again at {id}");
        }
    }

    fn clients(&self) -> Clients {
        let serving: Vec<u16> = (1..=4).filter(|id| self.serves(*id)).collect();
        Clients::wandering(&self.orderers, &serving, 2, CLIENTS_PAUSE)
    }

    /// Who has been started.
    fn present(&self) -> impl Iterator<Item = u16> + use<> {
        let late = self.late;
        (1..=4).filter(move |id| late != Some(*id))
    }

    fn serves(&self, id: u16) -> bool {
        self.plan.oddity != Oddity::WithoutClients(id)
    }

    /// A consenter other than this node that runs and serves clients.
    fn another(&mut self, than: u16) -> u16 {
        let is_other = |id: &u16| *id != than && self.serves(*id) && self.late != Some(*id);
        let others: Vec<u16> = self.consenters.iter().copied().filter(is_other).collect();
        others[self.random.usize(..others.len())]
    }

    async fn height(&self, id: u16) -> u64 {
        self.orderers.info(id).await["height"].as_u64().unwrap_or(0)
    }

    async fn newest_config(&self, at: u16) -> Vec<u8> {
        let mut newest = None;
        let is_served = async || {
            newest = self.orderers.config_block(at).await;
            Ok(newest.is_some())
        };
        wait_until(&format!("orderer {at} serves a config block"), is_served).await.unwrap();
        newest.unwrap()
    }
}

/// Real time does not repeat itself: the logs are all that is left of a life that failed.
impl Drop for Life {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (1..=4).for_each(|id| println!("== orderer {id}\n{}", tail(&self.orderers.said(id), 400)));
            self.frontend.iter().for_each(|frontend| println!("== frontend\n{}", tail(&frontend.log(), 400)));
        }
    }
}

/// Together they follow every procedure of the manual. In the second a node gets clients when its first group is
/// deleted.
const BY_DEFAULT: [u64; 2] = [23, 34];

const BYSTANDER: &str = "bystander";

/// Decisions between checkpoints where the log is short.
const SHORT_LOG: u64 = 8;

/// A life is about what happens to the nodes, so its clients leave them the processors.
const CLIENTS_PAUSE: Duration = Duration::from_millis(400);

/// How often somebody joins again until it is given a wrong block.
const MISLED_WITHIN: usize = 30;

const NEVER_SAID: [&str; 3] =
    ["no correct replica does this", "still holds its files", "a former group cannot be started"];
