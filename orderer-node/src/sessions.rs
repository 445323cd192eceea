//! The node's side of frontend sessions: requests come in, answers and signed blocks go out.
//!
//! Every session is bounded: requests wait in the verify pool's room before the socket is read on, answers have a queue as
//! long as a frontend's window, and a subscription holds one block at a time and waits until the last one was taken.
//!
//! Who may read what is in [`rights`]. A subscription that may not begin yet waits for the configuration that permits it, for this node may
//! be behind others. One that loses its right ends the whole session, which is the only way to say why that frontends of every version
//! understand; the frontend comes back at once for what is left to it.

mod block_server;
pub mod credential_store;
mod intake;
#[cfg(test)]
mod load_tests;
mod pusher;
pub(crate) mod rights;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod visitors;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use block_store::group::OrderingGroup;
use blockcutter::Objection;
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_client::message::Bodies;
use frontend_shim::links::frame::{CHANNELS_MAX, Hello, Opened, ToFrontend, ToNode, VERSION, Welcome};
use frontend_shim::release::{Notice, RELEASE_NOTICE};
use mod_smart::{Event, FrontendId, GroupId, ReplicaId, View};
use replica_host::keys::frontend::Credential;
use replica_host::net::directory::Directory;
use replica_host::net::framing::{FIRST_NOTICE, Frame, FrameError, FrameReader, FrameWriter, HELLO_FRAME_BYTES_MAX};
use replica_host::replica::waiting_room::WaitingRoom;
use replica_host::settings::handshake::HandshakeParameters;
use replica_host::stages::Stage;
use replica_host::tls::Spki;
use replica_host::work_pool::{ClientWork, WorkPool};
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, mpsc, watch};

pub use crate::execution::joined::NewestConfig;
use crate::execution::joined::{JoinedChannel, JoinedChannels};
use crate::execution::signer::BlockSigner;
use crate::execution::validator::BodyValidator;
use crate::fault::Faults;
use crate::keys::NodeKeyring;
use crate::sessions::credential_store::CredentialStore;
use intake::{NotTaken, Sender};
use pusher::Pusher;
use rights::Reader;
pub use table::SessionTable;

/// What all sessions of one group at this node share.
#[derive(Debug)]
pub struct SessionHost {
    /// Our place in the view.
    pub me: ReplicaId,
    /// The group.
    pub view: View,
    /// What that is, as frontends are told.
    pub terms: HandshakeParameters,
    /// Its members, by the keys that never change.
    pub group: Arc<OrderingGroup>,
    /// By which TLS keys they are known now.
    pub members: Arc<Directory>,
    /// Grows after each change of what the configurations say.
    pub configured: watch::Sender<u64>,
    /// Who may submit.
    pub keyring: Arc<NodeKeyring>,
    /// What is kept of them on the disk.
    pub credentials: Arc<CredentialStore>,
    /// Where faults go.
    pub faults: Faults,
    /// The channels joined here.
    pub channels: JoinedChannels,
    /// Signs blocks that others have made.
    pub signer: BlockSigner,
    /// Where that is done.
    pub sign: WorkPool,
    /// Checks what comes in.
    pub verify: WorkPool,
    /// By what configuration.
    pub judge: BodyValidator,
    /// Where checked requests go.
    pub inbox: mpsc::Sender<Event>,
    /// The sessions that stand.
    pub table: Arc<SessionTable>,
}

/// Why a session ended.
#[derive(Debug, thiserror::Error)]
pub enum SessionEnd {
    /// The frontend did not say hello in time, or not at all.
    #[error("no hello")]
    NoHello,
    /// It was refused.
    #[error("refused: {0}")]
    Refused(String),
    /// What came is no frame of the protocol.
    #[error("garbage: {0}")]
    Garbage(String),
    /// The connection failed.
    #[error("connection: {0}")]
    Connection(#[from] std::io::Error),
}

/// Where a frontend connects from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// Over mutual TLS, with this certificate.
    Tls(CertificateDer<'static>),
    /// From our own process.
    Embedded,
}

/// Serves one session, with the host of the group that its hello names, until either side ends it.
///
/// # Errors
/// Why it ended, if not in good order.
pub async fn serve<IO>(hosts: &[Arc<SessionHost>], io: IO, caller: Caller) -> Result<(), SessionEnd>
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    serve_among(|_| hosts.to_vec(), io, caller).await
}

