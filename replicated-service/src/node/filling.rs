//! Fills a [`Storage`] that is behind a checkpoint from the other members.
//!
//! It asks all of them for the changes that it lacks, or else for a copy of one version. Then it asks all for each
//! chunk, and passes on the first that enough of them give alike. So the service never sees a byte that no correct
//! member has.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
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

use super::exchange::{CHUNK_BYTES, Export, Question, version_in};
use crate::key::SecretKey;
use crate::link::Link;

/// The path from the service's thread to the other members.
pub(super) struct Filler {
    pub(super) key: SecretKey,
    pub(super) lineage: watch::Receiver<Lineage>,
    pub(super) runtime: Handle,
    pub(super) stop: CancellationToken,
}

/// What a download hands to the service's thread, in this order.
enum Part {
    /// Too few members offer what is needed. It asks again only after an answer to this, since its questions would
    /// close the export of the download that has taken its place.
    Declined(oneshot::Sender<()>),
    Opened(Export),
    Chunk(Bytes),
    End,
}

impl Filler {
    /// Blocks until the storage has the version that the image needs, and returns that image.
    ///
    /// The others may no longer have what an old image needs, such as a founding state. While they decline, `later` is
    /// asked for one to take its place.
    pub(super) fn fill(
        &self,
        storage: &mut dyn Storage,
        mut image: Image,
        mut later: impl FnMut(&Image) -> Option<Image>,
    ) -> Result<Image, BadState> {
        'downloads: while storage.version() < storage.version_of(image.state()) {
            let needed = storage.version_of(image.state());
            let (from, (sender, parts)) = (storage.version(), mpsc::channel(1));
            tracing::info!(from, needed, "filling the storage from the other members");
            let (memberships, key, stop) = (self.memberships(&image), self.key.clone(), self.stop.clone());
            self.runtime.spawn(async move {
                let downloading = async { Sources::new(memberships, &key).download(from, needed, &sender).await };
                stop.run_until_cancelled(downloading).await
            });
            let mut download = Download { parts, chunk: Bytes::new(), has_ended: false, is_broken: false };
            let filled = loop {
                match download.parts.blocking_recv() {
                    Some(Part::Declined(again)) => {
                        if let Some(later) = later(&image) {
                            image = later;
                            continue 'downloads;
                        }
                        _ = again.send(());
                    }
                    Some(Part::Opened(Export::Changes { .. })) => break storage.apply(&mut download),
                    Some(_) => break storage.replace(&mut download),
                    None => return Err(BadState::new("the node has stopped while its storage was filled")),
                }
            };
            match filled {
                Ok(()) if storage.version() >= needed => {
                    tracing::info!(version = storage.version(), "the storage is filled")
                }
                Ok(()) => return Err(BadState::new(format!("its storage was filled, and lacks version {needed}"))),
                Err(_) if download.is_broken => {
                    tracing::warn!("too few members go on with the same bytes; beginning again")
                }
                Err(error) => return Err(BadState::new(format!("cannot fill its storage: {error}"))),
            }
        }
        Ok(image)
    }

    /// Those of the membership before are believed only about the state with which they have ended.
    fn memberships(&self, image: &Image) -> Vec<Membership> {
        let lineage = self.lineage.borrow();
        let before = image.membership().number().checked_sub(1).filter(|_| image.delivered().0 == 0);
        let before = before.and_then(|number| lineage.get(number));
        [lineage.newest(), image.membership()].into_iter().chain(before).cloned().collect()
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
    count: usize,
    question: watch::Sender<Question>,
    answers: mpsc::Receiver<(PublicKey, Question, Option<Bytes>)>,
    _tasks: JoinSet<()>,
}

impl Sources {
    fn new(memberships: Vec<Membership>, key: &SecretKey) -> Self {
        let all = memberships.iter().rev().flat_map(|membership| membership.members());
        let others: BTreeMap<_, _> = all.filter(|it| it.key != key.public()).map(|it| (it.key, it.clone())).collect();
        let (question, (sender, answers)) = (watch::Sender::new(Question::Close), mpsc::channel(1));
        let count = others.len();
        let tasks =
            others.into_values().map(|it| consult(it, key.clone(), question.subscribe(), sender.clone())).collect();
        Self { memberships, count, question, answers, _tasks: tasks }
    }

