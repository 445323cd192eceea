//! Fills a [`Storage`] that is behind a checkpoint from the other members.
//!
//! It asks all of them for the changes that it lacks, or else for a copy of one version. Then it asks all for each
//! chunk, and passes on the first that enough of them give alike. So the service never sees a byte that no correct
//! member has. If the others have dropped what the checkpoint needs, a later one takes its place.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use mod_smart::InstanceId;
use replica_host::checkpoint::CheckpointStore;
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

use super::exchange::{CHUNK_BYTES, Export, LEASE, Position, Question, position_of, version_in};
use crate::key::SecretKey;
use crate::link::Link;

/// The path from the service's thread to the other members.
pub(super) struct Filler {
    pub(super) key: SecretKey,
    pub(super) lineage: watch::Receiver<Lineage>,
    pub(super) runtime: Handle,
    pub(super) stop: CancellationToken,
}

/// How a fill has ended.
#[derive(PartialEq, Eq)]
pub(super) enum Fill {
    Done,
    /// A later state must take the place of this one: the others no longer serve it, or the replica has not saved it.
    Outdated,
}

/// What becomes of the checkpoints of a replica.
#[derive(Clone, Default)]
pub(super) struct Saved {
    /// Once the replica has started. Weak, because the store locks its folder.
    store: Arc<OnceLock<Weak<CheckpointStore>>>,
    /// The instance of the state that the replica has yet to take for a checkpoint, or 0.
    offered: Arc<AtomicU64>,
    /// The last such instance that it has passed without taking the state, or 0.
    left_out: Arc<AtomicU64>,
}

impl Saved {
    pub(super) fn on_started(&self, checkpoints: &Arc<CheckpointStore>) {
        self.store.get_or_init(|| Arc::downgrade(checkpoints));
    }

    pub(super) fn on_offered(&self, instance: InstanceId) {
        self.offered.store(instance.0, Ordering::SeqCst);
    }

    pub(super) fn on_taken(&self) {
        self.offered.store(0, Ordering::SeqCst);
    }

    /// A replica takes a state before the next decision, or never.
    pub(super) fn on_decision(&self) {
        self.left_out.fetch_max(self.offered.swap(0, Ordering::SeqCst), Ordering::SeqCst);
    }

    /// Blocks until no start would go back before this instance. False if that has not come about.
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
                // The replica has ended.
                Some(None) => return false,
                _ if is_left_out || stop.is_cancelled() || Instant::now() >= deadline => return false,
                _ => {}
            }
            std::thread::sleep(SAVE_LOOK_PAUSE);
        }
    }
}

/// What a download is for.
#[derive(Clone, Copy)]
struct Wanted {
    /// The version that the storage has.
    from: u64,
    needed: u64,
    /// That of the state which needs it.
    position: Position,
    /// How many downloads for this state have broken off.
    breaks: u32,
}

/// What a download hands to the service's thread: the first alone, or the others in this order.
enum Part {
    Outdated,
    Opened(Export),
    Chunk(Bytes),
    End,
}