/// The same where groups come and go: `hosts` is told which one is asked for, and gives those that run. A session keeps no other group from ending.
pub(crate) async fn serve_among<IO>(
    hosts: impl FnOnce(GroupId) -> Vec<Arc<SessionHost>>,
    io: IO,
    caller: Caller,
) -> Result<(), SessionEnd>
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (read, write) = tokio::io::split(io);
    let mut reader = FrameReader::new(read, HELLO_FRAME_BYTES_MAX);
    let mut writer = FrameWriter::new(write);
    let hello =
        tokio::time::timeout(HELLO_TIMEOUT, read_message(&mut reader)).await.map_err(|_| SessionEnd::NoHello)??;
    let hello = match hello {
        Some(ToNode::Hello(hello)) => hello,
        Some(ToNode::Read(read)) => {
            let host = hosts(read.group).into_iter().find(|host| host.view.group() == read.group);
            return block_server::serve(host.as_deref(), read, &caller, reader, writer).await;
        }
        _ => return Err(SessionEnd::NoHello),
    };
    let hosts = hosts(hello.group);
    let of_members = || hosts.iter().find(|host| host.terms.members == hello.terms.members);
    let named = hosts.iter().find(|host| host.view.group() == hello.group).or_else(of_members).or(hosts.first());
    let Some(host) = named.cloned() else { return Err(SessionEnd::NoHello) };
    drop(hosts);
    let (owner, caller) = match host.admit(&hello, &caller).await {
        Ok(admitted) => admitted,
        Err(reason) => return refuse(&mut writer, reason).await,
    };
    let frontend = hello.credential.frontend;
    let (answers, answer_queue) = mpsc::channel(ANSWERS_MAX);
    let (pushes, push_queue) = mpsc::channel(PUSHES_MAX);
    let work = host.verify.client(owner.clone());
    let work = if caller.is_member() { work.of_member() } else { work };
    let seat = work.sit(host.view.group(), frontend);
    // The session stands before the frontend is welcomed, so that no answer is lost between the two.
    host.table.insert(frontend, owner, answers.clone());
    let welcome = Welcome { version: VERSION, replica: host.me, channels: host.opened(&caller) };
    let first = ToFrontend::Welcome(welcome).encode();
    let refusal = watch::Sender::new(None);
    let session = Session {
        host: Arc::clone(&host),
        frontend,
        caller: Arc::clone(&caller),
        refusal: refusal.clone(),
        held_back: BTreeSet::new(),
        work,
        bodies: hello.bodies,
        answers: answers.clone(),
        pushes,
        credits: BTreeMap::new(),
        fetches: Arc::new(Semaphore::new(FETCHES_MAX)),
        waiting: WaitingRoom::default(),
    };
    let ended = tokio::select! {
        ended = session.read(reader) => ended,
        ended = write_all(writer, first, (answer_queue, push_queue), refusal.subscribe()) => ended,
        reason = host.refuses(&caller, &refusal) => Err(SessionEnd::Refused(reason)),
        () = seat.taken() => Ok(()),
        () = host.inbox.closed() => Ok(()),
    };
    host.table.remove(frontend, &answers);
    // Whoever is told so may close the connection before we do.
    let refused = refusal.borrow().clone();
    refused.map_or(ended, |reason| Err(SessionEnd::Refused(reason)))
}

impl SessionHost {
    /// Judges a hello. The credential's certificate must be the one that the link has proved to own. Gives back its key, and who it is.
    async fn admit(&self, hello: &Hello, caller: &Caller) -> Result<(Spki, Arc<Reader>), String> {
        if hello.version != VERSION {
            return Err(format!("this node speaks version {VERSION} of the frontend protocol, not {}", hello.version));
        }
        if hello.group != self.view.group() {
            let difference = self.terms.difference(&hello.terms, "frontend");
            let why = difference.map_or_else(String::new, |difference| format!(": {difference}"));
            return Err(format!("this node serves ordering group {}, not {}{why}", self.view.group(), hello.group));
        }
        if let Caller::Tls(certificate) = caller
            && certificate.as_ref() != hello.credential.certificate.as_ref()
        {
            return Err("the credential's certificate is not the one of this connection".to_owned());
        }
        let reader = Reader::new(self, caller).map_err(|error| error.to_string())?;
        // Anybody can come so far, and is not told the names of channels.
        self.check_session(&reader).map_err(|_| NO_SESSION)?;
        self.admit_credential(&hello.credential).await?;
        let owner = Spki::of_certificate(&hello.credential.certificate_der()).map_err(|error| error.to_string())?;
        Ok((owner, Arc::new(reader)))
    }

