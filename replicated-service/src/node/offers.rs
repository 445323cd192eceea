//! Answers the [questions](super::exchange) of other members. Each may keep one export open, and one thread busy.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use service_protocol::checkpoints::camps;
use service_protocol::identity::PublicKey;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::exchange::{CHUNK_BYTES, Export, LEASE, Question};
use super::execution::{Execution, Job};
use super::exports::Opened;
use super::group::Group;

/// By the members that ask.
#[derive(Default)]
pub(super) struct Offers(Mutex<BTreeMap<PublicKey, Arc<Asker>>>);

struct Asker {
    thread: Arc<Semaphore>,
    offer: tokio::sync::Mutex<Option<Offer>>,
}

struct Offer {
    number: u64,
    /// Until the first chunk is asked for.
    unread: Option<Opened>,
    chunks: Option<mpsc::Receiver<Bytes>>,
    /// How many chunks were read, and the answer with the last of them.
    read: (u64, Bytes),
    /// Ends the offer if its asker stays away.
    _lease: Option<AbortOnDropHandle<()>>,
}

impl Offers {
    /// An answer of `None` declines.
    pub(super) fn answer(
        &self,
        member: PublicKey,
        question: Question,
        (execution, group): (Arc<Execution>, Option<Arc<Group>>),
    ) -> impl Future<Output = Option<Bytes>> + Send + 'static + use<> {
        let new = || Arc::new(Asker { thread: Arc::new(Semaphore::new(1)), offer: None.into() });
        let asker = Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(member).or_insert_with(new));
        async move {
            let mut offer = asker.offer.lock().await;
            let answer = match question {
                Question::Open(number, export) => {
                    *offer = None;
                    let opened = open(&execution, export).await?;
                    let version = Bytes::copy_from_slice(&opened.version.to_be_bytes());
                    let (unread, read) = (Some(opened), (0, Bytes::new()));
                    *offer = Some(Offer { number, unread, chunks: None, read, _lease: None });
                    Some(version)
                }
                Question::Chunk(number, index) => {
                    let offer = offer.as_mut().filter(|offer| offer.number == number)?;
                    timeout(ANSWER_TIMEOUT, offer.chunk(index, &asker.thread)).await.unwrap_or(Some(Bytes::new()))
                }
                Question::Close => offer.take().map(|_| Bytes::new()),
                Question::Unconfirmed => return Some(camps::encode(&group?.checkpoints()?.unconfirmed())),
                // The session answers it, so that it waits behind no chunk.
                Question::Standing => return None,
            };
            if let Some(offer) = &mut *offer {
                offer._lease = Some(AbortOnDropHandle::new(tokio::spawn(expire(Arc::downgrade(&asker)))));
            }
            answer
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