    async fn download(&mut self, from: u64, needed: u64, parts: &mpsc::Sender<Part>) -> Option<()> {
        let (number, export, version) = self.open(from, needed, parts).await?;
        parts.send(Part::Opened(export)).await.ok()?;
        for index in 0.. {
            let is_of_version = |answer: &Bytes| version_in(answer) == Some(version);
            let answer = self.agreed(Question::Chunk(number, index), CHUNK_TIMEOUT, is_of_version).await.ok()?;
            let chunk = answer.slice(size_of::<u64>()..);
            let is_last = chunk.len() < CHUNK_BYTES;
            parts.send(Part::Chunk(chunk)).await.ok()?;
            if is_last {
                break;
            }
        }
        _ = parts.send(Part::End).await;
        _ = self.agreed(Question::Close, OPEN_TIMEOUT, |_| false).await;
        Some(())
    }

    /// Tries until enough members have opened an export of one version, or the download is no longer wanted.
    async fn open(&mut self, from: u64, needed: u64, parts: &mpsc::Sender<Part>) -> Option<(u64, Export, u64)> {
        let (mut at, mut warning_due) = (0, Instant::now() + WARNING_PAUSE);
        for round in 0_u32.. {
            // A member may have missed the question for the changes only because it was busy.
            let export =
                if round % 4 == 0 { Export::Changes { from, to: needed } } else { Export::Copy { since: needed, at } };
            let number = fastrand::u64(..);
            let is_enough = |answer: &Bytes| version_in(answer) >= Some(needed);
            match self.agreed(Question::Open(number, export), OPEN_TIMEOUT, is_enough).await {
                Ok(answer) => return Some((number, export, version_in(&answer).unwrap_or(needed))),
                // Ahead of the busy members, by more with each round. A Byzantine member can only make them copy the
                // present version.
                Err(answers) => {
                    let versions = || answers.values().flatten().filter_map(|answer| version_in(answer));
                    let is_reached = |version: &u64| {
                        self.is_believable(&answers, |answer| version_in(answer).is_some_and(|other| other >= *version))
                    };
                    let reached = versions().filter(is_reached).max();
                    at = reached.map_or(0, |version| version.saturating_add(16 << (round % 16)));
                }
            }
            if Instant::now() >= warning_due {
                warning_due = Instant::now() + WARNING_PAUSE;
                tracing::warn!(
                    needed,
                    "too few members offer their storage: start those that are down. If their logs say that they no longer \
                     have what this member's checkpoint needs, empty this member's folder"
                );
            }
            if round > 1 {
                sleep(RETRY_PAUSE).await;
            }
            let (again, is_wanted) = oneshot::channel();
            parts.send(Part::Declined(again)).await.ok()?;
            is_wanted.await.ok()?;
        }
        std::future::pending().await
    }

    /// The first valid answer that enough members give. Otherwise all answers that came.
    async fn agreed(
        &mut self,
        question: Question,
        time_limit: Duration,
        is_valid: impl Fn(&Bytes) -> bool,
    ) -> Result<Bytes, BTreeMap<PublicKey, Option<Bytes>>> {
        self.question.send_replace(question);
        let (deadline, mut answers) = (Instant::now() + time_limit, BTreeMap::new());
        while answers.len() < self.count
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
        }
        Err(answers)
    }

    fn is_believable(&self, answers: &BTreeMap<PublicKey, Option<Bytes>>, agrees: impl Fn(&Bytes) -> bool) -> bool {
        let agreeing: Vec<_> =
            answers.iter().filter(|(_, it)| it.as_ref().is_some_and(&agrees)).map(|it| *it.0).collect();
        self.memberships.iter().any(|membership| {
            membership.view().is_believable(agreeing.iter().filter_map(|key| membership.replica_of(*key)).collect())
        })
    }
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
        let answer = loop {
            let had_link = link.is_some();
            match ask(&member, &key, &mut link, question).await {
                Ok(Some(answer))
                    if answer.is_empty() && *questions.borrow() == question && question != Question::Close => {}
                Ok(answer) => break answer,
                // A member closes a connection that was silent for long.
                Err(_) if had_link => {}
                Err(error) => {
                    tracing::debug!(member = member.id, "no answer about its storage: {error:#}");
                    break None;
                }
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

const RETRY_PAUSE: Duration = Duration::from_millis(250);
const WARNING_PAUSE: Duration = Duration::from_secs(20);
