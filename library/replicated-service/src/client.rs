//! The client of a replicated service.

mod driver;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join, join_all};
use replica_host::keys::frontend::FrontendKey;
use replica_host::session_number::session_of_now;
use service_protocol::client::Credentials;
use service_protocol::command::{Change, Operation};
use service_protocol::folder::Folders;
use service_protocol::identity::{Caller, Introduction, Peer};
use service_protocol::membership::{Member, Membership};
use service_protocol::message::Status;
use service_protocol::outcome::Failure;
use service_protocol::succession::{SURVEY_PAUSE, Successor, awaited, can_begin, can_follow, missed};
use service_protocol::supervisor::INQUIRY_INTERVAL;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use self::driver::{Driver, Work};
use crate::error::Error;
use crate::key::SecretKey;
use crate::link::status_at;
use crate::node::split_of;

/// What a client needs to connect.
#[derive(Clone, Debug)]
#[must_use]
pub struct ClientConfig {
    membership: Membership,
    key: SecretKey,
    timeout: Duration,
}

impl ClientConfig {
    /// The settings for a client with this key. The membership may be an outdated one, as long as `f + 1` of its
    /// members still run.
    pub const fn new(membership: Membership, key: SecretKey) -> Self {
        Self { membership, key, timeout: Duration::from_secs(60) }
    }

    /// How long connecting and each operation may take: a minute unless set.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }
}

/// A connection to all members of a service. The client reconnects, resends and follows changes of the membership by
/// itself.
///
/// Clones share the connection, and any number of operations may be in flight. Waiting operations go out together under
/// one signature, so one busy client costs the members far less than many clients that each wait for a result. Once 64
/// MiB are in flight, further operations wait for capacity.
#[derive(Clone, Debug)]
pub struct Client {
    driver: Arc<Driver>,
    timeout: Duration,
    _running: Arc<AbortOnDropHandle<()>>,
}

impl Client {
    /// Connects, and waits until a quorum of the members serves. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// Too few members serve in time, or the membership does not admit the key.
    pub async fn connect(config: ClientConfig) -> Result<Self, Error> {
        Self::connect_telling(config, drop).await
    }

