//! Keeps a session with one node, reconnecting when it ends.
//!
//! Each node has its own task, so a node that is down, slow or silent delays no other. Outgoing frames come from the
//! session's outbox, a bounded queue on which no sender waits. Incoming frames go to the relay or the channels. At the
//! start of a session, the link repeats the subscriptions and the relay repeats the unacknowledged requests.

use std::future::pending;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use blockcutter::Level;
use bytes::Bytes;
use channel_life::report::FrontendReport;
use frontend_client::limits::{
    PING_INTERVAL, RECONNECT_AFTER_MAX, RECONNECT_AFTER_MIN, REPORT_INTERVAL, SILENCE_MAX, WELCOME_BYTES_MAX,
    WELCOME_TIMEOUT,
};
use frontend_client::misbehaviour::Misbehaviour;
use mod_smart::codec::CodecError;
use replica_host::net::directory::{DialError, Directory};
use replica_host::net::framing::{FIRST_NOTICE, FRAME_BYTES_MAX, Frame, FrameError, FrameReader, FrameWriter, packing};
use replica_host::net::outbox::{Outbox, drain};
use replica_host::stages::Stage;
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{ALPN_FRONTEND_2, ALPN_FRONTEND_3, ConnectionBinding};
use replica_host::work_pool::blocking::spawn_blocking;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, DuplexStream, ReadBuf};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{interval_at, timeout};
use tokio_util::sync::CancellationToken;

use crate::identity::signing::SigningIdentity;
use crate::links::frame::{EnrolmentProof, HEARTBEAT, Hello, Statement, ToFrontend, ToNode, VERSION, Welcome};
use crate::links::hint::COOPERATES;
use crate::links::node_handle::NodeHandle;
use crate::links::relay::LinkEvent;
use crate::links::subscriptions::Subscriptions;
use crate::release::{Notice, RELEASE_NOTICE};

/// How a node is reached.
pub(crate) enum Transport {
    /// By TLS over TCP, dialled again after each session.
    Dial {
        /// Gives the node's address, and the key by which the channel's configuration identifies it.
        directory: Arc<Directory>,
        /// The TLS identity that is shown to the node.
        identity: TlsIdentity,
    },
    /// The node is in this process. The first session uses this stream, and later ones [`NodeLink::own_session`].
    InProcess(Option<DuplexStream>),
}

/// A function that opens another session with the node in this process. It returns `None` once that node has left the
/// ordering group.
pub(crate) type OwnSession = Box<dyn Fn() -> Option<DuplexStream> + Send + Sync>;

/// The link to one node.
pub(crate) struct NodeLink {
    pub(crate) node: Arc<NodeHandle>,
    /// The first frame of every session, without the proof of the frontend's MSP identity, which is made for each
    /// connection.
    pub(crate) hello: Hello,
    /// The first frame for a connection on which the frontend shows a delegated TLS key, one that its enrolment key
    /// vouches for. The credential in a hello must match the connection's certificate.
    pub(crate) delegated_key_hello: Option<Hello>,
    /// The MSP identity that the node checks against each channel's `Readers` policy.
    pub(crate) enrolment: SigningIdentity,
    pub(crate) relay: mpsc::Sender<LinkEvent>,
    pub(crate) subscriptions: Arc<Subscriptions>,
    /// Reconnects to the node in this process. Even that session ends if the process or its disk stalls for some
    /// seconds.
    pub(crate) own_session: Arc<OnceLock<OwnSession>>,
    /// Whether this frontend runs in a process of its own, and so expects the nodes to report which channels they
    /// serve.
    pub(crate) is_standalone: bool,
    /// Set once the group has no channels left, so that a missing node is not worth a warning.
    pub(crate) is_quiescent: Arc<AtomicBool>,
    pub(crate) stop: CancellationToken,
}

