//! The replicated service: its state in memory, and the tables in PostgreSQL as its storage.

mod advisory;
mod blocking;
mod budget;
mod capture;
mod catalog;
mod copy;
mod database;
mod engine;
mod former;
mod master;
mod metadata;
mod precedence;
mod register;
mod run;
mod runs;
mod table_mismatch;
mod transactions;
mod verdicts;

use std::io::{self, Read};
use std::panic::resume_unwind;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result, bail, ensure};
use blocking::Blocking;
use bytes::Bytes;
use copy::{Export, Import, Record, read_record};
use database::{ConcurrentCommits, Database, Entry};
use engine::{Engine, Ordered};
pub use master::Master;
use metadata::Metadata;
use prost::Message;
use register::Register;
use replicated_service::{At, BadState, Error, Service, State, Storage};
use table_mismatch::{Diagnosis, TableMismatch};
use transactions::Transactions;

use crate::effects::Effects;
use crate::messages::{self, IsFresh, Outcome};
use crate::postgres::{Connection, DATABASE, FORMER_DATABASE, Role, Server, drop_database};
use crate::protocol::{Operation, unmarked};

/// The service of one member. If its PostgreSQL fails, the service unwinds as in a panic, and its node stops with the
/// cause.
pub struct Replica {
    master: Master,
    /// The replica's state. It is in a mutex because `Service::snapshot` has only `&self`, and must write to the disk.
    inner: Mutex<Inner>,
}

struct Inner {
    core: Core,
    /// Drives the connections to PostgreSQL on the service's own thread.
    runtime: Blocking,
}

struct Core {
    master: Master,
    stage: Stage,
    /// The connection that applies commits to the tables. It is opened on the service's thread when first needed.
    database: Option<Database>,
    server: Server,
    diagnosis: Diagnosis,
}

enum Stage {
    /// No operation has been executed yet.
    Initial,
    Former(Box<former::engine::Engine>),
    Current(Box<Engine>),
}

impl Replica {
    /// Creates the service on a PostgreSQL server that nothing else uses.
    pub fn new(server: Server) -> Result<Self> {
        let master = Master::new(server.socket(), server.silence_flag());
        let core = Core {
            master: master.clone(),
            stage: Stage::Initial,
            database: None,
            server,
            diagnosis: Diagnosis::default(),
        };
        Ok(Self { master, inner: Mutex::new(Inner { core, runtime: Blocking::new()? }) })
    }

    /// The handler of the requests that proxies send to this replica alone. Pass it to `NodeConfig::direct` of the same
    /// node.
    pub fn master(&self) -> Master {
        self.master.clone()
    }

    /// A check for use after the node has failed: whether only a copy of the other members' tables can repair the
    /// cause.
    pub fn needs_copy(&self) -> impl Fn() -> bool + use<> {
        let diagnosis = self.inner().core.diagnosis.clone();
        move || diagnosis.is_unfit()
    }

    /// A health check that reports a problem while the tables have commits that the ordered operations executed so far
    /// have not produced.
    pub fn unordered_commits(&self) -> impl Fn() -> Option<&'static str> + use<> {
        let diagnosis = self.inner().core.diagnosis.clone();
        move || diagnosis.trouble()
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Unwraps the result, or stops the node by unwinding. A real panic would print a backtrace, as if the program were at
/// fault.
fn or_stop<T>(result: Result<T>) -> T {
    result.unwrap_or_else(|error| {
        resume_unwind(Box::new(Error::Node(format!("the replica cannot go on with its PostgreSQL: {error:#}"))))
    })
}

impl Service for Replica {
    fn execute(&mut self, operation: Bytes, at: &At<'_>) -> Bytes {
        let Inner { core, runtime } = &mut *self.inner();
        let outcome = runtime.run(core.execute(operation, at));
        or_stop(outcome.inspect_err(|error| core.note(error))).encode_to_vec().into()
    }