    /// Connects, and waits until a quorum of the members serves. Meanwhile calls `tell` twice a second with a text that
    /// says which members do not serve, and why.
    ///
    /// # Errors
    /// Too few members serve in time, or the membership does not admit the key.
    pub async fn connect_telling(config: ClientConfig, mut tell: impl FnMut(String)) -> Result<Self, Error> {
        let ClientConfig { membership, key, timeout } = config;
        let sealing = FrontendKey::generate().map_err(Error::config)?;
        let peer = Peer { caller: Caller(sealing.id().0), client: key.public() };
        let (introduction, session) = (Introduction::sign(peer, &*key.0), session_of_now());
        let credentials = Credentials { caller: peer.caller, key: Box::new(sealing), introduction, session };
        let driver = Arc::new(Driver::new(membership, key, credentials));
        let running = Arc::new(AbortOnDropHandle::new(tokio::spawn(Arc::clone(&driver).run())));
        let client = Self { driver, timeout, _running: running };
        let telling = async {
            loop {
                tell(client.driver.describe_members());
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        };
        tokio::select! {
            served = client.wait_until_served(0) => served.map_err(Error::Unreachable)?,
            () = telling => {}
        }
        if client.membership().admits(peer.client) { Ok(client) } else { Err(Failure::NotAdmitted.into()) }
    }

    /// Has the service execute an operation, once, and returns the result on which `f + 1` members agree.
    ///
    /// A client's operations are executed in the order in which their futures are first polled.
    ///
    /// # Errors
    /// See [`Error::Timeout`] and [`Failure`]. Dropping the future does not withdraw the operation.
    pub async fn invoke(&self, operation: impl Into<Bytes>) -> Result<Bytes, Error> {
        self.perform(Work::Invoke(Operation::Execute(operation.into()))).await
    }

    /// Reads from the service. The result reflects every operation whose result any client had received before.
    ///
    /// A query takes one round trip if a quorum gives equal answers. Otherwise the query is ordered.
    ///
    /// # Errors
    /// See [`Error::Timeout`] and [`Failure`].
    pub async fn query(&self, operation: impl Into<Bytes>) -> Result<Bytes, Error> {
        self.perform(Work::Query(operation.into())).await
    }

    /// Reads through an ordered request, so a result proves that the group can order. [`Self::query`] does not prove
    /// that, because members that serve need not vote.
    ///
    /// # Errors
    /// See [`Error::Timeout`] and [`Failure`].
    pub async fn query_in_order(&self, operation: impl Into<Bytes>) -> Result<Bytes, Error> {
        self.perform(Work::Invoke(Operation::Query(operation.into()))).await
    }

    /// Asks the [`Direct`](crate::Direct) handler of one member. The question is sent once and not ordered, and
    /// **the answer may be a lie**.
    ///
    /// # Errors
    /// There is no link to that member, it has no handler, or it does not answer in time.
    pub async fn ask(&self, member: u32, question: impl Into<Bytes>) -> Result<Bytes, Error> {
        self.perform(Work::Ask(member, question.into())).await
    }

    /// The newest membership that this client knows.
    #[must_use]
    pub fn membership(&self) -> Membership {
        self.driver.served().borrow().0.clone()
    }

    /// Identifies this connection among those of the client's key, as [`At::caller`](crate::At::caller) reports it.
    #[must_use]
    pub fn caller(&self) -> Caller {
        self.driver.caller
    }

    /// Replaces the membership by one made with [`Membership::next`], and waits until the new members serve.
    ///
    /// Start the nodes of new members first. Keep the nodes of removed members running until this method has returned.
    /// If the next quorum needs a member that is still catching up, as the last one that joined may be, the change
    /// first waits for that member, even if the member stops meanwhile.
    ///
    /// # Errors
    /// Nothing is changed if the key is no administrator's, `next` does not follow the present membership, a member
    /// that joins does not run or was started with another membership, too few others run or catch up in time, the
    /// state is too large, or no quorum had equal snapshots at the last checkpoint. After an [`Error::Timeout`] the
    /// change may be in progress: a large state takes long to fetch.
    pub async fn change_members(&self, next: Membership) -> Result<(), Error> {
        let (began, mut warning_due, mut before) = (Instant::now(), WARNING_DELAY, Vec::new());
        let (folders, down) = loop {
            let present = self.membership();
            let surveyed = self.survey(&present, &next, &before).await;
            // If another change came first, the members' answers are outdated and are no fault of theirs.
            if self.membership().number() >= next.number() {
                return Err(Failure::NotNext.into());
            }
            let (folders, behind) = surveyed?;
            let down = missed(&present, &next, &folders);
            if behind.is_empty() {
                break (folders, down);
            }
            let why = format!("the next quorum needs the members {behind:?}, which do not serve yet");
            let why =
                if down.is_empty() { why } else { format!("{why} ({down:?} must be started, or replaced first)") };
            if began.elapsed() >= self.timeout {
                return Err(Error::Unreachable(format!(
                    "nothing was changed, because {why}; see what troubles them, and try again when they are well, or \
                     replace them in the same change"
                )));
            }
            if began.elapsed() >= warning_due {
                warning_due = began.elapsed() + WARNING_PAUSE;
                tracing::warn!("the change waits, because {why}");
            }
            before = behind;
            tokio::time::sleep(SURVEY_PAUSE).await;
        };
        if !down.is_empty() {
            tracing::warn!(
                "the service will pause until the new members have fetched the state, because the members {down:?} \
                 stay and are down; start them if you can. To avoid such a pause, replace a dead member first"
            );
        }
        let number = next.number();
        self.perform(Work::Invoke(Operation::Change(Change { next, folders }))).await?;
        let late = |why| Error::Timeout(format!("the membership was changed, but {why}"));
        self.wait_until_served(number).await.map_err(late)
    }

    /// Asks the members whether the change to `next` can go ahead. Returns the data folder ids of the members of `next`
    /// that run, and the members that must catch up first (see [`awaited`]). Fails if the change must be refused.
    async fn survey(
        &self,
        present: &Membership,
        next: &Membership,
        before: &[u32],
    ) -> Result<(Folders, Vec<u32>), Error> {
        let asked = next.members().iter().map(|member| self.newest_at(member, present));
        let (answers, split) = join(join_all(asked), split_of(present, &self.driver.key)).await;
        // Refuse the change while no quorum has equal snapshots. Each member would begin the next group with its own
        // state, and the old journal, from which they could be repaired, would be removed.
        if let Some(split) = split {
            return Err(Error::Node(format!("nothing was changed, because {split}")));
        }
        let (mut statuses, mut absent) = (BTreeMap::new(), Vec::new());
        for (member, answer) in next.members().iter().zip(answers) {
            match answer {
                Ok(status) => _ = statuses.insert(member.key, status),
                Err(error) => absent.push(format!("member {} at {}: {error:#}", member.id, member.address)),
            }
        }
        let mut folders = Folders::new();
        for member in next.members() {
            let Some(status) = statuses.get(&member.key) else { continue };
            match &status.next {
                Some(known) if !can_follow(present, next, known, &statuses) => absent.push(format!(
                    "member {} at {}: it goes by a membership (name {:?}, number {}) that is old or has other content \
                     than the present one, so start it with the present file, and with a new folder if it joins",
                    member.id,
                    member.address,
                    known.name(),
                    known.number()
                )),
                _ => _ = folders.insert(member.key, status.folder),
            }
        }
        if !can_begin(present, next, &folders) {
            let is_any_ahead =
                statuses.values().any(|it| it.next.as_ref().is_some_and(|its| its.number() > present.number()));
            if is_any_ahead && next.follows(present) && self.is_replaced(present).await {
                return Err(Failure::NotNext.into());
            }
            let absent = absent.join("; ");
            return Err(Error::Unreachable(format!(
                "nothing was changed, because all members that join must run, and enough of the others: {absent}"
            )));
        }
        let running: Vec<&Member> = next.members().iter().filter(|it| folders.contains_key(&it.key)).collect();
        let asked: Vec<_> = running.iter().map(|it| status_at(it, &self.driver.key, present.number())).collect();
        let answers = join_all(asked).await;
        let answers = running.iter().zip(answers).filter_map(|(it, answer)| Some((it.key, answer.ok()?))).collect();
        Ok((folders, awaited(present, next, &statuses, &answers, before)))
    }

    /// Whether enough members name a successor of `present`. This client may not have heard of the successor yet, and a
    /// single node that knows a newer membership may just have a mistaken membership file.
    async fn is_replaced(&self, present: &Membership) -> bool {
        let asked: Vec<_> =
            present.members().iter().map(|it| status_at(it, &self.driver.key, present.number())).collect();
        let answers = join_all(asked).await;
        let mut successor = Successor::of(present.clone());
        present
            .places()
            .zip(answers)
            .any(|((replica, _), answer)| answer.is_ok_and(|status| successor.on_status(replica, &status).is_some()))
    }

    /// Asks a node for its newest membership, after giving the node time to catch up with `present`.
    async fn newest_at(&self, member: &Member, present: &Membership) -> anyhow::Result<Status> {
        let deadline = Instant::now() + FOLLOWING_TIME_MAX;
        loop {
            let status = status_at(member, &self.driver.key, Status::NEWEST).await?;
            let is_behind = status.next.as_ref().is_some_and(|known| known.number() < present.number());
            if !is_behind || Instant::now() >= deadline {
                return Ok(status);
            }
            tokio::time::sleep(INQUIRY_INTERVAL).await;
        }
    }

    async fn perform(&self, work: Work) -> Result<Bytes, Error> {
        timeout(self.timeout, self.driver.perform(work)).await.unwrap_or_else(|_| {
            Err(Error::Timeout(format!("no result within {:?}; {}", self.timeout, self.driver.describe_members())))
        })
    }

    async fn wait_until_served(&self, number_min: u64) -> Result<(), String> {
        let mut served = self.driver.served();
        let waiting = served.wait_for(|(it, serving)| it.number() >= number_min && it.view().is_quorum(*serving));
        if timeout(self.timeout, waiting).await.is_ok() {
            return Ok(());
        }
        Err(format!("no quorum serves within {:?}; {}", self.timeout, self.driver.describe_members()))
    }
}

/// How long a change of members waits for a node that was started with an old membership file, and must learn of the
/// later memberships one by one.
const FOLLOWING_TIME_MAX: Duration = Duration::from_secs(30);

/// How long a change of members waits for lagging members before it first logs why. The warning repeats every
/// [`WARNING_PAUSE`].
const WARNING_DELAY: Duration = Duration::from_secs(5);
const WARNING_PAUSE: Duration = Duration::from_secs(60);