/// Why a session ended, or never began.
#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error("cannot connect: {0}")]
    Connect(#[from] DialError),
    #[error("the connection failed: {0}")]
    Frame(#[source] FrameError),
    #[error("the connection failed: {0}")]
    Io(#[from] std::io::Error),
    #[error("the node closed the connection")]
    Closed,
    #[error("the node is silent")]
    Silent,
    #[error("the node has named many channels, so the session begins anew")]
    ChannelListFull,
    #[error("the enrolment certificate has been renewed, so the session begins anew")]
    Renewed,
    #[error("the node refused: {0}")]
    Refused(String),
    #[error("the node speaks version {0} of the session protocol, this is version {VERSION}")]
    Version(u16),
    #[error("not a message: {0}")]
    Malformed(#[from] CodecError),
    #[error("{0}")]
    OutOfPlace(&'static str),
}

impl From<FrameError> for LinkError {
    fn from(error: FrameError) -> Self {
        match error {
            // Report an unexpected end as a plain close, because the text of rustls for a missing `close_notify` would
            // alarm the operator.
            FrameError::Io(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Self::Closed,
            error => Self::Frame(error),
        }
    }
}

impl NodeLink {
    /// Keeps a session with the node until `stop`.
    pub(crate) async fn run(self, transport: Transport) {
        self.stop.run_until_cancelled(self.keep_connecting(transport)).await;
        self.node.close();
    }

    async fn keep_connecting(&self, mut transport: Transport) {
        let mut pause = RECONNECT_AFTER_MIN;
        let mut pause_after_session = RECONNECT_AFTER_MIN;
        let mut last_logged = None;
        loop {
            let (sessions, began) = (self.node.record.snapshot().sessions, Instant::now());
            let outcome = match &mut transport {
                Transport::Dial { directory, identity } => self.dial_once(directory, identity).await,
                Transport::InProcess(first) => {
                    let Some(stream) = first.take().or_else(|| self.own_session.get()?()) else { return };
                    self.node.note_in_process();
                    self.session(stream, self.hello.clone(), None, pending()).await
                }
            };
            if self.node.record.snapshot().sessions > sessions {
                // A session has just ended. Pause longer after each brief session, because a node may end every session
                // at once. This backoff is separate from that of failed dials, so that a node which crashes soon after
                // a long absence does not inherit the long pause.
                if began.elapsed() >= RECONNECT_AFTER_MAX {
                    (pause_after_session, last_logged) = (RECONNECT_AFTER_MIN, None);
                }
                pause = pause_after_session;
                pause_after_session = (pause * 2).min(RECONNECT_AFTER_MAX);
            }
            self.on_ended(&outcome, &mut last_logged);
            tokio::select! {
                () = self.node.wait_until_up() => pause = RECONNECT_AFTER_MIN,
                () = tokio::time::sleep(pause) => pause = (pause * 2).min(RECONNECT_AFTER_MAX),
            }
        }
    }

    async fn dial_once(&self, directory: &Directory, identity: &TlsIdentity) -> Result<(), LinkError> {
        let shown = directory.shown(identity);
        let hello = self.delegated_key_hello.as_ref().filter(|_| shown.certificate() != identity.certificate());
        let mut hello = hello.unwrap_or(&self.hello).clone();
        let stream = directory.dial(self.node.replica, shown, ALPN_FRONTEND_3).await?;
        let (protocol, renewed) = (stream.get_ref().1.alpn_protocol(), self.next_renewal());
        let takes_control_messages = matches!(protocol, Some(ALPN_FRONTEND_2 | ALPN_FRONTEND_3));
        let binding = ConnectionBinding::of(stream.get_ref().1).filter(|_| protocol == Some(ALPN_FRONTEND_3));
        if let Some(binding) = binding {
            hello.proof = self.prove(Statement::new(binding, &hello.credential.certificate)).await;
        }
        let release_message = takes_control_messages.then(|| Notice::in_session(Level::FIRST).encode());
        self.session(stream, hello, release_message, renewed).await
    }

    /// Signs the proof of the frontend's MSP identity. `None` if the PKCS#11 token fails. The session is then tried
    /// without a proof, because the frontend inside a consenter needs no proof.
    async fn prove(&self, statement: Statement) -> Option<EnrolmentProof> {
        let enrolment = self.enrolment.clone();
        match spawn_blocking(move || EnrolmentProof::sign(&enrolment, &statement)).await.ok()? {
            Ok(proof) => Some(proof),
            Err(error) => {
                replica_host::paced!(warn!("cannot prove the enrolment identity to a node: {error}"));
                None
            }
        }
    }

    /// Completes when the session must restart, so that a standalone frontend can show the node its renewed enrolment
    /// certificate. The delay differs from node to node, so that the sessions do not end together.
    fn next_renewal(&self) -> impl Future<Output = ()> {
        let mut renewals = self.enrolment.watch_renewals();
        async move {
            if !self.is_standalone || renewals.changed().await.is_err() {
                return pending().await;
            }
            tokio::time::sleep(RENEWAL_STAGGER * u32::from(self.node.replica.0)).await;
        }
    }

    /// Runs one session, from Hello until it ends. The result is always an error, because a node has no reason to end a
    /// session.
    async fn session<IO>(
        &self,
        stream: IO,
        hello: Hello,
        release_message: Option<Bytes>,
        renewed: impl Future<Output = ()>,
    ) -> Result<(), LinkError>
    where
        IO: AsyncRead + AsyncWrite + Send + 'static,
    {
        let (reading, mut writing) = tokio::io::split(stream);
        let mut reader = FrameReader::new(ActivityReader { reading, node: &self.node }, WELCOME_BYTES_MAX);
        let greeting = async {
            writing.write_all(&ToNode::Hello(hello).encode()).await?;
            writing.flush().await?;
            next_message(&mut reader).await
        };
        let welcome = match timeout(WELCOME_TIMEOUT, greeting).await.map_err(|_| LinkError::Silent)?? {
            ToFrontend::Welcome(welcome) => welcome,
            ToFrontend::Refused(reason) => return Err(LinkError::Refused(reason)),
            _ => return Err(LinkError::OutOfPlace("a message before Welcome")),
        };
        self.check(&welcome)?;
        reader.allow(FRAME_BYTES_MAX);
        let mut writer = FrameWriter::new(writing);
        if release_message.is_some() {
            packing::offer(&mut reader, &mut writer);
        }
        let session = OpenSession::begin(self, writer).await;
        send(&session.outbox, release_message.clone());
        self.subscriptions.on_welcome(&self.node, welcome.channels);
        if release_message.is_none() || !self.is_standalone {
            self.subscriptions.expect_no_report(&self.node);
        }
        let listening = self.listen(&mut reader, &session.outbox, release_message, renewed);
        let log = |held_back: u64| tracing::info!(held_back, "session with {} stands", self.node.record.name());
        let outcome = self.node.session_pace.during(listening, log).await;
        session.end(self).await;
        outcome
    }

    fn check(&self, welcome: &Welcome) -> Result<(), LinkError> {
        if welcome.version != VERSION {
            return Err(LinkError::Version(welcome.version));
        }
        if welcome.replica != self.node.replica {
            return Err(LinkError::OutOfPlace("it says that it is another replica"));
        }
        Ok(())
    }

    async fn listen<R: AsyncRead + Unpin>(
        &self,
        reader: &mut FrameReader<R>,
        outbox: &Outbox,
        release_message: Option<Bytes>,
        renewed: impl Future<Output = ()>,
    ) -> Result<(), LinkError> {
        let mut renewed = pin!(renewed);
        let mut ping = interval_at(tokio::time::Instant::now() + PING_INTERVAL, PING_INTERVAL);
        let mut last_received = Instant::now();
        let mut pings = 0;
        loop {
            let arrived = reader.arrived_bytes();
            tokio::select! {
                frame = reader.read_frame() => {
                    self.on_frame(frame?.ok_or(LinkError::Closed)?).await?;
                    last_received = Instant::now();
                }
                () = &mut renewed => return Err(LinkError::Renewed),
                _ = ping.tick() => {
                    // Count partial frames as a sign of life, because a large frame may take minutes on a slow link.
                    if reader.arrived_bytes() > arrived {
                        last_received = Instant::now();
                    } else if last_received.elapsed() > SILENCE_MAX {
                        return Err(LinkError::Silent);
                    }
                    pings += 1;
                    send(outbox, [ToNode::Ping(pings).encode()].into_iter().chain(release_message.clone()));
                }
            }
        }
    }

    async fn on_frame(&self, frame: Frame) -> Result<(), LinkError> {
        match frame.kind {
            RELEASE_NOTICE => {
                self.subscriptions.on_level(&self.node, Notice::decode(frame.payload)?.level);
            }
            FrontendReport::KIND => {
                let report = FrontendReport::decode(frame.payload)?;
                self.node.note_client_key(&report.client_key);
                self.subscriptions.on_report(&self.node, Some(report));
            }
            COOPERATES => self.node.on_cooperates(),
            FIRST_NOTICE.. => {}
            _ => self.on_message(ToFrontend::decode(frame)?).await?,
        }
        Ok(())
    }

    async fn on_message(&self, message: ToFrontend) -> Result<(), LinkError> {
        match message {
            ToFrontend::Answer(answer) => self.tell_relay(LinkEvent::Answer(self.node.replica, answer)).await,
            ToFrontend::Push(push) => self.subscriptions.on_push(&self.node, push),
            ToFrontend::Opened(opened) if self.subscriptions.has_too_many_channels(&self.node, &opened.channel) => {
                return Err(LinkError::ChannelListFull);
            }
            ToFrontend::Opened(opened) => self.subscriptions.on_opened(&self.node, opened),
            ToFrontend::Pong(HEARTBEAT) => self.node.on_heartbeat(),
            ToFrontend::Pong(_) => {}
            ToFrontend::Refused(reason) => return Err(LinkError::Refused(reason)),
            ToFrontend::Welcome(_) => return Err(LinkError::OutOfPlace("a second Welcome")),
        }
        Ok(())
    }

    /// Passes a node's answer or a change of its session to the relay, the task that submits requests. The event is
    /// dropped if the relay has ended.
    async fn tell_relay(&self, event: LinkEvent) {
        drop(self.relay.send(event).await);
    }

    fn on_ended(&self, outcome: &Result<(), LinkError>, last_logged: &mut Option<Instant>) {
        let Err(error) = outcome else { return };
        match error {
            LinkError::Refused(_) | LinkError::Connect(_) | LinkError::Closed
                if self.is_quiescent.load(Ordering::Relaxed) =>
            {
                tracing::debug!("no session with {}: {error}", self.node.record.name());
            }
            LinkError::Renewed => tracing::info!("{}: {error}", self.node.record.name()),
            LinkError::Refused(_) | LinkError::Version(_) => self.node.record.complain(Misbehaviour::Refused, error),
            LinkError::Malformed(_)
            | LinkError::OutOfPlace(_)
            | LinkError::Frame(FrameError::TooLong { .. } | FrameError::Empty | FrameError::Packed(_)) => {
                self.node.record.complain(Misbehaviour::Garbage, error);
            }
            _ if last_logged.is_some_and(|at| at.elapsed() < REPORT_INTERVAL) => {}
            _ => {
                *last_logged = Some(Instant::now());
                tracing::warn!("no session with {}: {error}", self.node.record.name());
            }
        }
    }
}

/// A reader that records every read as a sign of life, because a large frame may hold up the heartbeats for seconds.
struct ActivityReader<'a, R> {
    reading: R,
    node: &'a NodeHandle,
}

impl<R: AsyncRead + Unpin> AsyncRead for ActivityReader<'_, R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.reading).poll_read(cx, buffer);
        if read.is_ready() {
            self.node.on_bytes_received(buffer.filled().len() - before);
        }
        read
    }
}

/// The resources of an established session.
struct OpenSession {
    outbox: Arc<Outbox>,
    writer: Writer,
}

/// The task that writes a session's frames to the connection. It is aborted on drop, however the session ends.
struct Writer(JoinHandle<()>);

impl Drop for Writer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl OpenSession {
    /// Starts a session's writer, subscribes to all channels, and has the relay resend its requests. The queue of
    /// outgoing frames is opened first, so that none of these frames is lost.
    async fn begin<W>(link: &NodeLink, writer: FrameWriter<W>) -> Self
    where
        W: AsyncWrite + Unpin + Send + 'static,
    {
        let outbox = link.node.open();
        let draining = outbox.clone();
        // Ignore a write error: the broken connection fails the reader too, which ends the session.
        let writing = async move { drop(drain(&draining, writer).await) };
        let writer = Writer(tokio::spawn(Stage::SessionSocket.follow(writing)));
        link.subscriptions.subscribe_all(&link.node);
        link.tell_relay(LinkEvent::Connected(link.node.replica)).await;
        Self { outbox, writer }
    }

    async fn end(self, link: &NodeLink) {
        drop(self.writer);
        link.node.close();
        link.subscriptions.on_report(&link.node, None);
        link.tell_relay(LinkEvent::Disconnected(link.node.replica)).await;
    }
}

/// Queues frames that are repeated anyway, such as pings. If the queue to the node is full they are dropped, since the
/// node then has enough to answer already.
fn send(outbox: &Outbox, frames: impl IntoIterator<Item = Bytes>) {
    for frame in frames {
        let _ = outbox.push(frame);
    }
}

async fn next_message<R: AsyncRead + Unpin>(reader: &mut FrameReader<R>) -> Result<ToFrontend, LinkError> {
    let frame = reader.read_frame().await?.ok_or(LinkError::Closed)?;
    Ok(ToFrontend::decode(frame)?)
}

/// After a certificate renewal, the delay between restarting the sessions with two nodes. It is long enough for one
/// session to be back before the next ends.
const RENEWAL_STAGGER: Duration = Duration::from_secs(1);