    /// The mesh follows the keyring and introduces whom it admits to the other nodes. That the frontend was admitted is
    /// durable before it is welcomed, and so before it is promised anything.
    async fn admit_credential(&self, credential: &Credential) -> Result<(), String> {
        self.keyring.admit(credential).map_err(|error| error.to_string())?;
        match self.credentials.keep_in_turn(&self.keyring, credential).await {
            Some(Ok(())) => Ok(()),
            None => Err("this node is stopping".to_owned()),
            Some(Err(error)) => {
                self.faults.report(error.into());
                Err("this node cannot write to its disk".to_owned())
            }
        }
    }

    /// Waits until a session must end because of what the configurations say, and for a moment more, in which the other side is told.
    async fn refuses(&self, caller: &Reader, refusal: &watch::Sender<Option<String>>) -> String {
        let mut refused = refusal.subscribe();
        let of_a_channel = async {
            // The sender is ours.
            refused.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone()).unwrap_or_default()
        };
        let reason = tokio::select! {
            biased;
            reason = of_a_channel => reason,
            reason = self.loses_session(caller) => reason,
        };
        refusal.send_replace(Some(reason.clone()));
        tokio::time::sleep(REFUSAL_TIME_MAX).await;
        reason
    }

    /// Has the group had channels, and have all of them moved to other consenters?
    fn is_deserted(&self) -> bool {
        let channels = self.channels.list();
        !channels.is_empty() && channels.values().all(|channel| channel.moved.borrow().is_some())
    }

    /// The open channels that the caller may have something of.
    fn opened(&self, caller: &Reader) -> Vec<Opened> {
        let channels = self.channels.list();
        let open = channels.iter().filter(|(_, channel)| *channel.open.borrow() && caller.right(channel).is_ok());
        open.filter_map(|(id, channel)| opened(id, channel)).take(CHANNELS_MAX).collect()
    }
}

fn opened(id: &ChannelId, channel: &JoinedChannel) -> Option<Opened> {
    let genesis = channel.ledger.read(0).ok().flatten()?;
    Some(Opened { channel: id.clone(), genesis: genesis.header.hash(), height: channel.ledger.height() })
}

/// The reading half of a session, with what it started.
struct Session {
    host: Arc<SessionHost>,
    frontend: FrontendId,
    caller: Arc<Reader>,
    /// Why the session ends, once it has lost a right.
    refusal: watch::Sender<Option<String>>,
    /// Channels that it has asked for too early, or in vain.
    held_back: BTreeSet<ChannelId>,
    /// What its owner may have under way.
    work: ClientWork,
    bodies: Bodies,
    answers: mpsc::Sender<Bytes>,
    pushes: mpsc::Sender<Bytes>,
    credits: BTreeMap<ChannelId, watch::Sender<u64>>,
    fetches: Arc<Semaphore>,
    /// For requests that name a configuration which is not in force yet.
    waiting: WaitingRoom,
}

impl Session {
    async fn read<R: AsyncRead + Unpin>(mut self, mut reader: FrameReader<R>) -> Result<(), SessionEnd> {
        self.announce_openings();
        let is_late = self.host.is_deserted();
        loop {
            // Its turn to have a large one lasts until there is room for it.
            let (frame, _turn) = self.work.read_frame(&mut reader).await?;
            let Some(frame) = frame else { return Ok(()) };
            if frame.kind >= FIRST_NOTICE {
                self.on_notice(frame)?;
                continue;
            }
            match decode(frame)? {
                ToNode::Hello(_) | ToNode::Read(_) => return Err(SessionEnd::Garbage("a second hello".to_owned())),
                // Such a group may never have a quorum again, so it promises nothing to a frontend that does not know of the move yet.
                ToNode::Submit(_) if is_late && self.host.is_deserted() => {}
                ToNode::Submit(request) => self.submit(request).await,
                ToNode::Subscribe { channel, from, until } => self.subscribe(channel, from, until),
                // The pusher ends when nobody extends its credit any more.
                ToNode::Unsubscribe { channel } => drop(self.credits.remove(&channel)),
                ToNode::FetchBlock { channel, number } => self.push_again(&channel, number),
                ToNode::Ping(number) => drop(self.answers.try_send(ToFrontend::Pong(number).encode())),
            }
        }
    }

