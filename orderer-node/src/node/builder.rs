//! Starts a node, and runs it until a signal or a fault ends it.

use std::sync::Arc;

use frontend_shim::release::Stamp;
use futures::future::BoxFuture;
use replica_host::net::descriptors;
use tokio_util::sync::CancellationToken;

use super::{Node, services};
use crate::channels::registrar::Registrar;
use crate::config::Config;
use crate::disk_space::Disks;
use crate::fault::{Faults, is_of_later_release};
use crate::ledgers::empty_removed;
use crate::operations::{FixedLogSpec, LogSpec};
use crate::runtime::{begin_start_step, watch_start};
use crate::stop_signals::{StopSignals, Terminal, ignore_other_signals};
use crate::tasks::spawn_blocking;

/// A node before it starts.
///
/// The first start in a process wraps the panic hook, to hide one harmless panic: tokio's, when a task outlives its
/// runtime's timers, as after a wait for a disk.
#[must_use]
pub struct NodeBuilder {
    config: Config,
    log: Arc<dyn LogSpec>,
}

impl NodeBuilder {
    pub fn new(mut config: Config) -> Self {
        // The loaded settings name the folder where the journals are at present, for operators' commands. A node needs
        // the folder to which its start moves them.
        config.journal_dir = config.journal_dir_after_start().cloned();
        Self { log: Arc::new(FixedLogSpec(config.log.clone())), config }
    }

    /// Lets the operations endpoint read and change the log levels through `log`, at `/logspec`. Without this, the
    /// endpoint shows the configured levels and refuses to change them.
    pub fn with_log(self, log: Arc<dyn LogSpec>) -> Self {
        Self { log, ..self }
    }

    /// Starts the node for a caller that handles signals and faults itself. The node then serves until `shutdown`.
    pub async fn start(self, faults: Faults, shutdown: CancellationToken) -> anyhow::Result<Arc<Registrar>> {
        watch_start(self.open(faults, shutdown)).await
    }

    fn open(self, faults: Faults, shutdown: CancellationToken) -> BoxFuture<'static, anyhow::Result<Arc<Registrar>>> {
        Box::pin(async move {
            let Self { config, log } = self;
            let stamp = Stamp::read(&config.data_dir)?;
            let owned = config.clone();
            begin_start_step("loading the keys and checking the folders");
            // Load the keys on a blocking thread, because an HSM may take long to answer.
            let node = spawn_blocking(move || Node::prepare(&owned)).await??;
            let started = node.start(&config, log, faults, shutdown).await;
            let advise =
                |error| if is_of_later_release(&error) { anyhow::Error::context(error, stamp.advice()) } else { error };
            started.inspect(|_| stamp.renew()).map_err(advise)
        })
    }

    /// Runs the node until a signal tells it to stop, or a fault ends it.
    pub async fn run(self) -> anyhow::Result<()> {
        ignore_other_signals()?;
        descriptors::raise_limit();
        let (faults, mut fault) = Faults::channel();
        let shutdown = CancellationToken::new();
        let _guard = shutdown.clone().drop_guard();
        // Install the signal handlers before the start: a supervisor may stop the node as soon as it serves, and the
        // recovery from the journals may take long.
        let mut signals = StopSignals::hear(Terminal::Outlive)?;
        let disks = Disks::of(&self.config);
        let starting = watch_start(async move {
            // First resume the deletion of discarded ledgers. That may free the disk space that the node is about to
            // wait for.
            empty_removed(&self.config.data_dir);
            services::wait_for_room(&Disks::of(&self.config), self.config.operations.as_ref()).await;
            self.open(faults, shutdown).await
        });
        let serving = async {
            if let Err(error) = starting.await {
                // If a fault was reported during the start, return that: the start's error may only be its consequence.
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
                // All senders are gone, so no fault can be reported any more. Wait for a stop signal.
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
