//! Takes a node from one membership to the next: it stores the founding state, starts a replica, and retires the last.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, select};
use futures::stream::{self, Stream, StreamExt as _};
use mod_smart::{ReplicaId, Voters};
use replica_host::mesh::MeshAcceptor;
use replica_host::net::listener::{
    Acceptors, FRONTEND_PLACES, Listener, ListenerHandle, ListenerLimits, MESH_CONNECTIONS_MAX, Priority, Security,
    acceptor, classifying_acceptor,
};
use replica_host::tls::{self, ClientAuth, Spki};
use replica_host::work_pool::WorkPool;
use service_protocol::executor::Image;
use service_protocol::membership::Membership;
use service_protocol::message::Status;
use service_protocol::service::Service;
use service_protocol::succession::{Lineage, Successor, has_begun};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::execution::{Execution, Job};
use super::group::{Host, Replica, wait_until_released};
use super::peers::Peers;
use super::shared::Shared;
use super::store::{Beginning, FOUNDING, GROUP, Store};
use super::{NodeConfig, founding, session};
use crate::error::Error;
use crate::key::{SecretKey, key_in};
use crate::link::status_at;

pub(super) struct Supervisor {
    shared: Arc<Shared>,
    store: Store,
    /// The replica of the newest membership.
    current: Option<Replica>,
    /// That of the one before, while members of it may still need its decisions.
    retiring: Option<Replica>,
    listener: Option<ListenerHandle>,
    serving: JoinSet<()>,
}

/// What the supervisor waits for.
enum Event {
    /// The service has executed a change, or the founding state of the newest membership was fetched.
    Founded(Image),
    /// Other members have told of a change.
    Replaced(Membership),
    /// The retiring replica is needed no more.
    Retired,
}

impl Supervisor {
    pub(super) async fn start(config: NodeConfig, service: impl Service) -> Result<(Self, SocketAddr), Error> {
        let NodeConfig { membership, key, data_dir, listen, durability, direct } = config;
        let store = Store::open(&data_dir)?;
        let lineage = store.blocking(move |store| store.lineage(&membership)).await?;
        let listener = Listener::bind(listen_address(listen, &lineage, &key).await?).await.map_err(Error::node)?;
        let (address, peers) = (listener.address(), Arc::new(Peers::default()));
        let first = lineage.get(0).unwrap_or(lineage.newest()).clone();
        let threads = std::thread::available_parallelism().map_or(1, |count| count.get().min(POOL_THREADS_MAX));
        let pool = |name| WorkPool::start(name, threads, POOL_JOBS_MAX).map_err(Error::node);
        let (client_pool, member_pool) = (pool("clients")?, pool("members")?);
        let execution = Arc::new(Execution::start(service, first, Arc::clone(&peers))?);
        let host = Host { key, execution, peers, client_pool, member_pool, meshes: MeshAcceptor::new(), durability };
        let (lineage, group, founding) =
            (watch::Sender::new(lineage), watch::Sender::default(), watch::Sender::default());
        let shared = Arc::new(Shared { host, direct, lineage, group, founding });
        let mut this = Self { shared, store, current: None, retiring: None, listener: None, serving: JoinSet::new() };
        match this.recover(listener).await {
            Ok(()) => Ok((this, address)),
            Err(error) => {
                this.stop().await;
                Err(error)
            }
        }
    }

    pub(super) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    /// Runs until `stop` or a failure, and then ends everything.
    pub(super) async fn run(mut self, stop: &CancellationToken) -> Result<(), Error> {
        let outcome = loop {
            // Only the waiting is cancelled: a step that writes to the folder must not outlive the node.
            let handled = match stop.run_until_cancelled(self.next_event()).await {
                None => break Ok(()),
                Some(Ok(event)) => self.handle(event).await,
                Some(Err(error)) => Err(error),
            };
            if let Err(error) = handled {
                tracing::error!(%error, "the node stops");
                break Err(error);
            }
        };
        self.stop().await;
        outcome
    }

