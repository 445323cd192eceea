//! Serves the connections of clients, and of nodes that ask as clients do.
//!
//! Anybody may ask for the status, which holds no secret. Requests, queries and questions are for the clients that the
//! newest membership admits, and a founding state is for its members.

use std::convert::Infallible;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use mod_smart::{Event, Request, Sealed};
use replica_host::net::framing::{FrameReader, HELLO_FRAME_BYTES_MAX};
use replica_host::net::listener::{Accepted, Socket};
use replica_host::net::outbox::{Outbox, write_frames};
use replica_host::tls::Spki;
use replica_host::work_pool::{ClientRoom, ClientWork};
use service_protocol::command::validate;
use service_protocol::identity::{Caller, Introduction, Peer};
use service_protocol::limits::OPERATION_BYTES_MAX;
use service_protocol::message::{ToClient, ToMember};
use service_protocol::server::Query;
use tokio::io::ReadHalf;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::execution::Job;
use super::shared::Shared;
use super::store::StoredFounding;
use crate::key::key_in;
use crate::link::{SILENCE_MAX, frame};

/// Serves each connection in a task, which ends with this future.
pub(super) async fn serve_all(shared: Arc<Shared>, mut accepted: mpsc::Receiver<Accepted>) {
    let mut sessions = JoinSet::new();
    while let Some(connection) = accepted.recv().await {
        while sessions.try_join_next().is_some() {}
        let shared = Arc::clone(&shared);
        sessions.spawn(async move {
            let address = connection.peer;
            let Err(why) = serve(&shared, connection).await;
            tracing::debug!(%address, "a client's connection has ended: {why:#}");
        });
    }
}

async fn serve(shared: &Shared, connection: Accepted) -> anyhow::Result<Infallible> {
    let spki = Spki::of_certificate(connection.certificates.first().context("it has no certificate")?)?;
    let client = key_in(&spki).context("its key is not Ed25519")?;
    let (reader, writer) = tokio::io::split(connection.socket);
    let mut reader = FrameReader::new(reader, HELLO_FRAME_BYTES_MAX);
    let hello = timeout(SILENCE_MAX, reader.read_frame()).await??.context("it was closed")?;
    let ToMember::Hello { caller } = ToMember::decode(hello.payload)? else { bail!("it does not begin with a hello") };
    let (peer, (asked, named)) = (Peer { caller, client }, watch::channel(None));
    let place = shared.host.peers.enter(peer);
    let (work, outbox) = (shared.host.client_pool.client(spki), &place.outbox);
    let mut session = Session { shared, peer, outbox, work, asked, verified: None, questions: JoinSet::new() };
    tokio::select! {
        ended = session.read(reader) => ended,
        ended = push_changes(shared, outbox, named) => ended,
        written = write_frames(outbox, writer) => Err(written.err().unwrap_or(std::io::ErrorKind::BrokenPipe.into()).into()),
    }
}

/// Sends the status as soon as it changes, so that the client need not wait for its next ping.
async fn push_changes(
    shared: &Shared,
    outbox: &Outbox,
    named: watch::Receiver<Option<u64>>,
) -> anyhow::Result<Infallible> {
    let (mut lineage, mut serving) = (shared.lineage.subscribe(), shared.host.execution.progress.serving.subscribe());
    loop {
        tokio::select! {
            changed = lineage.changed() => changed?,
            changed = serving.changed() => changed?,
        }
        if let Some(membership) = *named.borrow() {
            _ = outbox.push(frame(&ToClient::Status(shared.status(membership)).encode()));
        }
    }
}

struct Session<'a> {
    shared: &'a Shared,
    peer: Peer,
    outbox: &'a Arc<Outbox>,
    /// Bounds what all connections of this key have under way.
    work: ClientWork,
    /// The membership of the last ping.
    asked: watch::Sender<Option<u64>>,
    verified: Option<(Caller, Introduction)>,
    questions: JoinSet<()>,
}

