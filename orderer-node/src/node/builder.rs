//! The one way to start a node, and its life from there to its last log line.
//!
//! The futures are boxed: the body of an `async fn` is compiled in the crate that polls it, so each program would
//! compile much of the node a second time.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use frontend_shim::extras::Extras;
use frontend_shim::release::Stamp;
use futures::future::BoxFuture;
use replica_host::net::descriptors;
use tokio_util::sync::CancellationToken;

use super::Node;
use crate::channels::registrar::{Registrar, empty_removed};
use crate::config::orderer_yaml::{self, Environment, FabricFolders, Loaded, Notice, OrdererYamlError};
use crate::config::{Config, ConfigError, Resolved};
use crate::fault::{Faults, is_of_later_release};
use crate::operations::disk_space::Disks;
use crate::operations::{FixedLogSpec, LogSpec};
use crate::runtime::{begin_start_step, watch_start};
use crate::stop_signals::{StopSignals, Terminal, ignore_other_signals};
use crate::tasks::spawn_blocking;

/// A node before it starts: `NodeBuilder::from_toml(path)?.run().await` is the whole of a program.
///
/// The first start wraps the panic hook, so set your own before. The wrapper drops one report: tokio's, of a task that
/// finds its runtime's timers gone, as after a wait for a disk. It does so for the program's own tasks too.
#[must_use]
pub struct NodeBuilder {
    config: Resolved,
    extras: Extras,
    log: Arc<dyn LogSpec>,
    file: Option<PathBuf>,
    /// Logged at the start, when the program has set up its log.
    notices: Vec<Notice>,
    fabric: FabricFolders,
}

impl NodeBuilder {
    /// A node with this configuration, without an audit log or traces.
    pub fn new(config: Resolved) -> Self {
        let log = Arc::new(FixedLogSpec(config.log.clone()));
        Self {
            config,
            extras: Extras::default(),
            log,
            file: None,
            notices: Vec::new(),
            fabric: FabricFolders::default(),
        }
    }

    /// The node that a TOML file describes. The settings of traces come from the environment.
    ///
    /// # Errors
    /// As [`Config::load`], and a file that the node needs and cannot open, with the key that names it.
    pub fn from_toml(path: &Path) -> Result<Self, ConfigError> {
        let (config, extras, notices) = Config::load_to_start(path)?;
        Ok(Self { extras, file: Some(path.to_owned()), notices, ..Self::new(config) })
    }

    /// The node that Fabric's `orderer.yaml` and these variables describe.
    ///
    /// # Errors
    /// As [`orderer_yaml::load`], and a file that the node needs and cannot open, with the key that names it.
    pub fn from_orderer_yaml(environment: &Environment, working_dir: &Path) -> Result<Self, OrdererYamlError> {
        let (Loaded { path, config, notices }, extras, fabric) = orderer_yaml::load_to_start(environment, working_dir)?;
        Ok(Self { extras, file: Some(path), notices, fabric, ..Self::new(config) })
    }

    /// Keeps this audit log and exports these traces, whatever a file has said. Signature tables that are off stay off.
    pub fn with_extras(self, extras: Extras) -> Self {
        Self { extras: extras.replacing(&self.extras), ..self }
    }

    /// Serves this as `/logspec`. Without it, the node shows the configured levels and refuses to change them.
    pub fn with_log(self, log: Arc<dyn LogSpec>) -> Self {
        Self { log, ..self }
    }

    /// What the node will start with.
    #[must_use]
    pub const fn config(&self) -> &Resolved {
        &self.config
    }

    /// The settings of its audit log and traces.
    #[must_use]
    pub const fn extras(&self) -> &Extras {
        &self.extras
    }

    /// The file that the configuration was read from.
    #[must_use]
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    pub(crate) fn fabrics_wal(&self) -> Option<&Path> {
        self.fabric.wal.as_deref()
    }

    /// A command finds the journals where they are. A node runs with them where its start moves them.
    fn with_journals_moved(mut self) -> Self {
        if let Some(plan) = &self.fabric.journal_move {
            self.config.journal_dir = plan.to.clone();
        }
        self
    }

    /// Runs the node until a signal tells it to stop or it can no longer go on.
    ///
    /// # Errors
    /// What keeps it from starting, or the fault that ended it.
    #[inline(never)]
    pub fn run(self) -> BoxFuture<'static, anyhow::Result<()>> {
        Box::pin(self.with_journals_moved().serve())
    }

    /// Starts the node, for a program that handles signals and faults itself. When this is done, the node serves requests
    /// until `shutdown`. Gives the registrar of its channels.
    ///
    /// # Errors
    /// What keeps it from starting.
    #[inline(never)]
    pub fn start(self, faults: Faults, shutdown: CancellationToken) -> BoxFuture<'static, anyhow::Result<Registrar>> {
        Box::pin(watch_start(self.with_journals_moved().open(faults, shutdown)))
    }

    fn open(self, faults: Faults, shutdown: CancellationToken) -> BoxFuture<'static, anyhow::Result<Registrar>> {
        Box::pin(async move {
            let Self { config, extras, log, notices, fabric, .. } = self;
            notices.iter().for_each(Notice::log);
            let stamp = Stamp::read(&config.data_dir)?;
            let owned = config.clone();
            begin_start_step("loading the keys and checking the folders");
            // A token may take long to answer.
            let node = spawn_blocking(move || Node::prepare(&owned, &extras, fabric)).await??;
            let started = node.start(&config, log, faults, shutdown).await;
            let advise =
                |error| if is_of_later_release(&error) { anyhow::Error::context(error, stamp.advice()) } else { error };
            started.inspect(|_| stamp.renew()).map_err(advise)
        })
    }

    async fn serve(mut self) -> anyhow::Result<()> {
        // Before the wait for disk space, which may be long.
        self.notices.drain(..).for_each(|notice| notice.log());
        ignore_other_signals()?;
        descriptors::raise_limit();
        let (faults, mut fault) = Faults::channel();
        let shutdown = CancellationToken::new();
        let _guard = shutdown.clone().drop_guard();
        // Installed now: a supervisor may stop the node as soon as it serves, and recovery may take long.
        let mut signals = StopSignals::hear(Terminal::Outlive)?;
        let disks = Disks::of(&self.config);
        let starting = watch_start(async move {
            // That may be the space that the node is about to wait for.
            empty_removed(&self.config.data_dir);
            Disks::of(&self.config).wait_for_room_answering(self.config.operations.as_ref()).await;
            self.open(faults, shutdown).await
        });
        let serving = async {
            if let Err(error) = starting.await {
                // The start error may only be the consequence of a fault.
                return Err(fault.try_recv().map_or(error, |fault| {
                    fault.log();
                    fault.into()
                }));
            }
            match fault.recv().await {
                Some(fault) => {
                    fault.log();
                    Err(fault.into())
                }
                // Nothing is left that could report one.
                None => std::future::pending().await,
            }
        };
        let ended = tokio::select! {
            biased;
            signal = signals.next() => {
                tracing::info!(signal, "stopping");
                return Ok(());
            }
            ended = serving => ended,
        };
        ended.inspect_err(|error| disks.begin_again_after(error))
    }
}

impl fmt::Debug for NodeBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeBuilder").field("file", &self.file).finish_non_exhaustive()
    }
}