    /// Starts the replicas that the folder has the state for, and begins to listen.
    async fn recover(&mut self, listener: Listener) -> Result<(), Error> {
        let lineage = self.lineage();
        let (newest, previous) = (lineage.newest(), lineage.previous());
        let founding = self.load_founding(newest).await?;
        let is_founded = founding.is_some();
        if let Some(founding) = founding {
            self.confirm().await?;
            self.begin(newest, founding).await?;
        }
        if let Some(previous) = previous.filter(|previous| self.store.group_dir(previous.number()).exists()) {
            let founding = if is_founded { None } else { self.load_founding(previous).await? };
            if is_founded || founding.is_some() {
                match self.start_replica(previous, founding).await {
                    // A crash may have left half of its folder, and this node does not need it.
                    Err(error) if is_founded => {
                        tracing::warn!(%error, "the replica of the last membership has ended early")
                    }
                    started => self.retiring = started?,
                }
            }
        }
        self.shared.host.execution.ask(Job::Flush).await?;
        self.listen(listener)
    }

    /// The first membership begins with the service as it was given, so nothing may have been executed yet.
    async fn load_founding(&self, membership: &Membership) -> Result<Option<Beginning>, Error> {
        if membership.number() == 0 {
            let image = self.shared.host.execution.ask(|answer| Job::Image { membership: None, answer }).await?;
            return Ok(image.map(Beginning::InMemory));
        }
        let membership = membership.clone();
        let Some(founding) = self.store.blocking(move |store| store.read_founding(&membership)).await? else {
            return Ok(None);
        };
        let founding = Arc::new(founding);
        self.shared.founding.send_replace(Some(Arc::clone(&founding)));
        Ok(Some(Beginning::Stored(founding)))
    }

    fn listen(&mut self, listener: Listener) -> Result<(), Error> {
        let lineage = self.shared.lineage.subscribe();
        let classify = move |certificate: &_| {
            let lineage = lineage.borrow();
            match Spki::of_certificate(certificate).ok().as_ref().and_then(key_in) {
                Some(key) if lineage.newest().replica_of(key).is_some() => Priority::Member,
                Some(key) if lineage.newest().admits(key) => Priority::Client,
                _ => Priority::Stranger,
            }
        };
        let (mesh, links) = acceptor(MESH_CONNECTIONS_MAX);
        let (frontend, sessions) = classifying_acceptor(FRONTEND_PLACES, Arc::new(classify));
        let protocols = [tls::ALPN_MESH_2, tls::ALPN_MESH, tls::ALPN_FRONTEND];
        let tls = tls::server_config(&self.shared.host.key.0.identity, &protocols, ClientAuth::Requested);
        let acceptors = Acceptors { grpc: None, mesh: Some(mesh), frontend: Some(frontend) };
        self.listener =
            Some(listener.start(Security::Tls(tls.map_err(Error::node)?), acceptors, ListenerLimits::default()));
        self.serving.spawn(self.shared.host.meshes.clone().run(links));
        self.serving.spawn(session::serve_all(self.shared(), sessions));
        Ok(())
    }

    async fn next_event(&mut self) -> Result<Event, Error> {
        let (lineage, Self { shared, current, retiring, .. }) = (self.lineage(), self);
        let (key, execution) = (&shared.host.key, &shared.host.execution);
        let is_waiting = current.is_none() && lineage.newest().replica_of(key.public()).is_some();
        let failed = async {
            match current {
                Some(replica) => replica.failed().await,
                None => std::future::pending().await,
            }
        };
        let retired = async {
            let Some(replica) = retiring else { return std::future::pending().await };
            let membership = replica.group.membership.clone();
            let failed = async {
                let error = replica.failed().await;
                tracing::warn!(%error, "the replica of the last membership has ended early");
            };
            // Its folder may hold the only copy of the state until the next membership has begun.
            join(select(pin!(widely_replaced(&membership, key)), pin!(failed)), begun(lineage.newest(), key)).await;
        };
        tokio::select! {
            biased;
            error = execution.ended() => Err(error),
            error = failed => Err(error),
            image = execution.changed() => Ok(Event::Founded(image)),
            image = founding::fetch(&lineage, key, execution), if is_waiting => image.map(Event::Founded),
            next = replaced(lineage.newest(), shared) => Ok(Event::Replaced(next)),
            // Not meanwhile: it would start the download again, and the old replica may yet reach the change itself.
            () = retired, if !is_waiting => Ok(Event::Retired),
        }
    }