impl Filler {
    /// Blocks until the storage has the version that the image needs, or the image has turned out to be too old.
    ///
    /// `saving` is where the image will appear, unless it is durable already. The storage is not touched before that:
    /// a start from an earlier state would execute operations whose results a copy lacks.
    pub(super) fn fill(
        &self,
        storage: &mut dyn Storage,
        image: &Image,
        saving: Option<&Saved>,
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
            let wanted = Wanted { from, needed, position, breaks };
            self.spawn(async move { Sources::new(memberships, &key).download(wanted, &sender).await });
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

    /// The state after this instance, if that is the others' newest checkpoint or soon becomes it. It blocks.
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

    /// Whom to ask for the state after this instance. Those of the membership before are believed only about the state
    /// with which they have ended.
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

/// The other members. Each has a task that puts the newest question to it, so that a slow one holds up no other.
struct Sources {
    memberships: Vec<Membership>,
    keys: Vec<PublicKey>,
    question: watch::Sender<Question>,
    answers: mpsc::Receiver<(PublicKey, Question, Option<Bytes>)>,
    _tasks: JoinSet<()>,
}

impl Sources {
    fn new(memberships: Vec<Membership>, key: &SecretKey) -> Self {
        let all = memberships.iter().rev().flat_map(|membership| membership.members());
        let others: BTreeMap<_, _> = all.filter(|it| it.key != key.public()).map(|it| (it.key, it.clone())).collect();
        let (question, (sender, answers)) = (watch::Sender::new(Question::Close), mpsc::channel(1));
        let keys = others.keys().copied().collect();
        let tasks =
            others.into_values().map(|it| consult(it, key.clone(), question.subscribe(), sender.clone())).collect();
        Self { memberships, keys, question, answers, _tasks: tasks }
    }

    async fn download(&mut self, wanted: Wanted, parts: &mpsc::Sender<Part>) -> Option<()> {
        let Some((number, export, version)) = self.open(wanted).await else {
            self.close().await;
            return parts.send(Part::Outdated).await.ok();
        };
        parts.send(Part::Opened(export)).await.ok()?;
        for index in 0.. {
            let chunk = self.chunk((number, version), index, CHUNK_TIMEOUT).await?;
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

    /// The chunks of the checkpoint at this position. The fill that follows replaces the export.
    async fn checkpoint(&mut self, position: Position) -> Option<Vec<Bytes>> {
        let (version, deadline) = (position.1.0, Instant::now() + CHECKPOINT_TIMEOUT);
        let is_it = |answer: &Bytes| version_in(answer) == Some(version);
        // A member that executes nothing reaches a checkpoint before the others.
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
            chunks.push(self.chunk((number, version), chunks.len() as u64, CHECKPOINT_CHUNK_TIMEOUT).await?);
        }
        Some(chunks)
    }

    async fn chunk(&mut self, (number, version): (u64, u64), index: u64, time_limit: Duration) -> Option<Bytes> {
        let is_of_version = |answer: &Bytes| version_in(answer) == Some(version);
        let answer = self.agreed(Question::Chunk(number, index), time_limit, is_of_version).await.ok()?;
        Some(answer.slice(size_of::<u64>()..))
    }

    /// Tries until enough members have opened an export of one version. Gives up if too few offer any copy, or after
    /// several failures, which a Byzantine member can cause once a correct one declines. It does so only if they have a
    /// later checkpoint: otherwise nobody might ever reach a later state.
    async fn open(&mut self, Wanted { from, needed, position, breaks }: Wanted) -> Option<(u64, Export, u64)> {
        if breaks >= BREAKS_MAX && self.have_checkpoint_after(position).await {
            return None;
        }
        let (mut at, mut have_moved_on, mut warning_due) = (0, false, Instant::now() + WARNING_PAUSE);
        for round in 0_u32.. {
            // A member may have missed the question for the changes only because it was busy.
            let export =
                if round % 4 == 0 { Export::Changes { from, to: needed } } else { Export::Copy { since: needed, at } };
            let number = fastrand::u64(..);
            let is_enough = |answer: &Bytes| version_in(answer) >= Some(needed);
            let answers = match self.agreed(Question::Open(number, export), OPEN_TIMEOUT, is_enough).await {
                Ok(answer) => return Some((number, export, version_in(&answer).unwrap_or(needed))),
                Err(answers) => answers,
            };
            let versions = answers.values().flatten().filter_map(|answer| version_in(answer));
            let is_reached =
                |version: &u64| self.is_believable(&answers, |answer| version_in(answer) >= Some(*version));
            let reached = versions.filter(is_reached).max();
            // Ahead of the busy members, by more with each round. A Byzantine member can only make them copy the
            // present version.
            at = reached.map_or(0, |version| version.saturating_add(16 << (round % 16)));
            if matches!(export, Export::Copy { .. }) && (reached.is_none() || round >= ROUNDS_MAX) {
                // From an earlier round, since they may have started only after the question for the copy.
                if have_moved_on {
                    return None;
                }
                have_moved_on = self.have_checkpoint_after(position).await;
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

    /// The first valid answer that enough members give. Otherwise all answers that came.
    async fn agreed(
        &mut self,
        question: Question,
        time_limit: Duration,
        is_valid: impl Fn(&Bytes) -> bool,
    ) -> Result<Bytes, BTreeMap<PublicKey, Option<Bytes>>> {
        self.question.send_replace(question);
        let (mut deadline, mut answers) = (Instant::now() + time_limit, BTreeMap::new());
        while answers.len() < self.keys.len()
            && let Ok(Some((member, asked, answer))) = timeout_at(deadline, self.answers.recv()).await
        {
            if asked != question {
                continue;
            }
            answers.insert(member, answer.clone());
            if let Some(answer) = answer.filter(|it| is_valid(it) && self.is_believable(&answers, |other| other == it))
            {
                return Ok(answer);
            }
            if matches!(question, Question::Chunk(..)) {
                deadline = deadline.min(Instant::now() + self.patience(&answers, &is_valid));
            }
        }
        Err(answers)
    }

    /// How long the missing answers can still be of use to a download. A member may say "not ready" for ever.
    fn patience(&self, answers: &BTreeMap<PublicKey, Option<Bytes>>, is_valid: impl Fn(&Bytes) -> bool) -> Duration {
        let awaited: Vec<_> = self.keys.iter().copied().filter(|key| !answers.contains_key(key)).collect();
        let may_win =
            |chunk: &Bytes| self.suffice(&[agreeing(answers, |other| other == chunk), awaited.clone()].concat());
        if self.suffice(&awaited) {
            CHUNK_TIMEOUT
        } else if answers.values().flatten().any(|chunk| is_valid(chunk) && may_win(chunk)) {
            // Those that have answered are needed for the next chunk too, and drop their exports after this time.
            LEASE
        } else {
            Duration::ZERO
        }
    }

    fn is_believable(&self, answers: &BTreeMap<PublicKey, Option<Bytes>>, agrees: impl Fn(&Bytes) -> bool) -> bool {
        self.suffice(&agreeing(answers, agrees))
    }

    fn suffice(&self, members: &[PublicKey]) -> bool {
        self.memberships.iter().any(|membership| {
            membership.view().is_believable(members.iter().filter_map(|key| membership.replica_of(*key)).collect())
        })
    }
}

fn agreeing(answers: &BTreeMap<PublicKey, Option<Bytes>>, agrees: impl Fn(&Bytes) -> bool) -> Vec<PublicKey> {
    answers.iter().filter(|(_, it)| it.as_ref().is_some_and(&agrees)).map(|it| *it.0).collect()
}

async fn consult(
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
                // A member closes a connection that was silent for long.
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

/// A member may sort a large table before its next chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(1800);

/// A member keeps its export through a break of the connection, and a missing chunk can cost the whole download.
const REDIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the others may take to reach a checkpoint. The member's replica waits meanwhile.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(60);

/// A replica does not tell the service of a saving that hangs.
const SAVE_TIMEOUT: Duration = Duration::from_secs(300);
const SAVE_LOOK_PAUSE: Duration = Duration::from_millis(10);

/// A checkpoint is in memory.
const CHECKPOINT_CHUNK_TIMEOUT: Duration = Duration::from_secs(15);

/// The rounds without an agreed export, and the broken downloads, after which a later state is the better choice.
const ROUNDS_MAX: u32 = 8;
const BREAKS_MAX: u32 = 2;

const RETRY_PAUSE: Duration = Duration::from_millis(250);
const WARNING_PAUSE: Duration = Duration::from_secs(20);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::GroupId;
    use mod_smart::checkpoint::{Chunking, Snapshot};
    use replica_host::checkpoint::SharedCheckpoint;
    use replica_host::disk::MemDisk;

    use super::*;

    /// How long one of four members waits for a chunk if the others give these answers, and then no more.
    async fn time_to_give_up(given: &[Option<Bytes>]) -> Duration {
        let keys: Vec<_> = (0..4).map(|_| SecretKey::generate().unwrap().public()).collect();
        let mut builder = Membership::builder("test");
        for (id, key) in (1..).zip(&keys) {
            builder = builder.member(id, format!("127.0.0.1:{id}"), *key);
        }
        let (memberships, keys) = (vec![builder.build().unwrap()], keys[1..].to_vec());
        let (question, (sender, answers)) = (watch::Sender::new(Question::Close), mpsc::channel(keys.len()));
        for (key, answer) in keys.iter().zip(given) {
            sender.try_send((*key, Question::Chunk(1, 0), answer.clone())).unwrap();
        }
        let (mut sources, start) =
            (Sources { memberships, keys, question, answers, _tasks: JoinSet::new() }, Instant::now());
        assert_eq!(sources.chunk((1, 7), 0, CHUNK_TIMEOUT).await, None);
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_chunk_is_awaited_only_while_the_download_can_go_on() {
        let chunk = |version: u64| Some(Bytes::copy_from_slice(&version.to_be_bytes()));
        for (given, time) in [
            (vec![None, None], Duration::ZERO),
            (vec![None, chunk(8)], Duration::ZERO),
            (vec![None, chunk(7)], LEASE),
            (vec![chunk(7)], CHUNK_TIMEOUT),
        ] {
            assert_eq!(time_to_give_up(&given).await.as_secs(), time.as_secs(), "{given:?}");
        }
    }

    #[tokio::test]
    async fn a_failed_dial_does_not_decline_a_chunk() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, key) = (listener.local_addr().unwrap().to_string(), SecretKey::generate().unwrap().public());
        let membership = Membership::builder("test").member(1, address, key).build().unwrap();
        let mut sources = Sources::new(vec![membership], &SecretKey::generate().unwrap());
        sources.question.send_replace(Question::Chunk(1, 0));
        drop(listener.accept().await.unwrap());
        let dials_again = tokio::select! {
            biased;
            dialled = listener.accept() => dialled.is_ok(),
            _ = sources.answers.recv() => false,
        };
        assert!(dials_again);
    }

    #[test]
    fn a_fill_does_not_wait_for_a_checkpoint_that_was_left_out() {
        let (saved, start) = (Saved::default(), Instant::now());
        saved.on_offered(InstanceId(10));
        saved.on_decision();
        saved.on_offered(InstanceId(20));
        saved.on_taken();
        saved.on_decision();
        assert_eq!(saved.left_out.load(Ordering::SeqCst), 10);
        assert!(!saved.wait_for(InstanceId(10), SAVE_TIMEOUT, &CancellationToken::new()));
        assert!(start.elapsed() < SAVE_TIMEOUT);
    }

    #[test]
    fn a_fill_does_not_wait_for_a_checkpoint_that_is_too_large() {
        let store = Arc::new(CheckpointStore::open_shared(Arc::new(MemDisk::default()), GroupId([4; 32])).unwrap().0);
        let saved = Saved::default();
        saved.on_started(&store);
        let application = Snapshot { pieces: vec![vec![0; 1 << 20].into(); 4097], chunking: Chunking::ByPiece };
        let checkpoint = SharedCheckpoint { instance: InstanceId(10), sessions: Bytes::new(), application };
        assert!(store.save_shared(&checkpoint).is_err());
        let start = Instant::now();
        assert!(!saved.wait_for(InstanceId(10), SAVE_TIMEOUT, &CancellationToken::new()));
        assert!(start.elapsed() < SAVE_TIMEOUT);
    }

    #[test]
    fn a_fill_waits_until_its_checkpoint_is_durable_or_the_replica_has_ended() {
        let (saved, stop) = (Saved::default(), CancellationToken::new());
        let may_begin = |time_limit| saved.wait_for(InstanceId(20), time_limit, &stop);
        assert!(!may_begin(Duration::ZERO));
        let store = Arc::new(CheckpointStore::open_shared(Arc::new(MemDisk::default()), GroupId([4; 32])).unwrap().0);
        let save = |instance| {
            let application = Bytes::from_static(b"state").into();
            let checkpoint = SharedCheckpoint { instance: InstanceId(instance), sessions: Bytes::new(), application };
            store.save_shared(&checkpoint).unwrap();
        };
        saved.on_started(&store);
        save(10);
        assert!(!may_begin(Duration::ZERO));
        std::thread::scope(|scope| {
            scope.spawn(|| save(20));
            assert!(may_begin(SAVE_TIMEOUT));
        });
        drop(store);
        let start = Instant::now();
        assert!(!may_begin(SAVE_TIMEOUT) && start.elapsed() < SAVE_TIMEOUT);
    }
}