    fn on_notice(&self, frame: Frame) -> Result<(), SessionEnd> {
        if frame.kind == RELEASE_NOTICE {
            let theirs = Notice::decode(frame.payload).map_err(|error| SessionEnd::Garbage(error.to_string()))?;
            let ours = Notice::in_session(self.host.judge.level());
            if let Some(difference) = ours.difference(&theirs) {
                self.refusal.send_replace(Some(format!("release {} has other rules: {difference}", theirs.release)));
            } else if self.answers.capacity() > ANSWERS_MAX - NOTICES_MAX {
                drop(self.answers.try_send(ours.encode()));
            }
        }
        Ok(())
    }

    /// Checks a request in the pool and hands it to the replica; while there is no room this session is not read.
    async fn submit(&self, bytes: Bytes) {
        let Some(room) = self.work.room(bytes.len()).await else { return };
        let (host, waiting, work) = (Arc::clone(&self.host), self.waiting.clone(), self.work.clone());
        let sender = Sender { frontend: self.frontend, is_ours: self.caller.is_ours() };
        tokio::spawn(Stage::Intake.follow(async move {
            match host.take(&room, sender, bytes.clone()).await {
                Err(NotTaken::Body(Objection::Ahead { channel, sequence })) => {
                    drop(room);
                    host.take_in_time(&work, sender, bytes, &waiting, (channel, sequence)).await;
                }
                Err(reason) => host.on_refused(sender.frontend, &reason),
                Ok(()) => {}
            }
        }));
    }

    /// The first subscription to a channel starts a task that pushes; later ones move its end.
    fn subscribe(&mut self, channel: ChannelId, from: u64, until: u64) {
        // The credit of a channel that was removed has nobody who takes it.
        if let Some(credit) = self.credits.get(&channel).filter(|credit| !credit.is_closed()) {
            credit.send_if_modified(|known| std::mem::replace(known, until.max(*known)) < until);
            return;
        }
        let Some(joined) = self.host.channels.get(&channel) else { return };
        if let Err(no_right) = self.caller.right(&joined)
            && self.held_back.insert(channel.clone())
        {
            tracing::warn!(frontend = %self.frontend, "a frontend asks for a channel that it may not read: {no_right}");
        }
        let (credit, until) = watch::channel(until);
        self.credits.insert(channel.clone(), credit);
        let pusher = self.pusher(channel, joined);
        let (pushes, refusal) = (self.pushes.clone(), self.refusal.clone());
        tokio::spawn(Stage::Push.follow(async move {
            // It ends with the session, whose credit's sender or queue is gone then, or with the channel.
            tokio::select! {
                lost = pusher.run_while_permitted(from, until.clone()) => if let Some(no_right) = lost {
                    refusal.send_replace(Some(no_right.to_string()));
                },
                () = is_dropped(until) => {}
                () = pushes.closed() => {}
                () = pusher.joined.removed() => {}
            }
        }));
    }

    fn push_again(&self, channel: &ChannelId, number: u64) {
        let Some(joined) = self.host.channels.get(channel) else { return };
        // A frontend that asks for more than it takes is not served more; it asks again, or asks another node.
        let Ok(permit) = Arc::clone(&self.fetches).try_acquire_owned() else { return };
        let pusher = self.pusher(channel.clone(), joined);
        tokio::spawn(Stage::Push.follow(async move {
            if number > 0 {
                pusher.push_again(number).await;
            }
            drop(permit);
        }));
    }

    fn pusher(&self, channel: ChannelId, joined: Arc<JoinedChannel>) -> Pusher {
        Pusher {
            host: Arc::clone(&self.host),
            reader: Arc::clone(&self.caller),
            frontend: self.frontend,
            bodies: self.bodies,
            channel,
            joined,
            pushes: self.pushes.clone(),
            foretold: Arc::default(),
        }
    }