    async fn handle(&mut self, event: Event) -> Result<(), Error> {
        match event {
            Event::Founded(image) => self.on_founded(image).await,
            Event::Replaced(next) => self.adopt(&next).await,
            Event::Retired => self.retire().await,
        }
    }

    async fn on_founded(&mut self, image: Image) -> Result<(), Error> {
        let (next, lineage) = (image.membership().clone(), self.lineage());
        let is_stored = self.shared.founding.borrow().as_ref().is_some_and(|it| it.membership == next.number());
        if is_stored || !(next == *lineage.newest() || next.follows(lineage.newest())) {
            return Ok(());
        }
        // Before the lineage, so that this node has the state as soon as it tells of the change.
        let (founding, image) = self.store.blocking(|store| Ok((store.write_founding(&image)?, image))).await?;
        self.shared.founding.send_replace(Some(Arc::new(founding)));
        if next == *lineage.newest() {
            self.confirm().await?;
        } else {
            self.adopt(&next).await?;
        }
        self.remove_before(FOUNDING, next.number()).await?;
        self.begin(&next, Beginning::InMemory(image)).await
    }

    /// Makes a membership the newest, if it is new. Without the stored lineage, a node that has removed a group's folder
    /// would take that group for one that has yet to begin.
    async fn adopt(&mut self, next: &Membership) -> Result<(), Error> {
        let mut lineage = self.lineage();
        if !lineage.extend(next) {
            return Ok(());
        }
        let lineage = self.store.blocking(|store| store.write_lineage(&lineage).map(|()| lineage)).await?;
        let is_member = next.replica_of(self.shared.host.key.public()).is_some();
        tracing::info!(number = next.number(), is_member, "the service has a new membership");
        if let Some(older) = std::mem::replace(&mut self.retiring, self.current.take()) {
            older.stop().await;
        }
        self.shared.group.send_replace(None);
        self.shared.lineage.send_replace(lineage);
        self.remove_before(GROUP, next.number() - 1).await
    }

    /// Stores the newest membership once it is known to be real: the node may only have been started with it.
    async fn confirm(&self) -> Result<(), Error> {
        let lineage = self.lineage();
        let previous = lineage.newest().number().saturating_sub(1);
        self.store.blocking(move |store| store.write_lineage(&lineage)).await?;
        self.remove_before(GROUP, previous).await
    }

    /// Starts the replica of the newest membership, if that names this node.
    async fn begin(&mut self, membership: &Membership, founding: Beginning) -> Result<(), Error> {
        let execution = Arc::clone(&self.shared.host.execution);
        if membership.replica_of(self.shared.host.key.public()).is_none() {
            // So that the retiring replica executes nothing. A node that was never a member has no use for the state.
            if membership.number() > 0 {
                execution.send(Job::Restore(self.store.blocking(move |_| founding.image()).await?));
            }
            return Ok(());
        }
        self.current = self.start_replica(membership, Some(founding)).await?;
        self.shared.group.send_replace(self.current.as_ref().map(|replica| Arc::clone(&replica.group)));
        execution.send(Job::Recovered { membership: membership.number() });
        Ok(())
    }

    async fn start_replica(
        &self,
        membership: &Membership,
        founding: Option<Beginning>,
    ) -> Result<Option<Replica>, Error> {
        let (host, dir) = (&self.shared.host, self.store.group_dir(membership.number()));
        let Some(me) = membership.replica_of(host.key.public()) else { return Ok(None) };
        let started = Replica::start(host, (membership, me), dir.clone(), founding).await;
        if started.is_err() {
            wait_until_released(&dir).await;
        }
        started.map(Some)
    }

