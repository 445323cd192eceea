//! The node's side of frontend sessions.
//! Requests come in. Answers and signed blocks go out.
//!
//! Every session is bounded. Its socket is not read while a request waits for capacity in the verify pool, its answer
//! queue is as long as a frontend's window, and a subscription holds one block at a time.
//!
//! The module `rights` decides what a caller may read. A subscription that is not permitted yet waits for a
//! configuration that permits it, because this node may lag behind others. One that loses its right ends the whole
//! session, which is the only refusal that frontends of every version understand; the frontend reconnects at once for
//! its remaining channels.

mod block_server;
mod dispatch_messages;
mod end;
mod handshake;
mod host;
mod inbound;
mod intake;
#[cfg(test)]
mod load_tests;
mod outbound;
pub(crate) mod priority;
mod pusher;
pub(crate) mod rights;
mod table;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use frontend_shim::links::frame::{ToFrontend, ToNode, VERSION, Welcome};
use mod_smart::GroupId;
use replica_host::net::framing::{Frame, FrameReader, FrameWriter, HELLO_FRAME_BYTES_MAX, packing};
use replica_host::replica::waiting_room::WaitingRoom;
use replica_host::tls::ConnectionBinding;
use rights::Reader;
pub use table::SessionTable;
use tokio::io::{AsyncRead, AsyncWrite, ReadHalf, WriteHalf};
use tokio::sync::{Semaphore, mpsc, watch};

use self::dispatch_messages::DispatchMessages;
pub use self::end::SessionEnd;
use self::end::decode;
pub(crate) use self::host::PUSH_SIGNATURES_MAX;
pub use self::host::{Caller, SessionHost};
use self::inbound::{ANSWERS_MAX, Session};
use self::outbound::{refuse, write_all};
use self::table::SessionGuard;
pub use crate::execution::joined::NewestConfig;

/// Serves one frontend's session until either side ends it. The frontend's first message selects the group among
/// `hosts`. The stream has no TLS, so the caller can prove no enrolment identity.
pub async fn serve<IO>(hosts: &[Arc<SessionHost>], io: IO, caller: Caller) -> Result<(), SessionEnd>
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    serve_among(|_| hosts.to_vec(), Greeting::read(io).await?, caller, None).await
}

/// A connection whose first frame has been read.
pub(crate) struct Greeting<IO> {
    pub(crate) first: Frame,
    pub(crate) reader: FrameReader<ReadHalf<IO>>,
    pub(crate) writer: FrameWriter<WriteHalf<IO>>,
}

impl<IO: AsyncRead + AsyncWrite> Greeting<IO> {
    pub(crate) async fn read(io: IO) -> Result<Self, SessionEnd> {
        let (read, write) = tokio::io::split(io);
        let mut reader = FrameReader::new(read, HELLO_FRAME_BYTES_MAX);
        let first = tokio::time::timeout(HELLO_TIMEOUT, reader.read_frame()).await.unwrap_or(Ok(None))?;
        Ok(Self { first: first.ok_or(SessionEnd::NoHello)?, reader, writer: FrameWriter::new(write) })
    }
}

