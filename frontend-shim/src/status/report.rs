//! The content of the status report: the channels of a process, its counters, and the sections that other parts add.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::audit::AuditReport;
use crate::channels::Channels;
use crate::channels::settings::ChannelSettings;
use crate::channels::traffic::{Counters, CountersReport};
use crate::recorders::Recorders;
use crate::traces::TraceReport;

/// One channel in a report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelReport {
    pub id: String,
    /// The channel's state: `opening`, `open`, `errored` or `closed`. It stays `open` without a quorum; the section
    /// `service` says whether the channel is served.
    pub state: String,
    /// The number of stored blocks.
    pub height: u64,
    /// The number of certified blocks, which are the blocks that clients can read.
    pub certified_height: u64,
    /// Header hash of the newest stored block, hexadecimal.
    pub tip: Option<String>,
    /// Sequence of the configuration in force.
    pub config_sequence: u64,
    /// The first block that could not be read since the process started, and where it is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damage: Option<String>,
}

/// The report that the status socket returns at `/status`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StatusReport {
    /// Version of this program.
    pub version: String,
    /// Why the process is not healthy; empty if it is.
    pub complaints: Vec<String>,
    /// Every channel, by name.
    pub channels: Vec<ChannelReport>,
    /// The counters of clients' connections and requests.
    pub counters: CountersReport,
    /// Further sections of the report by name, such as `audit` and `traces`, which other parts of the process add.
    #[serde(default)]
    pub sections: BTreeMap<String, serde_json::Value>,
}

impl AsRef<BTreeMap<String, serde_json::Value>> for StatusReport {
    fn as_ref(&self) -> &BTreeMap<String, serde_json::Value> {
        &self.sections
    }
}

impl StatusReport {
    /// The state of the audit logs; empty if the process has none.
    #[must_use]
    pub fn audit(&self) -> Vec<AuditReport> {
        self.sections.get(AuditReport::SECTION).and_then(|section| Vec::deserialize(section).ok()).unwrap_or_default()
    }

    /// The state of the export of traces, if the process has one.
    #[must_use]
    pub fn traces(&self) -> Option<TraceReport> {
        TraceReport::deserialize(self.sections.get(TraceReport::SECTION)?).ok()
    }
}

/// The part of the status that a node and a standalone frontend have in common: channels, client counters, audit logs,
/// shared settings and traces.
#[derive(Clone, Debug, Default)]
pub struct ClientSideReport {
    /// Version of this program.
    pub version: String,
    /// Every channel, by name.
    pub channels: Vec<ChannelReport>,
    pub counters: CountersReport,
    /// The state of the two audit logs. Empty if the process keeps none.
    pub audit: Vec<AuditReport>,
    pub settings: Vec<ChannelSettings>,
    /// The state of the export of traces. `None` if the process exports none.
    pub traces: Option<TraceReport>,
}

impl ClientSideReport {
    #[must_use]
    pub fn of(channels: &Channels, counters: &Counters) -> Self {
        let Recorders { audit, tracer } = channels.recorders();
        let settings =
            channels.list().iter().filter_map(|channel| channel.settings()).map(Arc::unwrap_or_clone).collect();
        let channels = channels.list().into_iter().map(|channel| {
            let heights = *channel.ledger().watch().borrow();
            ChannelReport {
                id: channel.id().to_string(),
                state: channel.state().as_str().to_owned(),
                height: heights.height,
                certified_height: heights.certified,
                tip: channel.ledger().tip().map(|tip| hex::encode(tip.header_hash)),
                config_sequence: channel.config().sequence(),
                damage: channel.ledger().damage_report().damage,
            }
        });
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            channels: channels.collect(),
            counters: counters.report(),
            audit: audit.iter().flat_map(|log| log.report()).collect(),
            settings,
            traces: tracer.as_ref().map(|tracer| tracer.report()),
        }
    }
}

impl From<ClientSideReport> for StatusReport {
    fn from(ClientSideReport { version, channels, counters, audit, settings, traces }: ClientSideReport) -> Self {
        let sections = [
            (AuditReport::SECTION, (!audit.is_empty()).then(|| serde_json::json!(audit))),
            (ChannelSettings::SECTION, (!settings.is_empty()).then(|| serde_json::json!(settings))),
            (TraceReport::SECTION, traces.map(|traces| serde_json::json!(traces))),
        ];
        let sections = sections.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
        Self { version, complaints: Vec::new(), channels, counters, sections }
    }
}
