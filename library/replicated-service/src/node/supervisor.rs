//! Runs the [`Supervisor`] of a node: waits for the supervisor's inputs, and performs its steps.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::stream::{FuturesUnordered, StreamExt as _};
use replica_host::disk::presence;
use replica_host::mesh::MeshAcceptor;
use replica_host::work_pool::WorkPool;
use service_protocol::membership::Membership;
use service_protocol::service::Service;
use service_protocol::succession::Lineage;
use service_protocol::supervisor::{Found, Founding, Step, Supervisor};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::divergence::Halt;
use super::execution::{Execution, Job};
use super::filling::Filler;
use super::founding;
use super::group::{Host, Replica, wait_until_released};
use super::health::HealthReports;
use super::inquiries::inquire;
use super::listening::{Listening, bind};
use super::offers::Offers;
use super::peers::Peers;
use super::shared::Shared;
use super::store::{FOUNDING, FoundingState, GROUP, Store};
use crate::error::Error;
use crate::node_config::NodeConfig;

/// A node that has recovered, and listens.
pub(super) struct Running {
    supervisor: Supervisor,
    parts: Parts,
    listening: Listening,
}

/// The parts of a node that the supervisor's steps act on.
struct Parts {
    shared: Arc<Shared>,
    store: Store,
    /// The running replicas, by the numbers of their memberships.
    replicas: BTreeMap<u64, Replica>,
}

impl Running {
    pub(super) async fn start(config: NodeConfig, service: impl Service) -> Result<(Self, SocketAddr), Error> {
        let NodeConfig { membership, key, data_dir, listen, durability, direct, drops_unconfirmed, probes } = config;
        let store = Store::open(&data_dir)?;
        let read = move |store: &Store| {
            let lineage = store.lineage(&membership)?;
            store.check_parts(&lineage)?;
            Ok((lineage, store.folder()?))
        };
        let (lineage, folder) = store.blocking(read).await?;
        let listener = bind(listen, &lineage, &key).await?;
        let (me, address, peers) = (key.public(), listener.address(), Arc::new(Peers::default()));
        let first = lineage.get(0).unwrap_or(lineage.newest()).clone();
        let threads = std::thread::available_parallelism().map_or(1, |count| count.get().min(POOL_THREADS_MAX));
        let pool = |name, threads| WorkPool::start(name, threads, POOL_JOBS_MAX).map_err(Error::node);
        // The pool for members has one extra thread: one member may occupy `threads` of them, and the last stays free
        // for the other members.
        let (client_pool, member_pool) = (pool("clients", threads)?, pool("members", threads + 1)?);
        let meshes = MeshAcceptor::new();
        if drops_unconfirmed {
            let newest = lineage.newest().clone();
            store.blocking(move |store| store.drop_unconfirmed_checkpoints(&newest)).await?;
        }
        let (shown, group, founding) =
            (watch::Sender::new(lineage.clone()), watch::Sender::default(), watch::Sender::default());
        let (runtime, stop) = (tokio::runtime::Handle::current(), CancellationToken::new());
        // If this start is abandoned, cancel the download of the storage from other members, for which the replica's
        // tasks may be waiting.
        let giving_up = stop.clone().drop_guard();
        let filler = Filler { key: key.clone(), lineage: shown.subscribe(), runtime, stop, stalls: Arc::default() };
        let execution = Arc::new(Execution::start(service, first, Arc::clone(&peers), filler)?);
        let rewound = drops_unconfirmed.then_some(lineage.newest().number());
        let host =
            Host { key, folder: folder.id, execution, peers, client_pool, member_pool, meshes, durability, rewound };
        let (offers, health_reports) = (Offers::default(), HealthReports::default());
        let shared = Arc::new(Shared { host, direct, offers, health_reports, probes, lineage: shown, group, founding });
        let mut parts = Parts { shared, store, replicas: BTreeMap::new() };
        let recovered = async {
            let founding = parts.load_founding(&lineage).await?;
            let has_previous_group =
                lineage.previous().is_some_and(|it| presence::may_exist(&parts.store.group_dir(it.number())));
            let (supervisor, mut steps) =
                Supervisor::recover(me, Found { lineage, folder, founding, has_previous_group })
                    .map_err(|stranded| Error::node(format_args!("{}: {stranded}", data_dir.display())))?;
            // The node listens before a replica replays its journal, because the replay may wait for a long download of
            // the storage.
            let first_start = steps.iter().position(|step| matches!(step, Step::Start(..)));
            let later = steps.split_off(first_start.unwrap_or(steps.len()));
            parts.perform_all(steps).await?;
            let listening = Listening::start(listener, &parts.shared)?;
            let replayed = async {
                parts.perform_all(later).await?;
                parts.shared.host.execution.ask(Job::Flush).await
            };
            match replayed.await {
                Ok(()) => Ok((supervisor, listening)),
                Err(error) => {
                    listening.stop().await;
                    Err(error)
                }
            }
        };
        match recovered.await {
            Ok((supervisor, listening)) => {
                giving_up.disarm();
                Ok((Self { supervisor, parts, listening }, address))
            }
            Err(error) => {
                parts.stop().await;
                Err(error)
            }
        }
    }