impl Session<'_> {
    async fn read(&mut self, mut reader: FrameReader<ReadHalf<Socket>>) -> anyhow::Result<Infallible> {
        loop {
            let (frame, _turn) = if self.is_admitted() {
                // The bound is for idle connections; the pool has its own for a large frame that stalls.
                timeout(SILENCE_MAX * LARGE_FRAME_SILENCES, self.work.read_frame(&mut reader)).await??
            } else {
                reader.allow(HELLO_FRAME_BYTES_MAX);
                (timeout(SILENCE_MAX, reader.read_frame()).await??, None)
            };
            let payload = frame.context("it was closed")?.payload;
            let room = self.work.room(payload.len()).await.context("the node stops")?;
            self.on_message(ToMember::decode(payload)?, room).await?;
        }
    }

    async fn on_message(&mut self, message: ToMember, room: ClientRoom) -> anyhow::Result<()> {
        let (peer, execution) = (self.peer, &self.shared.host.execution);
        match message {
            ToMember::Hello { .. } => bail!("it says hello twice"),
            ToMember::Ping { membership, awaited } => {
                self.asked.send_replace(Some(membership));
                if let Some(number) = awaited.filter(|_| self.is_admitted()) {
                    execution.send(Job::Reply { peer, number, _room: room });
                }
                self.send(&ToClient::Status(self.shared.status(membership)));
            }
            ToMember::Request { membership, request } => self.on_request(membership, request, room).await?,
            ToMember::Query { membership, id, operation } if self.is_admitted() => {
                let accepted = self.shared.group(membership).and_then(|group| group.accepted());
                execution.send(Job::Query { query: Query { peer, membership, id, operation }, accepted, _room: room });
            }
            ToMember::Ask { id, question } if self.is_admitted() => self.on_question(id, question, room),
            ToMember::Query { id, .. } | ToMember::Ask { id, .. } => self.send(&ToClient::Answer { id, result: None }),
            ToMember::FetchManifest { membership } => {
                self.send(&ToClient::Manifest(self.founding(membership).map(|founding| founding.manifest.clone())));
            }
            ToMember::FetchChunk { membership, index } => {
                let founding = self.founding(membership);
                let chunk = tokio::task::spawn_blocking(move || founding?.chunk(index)).await?;
                self.send(&ToClient::Chunk(chunk));
            }
        }
        Ok(())
    }

    /// A request that this node cannot take now is dropped. The client sends it again when the status allows.
    async fn on_request(&mut self, membership: u64, request: Bytes, room: ClientRoom) -> anyhow::Result<()> {
        let is_wanted = self.is_admitted() && self.shared.status(membership).is_serving;
        let Some(group) = self.shared.group(membership).filter(|_| is_wanted) else { return Ok(()) };
        let (inbox, is_small, mut verified) =
            (group.inbox.clone(), request.len() <= CHECKED_AT_ONCE_BYTES_MAX, self.verified);
        let check = move || {
            let request = Sealed::<Request>::open(request, group.membership.view().group(), &*group.keyring)?;
            validate(request.value(), &group.membership, &*group.keyring, &mut verified)?;
            anyhow::Ok((request, verified))
        };
        let (request, verified) =
            if is_small { check()? } else { room.run(check).await.context("its check failed")?? };
        self.verified = verified;
        drop(inbox.send(Event::Request(request)).await);
        Ok(())
    }

    fn on_question(&mut self, id: u64, question: Bytes, room: ClientRoom) {
        let Some(direct) = &self.shared.direct else { return self.send(&ToClient::Answer { id, result: None }) };
        let (answering, outbox) =
            (direct.answer(self.peer.client, self.peer.caller, question), Arc::clone(self.outbox));
        while self.questions.try_join_next().is_some() {}
        self.questions.spawn(async move {
            let result = Some(answering.await).filter(|result| result.len() <= OPERATION_BYTES_MAX);
            // A question is never sent again, so its client must learn that the answer is lost.
            if outbox.push(frame(&ToClient::Answer { id, result }.encode())).is_err() {
                _ = outbox.push(frame(&ToClient::Answer { id, result: None }.encode())).inspect_err(|_| outbox.close());
            }
            drop(room);
        });
    }

    fn is_admitted(&self) -> bool {
        self.shared.lineage.borrow().newest().admits(self.peer.client)
    }

    fn founding(&self, membership: u64) -> Option<Arc<StoredFounding>> {
        self.shared.lineage.borrow().get(membership)?.replica_of(self.peer.client)?;
        self.shared.founding.borrow().clone().filter(|founding| founding.membership == membership)
    }

    fn send(&self, message: &ToClient) {
        _ = self.outbox.push(frame(&message.encode()));
    }
}

/// The round trip to a thread of the pool costs as much as checking a request of this length.
const CHECKED_AT_ONCE_BYTES_MAX: usize = 16 << 10;

/// How many times [`SILENCE_MAX`] the largest request may take to arrive.
const LARGE_FRAME_SILENCES: u32 = 6;
