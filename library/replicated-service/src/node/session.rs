//! Serves the connections of clients, and of nodes that ask as clients do.
//!
//! Anybody may ask for the status, which holds no secret. Requests, queries and questions are for the clients that the
//! newest membership admits, and states are for its members and administrators.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use anyhow::{Context as _, anyhow, bail, ensure};
use bytes::Bytes;
use mod_smart::id::Sponsor;
use mod_smart::{Event, Request, Sealed};
use replica_host::net::framing::{COALESCE_BYTES, FrameReader, HELLO_FRAME_BYTES_MAX};
use replica_host::net::listener::{Accepted, Socket};
use replica_host::net::outbox::write_frames;
use replica_host::net::restart::keep_running;
use replica_host::work_pool::blocking::spawn_blocking;
use replica_host::work_pool::{ClientRoom, ClientWork};
use service_protocol::command::validate;
use service_protocol::identity::{Caller, Introduction, Peer};
use service_protocol::message::{ToClient, ToMember};
use service_protocol::server::Query;
use tokio::io::ReadHalf;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::exchange::{self, EXCHANGE_ID};
use super::execution::{Job, Read};
use super::peers::Connection;
use super::questions::{Question, Questions};
use super::shared::Shared;
use super::status::NodeStatus;
use super::store::StoredFounding;
use crate::key::holder_of;
use crate::link::SILENCE_MAX;

/// Serves each connection in a task, which ends with this future.
pub(super) async fn serve_all(shared: Arc<Shared>, mut accepted: mpsc::Receiver<Accepted>) {
    let (mut tasks, (reads, waiting)) = (JoinSet::new(), mpsc::unbounded_channel());
    let pushing = Arc::clone(&shared);
    tasks.spawn(keep_running(move || push_changes(Arc::clone(&pushing))));
    tasks.spawn(gather_reads(Arc::clone(&shared), waiting));
    while let Some(connection) = accepted.recv().await {
        while tasks.try_join_next().is_some() {}
        let (shared, reads) = (Arc::clone(&shared), reads.clone());
        tasks.spawn(async move {
            let (address, eviction) = (connection.peer, connection.socket.eviction());
            let ended = eviction.run_until_cancelled(serve(&shared, reads, connection)).await;
            let Err(why) = ended.unwrap_or_else(|| Err(anyhow!("its place went to another connection")));
            tracing::debug!(%address, "a client's connection has ended: {why:#}");
        });
    }
}

/// Sends this node's status to all clients as soon as it changes, so that no client need wait for its next ping.
async fn push_changes(shared: Arc<Shared>) {
    let (mut lineage, progress) = (shared.lineage.subscribe(), &shared.host.execution.progress);
    let (mut served, mut filling) = (progress.served.subscribe(), progress.is_filling.subscribe());
    loop {
        shared.host.peers.send_statuses(|membership| shared.status(membership));
        tokio::select! {
            Ok(()) = lineage.changed() => {}
            Ok(()) = served.changed() => {}
            Ok(()) = filling.changed() => {}
            else => return,
        }
    }
}

/// Makes one job of the reads that arrive together, because waking the service's thread costs more than most reads.
async fn gather_reads(shared: Arc<Shared>, mut waiting: mpsc::UnboundedReceiver<(Read, ClientRoom)>) {
    while let Some(first) = waiting.recv().await {
        // Yield, so that the other sessions whose sockets are ready can add their reads first.
        tokio::task::yield_now().await;
        let others = (0..waiting.len()).filter_map(|_| waiting.try_recv().ok());
        shared.host.execution.send(Job::Reads(std::iter::once(first).chain(others).collect()));
    }
}

/// The queue of reads for the service's thread. Each read holds a share of its client's byte quota, which bounds the
/// queue in bytes.
type Reads = mpsc::UnboundedSender<(Read, ClientRoom)>;