    pub(super) fn shared(&self) -> Arc<Shared> {
        Arc::clone(&self.parts.shared)
    }

    /// Runs until `stop` or a failure, and then ends everything.
    pub(super) async fn run(mut self, stop: &CancellationToken) -> Result<(), Halt> {
        let outcome = loop {
            // `stop` cancels only the wait for the next steps, never a step. A cancelled write to the data folder would
            // go on in the background and outlive the node.
            let performed = match stop.run_until_cancelled(self.next_steps()).await {
                None => break Ok(()),
                Some(Ok(steps)) => self.parts.perform_all(steps).await.map_err(Halt::Failed),
                Some(Err(halt)) => Err(halt),
            };
            if let Err(halt) = performed {
                tracing::error!(error = %halt.error(), "the node stops");
                break Err(halt);
            }
        };
        self.listening.stop().await;
        self.parts.stop().await;
        outcome
    }

    async fn next_steps(&mut self) -> Result<Vec<Step>, Halt> {
        let (supervisor, Parts { shared, replicas, .. }) = (&mut self.supervisor, &mut self.parts);
        let (execution, newest) = (&shared.host.execution, supervisor.lineage().newest().number());
        let fetching = founding::fetch(supervisor.lineage().clone(), supervisor.helpers(), &shared.host.key, execution);
        let image = tokio::select! {
            biased;
            error = execution.ended() => return Err(Halt::Failed(error)),
            halt = failure(replicas, newest) => return Err(halt),
            image = execution.changed() => image,
            image = fetching, if supervisor.lacks_founding() => image.map_err(Halt::Failed)?,
            steps = inquire(supervisor, shared) => return Ok(steps),
        };
        Ok(supervisor.on_founded(image))
    }
}

/// Waits until the replica of the newest membership cannot go on. An older replica's failure is only logged, because
/// the node does not need that replica.
async fn failure(replicas: &mut BTreeMap<u64, Replica>, newest: u64) -> Halt {
    let failed = async |(number, replica): (&u64, &mut Replica)| (*number, replica.failed().await);
    let mut failures: FuturesUnordered<_> = replicas.iter_mut().map(&failed).collect();
    while let Some((number, halt)) = failures.next().await {
        if number == newest {
            return halt;
        }
        warn_of_old_replica(&halt.error());
    }
    std::future::pending().await
}

fn warn_of_old_replica(error: &Error) {
    tracing::warn!(%error, "the replica of the last membership has ended early");
}

impl Parts {
    /// Finds the intact initial state of the newest membership, or else of the one before, for [`Found::founding`].
    async fn load_founding(&self, lineage: &Lineage) -> Result<Option<(u64, Founding)>, Error> {
        for membership in lineage.last_two().cloned().collect::<Vec<_>>() {
            let number = membership.number();
            if number == 0 {
                let image = self.shared.host.execution.ask(Job::Image).await?;
                return Ok(Some((0, Founding::InMemory(image))));
            }
            if let Some(stored) = self.store.blocking(move |store| store.read_founding(&membership)).await? {
                self.shared.founding.send_replace(Some(Arc::new(stored)));
                return Ok(Some((number, Founding::Stored)));
            }
        }
        Ok(None)
    }

