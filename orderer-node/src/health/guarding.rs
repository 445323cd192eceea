//! Applies the guard ([`channel_life::guard`]) to the channels of this node: at a join, in the log and in the status.
//!
//! A chain that exists is never refused for a flaw, whether it is taken over, restored or joined with a later block. It
//! may work, and its blocks must stay readable.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use block_store::group::OrderingGroup;
use blockcutter::update_rule::Signers;
use channel_life::guard::{self, Known};
use fabric_channel::{ChannelConfig, RaftMetadataError, check_raft_metadata};
use fabric_proto::ChannelId;
use frontend_shim::channels::Channel;
use mod_smart::settings::GroupSettings;
use replica_host::disk::presence;

use crate::channels::registrar::{Entry, Inner};
use crate::data_folder::join_block::{JoinBlock, group_of};
use crate::tasks::spawn_blocking;
use crate::warning::{Subject, Warning};

impl Inner {
    /// Refuses to begin a channel that could not work, while its name is still free.
    pub(crate) fn check_genesis(&self, join: &JoinBlock) -> Result<(), String> {
        if join.number > 0
            || !self.keys.may_vote
            || presence::exists(&self.ledger_dir(join.config.channel_id())).unwrap_or(false)
        {
            return Ok(());
        }
        // Fabric's tests compare all of this text.
        if let Err(RaftMetadataError::ElectionTick { election, heartbeat }) = check_raft_metadata(&join.config) {
            return Err(format!(
                "failed to determine cluster membership from join-block: failed to validate config metadata of ordering \
                 config: ElectionTick ({election}) must be greater than HeartbeatTick ({heartbeat})"
            ));
        }
        let (group, mut signers) = (group_of(&join.config)?, Signers::default());
        if let Some(us) = self.keys.membership(&group).and_then(|membership| group.consenter(membership.me)) {
            signers.learn(us, self.keys.serialised());
        }
        let known = Known { signers: &signers, settings: self.hosting.settings() };
        guard::check_genesis(&join.config, known).map_err(|flaw| {
            format!("{flaw}. Make a new genesis block; if the channel exists, join with its newest config block")
        })
    }

    /// What the guard finds in a channel that this node orders.
    pub(crate) fn findings(&self, id: &ChannelId) -> Option<Arc<Findings>> {
        let guarded = match self.entries().get(id)? {
            Entry::Consenter { guarded, .. } => Arc::clone(guarded),
            _ => return None,
        };
        Some(guarded.findings())
    }
}

/// Keeps the findings about one channel, because every probe asks for them, and the guard verifies certificates.
#[derive(Debug)]
pub(crate) struct Guarded {
    channel: Arc<Channel>,
    settings: GroupSettings,
    last: ArcSwapOption<Findings>,
}

#[derive(Debug)]
pub(crate) struct Findings {
    /// The config sequence and the signers that they are about.
    judged: (u64, Arc<Signers>),
    pub(crate) warnings: Vec<Warning>,
    /// See [`guard::sole_endpoint`].
    pub(crate) sole_endpoint: Option<String>,
}

impl Guarded {
    pub(crate) fn new(channel: Arc<Channel>, settings: GroupSettings) -> Self {
        Self { channel, settings, last: ArcSwapOption::empty() }
    }

    fn findings(&self) -> Arc<Findings> {
        let (config, signers) = (self.channel.config(), self.channel.signers());
        let judged = (config.sequence(), Arc::clone(&signers));
        if let Some(last) = self.last.load_full().filter(|last| last.judged == judged) {
            return last;
        }
        let warnings = warnings(&config, Known { signers: &signers, settings: &self.settings });
        let found = Arc::new(Findings { judged, warnings, sole_endpoint: guard::sole_endpoint(&config) });
        self.last.store(Some(Arc::clone(&found)));
        found
    }
}

/// Logs what the guard finds now. The future logs what is new under later configurations and signers.
pub(crate) fn log_findings(guarded: Arc<Guarded>) -> impl Future<Output = ()> {
    let mut log = Log { guarded, said: Vec::new() };
    log.look();
    async move {
        let (mut sequences, mut pause) = (log.guarded.channel.watch_sequence(), PAUSE_MIN);
        loop {
            if let Ok(Err(_)) = tokio::time::timeout(pause, sequences.changed()).await {
                return;
            }
            // A faulty member can change its identity without end.
            if log.look() {
                pause = (2 * pause).min(PAUSE_MAX);
            }
        }
    }
}

/// Warns where the channel's policy does not suit its group's settings, now and after each change.
pub(crate) async fn remark_on_policy(group: OrderingGroup, channel: Arc<Channel>) {
    let (mut sequences, mut said) = (channel.watch_sequence(), Vec::new());
    loop {
        sequences.mark_unchanged();
        let (group, config) = (group.clone(), channel.config());
        let Ok(remarks) = spawn_blocking(move || group.remarks_on_policy(&config)).await else { return };
        if remarks != said {
            for remark in &remarks {
                tracing::warn!(channel = %channel.id(), "{remark}");
            }
            said = remarks;
        }
        if sequences.changed().await.is_err() {
            return;
        }
    }
}

struct Log {
    guarded: Arc<Guarded>,
    said: Vec<Warning>,
}

impl Log {
    /// Returns whether there was anything new to say.
    fn look(&mut self) -> bool {
        let (channel, found) = (self.guarded.channel.id(), self.guarded.findings());
        let new = found.warnings.iter().filter(|warning| !self.said.contains(warning));
        let count = new.inspect(|warning| tracing::warn!(%channel, "{}", warning.text)).count();
        self.said.clone_from(&found.warnings);
        count > 0
    }
}

fn warnings(config: &ChannelConfig, known: Known<'_>) -> Vec<Warning> {
    let id = config.channel_id();
    let of_policy = |text| Warning { subject: Subject::WeakPolicy(id.to_string()), text };
    let others = guard::flaws(config, known).into_iter().chain(guard::warnings(config, known));
    let others = others.map(|text| Warning::of_channel(id, text));
    others.chain(guard::weak_policy_warning(config, known).map(of_policy)).collect()
}

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