async fn serve(shared: &Shared, reads: Reads, connection: Accepted) -> anyhow::Result<Infallible> {
    let certificate = connection.certificates.first().context("it has no certificate")?;
    let (client, spki) = holder_of(certificate).context("its key is not Ed25519")?;
    let (reader, writer) = tokio::io::split(connection.socket);
    let mut reader = FrameReader::new(reader, HELLO_FRAME_BYTES_MAX);
    let hello = timeout(SILENCE_MAX, reader.read_frame()).await??.context("it was closed")?;
    let ToMember::Hello { caller } = ToMember::decode(hello.payload)? else { bail!("it does not begin with a hello") };
    let (host, peer) = (&shared.host, Peer { caller, client });
    let (registration, questions) = (host.peers.enter(peer), Questions::new(host.member_pool.client(spki.clone())));
    let (work, connection) = (host.client_pool.client(spki), &registration.connection);
    let mut session = Session { shared, peer, connection, work, reads, verified: None, questions };
    let writing = async {
        connection.replaced.run_until_cancelled(write_frames(&connection.outbox, writer)).await.transpose()?;
        bail!("a later connection has taken its place, or it does not read")
    };
    let (mut reading, mut writing) = (pin!(session.read(reader)), pin!(writing));
    // The writer is polled first, so that no flood of input starves it. It is polled again last, so that it finds what
    // the session has queued without being woken.
    poll_fn(|cx| {
        if let ended @ Poll::Ready(_) = writing.as_mut().poll(cx) {
            return ended;
        }
        match reading.as_mut().poll(cx) {
            Poll::Pending if connection.outbox.bytes() > 0 => writing.as_mut().poll(cx),
            other => other,
        }
    })
    .await
}

struct Session<'a> {
    shared: &'a Shared,
    peer: Peer,
    connection: &'a Arc<Connection>,
    /// The byte quota for what all connections with this client key have in flight.
    work: ClientWork,
    reads: Reads,
    verified: Option<(Caller, Introduction)>,
    questions: Questions,
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.shared.direct.iter().for_each(|direct| direct.on_disconnected(self.peer.client, self.peer.caller));
    }
}