    fn query(&self, query: Bytes) -> Bytes {
        let is_fresh = IsFresh::decode(query).is_ok_and(|query| match &self.inner().core.stage {
            Stage::Initial => false,
            Stage::Former(engine) => engine.register.is_fresh(query),
            Stage::Current(engine) => engine.metadata.register.is_fresh(query),
        });
        is_fresh.encode_to_vec().into()
    }

    fn has_quick_queries(&self) -> bool {
        true
    }

    fn snapshot(&self) -> State {
        let Inner { core, runtime } = &mut *self.inner();
        match (&core.stage, &mut core.database) {
            (Stage::Former(engine), _) => engine.state(),
            (Stage::Current(engine), Some(database)) => {
                or_stop(runtime.run(engine.sync(database)).inspect_err(|error| core.diagnosis.note(error)));
                engine.metadata.state()
            }
            _ => former::engine::initial_state(),
        }
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        let Inner { core, runtime } = &mut *self.inner();
        let restored = runtime.run(core.restore(state));
        restored.inspect_err(|error| core.note(error)).map_err(|error| BadState::new(format!("{error:#}")))
    }

    fn storage(&mut self) -> Option<&mut dyn Storage> {
        let inner = self.inner.get_mut().unwrap_or_else(PoisonError::into_inner);
        if inner.core.database.is_none() {
            or_stop(inner.runtime.run(open(&mut inner.core.database, &inner.core.server)).map(drop));
        }
        Some(inner)
    }

    /// The hash chain over all entries of the commit log, up to the last. It differs from the other members' as soon as
    /// this replica alone has refused a commit.
    fn state_stamp(&self) -> Bytes {
        match &self.inner().core.stage {
            Stage::Current(engine) => engine.metadata.stamp.clone(),
            Stage::Initial | Stage::Former(_) => Bytes::new(),
        }
    }
}

impl Core {
    /// Records what an error reveals about the state of the tables.
    fn note(&self, error: &anyhow::Error) {
        self.diagnosis.note(error);
        if error.downcast_ref::<TableMismatch>().is_some_and(TableMismatch::has_other_commits)
            && let Some(database) = &self.database
            && let Err(why) = self.server.note_other_commits(database.version)
        {
            tracing::warn!("dump the tables before the next start, at which a copy may replace them: {why:#}");
        }
    }

    async fn execute(&mut self, operation: Bytes, at: &At<'_>) -> Result<Outcome> {
        let current = unmarked(&operation).and_then(|operation| Operation::decode(operation).ok());
        match &self.stage {
            Stage::Initial | Stage::Former(_) if current.is_some() => self.leave_former(at).await?,
            Stage::Initial => {
                self.stage =
                    Stage::Former(Box::new(former::engine::Engine::rebuild(self.master.runs(), Vec::new()).await?))
            }
            _ => {}
        }
        let engine = match &mut self.stage {
            Stage::Current(engine) => engine,
            Stage::Former(engine) => return engine.execute(operation, at).await,
            Stage::Initial => bail!("the replica has no state"),
        };
        let ordered = match current {
            Some(operation) => Ordered::Current(operation),
            None => match messages::Operation::decode(operation) {
                Ok(operation) => Ordered::Former(operation),
                Err(_) => return Ok(Outcome::failed("08P01")),
            },
        };
        let database = open(&mut self.database, &self.server).await?;
        let outcome = engine.execute(database, ordered, at).await?;
        self.diagnosis.note_positions(database.version, engine.metadata.stored);
        Ok(outcome)
    }

