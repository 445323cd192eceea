//! Signs that two processes run with the keys of one member.
//!
//! A member has one inbound link, so two processes take it from each other every few seconds. A process that crashes
//! closes its link first, and one behind a dead network dials again only after a long silence. A proxy that cuts just
//! one half of each connection looks like a second process, so nothing here is certain.

use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

/// The evidence, from the links with one peer, that the peer or this node runs as two processes.
#[derive(Debug, Default)]
pub(super) struct DuplicateDetector {
    /// How often the peer's inbound link was replaced by a new one while still up.
    replacements: Streak,
    /// The addresses that the peer's last two inbound links came from.
    sources: [Option<IpAddr>; 2],
    /// How often our outbound link to the peer was lost in quick succession, since the peer last dialled us.
    cuts: Streak,
}

impl DuplicateDetector {
    /// Notes that the peer has dialled us from `source`. Resets the count of our lost outbound links, because the peer
    /// may have restarted, which would explain them.
    pub(super) fn on_inbound(&mut self, source: IpAddr) {
        self.sources = [self.sources[1], Some(source)];
        self.cuts = Streak::default();
    }

    pub(super) fn on_replaced(&mut self) {
        self.replacements.extend();
    }

    pub(super) fn on_cut(&mut self) {
        self.cuts.extend();
    }

    /// A message with the evidence and the remedy, if the peer seems to run as two processes.
    pub(super) fn warning_about_peer(&self) -> Option<String> {
        let [Some(older), Some(newer)] = self.sources else { return None };
        let (one, other) = (older.min(newer), older.max(newer));
        let sign = || format!("links with its key, from {one} and from {other}, keep replacing each other. {REMEDY}");
        self.replacements.is_long().then(sign)
    }

    /// Does the peer keep closing our link, as it would if this node ran as two processes?
    pub(super) fn keeps_cutting(&self) -> bool {
        self.cuts.is_long()
    }
}

/// A message with the evidence and the remedy, if this node seems to run as two processes. `cutting` is how many of its
/// `peers` keep closing its links. They must be a majority, so that faulty peers cannot raise the warning alone.
pub(super) fn warning_about_self(cutting: usize, peers: usize) -> Option<String> {
    (2 * cutting > peers).then(|| format!("most members keep closing its links, as they do for a newer one. {REMEDY}"))
}

/// Counts events for as long as each comes within [`STREAK_GAP_MAX`] of the one before.
#[derive(Debug, Default)]
struct Streak {
    events: u32,
    last: Option<Instant>,
}

impl Streak {
    fn extend(&mut self) {
        *self = Self { events: self.length().saturating_add(1), last: Some(Instant::now()) };
    }

    fn is_long(&self) -> bool {
        self.length() >= STREAK_MIN
    }

    fn length(&self) -> u32 {
        if self.last.is_some_and(|last| last.elapsed() < STREAK_GAP_MAX) { self.events } else { 0 }
    }
}

pub(super) const STREAK_MIN: u32 = 6;

/// The longest gap between two replaced or lost links that still count as a series. It is well above the longest wait
/// before a redial, and below the silence after which a dialer gives up its link.
pub(super) const STREAK_GAP_MAX: Duration = Duration::from_secs(10);

const REMEDY: &str = "Two processes with one key can vote twice: stop the copy. If there is none, look for a proxy or \
                      firewall that cuts connections";