    /// Tells the frontend of channels that open while its session stands, those that are joined meanwhile included.
    fn announce_openings(&self) {
        let (channels, answers, caller) = (self.host.channels.clone(), self.answers.clone(), Arc::clone(&self.caller));
        tokio::spawn(async move {
            let mut changes = channels.watch();
            let mut followed: BTreeMap<ChannelId, Arc<JoinedChannel>> = BTreeMap::new();
            loop {
                changes.mark_unchanged();
                let joined = channels.list();
                followed.retain(|id, channel| joined.get(id).is_some_and(|other| Arc::ptr_eq(channel, other)));
                for (id, channel) in &*joined {
                    if followed.insert(id.clone(), Arc::clone(channel)).is_none() {
                        let (channel, caller) = (Arc::clone(channel), Arc::clone(&caller));
                        tokio::spawn(announce_opening(id.clone(), channel, caller, answers.clone()));
                    }
                }
                tokio::select! {
                    changed = changes.changed() => if changed.is_err() { return },
                    () = answers.closed() => return,
                }
            }
        });
    }
}

async fn announce_opening(
    id: ChannelId,
    channel: Arc<JoinedChannel>,
    caller: Arc<Reader>,
    answers: mpsc::Sender<Bytes>,
) {
    let mut open = channel.open.subscribe();
    let opening = async {
        caller.gains(&channel).await;
        open.wait_for(|open| *open).await.is_ok()
    };
    tokio::select! {
        is_open = opening => if is_open && let Some(opened) = opened(&id, &channel) {
            drop(answers.send(ToFrontend::Opened(opened).encode()).await);
        },
        () = channel.removed() => {}
        () = answers.closed() => {}
    }
}

/// Ends when nobody extends this credit any more.
async fn is_dropped(mut credit: watch::Receiver<u64>) {
    while credit.changed().await.is_ok() {}
}

async fn read_message<R: AsyncRead + Unpin>(reader: &mut FrameReader<R>) -> Result<Option<ToNode>, SessionEnd> {
    reader.read_frame().await?.map(decode).transpose()
}

fn decode(frame: Frame) -> Result<ToNode, SessionEnd> {
    ToNode::decode(frame).map_err(|error| SessionEnd::Garbage(error.to_string()))
}

impl From<FrameError> for SessionEnd {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Io(error) => Self::Connection(error),
            garbage => Self::Garbage(garbage.to_string()),
        }
    }
}

/// Tells the other side why it is served no more.
async fn refuse<W: AsyncWrite + Unpin>(writer: &mut FrameWriter<W>, reason: String) -> Result<(), SessionEnd> {
    writer.write_frame(ToFrontend::Refused(reason.clone()).encode()).await?;
    writer.shutdown().await?;
    Err(SessionEnd::Refused(reason))
}

/// The writing half: answers before blocks, many frames in one write. Once there is a refusal nothing that waits is sent before it.
async fn write_all<W: AsyncWrite + Unpin>(
    mut writer: FrameWriter<W>,
    first: Bytes,
    (mut answers, mut pushes): (mpsc::Receiver<Bytes>, mpsc::Receiver<Bytes>),
    mut refusal: watch::Receiver<Option<String>>,
) -> Result<(), SessionEnd> {
    writer.write_frame(first).await?;
    loop {
        let reason = refusal.borrow_and_update().clone();
        if let Some(reason) = reason {
            return refuse(&mut writer, reason).await;
        }
        while !refusal.has_changed().unwrap_or(true)
            && let Ok(frame) = answers.try_recv().or_else(|_| pushes.try_recv())
        {
            writer.write_frame(frame).await?;
        }
        writer.flush().await?;
        let frame = tokio::select! {
            biased;
            _ = refusal.changed() => continue,
            frame = answers.recv() => frame,
            frame = pushes.recv() => frame,
        };
        let Some(frame) = frame else { return Ok(()) };
        writer.write_frame(frame).await?;
    }
}

const NO_SESSION: &str =
    "no channel of this ordering group names an orderer organisation whose TLS authority issued this certificate";

const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the other side may take to hear why its session ends.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(2);

/// Answers that may wait for a slow frontend: more than its window of requests.
const ANSWERS_MAX: usize = 8192;

/// A notice is larger than other answers, and asked for again: it waits behind so many at most.
const NOTICES_MAX: usize = 256;

/// Blocks asked for by number that a session may be waiting to send.
const FETCHES_MAX: usize = 16;

/// Pushed blocks that may wait for a slow frontend, in frames.
const PUSHES_MAX: usize = 4;