    /// Converts the group from release 0.2.0, moving that release's tables, if any, into the current database.
    async fn leave_former(&mut self, at: &At<'_>) -> Result<()> {
        let (socket, entry) = (self.server.socket(), Metadata::default().next_entry(at, Bytes::new(), Bytes::new()));
        let database = open(&mut self.database, &self.server).await?;
        let is_done = database.version >= at.position();
        // Refuse to convert if the current database already has commits. Replaying a journal from before the conversion
        // from release 0.2.0 would replace its tables, and lose all later commits.
        ensure!(is_done || database.version == 0, TableMismatch::Foreign);
        let mut register = Register::default();
        match std::mem::replace(&mut self.stage, Stage::Initial) {
            Stage::Former(mut former) if !is_done => {
                let mut import = Import::begin(&socket).await?;
                former
                    .hand_over(&mut import.database)
                    .await
                    .context("cannot take over the tables of release 23865a62; stop the new proxies, and start the replicas of that release again")?;
                import.add(Record::Entry(Entry { effects: None, ..entry.clone() })).await?;
                *database = import.finish(&socket).await?;
                tracing::info!("the tables of release 23865a62 are taken over");
                register = former.register;
            }
            Stage::Former(former) => register = former.register,
            _ if is_done => {}
            _ => {
                database.commit(&entry, &Effects::default(), ConcurrentCommits::None).await?;
            }
        }
        register.open.clear();
        self.go_on_from(Metadata::after(register, entry)).await
    }

    async fn restore(&mut self, state: State) -> Result<()> {
        self.stage = Stage::Initial;
        self.master.runs().clear(false);
        match Metadata::read(&state)? {
            Some(metadata) => self.go_on_from(metadata).await?,
            None if state == former::engine::initial_state() => {}
            None => {
                let engine = former::engine::Engine::rebuild(self.master.runs(), state.into_pages()).await;
                self.stage =
                    Stage::Former(Box::new(engine.context("cannot rebuild the database of release 23865a62")?));
            }
        }
        Ok(())
    }

    async fn go_on_from(&mut self, metadata: Metadata) -> Result<()> {
        self.server.check_history(&metadata.history)?;
        let (transactions, database) =
            (Transactions::new(self.master.runs(), DATABASE), open(&mut self.database, &self.server).await?);
        self.diagnosis.note_positions(database.version, metadata.stored);
        self.stage = Stage::Current(Box::new(Engine::restore(metadata, transactions, database).await?));
        drop_database(&mut Connection::open(&self.server.socket(), Role::Owner, "postgres").await?, FORMER_DATABASE)
            .await
    }
}

async fn open<'a>(database: &'a mut Option<Database>, server: &Server) -> Result<&'a mut Database> {
    if let Some(database) = database {
        return Ok(database);
    }
    copy::drop_remains(&server.socket()).await?;
    Ok(database.insert(Database::open(&server.socket(), DATABASE).await?))
}

/// Imports a copy from another member, and returns the database that has replaced the present one.
fn load(runtime: &Blocking, socket: &Path, copy: &mut dyn Read) -> Result<Database> {
    let mut import = runtime.run(Import::begin(socket))?;
    while runtime.run(import.add(read_record(copy)?))? {}
    runtime.run(import.finish(socket))
}

impl Inner {
    /// Runs `fill` to bring the database up to date from other members. All transactions end first, since the database
    /// changes under them.
    fn fill(&mut self, fill: impl FnOnce(&Blocking, &mut Transactions, &mut Database) -> Result<()>) -> io::Result<()> {
        let Self { core, runtime } = self;
        core.stage = Stage::Initial;
        let mut transactions = Transactions::new(core.master.runs(), DATABASE);
        let filled = runtime
            .run(open(&mut core.database, &core.server))
            .and_then(|database| fill(runtime, &mut transactions, database));
        filled.inspect_err(|error| core.note(error)).map_err(|error| io::Error::other(format!("{error:#}")))
    }

    /// The entry of the commit log at this position, without the transaction's changes.
    fn recall(&mut self, position: u64) -> io::Result<Option<Entry>> {
        let Some(database) = &mut self.core.database else { return Ok(None) };
        self.runtime.run(database.recall(position)).map_err(io::Error::other)
    }
}

impl Storage for Inner {
    fn version(&self) -> u64 {
        self.core.database.as_ref().map_or(0, |database| database.version)
    }

