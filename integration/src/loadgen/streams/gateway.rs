//! The gateway of one peer: one connection to each orderer, and new Broadcast streams for every envelope.
//!
//! Its connections and calls all run in one task, so a call costs neither a task nor a timer.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use fabric_proto::common::Status;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use orderer_node::client::{Answer, Call, ClientError, Endpoint};

use super::dues::Dues;
use super::link::Link;
use super::shared::Shared;
use crate::loadgen::args::Submit;
use crate::loadgen::key::Key;
use crate::loadgen::limits::BROADCAST_TIMEOUT;
use crate::loadgen::metrics::matching::LaneIndex;

pub(crate) struct Gateway {
    pub(crate) index: LaneIndex,
    pub(crate) submit: Submit,
    pub(crate) orderers: Vec<Endpoint>,
    pub(crate) shared: Arc<Shared>,
}

type Outcome = Result<Answer, ClientError>;

impl Gateway {
    /// Runs until nothing more is to be sent and every call has ended.
    pub(crate) async fn run(self, dues: Dues) {
        let links: Vec<Link> = self.orderers.iter().cloned().map(Link::new).collect();
        let drivers = join_all(links.iter().map(|link| link.connect(&self.shared))).await;
        let mut connections: FuturesUnordered<_> =
            links.iter().zip(drivers).map(|(link, driver)| link.maintain(driver, &self.shared)).collect();
        // Calls first, so that one write of a connection carries all that are due.
        tokio::select! {
            biased;
            () = self.send(dues, &links) => {}
            _ = connections.next() => {}
        }
    }

    async fn send(&self, mut dues: Dues, links: &[Link]) {
        let mut submissions = FuturesUnordered::new();
        loop {
            let due = tokio::select! {
                biased;
                Some(()) = submissions.next() => continue,
                due = dues.next(self.index, &self.shared) => due,
            };
            let Some(due) = due else { break };
            let Some(prepared) = self.shared.sources.take() else { break };
            self.shared.matching().on_sent(prepared.key, self.index, due);
            submissions.push(self.submit(links, Call::new(&prepared.envelope), prepared.key, due));
        }
        while submissions.next().await.is_some() {}
    }

    async fn submit(&self, links: &[Link], call: Call, key: Key, due: Instant) {
        let settle = |outcome| self.settle(key, due, outcome);
        match self.submit {
            Submit::All => to_all(links, &call, settle).await,
            Submit::One => to_one(links, &call.with_timeout(BROADCAST_TIMEOUT), settle).await,
        }
    }

    /// Records what the gateway would tell its client.
    fn settle(&self, key: Key, due: Instant, outcome: Outcome) {
        let shared = &self.shared;
        let freed = match outcome {
            Ok(answer) if is_accepted(self.submit, &answer) => {
                return shared.matching().on_acknowledged(key, due, Instant::now());
            }
            Ok(answer) => {
                shared.on_refusal(answer.status, &answer.info);
                shared.matching().on_refused(key)
            }
            Err(error) => {
                shared.on_trouble(&error);
                shared.matching().on_unanswered(key)
            }
        };
        shared.free(freed);
    }
}

/// Calls every orderer, and settles with the outcome that makes or rules out a quorum. The other calls go on.
async fn to_all(links: &[Link], call: &Call, settle: impl Fn(Outcome) + Sync) {
    let votes = Votes::new(links.len());
    let calls = links.iter().map(|link| async {
        let outcome = link.call(call).await;
        if votes.is_decided_by(outcome.as_ref().is_ok_and(|answer| is_accepted(Submit::All, answer))) {
            settle(outcome);
        }
    });
    join_all(calls).await;
}

/// Calls the orderers in random order, until one accepts the envelope or blames the client.
async fn to_one(links: &[Link], call: &Call, settle: impl Fn(Outcome)) {
    let mut untried: Vec<&Link> = links.iter().collect();
    while !untried.is_empty() {
        let link = untried.swap_remove(fastrand::usize(..untried.len()));
        let outcome = link.call(call).await;
        if untried.is_empty() || outcome.as_ref().is_ok_and(is_final) {
            return settle(outcome);
        }
    }
}

fn is_accepted(submit: Submit, answer: &Answer) -> bool {
    answer.status == Status::Success
        || (submit == Submit::All && answer.status == Status::ServiceUnavailable && answer.info == ALREADY_EXISTS)
}

/// Whether asking another orderer is pointless.
fn is_final(answer: &Answer) -> bool {
    answer.status == Status::Success || (400..500).contains(&i32::from(answer.status))
}

/// The outcomes of the calls for one envelope.
struct Votes {
    orderers: usize,
    accepted: AtomicUsize,
    failed: AtomicUsize,
}

impl Votes {
    const fn new(orderers: usize) -> Self {
        Self { orderers, accepted: AtomicUsize::new(0), failed: AtomicUsize::new(0) }
    }

    /// Counts an outcome. True for exactly one of all.
    fn is_decided_by(&self, is_accepted: bool) -> bool {
        let faulty = self.orderers.saturating_sub(1) / 3;
        let quorum = (self.orderers + faulty + 1).div_ceil(2);
        if is_accepted {
            self.accepted.fetch_add(1, Relaxed) + 1 == quorum
        } else {
            self.failed.fetch_add(1, Relaxed) + quorum == self.orderers
        }
    }
}

/// SmartBFT's answer to an envelope that another orderer has passed on already.
const ALREADY_EXISTS: &str = "failed to submit request: request already exists";

#[cfg(test)]
mod tests {
    use super::*;

    fn deciding(outcomes: &str) -> Vec<usize> {
        let votes = Votes::new(outcomes.len());
        outcomes.char_indices().filter(|(_, outcome)| votes.is_decided_by(*outcome == '+')).map(|(at, _)| at).collect()
    }

    #[test]
    fn one_outcome_makes_or_rules_out_the_quorum() {
        for (outcomes, at) in
            [("+", 0), ("-", 0), ("++++", 2), ("+-++", 3), ("-+-+", 2), ("----", 1), ("+++++", 3), ("--+++++", 6)]
        {
            assert_eq!(deciding(outcomes), [at], "{outcomes}");
        }
    }

    #[test]
    fn answers_count_as_they_do_for_a_gateway() {
        let answer = |status, info: &str| Answer { status, info: info.to_owned() };
        let exists = answer(Status::ServiceUnavailable, ALREADY_EXISTS);
        assert!(is_accepted(Submit::All, &exists) && !is_accepted(Submit::One, &exists));
        assert!(!is_accepted(Submit::All, &answer(Status::ServiceUnavailable, "no leader")));
        assert!(is_final(&answer(Status::Forbidden, "")) && !is_final(&exists));
    }
}
