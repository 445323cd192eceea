//! The section of the status report that says whether the node serves each channel.

use channel_life::serving::{Need, Reason, Verdict};
use frontend_shim::status::StatusReport;
use serde::{Deserialize, Serialize};

use crate::health::serving::Service;

/// Whether this node serves one channel, and if not, why (docs/monitoring.md#serving).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceReport {
    pub(crate) channel: String,
    pub(crate) state: ServiceState,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    remedy: Option<String>,
    /// Is the node still on its way back into the channel after its start?
    pub(crate) is_returning: bool,
    /// Why the node should not be stopped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) need: Option<String>,
    /// Would the channel go on without the node, if only the other consenters were well?
    pub(crate) lacks_others: bool,
    /// Would the channel pause without the node even if all others were well?
    pub(crate) is_always_needed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer_ahead: Option<PeerAheadReport>,
}

/// The kind of a [`Verdict`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ServiceState {
    Serving,
    Moving,
    Following,
    #[default]
    Waiting,
    Stuck,
}

impl ServiceState {
    const fn of(verdict: &Verdict) -> Self {
        match verdict {
            Verdict::Serving => Self::Serving,
            Verdict::Moving(_) => Self::Moving,
            Verdict::Following => Self::Following,
            Verdict::Waiting(_) => Self::Waiting,
            Verdict::Stuck(_) => Self::Stuck,
        }
    }

    /// The word in the JSON, the text and the metrics.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Moving => "moving",
            Self::Following => "following",
            Self::Waiting => "waiting",
            Self::Stuck => "stuck",
        }
    }
}

/// A peer claims blocks which the consenters lack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerAheadReport {
    pub(crate) warning: String,
    /// Is the claim credible enough that `orderer check` must send nothing? See
    /// [`channel_life::serving::PeerAhead::is_grave`].
    pub(crate) is_grave: bool,
}

impl ServiceReport {
    pub(crate) const SECTION: &str = "service";

    pub(super) fn of(Service { info, verdict, is_returning, need, peer_ahead, .. }: &Service) -> Self {
        Self {
            channel: info.id.to_string(),
            state: ServiceState::of(verdict),
            reason: verdict.reason().map(|reason| reason.label().to_owned()),
            cause: verdict.cause().map(str::to_owned),
            remedy: verdict.remedy().map(str::to_owned),
            is_returning: *is_returning,
            need: need.as_ref().map(ToString::to_string),
            lacks_others: matches!(need, Some(Need::Without(_))),
            is_always_needed: *need == Some(Need::Always),
            peer_ahead: peer_ahead
                .as_ref()
                .map(|it| PeerAheadReport { warning: it.to_string(), is_grave: it.is_grave() }),
        }
    }

    /// Reads each channel's serving state from a JSON status report, in the order of the channels' names. `None` if the
    /// section is missing.
    pub(crate) fn all_in(report: &StatusReport) -> Option<Vec<Self>> {
        Vec::deserialize(report.sections.get(Self::SECTION)?).ok()
    }

    /// Why the node does not serve or follow the channel, with the remedy. `None` if nothing is wrong.
    pub(crate) fn explanation(&self) -> Option<String> {
        Some(format!("{}. {}", self.cause.as_ref()?, self.remedy.as_ref()?))
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.state == ServiceState::Serving
    }

    pub(crate) fn takes_envelopes(&self) -> bool {
        matches!(self.state, ServiceState::Serving | ServiceState::Moving)
    }

    /// Do clients miss nothing here, because the node only follows the channel?
    pub(crate) fn is_of_plain_follower(&self) -> bool {
        self.state == ServiceState::Following || self.reason.as_deref() == Some(Reason::NoSource.label())
    }
}
