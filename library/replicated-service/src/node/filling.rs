//! Fills a service's on-disk [`Storage`] that is behind a checkpoint with data from the other members.
//!
//! The node asks all members for the changes that it lacks, or else for a copy of one version. Then it asks all for
//! each chunk, and passes on the first answer on which enough of them agree. So the service never sees a byte that no
//! correct member has. If the others have dropped what the checkpoint needs, a later checkpoint takes its place.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use mod_smart::{InstanceId, Time};
use replica_host::checkpoint::CheckpointStore;
use service_protocol::checkpoints::copy_version::CopyVersionEstimate;
use service_protocol::checkpoints::footprints::Position;
use service_protocol::executor::Image;
use service_protocol::identity::PublicKey;
use service_protocol::membership::{Member, Membership};
use service_protocol::service::{BadState, Storage};
use service_protocol::succession::Lineage;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::exchange::{CHUNK_BYTES, Export, LEASE, Question, position_of, version_in};
use crate::key::SecretKey;
use crate::link::Link;

/// Downloads storage and checkpoints from the other members, on behalf of the service's thread.
pub(super) struct Filler {
    pub(super) key: SecretKey,
    pub(super) lineage: watch::Receiver<Lineage>,
    pub(super) runtime: Handle,
    pub(super) stop: CancellationToken,
    /// How many downloads have used up their [time](Sources::reserve) for waiting on slow members since the storage was
    /// last brought up to date. Each one doubles the time of the next. The count is kept when a checkpoint is given up,
    /// or members that are merely slow would never get enough time.
    pub(super) stalls: Arc<AtomicU32>,
}

/// How the attempt to bring the storage up to a checkpoint has ended.
#[derive(PartialEq, Eq)]
pub(super) enum Fill {
    Done,
    /// The storage must be brought up to a later checkpoint instead: the other members no longer serve this one, or the
    /// replica has not saved it.
    Outdated,
}

/// Tracks whether a replica has saved a state as a checkpoint, because the service's storage must not be advanced to
/// that state before.
#[derive(Clone, Default)]
pub(super) struct CheckpointSaves {
    /// The replica's checkpoint store, set once the replica has started. Weak, because the store locks its folder.
    store: Arc<OnceLock<Weak<CheckpointStore>>>,
    /// The instance of the state that the replica has yet to take for a checkpoint, or 0.
    offered: Arc<AtomicU64>,
    /// The last instance whose state the replica passed without taking it for a checkpoint, or 0.
    left_out: Arc<AtomicU64>,
}

impl CheckpointSaves {
    pub(super) fn on_started(&self, checkpoints: &Arc<CheckpointStore>) {
        self.store.get_or_init(|| Arc::downgrade(checkpoints));
    }

    pub(super) fn on_offered(&self, instance: InstanceId) {
        self.offered.store(instance.0, Ordering::SeqCst);
    }

    pub(super) fn on_taken(&self) {
        self.offered.store(0, Ordering::SeqCst);
    }

    /// Notes that the replica has gone on to the next decision, and so will never save a snapshot that it was offered
    /// and has not taken. A replica takes a snapshot for a checkpoint before the next decision, or never.
    pub(super) fn on_decision(&self) {
        self.left_out.fetch_max(self.offered.swap(0, Ordering::SeqCst), Ordering::SeqCst);
    }

    /// Blocks until a checkpoint at or after `instance` is saved, so that no restart goes back before it. Returns
    /// `false` if that does not happen.
    fn wait_for(&self, instance: InstanceId, time_limit: Duration, stop: &CancellationToken) -> bool {
        let deadline = Instant::now() + time_limit;
        loop {
            let is_left_out = instance.0 > 0 && self.left_out.load(Ordering::SeqCst) == instance.0;
            match self.store.get().map(Weak::upgrade) {
                Some(Some(store)) if store.instances().last() >= Some(&instance) => return true,
                Some(Some(store)) if store.outgrown_at() >= Some(instance) => {
                    tracing::error!(%instance, "the state is too large for the checkpoint that a fill needs: shrink it");
                    return false;
                }
                // The replica has ended and dropped its checkpoint store, so the checkpoint will never be saved.
                Some(None) => return false,
                _ if is_left_out || stop.is_cancelled() || Instant::now() >= deadline => return false,
                _ => {}
            }
            std::thread::sleep(SAVE_LOOK_PAUSE);
        }
    }
}

