//! How the nodes of a life come to their channel.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fastrand::Rng;
use integration::site::wait_until;
use integration::standalone::StandaloneFrontend;

use super::plan::{Beginning, Oddity, Plan, With};
use super::{Life, SHORT_LOG};
use crate::channels::quiescence::{QUIESCENCE_TIME, SHORT_QUIESCENCE};
use crate::fabric::takeover;
use crate::faults::lies::LIES;
use crate::faults::misleading::Misleading;
use crate::faults::proxy::Misbehaviour;
use crate::orderers::{EMBEDDED_FRONTEND, Orderers};
use crate::upgrades::levels::LEVEL;

impl Life {
    pub(super) async fn begin(number: u64) -> Self {
        let mut random = Rng::with_seed(number);
        let plan = Plan::of(number, &mut random);
        println!("life {number}: {plan:?}");
        let is_one_late = matches!(plan.beginning, Beginning::TakenOver { last_comes_before: Some(_), .. });
        let orderers = set_up(number, &plan).await;
        let mut life = Self {
            number,
            random,
            frontend: None,
            another_genesis: orderers.another_genesis(),
            orderers,
            consenters: BTreeSet::from(plan.order),
            late: is_one_late.then_some(plan.order[3]),
            // A key is replaced in all channels of a node or in none.
            has_spare_key: plan.has_own_keys() && !plan.has_bystander,
            wiped: BTreeSet::new(),
            backed_up: BTreeSet::new(),
            deleted: BTreeSet::new(),
            sent: Vec::new(),
            plan,
        };
        life.open().await;
        if life.plan.oddity == Oddity::BehindFrontend {
            life.put_frontend().await;
        }
        life.sent = life.orderers.order(life.plan.order[0], 5).await;
        if life.plan.beginning == Beginning::WronglyJoined {
            let id = life.plan.order[3];
            let has_failed = async || Ok(life.orderers.info(id).await["status"] == "failed");
            wait_until("the wrong channel is shown as failed", has_failed).await.unwrap();
            life.orderers.crash(id).await;
            life.join_again(id, With::Genesis).await;
        }
        life.all_are_well().await;
        life
    }

    async fn open(&mut self) {
        let (order, late) = (self.plan.order, self.late);
        late.into_iter().for_each(|late| takeover::go_on_without(&mut self.orderers, late));
        for id in order.into_iter().rev().filter(|id| late != Some(*id)) {
            self.orderers.start_again(id).await;
            self.join_bystander(id).await;
            match self.plan.beginning {
                Beginning::TakenOver { .. } => {
                    tokio::time::sleep(Duration::from_millis(self.random.u64(..1_500))).await;
                }
                Beginning::WronglyJoined if id == order[3] => self.join(id, &self.another_genesis).await,
                _ => self.join(id, &self.orderers.genesis).await,
            }
        }
    }

    /// Starts the frontend, and has the channel name it as the place where followers get blocks.
    async fn put_frontend(&mut self) {
        let frontend = StandaloneFrontend::for_channel(&self.orderers.genesis).unwrap();
        wait_until("the frontend is there", async || Ok(frontend.is_open(0).await)).await.unwrap();
        let ([_, with_tls, _], address) = (frontend.endpoints().unwrap(), frontend.tls_address());
        (self.orderers.frontend, self.frontend) = (Some(with_tls), Some(frontend));
        self.orderers.change(1, &["endpoints", "--org", "OrdererOrg", "--set", &address]).await;
    }

    /// A node is started for the first time when the others have gone on without it. Only if it has a block that none
    /// of them had does its operator have to join it again.
    pub(super) async fn come_late(&mut self, id: u16, percent: [usize; 4]) {
        println!("life {}: node {id} comes", self.number);
        self.orderers.start_again(id).await;
        self.join_bystander(id).await;
        let (at, since) = (self.another(id), Instant::now());
        // What it has brought along may be as long as the others' chain, and says nothing.
        let height = self.height(at).await.max(self.height(id).await + 1);
        let may_have_more = percent.iter().all(|other| *other <= percent[usize::from(id) - 1]);
        let mut is_otherwise = false;
        let is_settled = async || {
            let is_said = self.orderers.said(id).contains(takeover::IS_OTHERWISE);
            is_otherwise = may_have_more && (is_said || since.elapsed() > IN_VAIN_AFTER);
            let is_ready = crate::admin::get(self.orderers.operations(id), "/readyz").await.status == 200;
            Ok(is_otherwise || is_ready && self.height(id).await >= height)
        };
        wait_until("the late node has found its channel", is_settled).await.unwrap();
        if is_otherwise {
            println!("life {}: node {id} has to join again", self.number);
            self.join_again(id, With::NewestConfig).await;
        }
        self.all_are_well().await;
    }
}

/// Nodes that have not been started.
async fn set_up(number: u64, plan: &Plan) -> Orderers {
    let in_a_block = if plan.is_long { 500 } else { 5 };
    let mut orderers = match plan.beginning {
        // They did not all end at the same block, and some lost power while they wrote one.
        Beginning::TakenOver { percent, .. } => {
            takeover::prepare(|id, length| length * percent[usize::from(id) - 1] / 100).await
        }
        _ if plan.has_own_keys() => Orderers::prepare_with_spare_keys(in_a_block).await,
        _ => Orderers::prepare_cutting(in_a_block, false).await,
    };
    orderers.give_sockets();
    // Each node's own matter. This one is the last to lead.
    orderers.set(4..=4, "ORDERER_BFT_ORDERING_BATCHREQUESTSMAX", "1");
    if plan.has_short_log {
        orderers.set(1..=4, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", &SHORT_LOG.to_string());
    }
    if let Some(level) = plan.level {
        orderers.set(1..=4, LEVEL, &level.to_string());
    }
    if plan.has_short_quiescence {
        orderers.set(1..=4, QUIESCENCE_TIME, &format!("{SHORT_QUIESCENCE:?}"));
    }
    match plan.oddity {
        Oddity::None => {}
        Oddity::WithoutClients(id) => serve_no_clients(&mut orderers, id..=id),
        Oddity::BehindFrontend => serve_no_clients(&mut orderers, 1..=4),
        Oddity::Withholds(id) => orderers.lie(id, Misbehaviour::Withholds).await,
        Oddity::Misleads(id) => {
            let misleading = Misleading::new(&orderers, id, &LIES, number);
            orderers.lie(id, Misbehaviour::Misleads(Arc::new(misleading))).await;
        }
    }
    orderers
}

fn serve_no_clients(orderers: &mut Orderers, ids: RangeInclusive<u16>) {
    orderers.set(ids.clone(), EMBEDDED_FRONTEND, "false");
    orderers.expect_unreachable(ids);
}

/// When an operator gives up on a late node whose group the others have deleted.
const IN_VAIN_AFTER: Duration = Duration::from_secs(20);
