//! A Deliver stream (fabric-channel/CONTRACT.md#deliver).

use bytes::Bytes;
use fabric_channel::bounds;
use fabric_proto::common::{Block, Status};
use fabric_proto::orderer::deliver_response::Type as Response;
use frontend_shim::api::client::deliver_response;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::connection::{ClientError, Connection};
use super::envelopes::EnvelopeFactory;
use super::seek::Seek;

/// A Deliver stream. It can request several ranges, one after another.
#[derive(Debug)]
pub struct DeliverClient {
    connection: Connection,
    factory: EnvelopeFactory,
    requests: mpsc::Sender<Bytes>,
    responses: Streaming<Bytes>,
}

/// The kind of server whose Deliver service is called.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Server {
    Orderer,
    Peer,
}

impl DeliverClient {
    /// Opens a stream and requests a range, signed by `factory`.
    ///
    /// # Errors
    /// The stream cannot be opened, or the HSM that holds the signing key fails.
    pub async fn open(connection: &Connection, factory: &EnvelopeFactory, seek: Seek) -> Result<Self, ClientError> {
        Self::open_at(Server::Orderer, connection, factory, seek).await
    }

    /// Like [`Self::open`], at an orderer or a peer.
    pub(crate) async fn open_at(
        server: Server,
        connection: &Connection,
        factory: &EnvelopeFactory,
        seek: Seek,
    ) -> Result<Self, ClientError> {
        let (requests, receiver) = mpsc::channel(1);
        let closed = |why: &str| connection.closed(why);
        let request = factory.try_seek(&seek).await.map_err(ClientError::Material)?;
        requests.try_send(request).map_err(|_| closed("the stream is closed"))?;
        let responses = match server {
            Server::Orderer => connection.client().deliver(ReceiverStream::new(receiver)).await,
            Server::Peer => connection.client().deliver_at_peer(ReceiverStream::new(receiver)).await,
        };
        let responses = responses.map_err(|status| closed(status.message()))?;
        Ok(Self { connection: connection.clone(), factory: factory.clone(), requests, responses })
    }

    /// Requests another range on the same stream, after [`Self::next`] has returned `None` for the previous one.
    ///
    /// # Errors
    /// The stream is closed, or the HSM that holds the signing key fails.
    pub async fn seek(&mut self, seek: Seek) -> Result<(), ClientError> {
        let request = self.factory.try_seek(&seek).await.map_err(ClientError::Material)?;
        let sent = self.requests.send(request).await;
        sent.map_err(|_| self.connection.closed("the server ended it"))
    }

    /// The next block of the range; `None` after the last one.
    ///
    /// # Errors
    /// A status other than SUCCESS, an answer that does not parse, or the end of the stream.
    pub async fn next(&mut self) -> Result<Option<Block>, ClientError> {
        let message = self.responses.message().await;
        let message = message.map_err(|status| self.connection.closed(status.message()))?;
        let message = message.ok_or_else(|| self.connection.closed("the server ended it"))?;
        bounds::check_delivered(&message)
            .map_err(|excess| self.connection.closed(format!("it sent a block, and {excess}")))?;
        let response = deliver_response(message).map_err(|_| self.connection.malformed())?;
        match response.r#type.ok_or_else(|| self.connection.malformed())? {
            Response::Block(block) => Ok(Some(block)),
            Response::Status(status) if status == i32::from(Status::Success) => Ok(None),
            Response::Status(status) => {
                let name =
                    Status::try_from(status).map_or_else(|_| status.to_string(), |it| it.as_str_name().to_owned());
                Err(ClientError::Status { endpoint: self.connection.name().to_owned(), status: name })
            }
        }
    }
}