/// The storage version that a download starts from, the one that it must reach, and how earlier attempts went.
#[derive(Clone, Copy)]
struct DownloadGoal {
    /// The version that the storage has.
    from: u64,
    needed: u64,
    /// The membership number and instance of the checkpoint for which the storage is downloaded.
    position: Position,
    /// How many downloads for this state have broken off.
    breaks: u32,
    stalls: u32,
}

/// A message from a download to the service's thread: either `Outdated` alone, or the other variants in their order.
enum Part {
    Outdated,
    Opened(Export),
    Chunk(Bytes),
    End,
}

impl Filler {
    /// Blocks until the storage has the version that the snapshot `image` needs, or the snapshot has turned out to be
    /// too old.
    ///
    /// `saving` tracks the saving of the image as a checkpoint, and is `None` if the image is durable already. The
    /// storage is not touched before the image is saved: a start from an earlier state would replay operations whose
    /// results a copied storage lacks.
    pub(super) fn fill(
        &self,
        storage: &mut dyn Storage,
        image: &Image,
        saving: Option<&CheckpointSaves>,
    ) -> Result<Fill, BadState> {
        let (needed, position) = (storage.version_of(image.state()), position_of(image));
        if storage.version() < needed
            && saving.is_some_and(|it| !it.wait_for(image.delivered(), SAVE_TIMEOUT, &self.stop))
        {
            tracing::info!(needed, "the checkpoint is not saved: the storage will be filled for a later one");
            return Ok(Fill::Outdated);
        }
        let mut breaks = 0;
        while storage.version() < needed {
            let (from, (sender, parts)) = (storage.version(), mpsc::channel(1));
            tracing::info!(from, needed, "filling the storage from the other members");
            let (memberships, key) = (self.memberships(image.membership(), image.delivered()), self.key.clone());
            let stalls = Arc::clone(&self.stalls);
            let goal = DownloadGoal { from, needed, position, breaks, stalls: stalls.load(Ordering::SeqCst) };
            self.spawn(async move {
                let mut sources = Sources::new(memberships, &key);
                let ended = sources.download(goal, &sender).await;
                if ended.is_none() && sources.reserve.is_zero() {
                    tracing::warn!("a member that the fill needs is slow: look at the others' disks and links");
                    stalls.fetch_add(1, Ordering::SeqCst);
                }
                ended
            });
            let mut download = Download { parts, chunk: Bytes::new(), has_ended: false, is_broken: false };
            let filled = match download.parts.blocking_recv() {
                Some(Part::Outdated) => {
                    tracing::info!(
                        needed,
                        "the others have moved on: the storage will be filled for a later checkpoint"
                    );
                    return Ok(Fill::Outdated);
                }
                Some(Part::Opened(Export::Changes { .. })) => storage.apply(&mut download),
                Some(_) => storage.replace(&mut download),
                None => return Err(BadState::new("the node has stopped while its storage was filled")),
            };
            match filled {
                Ok(()) if storage.version() >= needed => {
                    self.stalls.store(0, Ordering::SeqCst);
                    tracing::info!(version = storage.version(), "the storage is filled")
                }
                Ok(()) => return Err(BadState::new(format!("its storage was filled, and lacks version {needed}"))),
                Err(_) if download.is_broken => {
                    breaks += 1;
                    tracing::warn!("too few members go on with the same bytes; beginning again")
                }
                Err(error) => return Err(BadState::new(format!("cannot fill its storage: {error}"))),
            }
        }
        Ok(Fill::Done)
    }

