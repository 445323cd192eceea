//! Answers the [questions](super::exchange) of other members about this node's state. Each member may keep one download
//! of the storage or of a checkpoint open, and one thread busy.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use service_protocol::checkpoints::snapshot_groups;
use service_protocol::identity::PublicKey;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::exchange::{CHUNK_BYTES, Export, LEASE, Question};
use super::execution::{Execution, Job};
use super::exports::Opened;
use super::group::Group;

/// The downloads of storage or checkpoints that other members have open at this node, by the key of the downloading
/// member.
#[derive(Default)]
pub(super) struct Offers(Mutex<BTreeMap<PublicKey, Arc<Asker>>>);

struct Asker {
    thread: Arc<Semaphore>,
    offer: tokio::sync::Mutex<Option<Offer>>,
}

struct Offer {
    number: u64,
    /// The stream of the storage or checkpoint, until its first chunk is asked for and a thread begins to read it.
    unread: Option<Opened>,
    chunks: Option<mpsc::Receiver<Bytes>>,
    /// How many chunks were read, and the encoded answer that holds the last of them.
    read: (u64, Bytes),
    /// A timer that closes the download if the other member stops asking for chunks.
    _lease: Option<AbortOnDropHandle<()>>,
}

impl Offers {
    /// Answers a member's question about this node's state. An answer of `None` declines.
    pub(super) fn answer(
        &self,
        member: PublicKey,
        question: Question,
        execution: Arc<Execution>,
        group: Option<Arc<Group>>,
    ) -> impl Future<Output = Option<Bytes>> + Send + 'static + use<> {
        let new = || Arc::new(Asker { thread: Arc::new(Semaphore::new(1)), offer: None.into() });
        let asker = Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(member).or_insert_with(new));
        async move {
            let mut offer = asker.offer.lock().await;
            match question {
                Question::Open(number, export) => {
                    *offer = None;
                    let opened = open(&execution, export).await?;
                    let version = Bytes::copy_from_slice(&opened.version.to_be_bytes());
                    let (unread, read) = (Some(opened), (0, Bytes::new()));
                    offer.insert(Offer { number, unread, chunks: None, read, _lease: None }).renew(&asker);
                    Some(version)
                }
                Question::Chunk(number, index) => {
                    let offer = offer.as_mut().filter(|offer| offer.number == number)?;
                    offer.answer(index, &asker).await
                }
                Question::Close => offer.take().map(|_| Bytes::new()),
                Question::Unconfirmed => Some(snapshot_groups::encode(&group?.checkpoints()?.unconfirmed())),
                // The connection's task answers health questions itself, so that they do not wait behind the reading of
                // a chunk.
                Question::HealthReport(_) => None,
            }
        }
    }
}

async fn open(execution: &Execution, export: Export) -> Option<Opened> {
    let ask = async |export| {
        let (answer, answered) = oneshot::channel();
        execution.send(Job::Export(export, answer));
        timeout(ANSWER_TIMEOUT, answered).await.ok()
    };
    match (ask(export).await, export) {
        (None, Export::Copy { since, .. }) => ask(Export::Copy { since, at: 0 }).await?.ok(),
        (answer, _) => answer?.ok(),
    }
}

async fn expire(asker: std::sync::Weak<Asker>) {
    tokio::time::sleep(LEASE).await;
    if let Some(asker) = asker.upgrade() {
        *asker.offer.lock().await = None;
    }
}

impl Offer {
    fn renew(&mut self, asker: &Arc<Asker>) {
        self._lease = Some(AbortOnDropHandle::new(tokio::spawn(expire(Arc::downgrade(asker)))));
    }

    async fn answer(&mut self, index: u64, asker: &Arc<Asker>) -> Option<Bytes> {
        let read_before = self.read.0;
        let answer = timeout(ANSWER_TIMEOUT, self.chunk(index, &asker.thread)).await;
        // Restart the download's idle timer for a new chunk, and also for one that is not ready yet: this member may
        // need longer than that timer to read the chunk.
        if self.read.0 > read_before || answer.is_err() {
            self.renew(asker);
        }
        answer.unwrap_or(Some(Bytes::new()))
    }

    async fn chunk(&mut self, index: u64, thread: &Arc<Semaphore>) -> Option<Bytes> {
        if self.chunks.is_none() {
            let turn = Arc::clone(thread).acquire_owned().await.ok()?;
            let (opened, (sender, chunks)) = (self.unread.take()?, mpsc::channel(1));
            let reading = move || {
                read_chunks(opened, &sender);
                drop(turn);
            };
            std::thread::Builder::new().name("export".to_owned()).spawn(reading).ok()?;
            self.chunks = Some(chunks);
        }
        while self.read.0 <= index {
            self.read = (self.read.0 + 1, self.chunks.as_mut()?.recv().await?);
        }
        (self.read.0 - 1 == index).then(|| self.read.1.clone())
    }
}

fn read_chunks(Opened { version, mut reader }: Opened, chunks: &mpsc::Sender<Bytes>) {
    loop {
        let mut answer = version.to_be_bytes().to_vec();
        match reader.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut answer) {
            Ok(count) if chunks.blocking_send(answer.into()).is_ok() && count == CHUNK_BYTES => {}
            Ok(_) => return,
            Err(error) => return tracing::warn!(%error, "cannot read the storage for another member"),
        }
    }
}

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_export_is_kept_for_who_reads_on_or_waits_for_a_chunk_but_not_for_who_repeats_one() {
        let ((sender, chunks), chunk) = (mpsc::channel(1), Bytes::from_static(b"chunk"));
        let offer = Offer { number: 0, unread: None, chunks: Some(chunks), read: (0, Bytes::new()), _lease: None };
        let asker = Arc::new(Asker { thread: Arc::new(Semaphore::new(1)), offer: Some(offer).into() });
        let ask_later = async |index: u64| {
            tokio::time::sleep(LEASE * 2 / 3).await;
            let mut offer = asker.offer.lock().await;
            offer.as_mut()?.answer(index, &asker).await
        };
        for _ in 0..3 {
            assert_eq!(ask_later(0).await, Some(Bytes::new()));
        }
        for index in 0..3 {
            sender.send(chunk.clone()).await.unwrap();
            assert_eq!(ask_later(index).await, Some(chunk.clone()));
        }
        assert_eq!(ask_later(2).await, Some(chunk));
        assert_eq!(ask_later(2).await, None);
    }
}
