//! Logs the warnings that the configuration checks ([`channel_life::guard`]) give for the channels that this node
//! orders.

use std::sync::Arc;
use std::time::Duration;

use block_store::group::OrderingGroup;
use frontend_shim::channels::Channel;

use crate::channel_table::guard_findings::FindingsCache;
use crate::tasks::spawn_blocking;
use crate::warning::Warning;

/// Logs the present warnings about a channel's configuration. The returned future logs new ones as the configuration or
/// the signers change.
pub(crate) fn log_findings(cache: Arc<FindingsCache>) -> impl Future<Output = ()> {
    let mut log = Log { cache, logged: Vec::new() };
    log.log_new();
    async move {
        let (mut sequences, mut pause) = (log.cache.channel.watch_sequence(), PAUSE_MIN);
        loop {
            if let Ok(Err(_)) = tokio::time::timeout(pause, sequences.changed()).await {
                return;
            }
            // Check less often after each new warning, because a faulty member could flood the log by changing its
            // identity without end.
            if log.log_new() {
                pause = (2 * pause).min(PAUSE_MAX);
            }
        }
    }
}

/// Warns where the channel's policy does not suit its group's settings, now and after each change.
pub(crate) async fn remark_on_policy(group: OrderingGroup, channel: Arc<Channel>) {
    let (mut sequences, mut logged) = (channel.watch_sequence(), Vec::new());
    loop {
        sequences.mark_unchanged();
        let (group, config) = (group.clone(), channel.config());
        let Ok(remarks) = spawn_blocking(move || group.remarks_on_policy(&config)).await else { return };
        if remarks != logged {
            for remark in &remarks {
                tracing::warn!(channel = %channel.id(), "{remark}");
            }
            logged = remarks;
        }
        if sequences.changed().await.is_err() {
            return;
        }
    }
}

struct Log {
    cache: Arc<FindingsCache>,
    logged: Vec<Warning>,
}

impl Log {
    /// Returns whether there was anything new to log.
    fn log_new(&mut self) -> bool {
        let (channel, found) = (self.cache.channel.id(), self.cache.findings());
        let new = found.warnings.iter().filter(|warning| !self.logged.contains(warning));
        let count = new.inspect(|warning| tracing::warn!(%channel, "{}", warning.text)).count();
        self.logged.clone_from(&found.warnings);
        count > 0
    }
}

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