    /// Fetches the state after `instance`, if that is the other members' newest checkpoint or soon becomes it. Blocks.
    pub(super) fn fetch_checkpoint(&self, membership: &Membership, instance: InstanceId) -> Option<Image> {
        let (memberships, key, position) =
            (self.memberships(membership, instance), self.key.clone(), (membership.number(), instance));
        let (sender, fetched) = oneshot::channel();
        self.spawn(async move { sender.send(Sources::new(memberships, &key).checkpoint(position).await?).ok() });
        let image = fetched.blocking_recv().ok().and_then(|chunks| Image::decode(chunks).ok());
        let image = image.filter(|image| position_of(image) == position);
        if image.is_none() {
            tracing::info!(%instance, "too few members offer this checkpoint; waiting for the next");
        }
        image
    }

    fn spawn(&self, task: impl Future<Output = Option<()>> + Send + 'static) {
        self.runtime.spawn(self.stop.clone().run_until_cancelled_owned(task));
    }

    /// The memberships whose members are asked for the state after `instance`. The previous membership is trusted only
    /// about the state with which it ended.
    fn memberships(&self, membership: &Membership, instance: InstanceId) -> Vec<Membership> {
        let lineage = self.lineage.borrow();
        let before = membership.number().checked_sub(1).filter(|_| instance.0 == 0);
        let before = before.and_then(|number| lineage.get(number));
        [lineage.newest(), membership].into_iter().chain(before).cloned().collect()
    }
}

struct Download {
    parts: mpsc::Receiver<Part>,
    chunk: Bytes,
    has_ended: bool,
    is_broken: bool,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() && !self.has_ended {
            match self.parts.blocking_recv() {
                Some(Part::Chunk(chunk)) => self.chunk = chunk,
                Some(Part::End) => self.has_ended = true,
                _ => {
                    self.is_broken = true;
                    return Err(io::Error::other("the download has broken off"));
                }
            }
        }
        let count = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

/// The members' answers to one question. `None` means that the member declined.
type Answers = BTreeMap<PublicKey, Option<Bytes>>;

/// The other members, as sources of a download. Each has a task that sends it the newest question, so that a slow
/// member holds up no other.
struct Sources {
    memberships: Vec<Membership>,
    keys: Vec<PublicKey>,
    question: watch::Sender<Question>,
    answers: mpsc::Receiver<(PublicKey, Question, Option<Bytes>)>,
    /// How long, in total, the download may still wait for slow members without which too few members agree on a chunk.
    reserve: Duration,
    _tasks: JoinSet<()>,
}

impl Sources {
    fn new(memberships: Vec<Membership>, key: &SecretKey) -> Self {
        let all = memberships.iter().rev().flat_map(|membership| membership.members());
        let others: BTreeMap<_, _> = all.filter(|it| it.key != key.public()).map(|it| (it.key, it.clone())).collect();
        let (question, (sender, answers)) = (watch::Sender::new(Question::Close), mpsc::channel(1));
        let keys = others.keys().copied().collect();
        let tasks = others
            .into_values()
            .map(|it| relay_questions(it, key.clone(), question.subscribe(), sender.clone()))
            .collect();
        Self { memberships, keys, question, answers, reserve: Duration::MAX, _tasks: tasks }
    }

    async fn download(&mut self, goal: DownloadGoal, parts: &mpsc::Sender<Part>) -> Option<()> {
        let Some((number, export, version)) = self.open(goal).await else {
            self.close().await;
            return parts.send(Part::Outdated).await.ok();
        };
        parts.send(Part::Opened(export)).await.ok()?;
        // Double the waiting time for each earlier download that ran out of it. A faulty member looks like a slow one,
        // so the next download either does without that member, or waits twice as long.
        let factor = 2_u32.saturating_pow(goal.stalls);
        self.reserve = LEASE * factor;
        for index in 0.. {
            self.reserve = self.reserve.saturating_add(RESERVE_PER_CHUNK * factor);
            let chunk = self.chunk(number, version, index, CHUNK_TIMEOUT).await?;
            let is_last = chunk.len() < CHUNK_BYTES;
            parts.send(Part::Chunk(chunk)).await.ok()?;
            if is_last {
                break;
            }
        }
        _ = parts.send(Part::End).await;
        self.close().await;
        Some(())
    }

    async fn close(&mut self) {
        _ = self.agreed(Question::Close, OPEN_TIMEOUT, |_| false).await;
    }

