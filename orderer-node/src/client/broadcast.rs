//! A Broadcast stream with many envelopes in flight.
//!
//! Answers arrive in the order of the envelopes (fabric-channel/CONTRACT.md#broadcast).

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use fabric_proto::common::Status;
use frontend_shim::api::client::broadcast_response;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use super::connection::{ClientError, Connection};
use super::limits::STREAM_OUTSTANDING_MAX;

/// One Broadcast stream. The server ends it after an answer other than SUCCESS, and the envelopes still in flight then
/// fail with [`ClientError::Closed`]. Dropping the client drops the stream.
#[derive(Debug)]
pub struct BroadcastClient {
    sending: Mutex<Sending>,
    places: Arc<Semaphore>,
    connection: Connection,
    _reader: AbortOnDropHandle<()>,
}

/// The answer to one envelope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// SUCCESS if the envelope was accepted for ordering.
    pub status: Status,
    /// The server's reason; empty with SUCCESS.
    pub info: String,
}

/// A submitted envelope whose answer can be awaited.
#[derive(Debug)]
pub struct Pending {
    answer: oneshot::Receiver<Result<Answer, ClientError>>,
    connection: Connection,
}

#[derive(Debug)]
struct Sending {
    /// The queue of envelopes to send. The semaphore `BroadcastClient::places` bounds its length.
    envelopes: mpsc::UnboundedSender<Bytes>,
    waiting: Arc<Mutex<Waiting>>,
}

/// The submissions that await an answer, in stream order.
#[derive(Debug)]
enum Waiting {
    Open(VecDeque<(oneshot::Sender<Result<Answer, ClientError>>, OwnedSemaphorePermit)>),
    Closed(ClientError),
}

impl BroadcastClient {
    /// Opens a stream on a connection. A failure to open shows at the first [`Self::submit`] or answer.
    #[must_use]
    pub fn open(connection: &Connection) -> Self {
        let (envelopes, receiver) = mpsc::unbounded_channel();
        let waiting = Arc::new(Mutex::new(Waiting::Open(VecDeque::new())));
        let places = Arc::new(Semaphore::new(STREAM_OUTSTANDING_MAX));
        let reading =
            read(connection.clone(), UnboundedReceiverStream::new(receiver), Arc::clone(&waiting), Arc::clone(&places));
        Self {
            sending: Mutex::new(Sending { envelopes, waiting }),
            places,
            connection: connection.clone(),
            _reader: AbortOnDropHandle::new(tokio::spawn(reading)),
        }
    }

    /// Sends an envelope. Waits first while [`STREAM_OUTSTANDING_MAX`] envelopes are unanswered.
    ///
    /// # Errors
    /// The stream is closed; the error gives the reason.
    pub async fn submit(&self, envelope: Bytes) -> Result<Pending, ClientError> {
        let place = Arc::clone(&self.places).acquire_owned().await;
        let sending = self.sending.lock().unwrap_or_else(PoisonError::into_inner);
        let mut waiting = sending.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let queue = match &mut *waiting {
            Waiting::Open(queue) => queue,
            Waiting::Closed(why) => return Err(why.clone()),
        };
        let place = place.map_err(|_| self.connection.closed("the stream is closed"))?;
        let (sender, answer) = oneshot::channel();
        queue.push_back((sender, place));
        // Sending fails only if the task that reads the answers has ended, and that task fails all pending submissions.
        let _ = sending.envelopes.send(envelope);
        Ok(Pending { answer, connection: self.connection.clone() })
    }
}

impl Pending {
    /// Waits for the answer.
    ///
    /// # Errors
    /// The stream ended first. The server may or may not have accepted the envelope.
    pub async fn answer(self) -> Result<Answer, ClientError> {
        self.answer.await.unwrap_or_else(|_| Err(self.connection.closed("the client was dropped")))
    }
}

/// Reads answers until the stream ends, then fails all pending submissions.
async fn read(
    connection: Connection,
    envelopes: UnboundedReceiverStream<Bytes>,
    waiting: Arc<Mutex<Waiting>>,
    places: Arc<Semaphore>,
) {
    let why = match connection.client().broadcast(envelopes).await {
        Ok(answers) => read_answers(&connection, answers, &waiting).await,
        Err(status) => connection.closed(status.message()),
    };
    let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
    if let Waiting::Open(queue) = std::mem::replace(&mut *waiting, Waiting::Closed(why.clone())) {
        for (sender, _) in queue {
            let _ = sender.send(Err(why.clone()));
        }
    }
    places.close();
}

async fn read_answers(connection: &Connection, mut answers: Streaming<Bytes>, waiting: &Mutex<Waiting>) -> ClientError {
    loop {
        let message = match answers.message().await {
            Ok(Some(message)) => message,
            Ok(None) => return connection.closed("the server ended it"),
            Err(status) => return connection.closed(status.message()),
        };
        let Ok(response) = broadcast_response(message) else { return connection.malformed() };
        let answer = Answer { status: response.status(), info: response.info };
        let mut waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let Waiting::Open(queue) = &mut *waiting else { return connection.closed("the stream is closed") };
        // An answer without a submission means that later answers cannot be matched to envelopes.
        let Some((sender, _)) = queue.pop_front() else { return connection.malformed() };
        let _ = sender.send(Ok(answer));
    }
}