    async fn retire(&mut self) -> Result<(), Error> {
        if let Some(replica) = self.retiring.take() {
            replica.stop().await;
        }
        self.confirm().await?;
        self.remove_before(GROUP, self.lineage().newest().number()).await
    }

    async fn remove_before(&self, prefix: &'static str, membership: u64) -> Result<(), Error> {
        let remove = move |store: &Store| {
            store.remove_before(prefix, membership);
            Ok(())
        };
        self.store.blocking(remove).await
    }

    async fn stop(mut self) {
        self.listener = None;
        self.serving.shutdown().await;
        self.shared.group.send_replace(None);
        self.shared.host.execution.stop().await;
        for replica in [self.current.take(), self.retiring.take()].into_iter().flatten() {
            replica.stop().await;
        }
    }

    fn lineage(&self) -> Lineage {
        self.shared.lineage.borrow().clone()
    }
}

/// Waits until other members tell of a successor. A group that decides has none, so it asks only while its own does not.
async fn replaced(membership: &Membership, shared: &Shared) -> Membership {
    let is_deciding = || {
        let progressed = shared.group(membership.number()).and_then(|group| group.status.borrow().progressed);
        progressed.is_some_and(|at| at.elapsed() < STALL)
    };
    let (mut successor, mut statuses) =
        (Successor::of(membership.clone()), statuses(membership, &shared.host.key, names_next, &is_deciding));
    while let Some((member, status)) = statuses.next().await {
        if let Some(next) = successor.on_status(member, &status) {
            return next;
        }
    }
    std::future::pending().await
}

async fn widely_replaced(membership: &Membership, key: &SecretKey) {
    let (mut successor, mut statuses) =
        (Successor::of(membership.clone()), statuses(membership, key, names_next, &|| false));
    while !successor.is_widely_known()
        && let Some((member, status)) = statuses.next().await
    {
        successor.on_status(member, &status);
    }
}

async fn begun(membership: &Membership, key: &SecretKey) {
    let (mut serving, mut statuses) = (Voters::NONE, statuses(membership, key, |status| status.is_serving, &|| false));
    while !has_begun(membership, serving)
        && let Some((member, _)) = statuses.next().await
    {
        serving.insert(member);
    }
}

const fn names_next(status: &Status) -> bool {
    status.next.is_some()
}

/// Asks each member again and again, apart from the others, until it gives the status that is awaited.
fn statuses<'a>(
    membership: &'a Membership,
    key: &'a SecretKey,
    is_awaited: fn(&Status) -> bool,
    is_paused: &'a (dyn Fn() -> bool + Sync),
) -> impl Stream<Item = (ReplicaId, Status)> + Unpin + 'a {
    let ask = move |(replica, member)| async move {
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            if !is_paused()
                && let Ok(status) = status_at(member, key, membership.number()).await
                && is_awaited(&status)
            {
                return (replica, status);
            }
        }
    };
    membership.view().replicas().zip(membership.members()).map(ask).collect::<stream::FuturesUnordered<_>>()
}

/// The given address, else this node's in the newest membership that names it.
async fn listen_address(given: Option<SocketAddr>, lineage: &Lineage, key: &SecretKey) -> Result<SocketAddr, Error> {
    if let Some(address) = given {
        return Ok(address);
    }
    let mut members = [lineage.newest()].into_iter().chain(lineage.previous()).flat_map(Membership::members);
    let Some(member) = members.find(|member| member.key == key.public()) else {
        let key = key.public();
        return Err(Error::config(format_args!(
            "no member has the key {key}; a node that waits to be added needs an address to listen at"
        )));
    };
    let found = tokio::net::lookup_host(&member.address).await.map(|mut addresses| addresses.next());
    found
        .ok()
        .flatten()
        .ok_or_else(|| Error::config(format_args!("cannot resolve {}, the address of this node", member.address)))
}

/// Members order their clocks twice a second, so a group that decides nothing for this long has stalled or ended.
const STALL: Duration = Duration::from_secs(2);

const PROBE_INTERVAL: Duration = Duration::from_millis(400);

const POOL_THREADS_MAX: usize = 8;
const POOL_JOBS_MAX: usize = 1024;