    /// Downloads the chunks of the checkpoint at this position. The download is not closed at the members, because the
    /// download of the storage that follows replaces it.
    async fn checkpoint(&mut self, position: Position) -> Option<Vec<Bytes>> {
        let (version, deadline) = (position.1.0, Instant::now() + CHECKPOINT_TIMEOUT);
        let is_it = |answer: &Bytes| version_in(answer) == Some(version);
        // Ask again until the others have the checkpoint. This member skips decisions instead of executing them, so it
        // reaches a checkpoint before they do.
        let number = loop {
            let number = fastrand::u64(..);
            match self.agreed(Question::Open(number, Export::Checkpoint(position)), OPEN_TIMEOUT, is_it).await {
                Ok(_) => break number,
                Err(answers) if self.is_believable(&answers, |it| !is_it(it)) || Instant::now() >= deadline => {
                    return None;
                }
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        };
        let mut chunks = Vec::<Bytes>::new();
        while chunks.last().is_none_or(|last| last.len() == CHUNK_BYTES) {
            chunks.push(self.chunk(number, version, chunks.len() as u64, CHECKPOINT_CHUNK_TIMEOUT).await?);
        }
        Some(chunks)
    }

    async fn chunk(&mut self, number: u64, version: u64, index: u64, time_limit: Duration) -> Option<Bytes> {
        let is_of_version = |answer: &Bytes| version_in(answer) == Some(version);
        let answer = self.agreed(Question::Chunk(number, index), time_limit, is_of_version).await.ok()?;
        Some(answer.slice(size_of::<u64>()..))
    }

    /// Asks until enough members offer a download that leads to the same storage version. Gives up if too few offer any
    /// copy, or after several failures, which a Byzantine member can cause once a correct one declines. It gives up
    /// only if the members have a later checkpoint to try instead: otherwise nobody might ever reach a later state.
    async fn open(&mut self, goal: DownloadGoal) -> Option<(u64, Export, u64)> {
        let DownloadGoal { from, needed, position, breaks, stalls } = goal;
        if breaks >= BREAKS_MAX && self.have_checkpoint_after(position).await {
            return None;
        }
        let (mut estimate, mut have_moved_on, start) = (CopyVersionEstimate::default(), false, Instant::now());
        let mut warning_due = start + WARNING_PAUSE;
        let time = |instant: Instant| Time(instant.duration_since(start).as_nanos() as u64);
        // Round 0 asks for the changes since this member's storage version. After downloads that ran out of time, every
        // third one skips that round and asks for a full copy, which a member that lacks the changes can give too.
        for round in u32::from(stalls % 3 == 2).. {
            let number = fastrand::u64(..);
            // Every fourth round, ask for the changes to the storage instead of a full copy: a member may have missed
            // the question only because it was busy.
            if round % 4 == 0 {
                let export = Export::Changes { from, to: needed };
                let is_enough = |answer: &Bytes| version_in(answer) >= Some(needed);
                if let Ok(answer) = self.agreed(Question::Open(number, export), OPEN_TIMEOUT, is_enough).await {
                    return Some((number, export, version_in(&answer).unwrap_or(needed)));
                }
            } else {
                let export = Export::Copy { since: needed, at: estimate.version(time(Instant::now())) };
                let (answers, offered_at) = self.offers(Question::Open(number, export), needed).await;
                let versions = answers.values().flatten().filter_map(|answer| version_in(answer));
                let versions: BTreeSet<u64> = versions.filter(|version| *version >= needed).collect();
                let is_shared = |version: &u64| self.is_believable(&answers, |it| version_in(it) == Some(*version));
                // In the first rounds, accept a storage version only if no member offers another. If correct members
                // offer different versions, every chunk would depend on a faulty member that sides with one of them.
                if let Some(version) = versions.iter().copied().rfind(is_shared)
                    && (versions.len() == 1 || round >= CONTESTED_ROUNDS_MAX)
                {
                    return Some((number, export, version));
                }
                let is_reached = |version: &u64| self.is_believable(&answers, |it| version_in(it) >= Some(*version));
                let reached = versions.iter().copied().rfind(is_reached);
                estimate.on_round(offered_at.map(time).zip(reached));
                if reached.is_none() || round >= ROUNDS_MAX {
                    // Give up only if an earlier round found that the members have a later checkpoint. Members that
                    // report one now may have started only after this round's request for a copy, and may yet offer
                    // one.
                    if have_moved_on {
                        return None;
                    }
                    have_moved_on = self.have_checkpoint_after(position).await;
                }
            }
            if Instant::now() >= warning_due {
                warning_due = Instant::now() + WARNING_PAUSE;
                tracing::warn!(needed, "too few members offer their storage: start those that are down");
            }
            if round > 1 {
                sleep(RETRY_PAUSE).await;
            }
        }
        std::future::pending().await
    }

    async fn have_checkpoint_after(&mut self, (membership, instance): Position) -> bool {
        let question = Question::Open(fastrand::u64(..), Export::Checkpoint((membership, instance.next())));
        match self.agreed(question, OPEN_TIMEOUT, |_| true).await {
            Ok(_) => true,
            Err(answers) => self.is_believable(&answers, |_| true),
        }
    }

    /// Asks all members for a copy of their storage. Returns all answers, and the time at which enough members had
    /// offered one, which no faulty member can delay.
    async fn offers(&mut self, question: Question, needed: u64) -> (Answers, Option<Instant>) {
        self.question.send_replace(question);
        let (deadline, mut answers, mut offered_at) = (Instant::now() + OPEN_TIMEOUT, Answers::new(), None);
        while self.hear(question, &mut answers, deadline).await.is_some() {
            if offered_at.is_none() && self.is_believable(&answers, |it| version_in(it) >= Some(needed)) {
                offered_at = Some(Instant::now());
            }
        }
        (answers, offered_at)
    }

    /// Asks all members, and returns the first valid answer on which enough of them agree. Otherwise fails with all
    /// answers that came.
    async fn agreed(
        &mut self,
        question: Question,
        time_limit: Duration,
        is_valid: impl Fn(&Bytes) -> bool,
    ) -> Result<Bytes, Answers> {
        self.question.send_replace(question);
        let (mut deadline, mut answers) = (Instant::now() + time_limit, Answers::new());
        let mut held_since: Option<Instant> = None;
        let agreed = loop {
            let Some(answer) = self.hear(question, &mut answers, deadline).await else { break None };
            if answer.as_ref().is_some_and(|it| is_valid(it) && self.is_believable(&answers, |other| other == it)) {
                break answer;
            }
            if matches!(question, Question::Chunk(..)) {
                let (now, mut wait_limit) = (Instant::now(), self.wait_limit(&answers, &is_valid));
                if wait_limit == LEASE {
                    (held_since, wait_limit) = (held_since.or(Some(now)), LEASE.min(self.reserve));
                }
                deadline = deadline.min(now + wait_limit);
            }
        };
        self.reserve = self.reserve.saturating_sub(held_since.map_or(Duration::ZERO, |since| since.elapsed()));
        agreed.ok_or(answers)
    }

    /// Waits for the next answer to this question, adds it to `answers` and returns it. `None` once all members have
    /// answered or the time is up.
    async fn hear(&mut self, question: Question, answers: &mut Answers, deadline: Instant) -> Option<Option<Bytes>> {
        while answers.len() < self.keys.len() {
            let (member, asked, answer) = timeout_at(deadline, self.answers.recv()).await.ok()??;
            if asked == question {
                answers.insert(member, answer.clone());
                return Some(answer);
            }
        }
        None
    }

    /// How long the missing answers for a chunk are worth waiting for. A limit is needed, because a member may say "not
    /// ready" for ever.
    fn wait_limit(&self, answers: &Answers, is_valid: impl Fn(&Bytes) -> bool) -> Duration {
        let awaited: Vec<_> = self.keys.iter().copied().filter(|key| !answers.contains_key(key)).collect();
        let may_win =
            |chunk: &Bytes| self.are_enough(&[agreeing(answers, |other| other == chunk), awaited.clone()].concat());
        if self.are_enough(&awaited) {
            CHUNK_TIMEOUT
        } else if answers.values().flatten().any(|chunk| is_valid(chunk) && may_win(chunk)) {
            // Wait no longer than members keep an idle download open. Those that have answered are needed for the next
            // chunk too.
            LEASE
        } else {
            Duration::ZERO
        }
    }

    fn is_believable(&self, answers: &Answers, agrees: impl Fn(&Bytes) -> bool) -> bool {
        self.are_enough(&agreeing(answers, agrees))
    }

    fn are_enough(&self, members: &[PublicKey]) -> bool {
        self.memberships.iter().any(|membership| {
            membership.view().is_believable(members.iter().filter_map(|key| membership.replica_of(*key)).collect())
        })
    }
}

fn agreeing(answers: &Answers, agrees: impl Fn(&Bytes) -> bool) -> Vec<PublicKey> {
    answers.iter().filter(|(_, it)| it.as_ref().is_some_and(&agrees)).map(|it| *it.0).collect()
}

async fn relay_questions(
    member: Member,
    key: SecretKey,
    mut questions: watch::Receiver<Question>,
    answers: mpsc::Sender<(PublicKey, Question, Option<Bytes>)>,
) {
    let mut link = None;
    while questions.changed().await.is_ok() {
        let question = *questions.borrow_and_update();
        let mut failed_at: Option<Instant> = None;
        let answer = loop {
            let had_link = link.is_some();
            match ask(&member, &key, &mut link, question).await {
                Ok(Some(answer)) if answer.is_empty() && question != Question::Close => failed_at = None,
                Ok(answer) => break answer,
                // Redial at once: a member closes a connection that was silent for long.
                Err(_) if had_link => continue,
                Err(error) => {
                    tracing::debug!(member = member.id, "no answer about its storage: {error:#}");
                    let has_lasted = failed_at.is_some_and(|at| at.elapsed() >= REDIAL_TIMEOUT);
                    if has_lasted || !matches!(question, Question::Chunk(..)) {
                        break None;
                    }
                    failed_at = failed_at.or_else(|| Some(Instant::now()));
                }
            }
            sleep(RETRY_PAUSE).await;
            if *questions.borrow() != question {
                break None;
            }
        };
        if answers.send((member.key, question, answer)).await.is_err() {
            return;
        }
    }
}

async fn ask(
    member: &Member,
    key: &SecretKey,
    kept: &mut Option<Link>,
    question: Question,
) -> anyhow::Result<Option<Bytes>> {
    let mut link = match kept.take() {
        Some(link) => link,
        None => Link::visit(member, key).await?,
    };
    let answer = question.ask(&mut link).await?;
    *kept = Some(link);
    Ok(answer)
}

const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a chunk of a storage may take. A member may sort a large table before its next chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(1800);

/// The waiting time that each chunk adds to a download's budget for slow members. Correct members differ a little in
/// speed, which adds up in a large download.
const RESERVE_PER_CHUNK: Duration = Duration::from_secs(5);

/// How long a member is redialled for a chunk. A member keeps the download open through a break of the connection, and
/// a missing chunk can cost the whole download.
const REDIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the other members may take to reach a checkpoint that this member wants to download. This member's replica
/// waits meanwhile.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a download of the storage waits for the replica to save the checkpoint that it is for. A replica does not
/// tell the service when saving hangs.
const SAVE_TIMEOUT: Duration = Duration::from_secs(300);
const SAVE_LOOK_PAUSE: Duration = Duration::from_millis(10);

/// How long a chunk of a checkpoint may take. The limit is short, because a checkpoint is in memory.
const CHECKPOINT_CHUNK_TIMEOUT: Duration = Duration::from_secs(15);

/// After this many rounds in which the members offered no common storage version, or [`BREAKS_MAX`] broken downloads,
/// the node tries a later checkpoint instead.
const ROUNDS_MAX: u32 = 8;
const BREAKS_MAX: u32 = 2;

/// In how many rounds a copy of the storage is refused if any member offers another version. The number is limited,
/// because a faulty member can always offer another.
const CONTESTED_ROUNDS_MAX: u32 = 4;

const RETRY_PAUSE: Duration = Duration::from_millis(250);
const WARNING_PAUSE: Duration = Duration::from_secs(20);

#[cfg(test)]
mod tests;
