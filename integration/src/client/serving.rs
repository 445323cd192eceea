//! Checks that a node which says that it serves a channel delivers an envelope.
//!
//! Every network of the tests does this when it is dropped, in whatever state its test has left it. With the variable
//! `CHECK_SERVING` it does so before every step too. That is no default, because a check lets the network settle, and
//! many tests take their next step before it has.
//!
//! A node that cannot be reached fails. A test that shuts clients out on purpose says so with `expect_unreachable`.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, bail};
use fabric_proto::common::Status;
use frontend_shim::status::StatusReport;
use futures::future::join_all;
use orderer_node::client::{BroadcastClient, DeliverClient, Endpoint, EnvelopeFactory, Seek};
use tokio::time::{Instant, timeout};

use super::key::{Key, key_of};
use crate::site::{NodeId, STEP_TIMEOUT, Site};

/// Sends envelopes to a node for as long as it says that it serves the user's channel, until it has delivered one.
/// Returns whether it has. A node passes too if the channel forbids this user to write, or is in maintenance.
///
/// # Errors
/// It goes on saying so, and delivers none.
pub async fn check(
    status: impl AsyncFn() -> Option<StatusReport>,
    endpoint: &Endpoint,
    user: &EnvelopeFactory,
) -> anyhow::Result<bool> {
    let serves = async || {
        let report = timeout(ANSWER_TIMEOUT, status()).await.ok()??;
        let mut verdicts = report.sections.get("service")?.as_array()?.iter();
        verdicts.find(|it| it["channel"] == user.channel().as_str() && it["state"] == "serving")?;
        Some(report.channels.iter().find(|it| it.id == user.channel().as_str())?.certified_height)
    };
    let Some(height) = serves().await else { return Ok(false) };
    let (deadline, mut sent) = (Instant::now() + STEP_TIMEOUT, BTreeSet::new());
    loop {
        let last = match timeout(ANSWER_TIMEOUT, attempt(endpoint, user, height, &mut sent)).await {
            Ok(Ok(Attempt::Delivered)) => return Ok(true),
            Ok(Ok(Attempt::Unwelcome)) => return Ok(false),
            Ok(Err(error)) => format!("{error:#}"),
            Err(_) => "no answer".to_owned(),
        };
        tokio::time::sleep(PAUSE).await;
        if serves().await.is_none() {
            return Ok(false);
        }
        if Instant::now() > deadline {
            bail!("{} says that it serves channel {}, and delivers nothing: {last}", endpoint.name(), user.channel());
        }
    }
}

/// Is every state checked that a test is about to leave?
#[must_use]
pub fn is_checked_at_every_step() -> bool {
    std::env::var_os("CHECK_SERVING").is_some()
}

/// Whether a check of this process has sent this envelope.
#[must_use]
pub fn is_probe(envelope: &[u8]) -> bool {
    is_key_of_probe(&key_of(envelope))
}

pub(crate) fn is_key_of_probe(key: &Key) -> bool {
    probes().contains(key)
}

fn probes() -> MutexGuard<'static, BTreeSet<Key>> {
    static PROBES: Mutex<BTreeSet<Key>> = Mutex::new(BTreeSet::new());
    PROBES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs such checks at the same time from code that cannot wait, such as a destructor. Does nothing during a panic.
///
/// # Panics
/// One of them fails.
pub fn assert_all<F>(checks: impl FnOnce() -> Vec<F> + Send)
where
    F: Future<Output = anyhow::Result<bool>>,
{
    if std::thread::panicking() {
        return;
    }
    let checking = || -> anyhow::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(join_all(checks())).into_iter().try_for_each(|checked| checked.map(drop))
    };
    match std::thread::scope(|scope| scope.spawn(checking).join()) {
        Ok(Ok(())) => {}
        Ok(Err(error)) => panic!("{error:#}"),
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

impl Site {
    /// [`check`] at these nodes.
    pub(crate) fn assert_serving_is_true(&self, ids: &[NodeId]) {
        let at = async |id| check(async || self.status(id).await.ok(), &self.endpoint(id)?, self.user()).await;
        assert_all(|| ids.iter().copied().map(&at).collect());
    }
}

enum Attempt {
    Delivered,
    /// The channel's configuration keeps this user from writing, however well the node serves it.
    Unwelcome,
}

/// Each attempt sends more than all before it, because a test may have set a long batch timeout.
async fn attempt(
    endpoint: &Endpoint,
    user: &EnvelopeFactory,
    height: u64,
    sent: &mut BTreeSet<Key>,
) -> anyhow::Result<Attempt> {
    let connection = endpoint.connect().await?;
    let (client, mut answers) = (BroadcastClient::open(&connection), Vec::new());
    for _ in 0..(4 * sent.len()).clamp(1, AT_ONCE_MAX) {
        let envelope = user.transaction_of_size(10);
        sent.insert(key_of(&envelope));
        probes().insert(key_of(&envelope));
        answers.push(client.submit(envelope).await);
    }
    for pending in answers {
        let answer = pending?.answer().await?;
        match answer.status {
            Status::Success => {}
            Status::Forbidden => return Ok(Attempt::Unwelcome),
            Status::ServiceUnavailable if answer.info.contains("maintenance mode") => return Ok(Attempt::Unwelcome),
            status => bail!("{}: {}", status.as_str_name(), answer.info),
        }
    }
    let mut blocks = DeliverClient::open(&connection, user, Seek::from(height)).await?;
    loop {
        let block = timeout(BLOCK_TIMEOUT, blocks.next()).await.context("no block comes")??.context("Deliver ends")?;
        if block.entries().iter().any(|envelope| sent.contains(&key_of(envelope))) {
            return Ok(Attempt::Delivered);
        }
    }
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const BLOCK_TIMEOUT: Duration = Duration::from_millis(700);
const PAUSE: Duration = Duration::from_millis(100);
const AT_ONCE_MAX: usize = 200;
