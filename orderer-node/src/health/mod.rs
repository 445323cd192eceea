//! Finds out whether this process can do its work for each channel, and what its operator should correct.
//!
//! [`Health`] reads the channel table and the running groups, and changes neither. Its verdict on each channel, such as
//! serving, waiting or stuck, decides whether clients are served, and is what the status and the operations endpoint
//! show.

pub(crate) mod backlog;
mod evidence;
pub(crate) mod fabric_logs;
pub(crate) mod fitness;
pub(crate) mod guarding;
mod info;
pub(crate) mod omissions;
pub(crate) mod renewal;
mod reporting;
pub(crate) mod rollback;
pub(crate) mod sampling;
pub(crate) mod serving;
pub(crate) mod verdicts;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use fabric_proto::ChannelId;
use frontend_shim::channels::Channels;

use self::backlog::Backlogs;
use self::fabric_logs::FabricLogs;
use self::fitness::Fitness;
use self::renewal::Renewals;
use self::verdicts::Verdicts;
use crate::channel_table::ChannelView;
use crate::channel_table::intended_consenter::TlsKeys;
use crate::data_folder::join_block::OurKeys;
use crate::data_folder::store::JoinStore;
use crate::groups::hosting::Hosting;
use crate::life_lock::LifeLock;
use crate::warning::Warning;

/// What [`Health`] observes.
pub(crate) struct HealthSetup {
    pub(crate) table: ChannelView,
    pub(crate) hosting: Arc<Hosting>,
    pub(crate) channels: Channels,
    pub(crate) store: Arc<JoinStore>,
    pub(crate) life: Arc<LifeLock>,
    pub(crate) keys: OurKeys,
    pub(crate) tls_keys: TlsKeys,
    /// The folders of the write-ahead logs that Fabric's orderer has left.
    pub(crate) fabric_logs: BTreeMap<ChannelId, PathBuf>,
}

/// Decides whether this process serves each of its channels, and collects warnings for the operator.
#[derive(Debug)]
pub(crate) struct Health {
    pub(crate) table: ChannelView,
    pub(crate) hosting: Arc<Hosting>,
    /// The channels that clients see.
    channels: Channels,
    store: Arc<JoinStore>,
    life: Arc<LifeLock>,
    pub(crate) keys: OurKeys,
    pub(crate) verdicts: Verdicts,
    pub(crate) renewals: Arc<Renewals>,
    pub(crate) fitness: Arc<Fitness>,
    pub(crate) backlogs: Backlogs,
    pub(crate) fabric_logs: FabricLogs,
}

impl Health {
    pub(crate) fn new(setup: HealthSetup) -> Self {
        let HealthSetup { table, hosting, channels, store, life, keys, tls_keys, fabric_logs } = setup;
        let renewals =
            Arc::new(Renewals::new(table.clone(), Arc::clone(&hosting), channels.clone(), keys.clone(), tls_keys));
        let fitness = Fitness {
            table: table.clone(),
            hosting: Arc::clone(&hosting),
            keys: keys.clone(),
            renewals: Arc::clone(&renewals),
            life: Arc::clone(&life),
        };
        Self {
            verdicts: Verdicts::new(),
            renewals,
            fitness: Arc::new(fitness),
            backlogs: Backlogs { table: table.clone(), hosting: Arc::clone(&hosting), keys: keys.clone() },
            fabric_logs: FabricLogs { folders: fabric_logs, table: table.clone(), store: Arc::clone(&store) },
            table,
            hosting,
            channels,
            store,
            life,
            keys,
        }
    }

    /// What is wrong with this node on its channels, although the node does its work. May read files.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let mut warnings: Vec<_> = self.renewals.held_back().into_iter().map(Warning::of_node).collect();
        for id in self.table.joined() {
            warnings.extend(self.fitness.warnings(&id).into_iter().map(|text| Warning::of_channel(&id, text)));
            warnings.extend(self.table.guard_findings(&id).iter().flat_map(|found| found.warnings.iter().cloned()));
        }
        warnings.extend(self.idle_consenters());
        warnings.extend(self.unserved_endpoints());
        warnings.extend(self.fabric_logs.without_chain().into_iter().map(|(id, text)| Warning::of_channel(&id, text)));
        warnings
    }

    /// A warning if one operation has held the lock on changes for too long, so that all joins, removals and moves
    /// wait.
    pub(crate) fn hold_up(&self) -> Option<String> {
        self.life.hold_up()
    }
}
