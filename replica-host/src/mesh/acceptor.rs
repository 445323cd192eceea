//! Routes each inbound connection to the mesh of the group that it names. There is one acceptor per process.
//!
//! A connection whose certificate no group names is closed before anything is read. The others have a few seconds for
//! their Hello, which names the group; that group's mesh verifies the rest.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use mod_smart::GroupId;
use serde::Serialize;
use tokio::io::AsyncWrite;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::frame::{Hello, MESH_VERSION, MeshFrame, Refusal};
use super::handle::MeshHandle;
use super::inbound::{self, HelloReject};
use super::limits::{GREETINGS_PER_KEY_MAX, HELLO_TIME_MAX, REFUSAL_TIME_MAX};
use super::shared::Shared;
use crate::log::pace::LogPace;
use crate::log::printable::truncated;
use crate::net::framing::{FrameReader, FrameWriter, HELLO_FRAME_BYTES_MAX, REASON_BYTES_MAX};
use crate::net::listener::{Accepted, Socket};
use crate::net::restart::needs_restart;
use crate::stages::Stage;
use crate::tls::Spki;
use crate::tls::trusted_clients::MemberKeys;

/// Routes accepted links to the mesh of the group they name. Clones are the same acceptor.
#[derive(Clone, Debug, Default)]
pub struct MeshAcceptor {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    meshes: Mutex<BTreeMap<GroupId, Arc<Shared>>>,
    /// For each member's TLS key, the permits that bound its connections which have not sent their Hello yet. Entries
    /// without such connections are removed.
    places: Mutex<BTreeMap<Spki, Arc<Semaphore>>>,
    /// Rate-limits the warnings about connections with unknown keys. It is separate from `member_pace`, so that they do
    /// not crowd out those about members.
    stranger_pace: LogPace,
    member_pace: LogPace,
    tally: LiveCounters,
}

/// The outcomes of inbound connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct MeshAcceptorCounters {
    /// Connections that became links.
    pub accepted: u64,
    /// Connections with a certificate that no group names.
    pub strangers: u64,
    /// Connections that were closed because too many of the same key awaited their Hello, or because no valid Hello
    /// came in time.
    pub garbled: u64,
    /// Hellos of another version of the protocol.
    pub versions: u64,
    /// Hellos for a group that this node does not serve.
    pub groups: u64,
    /// Hellos of a replica under a certificate that the group's configuration does not name for it.
    pub pins: u64,
    /// Hellos with an invalid or conflicting statement (binding) of the sender's vote key.
    pub bindings: u64,
    /// Hellos of a replica that is kept out for a while, because it sent garbage.
    pub banned: u64,
}

#[derive(Debug, Default)]
struct LiveCounters {
    accepted: AtomicU64,
    strangers: AtomicU64,
    garbled: AtomicU64,
    versions: AtomicU64,
    groups: AtomicU64,
    pins: AtomicU64,
    bindings: AtomicU64,
    banned: AtomicU64,
}

impl MeshAcceptor {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Begins to accept the connections that peers dial for this mesh's group.
    pub fn open(&self, mesh: &MeshHandle) {
        self.inner.meshes().insert(mesh.group(), Arc::clone(&mesh.shared));
    }

    /// Accepts no more links for this group. Open ones end with the mesh.
    pub fn close(&self, group: GroupId) {
        self.inner.meshes().remove(&group);
    }

    /// Accepts connections until the queue is closed. Dropping the future closes all inbound links.
    pub async fn run(self, mut accepted: mpsc::Receiver<Accepted>) {
        let mut links = JoinSet::new();
        while needs_restart(self.accept_all(&mut accepted, &mut links)).await {}
        while links.join_next().await.is_some() {}
    }

    async fn accept_all(&self, accepted: &mut mpsc::Receiver<Accepted>, links: &mut JoinSet<()>) {
        while let Some(connection) = accepted.recv().await {
            while links.try_join_next().is_some() {}
            let Some(key) = self.inner.known_key(&connection) else { continue };
            let Some(place) = self.inner.place(&key) else {
                self.inner.tally.garbled.fetch_add(1, Ordering::Relaxed);
                continue;
            };
            let (inner, source) = (Arc::clone(&self.inner), connection.peer.ip().to_canonical());
            links.spawn(async move {
                let greeted = inner.greet(connection, &key).await;
                drop(place);
                if let Some((shared, hello, reader, writer)) = greeted {
                    let link = inbound::run_link(&shared, hello.replica, source, reader, writer);
                    Stage::MeshSocket.follow(link).await;
                }
            });
        }
    }

    /// How many inbound connections were accepted so far, and how many were refused for each reason.
    #[must_use]
    pub fn counters(&self) -> MeshAcceptorCounters {
        let tally = &self.inner.tally;
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        MeshAcceptorCounters {
            accepted: read(&tally.accepted),
            strangers: read(&tally.strangers),
            garbled: read(&tally.garbled),
            versions: read(&tally.versions),
            groups: read(&tally.groups),
            pins: read(&tally.pins),
            bindings: read(&tally.bindings),
            banned: read(&tally.banned),
        }
    }
}

impl MemberKeys for MeshAcceptor {
    fn has_member(&self, key: &Spki) -> bool {
        self.inner.is_known(key)
    }
}

type Reader = FrameReader<tokio::io::ReadHalf<Socket>>;
type Writer = FrameWriter<tokio::io::WriteHalf<Socket>>;

