//! Transactions against four members without databases, which reply as a test says.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use replicated_service::{
    At, BadState, BoxFuture, Caller, Client, Direct, LocalGroup, Node, PublicKey, Service, State,
};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::Transaction;
use crate::limits::STATEMENT_TIME_MAX;
use crate::messages::{self, Outcome, Verdict};
use crate::protocol::{
    Action, Answer, Operation, Reply, Report, Request, RequestKind, Script, Session, Status, Step, unmarked,
};
use crate::proxy::cancellation::Cancellation;
use crate::proxy::group::Group;
use crate::proxy::masters::Masters;

/// Enough for a very busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

const POLL_PAUSE: Duration = Duration::from_millis(10);

/// What a member replies to a request other than a ping. `None` is no reply, ever.
type Conduct = fn(u32, Request) -> Option<Reply>;

#[tokio::test]
#[ignore = "long tier: slow"]
async fn a_master_that_calls_each_new_transaction_closed_is_replaced() {
    is_served_in_the_end(|member, _| Some(if member == 1 { Status::Closed.into() } else { answer(None) })).await;
}

#[tokio::test]
async fn a_master_that_calls_each_transaction_closed_at_its_second_statement_is_replaced() {
    is_served_in_the_end(|member, request| {
        let is_later = Script::decode(request.script).unwrap().done > 0;
        Some(if member == 1 && is_later { Status::Closed.into() } else { answer(None) })
    })
    .await;
}

#[tokio::test]
async fn a_master_that_makes_up_errors_other_than_conflicts_is_replaced() {
    is_served_in_the_end(|member, request| {
        let code = ["53200", "57014", "55P03"][request.transaction as usize % 3];
        Some(answer((member == 1).then_some(code)))
    })
    .await;
}

#[tokio::test]
async fn a_master_whose_answers_never_end_is_replaced() {
    is_served_in_the_end(|member, _| {
        let piece = Answer { has_more: member == 1, ..Answer::default() };
        Some(Reply { answer: Some(piece), ..Reply::from(Status::Done) })
    })
    .await;
}

#[tokio::test]
async fn a_check_that_three_refuse_does_not_wait_long_for_the_fourth() {
    let conduct: Conduct = |member, request| match request.kind() {
        RequestKind::Answer => Some(answer(None)),
        _ => (member != 4).then(|| Status::Closed.into()),
    };
    let members = Members::start(conduct, Duration::from_secs(2)).await;
    let commit = members.await_transaction().await.commit(None);
    let failure = timeout(STATEMENT_TIME_MAX, commit).await.unwrap().unwrap_err();
    assert_eq!(failure.code, "40001");
    members.stop().await;
}

async fn is_served_in_the_end(conduct: Conduct) {
    // A busy machine must make an attempt within 40 times this timeout, or its refusals are forgotten.
    let members = Members::start(conduct, Duration::from_millis(150)).await;
    drop(members.await_transaction().await);
    members.stop().await;
}

fn answer(code: Option<&str>) -> Reply {
    let answer = Answer { error: code.map(|code| Report::new(code, "made up")), ..Answer::default() };
    Reply { answer: Some(answer), ..Reply::from(Status::Done) }
}

struct Members {
    group: Arc<Group>,
    nodes: Vec<Node>,
    _ports: LocalGroup,
    _folder: TempDir,
}

impl Members {
    async fn start(conduct: Conduct, patience: Duration) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (local, mut nodes) = (LocalGroup::create(&folder, 4).unwrap(), Vec::new());
        for id in 1..=4 {
            let config = local.node(id).unwrap().direct(Member { id, conduct });
            nodes.push(Node::start(config, Terms::default()).await.unwrap());
        }
        let client = Client::connect(local.client().unwrap().timeout(TIMEOUT)).await.unwrap();
        let group = Arc::new(Group::new(client, patience, Masters::One, TIMEOUT));
        // A master without a link would be replaced for its silence.
        let linking = async {
            for id in 1..=4 {
                while group.ask(id, Request::default(), TIMEOUT).await.status() != Status::Done {
                    sleep(POLL_PAUSE).await;
                }
            }
        };
        timeout(TIMEOUT, linking).await.unwrap();
        Self { group, nodes, _ports: local, _folder: folder }
    }

    /// Tries until two statements of one transaction succeed.
    async fn await_transaction(&self) -> Transaction {
        let trying = async {
            loop {
                if let Ok(transaction) = self.attempt().await {
                    return transaction;
                }
                sleep(POLL_PAUSE).await;
            }
        };
        timeout(TIMEOUT, trying).await.expect("the proxy is served")
    }

    async fn attempt(&self) -> Result<Transaction, Report> {
        let step = || Step { statement: messages::Step::run("SELECT 1"), ..Step::default() };
        let (cancellation, session) = (Arc::new(Cancellation::new(Arc::clone(&self.group))), Session::default());
        let (mut transaction, mut piece) = Transaction::begin(&self.group, &cancellation, &session, step()).await?;
        while piece.has_more {
            piece = transaction.more().await?;
        }
        if let Some(error) = piece.error {
            return Err(error);
        }
        let second = transaction.run(step()).await?;
        second.error.map_or(Ok(transaction), Err)
    }

    async fn stop(self) {
        for node in self.nodes {
            node.stop().await;
        }
    }
}

struct Member {
    id: u32,
    conduct: Conduct,
}

impl Direct for Member {
    fn answer(&self, _: PublicKey, _: Caller, question: Bytes) -> BoxFuture<'static, Bytes> {
        let request = Request::decode(unmarked(&question).unwrap()).unwrap();
        let is_ping = request.kind() == RequestKind::Ping;
        let reply = if is_ping { Some(Reply::from(Status::Done)) } else { (self.conduct)(self.id, request) };
        match reply {
            Some(reply) => Box::pin(std::future::ready(Bytes::from(reply.encode_to_vec()))),
            None => Box::pin(std::future::pending::<Bytes>()),
        }
    }
}

/// Numbers the transactions and the terms. A member that misses some of them differs, which the others outvote.
#[derive(Default)]
struct Terms(Outcome);

impl Service for Terms {
    fn execute(&mut self, operation: Bytes, _: &At<'_>) -> Bytes {
        let Outcome { mut transaction, mut term, .. } = self.0;
        match Operation::decode(unmarked(&operation).unwrap()).unwrap().action {
            Some(Action::Begin(())) => transaction += 1,
            Some(Action::Depose(ended)) if ended == term => term += 1,
            _ => {}
        }
        self.0 = Outcome { transaction, term, master: (term % 4) as u32 + 1, ..Outcome::of(Verdict::Done) };
        self.0.encode_to_vec().into()
    }

    fn query(&self, _: Bytes) -> Bytes {
        Bytes::new()
    }

    fn snapshot(&self) -> State {
        Bytes::from(self.0.encode_to_vec()).into()
    }

    fn restore(&mut self, _: State) -> Result<(), BadState> {
        Ok(())
    }
}