impl Session<'_> {
    async fn read(&mut self, mut reader: FrameReader<ReadHalf<Socket>>) -> anyhow::Result<Infallible> {
        // Resetting one timer costs far less than a new timer for each frame.
        let mut silence = pin!(tokio::time::sleep(SILENCE_MAX));
        loop {
            let is_admitted = self.is_admitted();
            // This deadline ends idle connections. The work pool has a separate deadline for a large frame that stops
            // arriving.
            let deadline = Instant::now() + SILENCE_MAX * if is_admitted { LARGE_FRAME_SILENCES } else { 1 };
            let (frame, _turn) = {
                let mut reading = pin!(async {
                    if is_admitted {
                        return self.work.read_frame(&mut reader).await;
                    }
                    reader.allow(HELLO_FRAME_BYTES_MAX);
                    Ok((reader.read_frame().await?, None))
                });
                loop {
                    silence.as_mut().reset(Instant::now() + SILENCE_MAX / 2);
                    tokio::select! {
                        biased;
                        read = &mut reading => break read?,
                        () = &mut silence => ensure!(Instant::now() < deadline, "it has been silent for too long"),
                    }
                    // Send a status unasked: a client's pings wait behind its large request, and it would take this
                    // member for silent.
                    self.connection.queue_status(None, |membership| self.shared.status(membership));
                }
            };
            let payload = frame.context("it was closed")?.payload;
            self.on_message(payload).await?;
        }
    }

    async fn on_message(&mut self, payload: Bytes) -> anyhow::Result<()> {
        let (peer, bytes) = (self.peer, payload.len());
        let message = match ToMember::decode(payload)? {
            ToMember::Query { membership, id, operation } if self.may_read() => {
                return self.on_query(Query { peer, membership, id, operation }, bytes).await;
            }
            other => other,
        };
        let permit = self.reserve(bytes).await?;
        match message {
            ToMember::Hello { .. } => bail!("it says hello twice"),
            ToMember::Ping { membership, awaited } => {
                if let Some(number) = awaited {
                    self.ask_for_reply(number, permit);
                }
                self.connection.queue_status(Some(membership), |membership| self.shared.status(membership));
            }
            ToMember::Unsubscribe => self.connection.is_subscribed.store(false, Ordering::Relaxed),
            ToMember::Subscribe { awaited } => {
                self.connection.is_subscribed.store(true, Ordering::Relaxed);
                self.ask_for_reply(awaited, permit);
            }
            ToMember::Request { membership, request } => self.on_request(membership, request, permit).await?,
            ToMember::Ask { id: EXCHANGE_ID, question } if self.is_operator() => self.on_exchange(question, permit)?,
            ToMember::Ask { id, question } if self.is_admitted() => self.on_question(id, question, permit),
            ToMember::Query { id, .. } | ToMember::Ask { id, .. } => self.send(&ToClient::Answer { id, result: None }),
            ToMember::FetchManifest { membership } => {
                self.send(&ToClient::Manifest(self.founding(membership).map(|founding| founding.manifest.clone())));
            }
            ToMember::FetchChunk { membership, index } => {
                let founding = self.founding(membership);
                let chunk = spawn_blocking(move || founding?.chunk(index)).await?;
                self.send(&ToClient::Chunk(chunk));
            }
        }
        Ok(())
    }

    async fn on_query(&self, query: Query, bytes: usize) -> anyhow::Result<()> {
        let (accepted, mut answer) = (self.shared.group(query.membership).and_then(|it| it.accepted()), Vec::new());
        match self.shared.host.execution.query_at_once(query, accepted, &mut answer) {
            None => answer.iter().for_each(|(_, answer)| self.send(answer)),
            Some(query) => drop(self.reads.send((Read::Query(query, accepted), self.reserve(bytes).await?))),
        }
        // Yield now and then, so that a client that sends many queries at once does not starve the connection's writer
        // or other tasks.
        if self.connection.outbox.bytes() > COALESCE_BYTES {
            tokio::task::yield_now().await;
        }
        tokio::task::coop::consume_budget().await;
        Ok(())
    }

    async fn reserve(&self, bytes: usize) -> anyhow::Result<ClientRoom> {
        self.work.room(bytes).await.context("the node stops")
    }

    /// Validates a request and passes it to the replica. A request that this node cannot take now is dropped, and the
    /// client sends it again once this node reports that it serves.
    async fn on_request(&mut self, membership: u64, request: Bytes, permit: ClientRoom) -> anyhow::Result<()> {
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
            if is_small { check()? } else { permit.run(check).await.context("its check failed")?? };
        self.verified = verified;
        drop(inbox.send(Event::Request(request.sponsored_by(Sponsor::of_key(self.peer.client.0)))).await);
        Ok(())
    }

    fn on_question(&mut self, id: u64, question: Bytes, permit: ClientRoom) {
        let Some(direct) = &self.shared.direct else { return self.send(&ToClient::Answer { id, result: None }) };
        let (bytes, answering) = (question.len(), direct.answer(self.peer.client, self.peer.caller, question));
        let answering = Box::pin(async { Some(answering.await) });
        self.questions.begin(Question { id, bytes, answering, permit }, Arc::clone(self.connection));
    }

    fn on_exchange(&mut self, question: Bytes, permit: ClientRoom) -> anyhow::Result<()> {
        let (bytes, question) = (question.len(), exchange::Question::decode(question)?);
        if let exchange::Question::HealthReport(end) = question {
            let footprint = self.shared.host.execution.progress.footprints().up_to(end);
            let result = Some(NodeStatus::of(self.shared).health().encode(footprint));
            self.send(&ToClient::Answer { id: EXCHANGE_ID, result });
            return Ok(());
        }
        let (execution, group) = (Arc::clone(&self.shared.host.execution), self.shared.group.borrow().clone());
        let answering = Box::pin(self.shared.offers.answer(self.peer.client, question, execution, group));
        self.questions.begin(Question { id: EXCHANGE_ID, bytes, answering, permit }, Arc::clone(self.connection));
        Ok(())
    }

    /// Whether the peer may read this node's state: a member, or an administrator, who could make itself a member
    /// anyway.
    fn is_operator(&self) -> bool {
        let (lineage, key) = (self.shared.lineage.borrow(), self.peer.client);
        lineage.newest().replica_of(key).is_some() || lineage.newest().is_administrator(key)
    }

    fn ask_for_reply(&self, number: u64, permit: ClientRoom) {
        if self.may_read() {
            drop(self.reads.send((Read::Reply(self.peer, number), permit)));
        }
    }

    /// Whether the client's reads are accepted now. They are refused while the storage is copied from other members,
    /// which can occupy the service's thread for hours. Waiting reads would use up the byte quota, and the member could
    /// then report its health to nobody.
    fn may_read(&self) -> bool {
        self.is_admitted() && !*self.shared.host.execution.progress.is_filling.borrow()
    }

    fn is_admitted(&self) -> bool {
        self.shared.lineage.borrow().newest().admits(self.peer.client)
    }

    fn founding(&self, membership: u64) -> Option<Arc<StoredFounding>> {
        self.shared.lineage.borrow().get(membership)?.replica_of(self.peer.client)?;
        self.shared.founding.borrow().clone().filter(|founding| founding.membership == membership)
    }

    fn send(&self, message: &ToClient) {
        self.connection.queue(message);
    }
}

/// A request up to this size is checked on the session's task. The round trip to a pool thread costs as much as
/// checking such a request.
const CHECKED_AT_ONCE_BYTES_MAX: usize = 16 << 10;

/// How many times [`SILENCE_MAX`] the largest request may take to arrive.
const LARGE_FRAME_SILENCES: u32 = 6;

#[cfg(test)]
mod tests;
