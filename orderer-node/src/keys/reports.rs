//! The [reports](channel_life::report) in which the members of a group tell each other whether they vote, and for which
//! channels they sign blocks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use channel_life::report::{FrontendReport, MemberReport};
use channel_life::serving::Presence;
use mod_smart::codec::CodecError;
use mod_smart::{InstanceId, ReplicaId};
use replica_host::net::framing::encode_frame;
use tokio::sync::watch;

/// Holds this node's own report for one group, and the latest reports of the other members.
#[derive(Debug)]
pub(crate) struct Reports {
    /// This node's report. Until the node has first assessed itself, it says that the node neither votes nor signs
    /// blocks.
    own: watch::Sender<Arc<MemberReport>>,
    /// Incremented when this node's report must be sent at once.
    urgent: watch::Sender<u64>,
    for_frontends: watch::Sender<Arc<FrontendReport>>,
    /// The latest report of each other member. It stays when the member disconnects, and is dropped when it reconnects.
    heard: Mutex<BTreeMap<ReplicaId, Arc<MemberReport>>>,
    /// The last consensus instance that this node has executed. `u64::MAX` after a start or a state transfer, until the
    /// next decision.
    executed: AtomicU64,
}

impl Reports {
    pub(super) fn new(urgent: watch::Sender<u64>) -> Self {
        Self {
            own: watch::Sender::default(),
            urgent,
            for_frontends: watch::Sender::default(),
            heard: Mutex::default(),
            executed: AtomicU64::new(u64::MAX),
        }
    }

    pub(crate) fn own(&self) -> Arc<MemberReport> {
        Arc::clone(&self.own.borrow())
    }

    /// Replaces this node's report, and has it sent at once if it has changed. The delivered instance and the samples
    /// of block hashes change all the time, so a report that differs only in those waits for the next ping.
    pub(crate) fn set_own(&self, report: MemberReport) {
        let report = Arc::new(report);
        let before = self.own.send_replace(Arc::clone(&report));
        let is_news = (before.votes, &before.signer, &before.channels)
            != (report.votes, &report.signer, &report.channels)
            || (&before.unserved, &before.unlinked) != (&report.unserved, &report.unlinked);
        if is_news {
            self.urgent.send_modify(|count| *count += 1);
        }
    }

    pub(crate) fn set_for_frontends(&self, report: FrontendReport) {
        self.for_frontends.send_if_modified(|known| {
            let is_news = **known != report;
            if is_news {
                *known = Arc::new(report);
            }
            is_news
        });
    }

    pub(crate) fn watch_for_frontends(&self) -> watch::Receiver<Arc<FrontendReport>> {
        self.for_frontends.subscribe()
    }

    /// The latest report of a connected member, or `Away` if it has not sent one yet.
    pub(crate) fn presence(&self, member: ReplicaId) -> Presence {
        self.heard().get(&member).cloned().map_or(Presence::Away(None), Presence::Reporting)
    }

    /// This node's own report, and the latest report of each member that has sent one since it last connected.
    pub(crate) fn all(&self, me: ReplicaId) -> Vec<(ReplicaId, Arc<MemberReport>)> {
        self.heard().clone().into_iter().chain([(me, self.own())]).collect()
    }

    /// Records the last consensus instance that was executed. Pass `None` after a state transfer, which makes the
    /// application's state as recent as the replica's.
    pub(crate) fn note_executed(&self, instance: Option<InstanceId>) {
        self.executed.store(instance.map_or(u64::MAX, |instance| instance.0), Ordering::Relaxed);
    }

    /// The last consensus instance that the application has executed. It is at most `delivered`, the last one that the
    /// replica has handed to it.
    pub(crate) fn executed(&self, delivered: InstanceId) -> InstanceId {
        InstanceId(self.executed.load(Ordering::Relaxed)).min(delivered)
    }

    pub(super) fn frame(&self) -> Bytes {
        encode_frame(MemberReport::KIND, &[&self.own().encode()])
    }

    pub(super) fn on_link(&self, member: ReplicaId) {
        self.heard().remove(&member);
    }

    pub(super) fn on_control_message(&self, member: ReplicaId, kind: u8, payload: &Bytes) -> Result<(), CodecError> {
        if kind == MemberReport::KIND {
            let report = Arc::new(MemberReport::decode(payload.clone())?);
            self.heard().insert(member, report);
        }
        Ok(())
    }

    fn heard(&self) -> MutexGuard<'_, BTreeMap<ReplicaId, Arc<MemberReport>>> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