/// Like [`serve`], for a node whose groups start and stop. `hosts` receives the id of the requested group and returns
/// the running groups. The session holds on only to its own group, so the others can stop. `connection` identifies the
/// TLS connection, and the caller must sign it to prove an enrolment identity.
pub(crate) async fn serve_among<IO>(
    hosts: impl Fn(GroupId) -> Vec<Arc<SessionHost>>,
    Greeting { first, mut reader, mut writer }: Greeting<IO>,
    caller: Caller,
    connection: Option<ConnectionBinding>,
) -> Result<(), SessionEnd>
where
    IO: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let hello = match decode(first)? {
        ToNode::Hello(hello) => hello,
        ToNode::Read(read) => {
            let host = hosts(read.group).into_iter().find(|host| host.view.group() == read.group);
            return block_server::serve(host.as_deref(), read, &caller, reader, writer).await;
        }
        _ => return Err(SessionEnd::NoHello),
    };
    // The group id depends on the shared ordering settings, so a frontend with different settings computes a different
    // id. Look the group up by its members then, so that the refusal can name the settings that differ.
    let is_running = hosts(hello.group).iter().any(|host| host.view.group() == hello.group);
    let hosts = hosts(if is_running { hello.group } else { hello.terms.members });
    let of_members = || hosts.iter().find(|host| host.parameters.members == hello.terms.members);
    let named = hosts.iter().find(|host| host.view.group() == hello.group).or_else(of_members).or(hosts.first());
    let Some(host) = named.cloned() else { return Err(SessionEnd::NoHello) };
    drop(hosts);
    let (owner, caller) = match host.admit(&hello, &caller, connection).await {
        Ok(admitted) => admitted,
        Err(reason) => return refuse(&mut writer, reason).await,
    };
    packing::accept(&mut reader, &mut writer);
    let frontend = hello.credential.frontend;
    let (answers, answer_queue) = mpsc::channel(ANSWERS_MAX);
    let (pushes, push_queue) = mpsc::channel(PUSHES_MAX);
    let work = host.verify.client(owner.clone());
    let work = if caller.is_member() { work.of_member() } else { work };
    // Register the session before sending the welcome, so that no answer to the frontend's requests is lost between the
    // two.
    let seat =
        host.table.insert_with(frontend, owner, answers.clone(), || work.register_session(host.view.group(), frontend));
    let _leaving = SessionGuard { table: &host.table, frontend, answers: &answers };
    let welcome = Welcome { version: VERSION, replica: host.me, channels: host.opened(&caller) };
    let first = ToFrontend::Welcome(welcome).encode();
    let refusal = watch::Sender::new(None);
    let session = Session {
        host: Arc::clone(&host),
        frontend,
        caller: Arc::clone(&caller),
        sponsor: host.sponsor_of(&caller),
        refusal: refusal.clone(),
        held_back: BTreeSet::new(),
        dispatch_messages: DispatchMessages::new(&host, caller.replica(), frontend),
        work,
        answers: answers.clone(),
        pushes,
        credits: BTreeMap::new(),
        fetches: Arc::new(Semaphore::new(FETCHES_MAX)),
        waiting: WaitingRoom::default(),
        reporting: None,
    };
    let ended = tokio::select! {
        ended = session.read(reader) => ended,
        ended = write_all(writer, first, answer_queue, push_queue, refusal.subscribe()) => ended,
        reason = host.refuses(&caller, &refusal) => Err(SessionEnd::Refused(reason)),
        () = seat.taken() => Ok(()),
        () = host.inbox.closed() => Ok(()),
    };
    // If the frontend was refused, return that as the reason, even if it has closed the connection before we did.
    let refused = refusal.borrow().clone();
    refused.map_or(ended, |reason| Err(SessionEnd::Refused(reason)))
}

impl SessionHost {
    /// Waits until a configuration change takes away the caller's right to a subscribed channel or to the session. Then
    /// waits a moment for the refusal to be sent, and returns the reason.
    async fn refuses(&self, caller: &Reader, refusal: &watch::Sender<Option<String>>) -> String {
        let mut refused = refusal.subscribe();
        let of_a_channel = async {
            // The wait cannot fail, because the sender `refusal` is borrowed and stays alive.
            refused.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone()).unwrap_or_default()
        };
        let reason = tokio::select! {
            biased;
            reason = of_a_channel => reason,
            reason = self.wait_until_session_refused(caller) => reason,
        };
        refusal.send_replace(Some(reason.clone()));
        tokio::time::sleep(REFUSAL_TIME_MAX).await;
        reason
    }

    /// Whether this node has joined channels in the group, and all of them have since moved to other consenters.
    fn have_all_channels_moved(&self) -> bool {
        let channels = self.channels.list();
        !channels.is_empty() && channels.values().all(|channel| channel.moved.borrow().is_some())
    }
}

const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// How long sending the reason for a refusal may take.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(2);

/// How many requests for single blocks may be pending in one session.
const FETCHES_MAX: usize = 16;

/// How many blocks may be queued for a frontend that reads slowly.
const PUSHES_MAX: usize = 4;