    /// The log position that a snapshot needs. Returns 0 for a state from another history of commits than the tables',
    /// so that no state transfer overwrites the tables before that state is refused.
    fn version_of(&self, snapshot: &State) -> u64 {
        let metadata = Metadata::read(snapshot).ok().flatten();
        metadata
            .filter(|metadata| !self.core.server.has_other_history(&metadata.history))
            .map_or(0, |metadata| metadata.stored)
    }

    fn copy(&mut self, since: u64) -> io::Result<Box<dyn Read + Send>> {
        if self.recall(since)?.is_none() {
            return Err(io::Error::other("this member no longer has what the other's checkpoint needs"));
        }
        Ok(Box::new(Export::copy(&self.core.server.socket(), since).map_err(io::Error::other)?))
    }

    fn replace(&mut self, copy: &mut dyn Read) -> io::Result<()> {
        let noted = self.core.server.other_commits();
        self.fill(|runtime, transactions, database| {
            // Refuse the other members' copy if this replica's tables were once found to have commits that the group
            // lacks. That finding no longer counts once the tables have taken a further commit of the group, which
            // shows that they fit.
            let noted = noted?;
            ensure!(noted.is_none_or(|version| database.version > version), TableMismatch::Noted);
            let socket = transactions.runs.socket();
            // Delete a failed copy at once. The next copy may be hours away, and a full disk may be why this one
            // failed.
            *database = load(runtime, socket, copy).inspect_err(|_| {
                if let Err(error) = runtime.run(copy::drop_remains(socket)) {
                    tracing::warn!("a part of a copy stays on the disk until the next copy or start: {error:#}");
                }
            })?;
            tracing::info!("the database is replaced by a copy of the others'");
            Ok(())
        })
    }

    fn changes(&mut self, from: u64, to: u64) -> io::Result<Option<Box<dyn Read + Send>>> {
        let (has_base, socket) = (self.recall(from)?.is_some(), self.core.server.socket());
        let Some(database) = self.core.database.as_mut().filter(|database| has_base || from > database.pruned) else {
            return Ok(None);
        };
        // The asking member's last log entry is not in this member's log, so it was never ordered. An empty list of
        // changes tells it so, whereas a full copy would replace its tables.
        if !has_base {
            return Ok(Some(Box::new(Export::changes(&socket, from, from).map_err(io::Error::other)?)));
        }
        // Offer the log only if its entries have their transactions' changes. Checking the first is enough, since
        // entries without changes come from a copy, and so occur only at the beginning of a log.
        let first =
            format!("SELECT effects IS NULL FROM steeldb.log WHERE position > {from} ORDER BY position LIMIT 1");
        if self.runtime.run(database.connection.run(&first)).map_err(io::Error::other)? != ["f"] {
            return Ok(None);
        }
        Ok(Some(Box::new(Export::changes(&socket, from, to).map_err(io::Error::other)?)))
    }

    fn apply(&mut self, changes: &mut dyn Read) -> io::Result<()> {
        self.fill(|runtime, transactions, database| {
            // Check that the received log entries build on this replica's last entry. `f + 1` members have sent these
            // same bytes, so a faulty member cannot make this replica refuse its good tables.
            let last = runtime.run(database.recall(database.version))?;
            let Record::Entry(base) = read_record(changes)? else { bail!(TableMismatch::OtherCommits) };
            ensure!(last.is_some_and(|last| last.stamp == base.stamp), TableMismatch::OtherCommits);
            while let Record::Entry(entry) = read_record(changes)? {
                let effects = Effects::decode(entry.effects.clone().context("an entry lacks its effects")?)?;
                if let Some(why) =
                    runtime.run(engine::apply(transactions, database, &entry, &effects, ConcurrentCommits::None))?
                {
                    bail!(TableMismatch::OtherRows(why.to_string()));
                }
            }
            tracing::info!("the database has caught up with the others' commits");
            runtime.run(database.prune("0", 0))
        })
    }
}