impl Inner {
    fn meshes(&self) -> MutexGuard<'_, BTreeMap<GroupId, Arc<Shared>>> {
        self.meshes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_known(&self, key: &Spki) -> bool {
        let knows =
            |mesh: &Arc<Shared>| mesh.peers.values().any(|peer| peer.directory.is_client_key(peer.replica, key));
        self.meshes().values().any(knows)
    }

    /// The peer's key, if any group names it as a client key.
    fn known_key(&self, connection: &Accepted) -> Option<Spki> {
        let shown = connection.certificates.first().and_then(|certificate| Spki::of_owner(certificate).ok());
        let known = shown.clone().filter(|key| self.is_known(key));
        if known.is_none() {
            self.tally.strangers.fetch_add(1, Ordering::Relaxed);
            if let Some(held_back) = self.stranger_pace.due() {
                let shown = shown.map_or_else(|| "none".to_owned(), |key| key.to_string());
                tracing::warn!(peer = %connection.peer, key = shown, held_back, "refused a link of a stranger");
            }
        }
        known
    }

    /// Takes one of the few permits for connections of `key` that have not sent their Hello yet. `None` if all are in
    /// use.
    fn place(&self, key: &Spki) -> Option<OwnedSemaphorePermit> {
        let mut places = self.places.lock().unwrap_or_else(PoisonError::into_inner);
        places.retain(|known, semaphore| known == key || semaphore.available_permits() < GREETINGS_PER_KEY_MAX);
        let semaphore = places.entry(key.clone()).or_insert_with(|| Arc::new(Semaphore::new(GREETINGS_PER_KEY_MAX)));
        Arc::clone(semaphore).try_acquire_owned().ok()
    }

    /// Reads and verifies the Hello, the first frame of an inbound connection. If that fails, sends the reason and
    /// returns `None`.
    async fn greet(&self, connection: Accepted, key: &Spki) -> Option<(Arc<Shared>, Hello, Reader, Writer)> {
        let peer = connection.peer;
        let (near, far) = tokio::io::split(connection.socket);
        let (mut reader, mut writer) = (FrameReader::new(near, HELLO_FRAME_BYTES_MAX), FrameWriter::new(far));
        let received = timeout(HELLO_TIME_MAX, read_hello(&mut reader)).await;
        let verified = received.unwrap_or(Err(HelloReject::Silent)).and_then(|hello| {
            let mesh = self.meshes().get(&hello.group).cloned();
            let mesh = mesh.ok_or_else(|| self.not_served(&hello))?;
            inbound::verify_hello(&mesh, &hello, key)?;
            Ok((mesh, hello))
        });
        match verified {
            Ok((mesh, hello)) => {
                self.tally.accepted.fetch_add(1, Ordering::Relaxed);
                Some((mesh, hello, reader, writer))
            }
            Err(reject) => {
                self.on_reject(&reject, peer, key);
                refuse(&mut writer, &reject).await;
                None
            }
        }
    }

    /// The refusal for a Hello that names a group which this node does not run. If a group here has the same members
    /// under other settings, the refusal names the difference.
    fn not_served(&self, hello: &Hello) -> HelloReject {
        let differs = |mesh: &Arc<Shared>| mesh.parameters.difference(&hello.terms, "node");
        match self.meshes().values().find_map(differs) {
            Some(difference) => HelloReject::Settings(hello.group, difference),
            None => HelloReject::Group(hello.group),
        }
    }

    fn on_reject(&self, reject: &HelloReject, peer: SocketAddr, key: &Spki) {
        let counter = match reject {
            HelloReject::Silent | HelloReject::Garbled(_) => &self.tally.garbled,
            HelloReject::Version(_) => &self.tally.versions,
            HelloReject::Group(_) | HelloReject::Settings(..) => &self.tally.groups,
            HelloReject::Replica(_) | HelloReject::Pin(_) => &self.tally.pins,
            HelloReject::Binding(_) => &self.tally.bindings,
            // A dial for a group that has ended here is neither counted nor logged, because members do not end a group
            // at the same moment.
            HelloReject::Ended(_) => return,
            HelloReject::Banned => &self.tally.banned,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        if let Some(held_back) = self.member_pace.due() {
            tracing::warn!(%peer, %key, held_back, "refused a link: {reject}");
        }
    }
}

async fn read_hello(reader: &mut Reader) -> Result<Hello, HelloReject> {
    let frame = reader.read_frame().await.map_err(|error| HelloReject::Garbled(error.to_string()))?;
    let frame = frame.ok_or_else(|| HelloReject::Garbled("closed before the Hello".to_owned()))?;
    match MeshFrame::decode(frame)? {
        MeshFrame::Hello(hello) => Ok(hello),
        _ => Err(HelloReject::Garbled("the first frame is not a Hello".to_owned())),
    }
}

/// Sends the reason for the refusal, best effort.
async fn refuse<W: AsyncWrite + Unpin>(writer: &mut FrameWriter<W>, reject: &HelloReject) {
    // Truncate the reason: the dialler cannot decode a longer one, and the settings of a large group could exceed the
    // limit.
    let reason = truncated(&reject.to_string(), REASON_BYTES_MAX).to_owned();
    let refusal = Refusal { version: MESH_VERSION, reason };
    let saying = async {
        writer.write_frame(MeshFrame::Refused(refusal).encode()).await?;
        writer.shutdown().await
    };
    let said = timeout(REFUSAL_TIME_MAX, saying).await;
    if !matches!(said, Ok(Ok(()))) {
        tracing::debug!(?said, "could not say why a link was refused");
    }
}