    async fn perform_all(&mut self, steps: Vec<Step>) -> Result<(), Error> {
        for step in steps {
            self.perform(step).await?;
        }
        Ok(())
    }

    async fn perform(&mut self, step: Step) -> Result<(), Error> {
        let (store, shared) = (&self.store, &self.shared);
        match step {
            Step::BeginAsNew(membership) => store.blocking(move |store| store.begin_as_new(&membership)).await?,
            Step::StoreFolder(folder) => store.blocking(move |store| store.write_folder(folder)).await?,
            Step::StoreFounding(image) => {
                let stored = store.blocking(move |store| store.write_founding(&image)).await?;
                shared.founding.send_replace(Some(Arc::new(stored)));
            }
            Step::StoreLineage(lineage) => {
                self.show(store.blocking(|store| store.write_lineage(&lineage).map(|()| lineage)).await?);
            }
            Step::Start(membership, founding) => {
                self.start(&membership, Some(self.beginning(founding)?)).await?;
                self.store.blocking(move |store| store.note_start(membership.number())).await?;
            }
            // A failure to start the previous membership's replica is only logged. The node does not need that replica,
            // and a crash may have left half of its folder.
            Step::Assist(membership) => _ = self.start(&membership, None).await.inspect_err(warn_of_old_replica),
            Step::Serve(membership) => {
                shared.group.send_replace(self.replicas.get(&membership).map(|replica| Arc::clone(&replica.group)));
                shared.host.execution.send(Job::Recovered { membership });
            }
            Step::Restore(founding) => {
                let beginning = self.beginning(founding)?;
                shared.host.execution.send(Job::Restore(store.blocking(move |_| beginning.image()).await?, None));
            }
            Step::Stop(membership) => {
                if let Some(replica) = self.replicas.remove(&membership) {
                    replica.stop().await;
                }
            }
            Step::RemoveGroupsBefore(membership) => self.remove_before(GROUP, membership).await?,
            Step::RemoveFoundingsBefore(membership) => self.remove_before(FOUNDING, membership).await?,
        }
        Ok(())
    }

    fn show(&self, lineage: Lineage) {
        if *self.shared.lineage.borrow() != lineage {
            let is_member = lineage.newest().replica_of(self.shared.host.key.public()).is_some();
            tracing::info!(number = lineage.newest().number(), is_member, "the service has a new membership");
            self.shared.group.send_replace(None);
            self.shared.lineage.send_replace(lineage);
        }
    }

    fn beginning(&self, founding: Founding) -> Result<FoundingState, Error> {
        match founding {
            Founding::InMemory(image) => Ok(FoundingState::InMemory(image)),
            Founding::Stored => {
                let stored = self.shared.founding.borrow().clone();
                stored.map(FoundingState::Stored).ok_or_else(|| Error::node("no founding state is stored"))
            }
        }
    }

    async fn start(&mut self, membership: &Membership, founding: Option<FoundingState>) -> Result<(), Error> {
        let (host, dir) = (&self.shared.host, self.store.group_dir(membership.number()));
        let me = membership.replica_of(host.key.public()).ok_or_else(|| Error::node("this node is no member"))?;
        let number = membership.number();
        let has_past = self.store.blocking(move |store| store.has_decided(number)).await?;
        match Replica::start(host, membership, me, dir.clone(), has_past, founding).await {
            Ok(replica) => drop(self.replicas.insert(number, replica)),
            Err(error) => {
                wait_until_released(&dir).await;
                return Err(error);
            }
        }
        Ok(())
    }

    async fn remove_before(&self, prefix: &'static str, membership: u64) -> Result<(), Error> {
        let remove = move |store: &Store| {
            store.remove_before(prefix, membership);
            Ok(())
        };
        self.store.blocking(remove).await
    }

    async fn stop(self) {
        self.shared.group.send_replace(None);
        self.shared.host.execution.stop().await;
        for replica in self.replicas.into_values() {
            replica.stop().await;
        }
    }
}

const POOL_THREADS_MAX: usize = 8;
const POOL_JOBS_MAX: usize = 1024;
