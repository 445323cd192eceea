//! The limits and timeouts of a frontend's communication with the nodes.

use std::time::Duration;

/// Most bytes of envelopes that are accepted and not yet acknowledged, over all clients. A further envelope is answered
/// `Overloaded` at once.
pub const SUBMITTED_BYTES_MAX: usize = 64 << 20;

/// Bytes charged for each envelope besides its own, so that many tiny ones are bounded too.
pub const ENVELOPE_OVERHEAD_BYTES: usize = 512;

/// Most envelopes in one request.
pub const BATCH_ENVELOPES_MAX: usize = 500;

/// Most bytes of envelopes in one request, unless a single one is larger.
pub const BATCH_BYTES_MAX: usize = 1 << 20;

/// Longest time that a batch waits for more envelopes while the nodes are slow to acknowledge.
pub const BATCH_WAIT_MAX: Duration = Duration::from_millis(20);

/// An envelope that comes within this time after a batch was sent shows that several clients are sending, because it
/// cannot be a client's reaction to an acknowledgement. An acknowledgement takes longer, because nodes collect requests
/// for this long before they sync them.
pub const BATCH_FOLLOWED_WITHIN: Duration = Duration::from_millis(2);

/// The interval between batches while envelopes follow each batch within [`BATCH_FOLLOWED_WITHIN`].
pub const BATCHES_APART: Duration = Duration::from_millis(6);

/// The longest time that the leader's frontend holds envelopes back, so that one request fills a block.
pub const GATHER_MAX: Duration = Duration::from_millis(25);
/// The leader's frontend submits the envelopes that it holds back when no further one has come for this long.
pub const GATHER_QUIET: Duration = Duration::from_millis(3);

/// The base of the dispatch timeout: how long an envelope waits for another frontend's request to order it. The timeout
/// adds [`DISPATCH_TIMEOUT_DECISIONS`] usual decision times, up to [`DISPATCH_TIMEOUT_MAX`]. The consensus lets a
/// leader take about as long before it is suspected.
pub const DISPATCH_TIMEOUT_MIN: Duration = Duration::from_millis(100);
/// How many average decision times are added to [`DISPATCH_TIMEOUT_MIN`], to get the time that an envelope waits for
/// another frontend's request.
pub const DISPATCH_TIMEOUT_DECISIONS: u32 = 4;
/// The cap on the time that an envelope waits for another frontend's request. The followers' staggering and the
/// envelope's size add to it.
pub const DISPATCH_TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// The longest that a small envelope waits before its own frontend submits it: at the follower whose timeout is
/// longest, or behind a test request (probe).
pub(crate) const WAIT_MAX: Duration = DISPATCH_TIMEOUT_MAX.saturating_mul(2);

/// A node lags if it has not delivered an instance that it has known for this long to be decided. Must be below
/// [`WAIT_MAX`], so that the lag is known when a waiting envelope's time runs out.
pub(crate) const LAG_MIN: Duration = Duration::from_secs(2);

/// What each MiB of an envelope adds to the time that it waits for another frontend's request. A large envelope may
/// reach the leader later than a follower.
pub const DISPATCH_TIMEOUT_PER_MIB: Duration = Duration::from_millis(50);
/// The most that an envelope's size adds to the time that it waits for another frontend's request.
pub const DISPATCH_TIMEOUT_FOR_SIZE_MAX: Duration = Duration::from_millis(500);

/// Envelopes are forwarded to the leader only if the fastest of this frontend's recent requests was decided within this
/// time, which shows that the leader is near.
pub const FORWARD_DECISION_MAX: Duration = Duration::from_millis(15);

/// The most that forwarded envelopes may add to the leader's outgoing traffic.
pub const FORWARD_LEADER_BYTES_PER_S: usize = 24 << 20;

/// The largest envelope that is forwarded to the leader. A larger envelope is worth a request of its own.
pub const FORWARDED_ENVELOPE_BYTES_MAX: usize = 64 << 10;

/// Most bytes of one member's forwarded envelopes that the leader's frontend holds unacknowledged. Further envelopes
/// are dropped.
pub const FORWARDED_BYTES_MAX: usize = 2 << 20;

/// A follower's frontend tells the leader which waiting envelopes it holds once they total this many bytes, or number
/// [`ANNOUNCED_ENVELOPES_MAX`].
pub const ANNOUNCED_BYTES_MIN: usize = 64 << 10;
/// A follower's frontend tells the leader which waiting envelopes it holds once there are this many, whatever their
/// size.
pub const ANNOUNCED_ENVELOPES_MAX: usize = 512;

/// How many recent envelopes a frontend remembers, to recognise their copies. The cache takes 2 MiB.
pub const RECENT_ENVELOPES: usize = 1 << 15;

/// For how many pairs of connection and channel a frontend remembers whether they send to all orderers. The table takes
/// 0.5 MiB.
pub const SOURCES_MAX: usize = 4096;

/// How many requests, of all frontends, one frontend tracks until their decision. The table takes 0.1 MiB.
pub const UNDER_WAY_MAX: usize = 1024;

/// Requests that may be in flight at a time without an acknowledgement. What arrives meanwhile is batched, so the
/// batches grow with the load and an idle frontend adds no delay.
pub const REQUESTS_UNHELD_MAX: usize = 16;

/// Far from the nodes, one request with a full batch may be in flight for each such span of the round trip. That allows
/// 400 MiB/s.
pub(crate) const ROUND_TRIP_PER_REQUEST: Duration = Duration::from_micros(2500);

/// How long after the arrival of a small envelope its client is told that no acknowledgement came. A gateway waits 10 s
/// for an orderer unless it is configured otherwise (fabric-channel/CONTRACT.md#gateway).
pub const SUBMIT_TIMEOUT: Duration = Duration::from_secs(7);

/// The longest time that a client waits for an acknowledgement, however large its envelope is.
pub const SUBMIT_TIMEOUT_MAX: Duration = Duration::from_secs(25);

/// How long the client of an envelope of this size waits for an acknowledgement. Each MiB adds a second, in which 25
/// Mbit/s carry it to three nodes.
#[must_use]
pub fn submit_timeout(bytes: usize) -> Duration {
    let allowance = Duration::from_millis((bytes as u64).saturating_mul(1000) >> 20);
    (SUBMIT_TIMEOUT + allowance).min(SUBMIT_TIMEOUT_MAX)
}

/// The first pause before an overloaded node is sent a request again. Later pauses double.
pub const RETRY_AFTER_MIN: Duration = Duration::from_millis(50);
/// The longest pause before an overloaded node is sent a request again.
pub const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);

/// Most bytes resent to one node in one round, unless a single request is larger.
pub const RETRY_BYTES_MAX: usize = 4 << 20;

/// A request without enough acknowledgements is sent again after this long to the nodes that did not answer.
pub const RESEND_AFTER: Duration = Duration::from_secs(5);

/// Acknowledged requests are kept this long, to resend them to nodes that were away, up to [`SETTLED_BYTES_MAX`].
pub const SETTLED_KEPT: Duration = Duration::from_secs(10);
/// Most bytes of acknowledged requests that are kept to resend them to nodes that were away.
pub const SETTLED_BYTES_MAX: usize = 16 << 20;

/// The least interval between the starts of two sessions of one frontend. Each new session sends all unacknowledged
/// requests again.
pub const SESSIONS_APART: Duration = Duration::from_secs(1);

/// Most bytes that may be queued for one node. Past the bound the node counts as lagging, and is sent what it lacks
/// later.
pub const OUTBOX_BYTES_MAX: usize = 16 << 20;
/// Most frames that may be queued for one node, besides the bound [`OUTBOX_BYTES_MAX`].
pub const OUTBOX_FRAMES_MAX: usize = 20_000;

/// Most bytes of a node's answer to a frontend's opening Hello message: a list of up to
/// `frontend_shim::links::frame::CHANNELS_MAX` channels.
pub const WELCOME_BYTES_MAX: usize = 2 << 20;

/// How long a node may take to answer a frontend's opening Hello message.
pub const WELCOME_TIMEOUT: Duration = Duration::from_secs(5);

/// The first pause after a failed connection to a node, before the next attempt.
pub const RECONNECT_AFTER_MIN: Duration = Duration::from_millis(50);
/// The longest pause after a failed connection to a node, before the next attempt.
pub const RECONNECT_AFTER_MAX: Duration = Duration::from_secs(2);

/// The interval between pings to a node.
pub const PING_INTERVAL: Duration = Duration::from_secs(5);

/// A node that has sent nothing for this long counts as disconnected.
pub const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Most answers of nodes that may be queued for the frontend's task that tracks requests (the relay). At this bound,
/// the connections to the nodes are not read.
pub const ANSWERS_WAITING_MAX: usize = 4096;

/// Most blocks of a channel that nodes may send a frontend beyond the last block that has enough signatures.
pub const WINDOW_BLOCKS_MAX: u64 = 256;
/// Nodes may always send a frontend this many blocks of a channel beyond the last one that has enough signatures,
/// however large they are.
pub const WINDOW_BLOCKS_MIN: u64 = 4;

/// About how many bytes of block bodies nodes may send a frontend ahead of the last block that has enough signatures.
/// With large blocks, fewer blocks may be sent ahead.
pub const WINDOW_BYTES: usize = 32 << 20;

/// Most bytes of block bodies that one node can make a frontend hold for one channel, unless a single body is larger.
pub const BODY_BYTES_PER_NODE_MAX: usize = 32 << 20;

/// How long the body of an otherwise complete block may be missing before another node is asked. The wait doubles with
/// each node asked, up to [`BODY_AFTER_MAX`], and is longer on a slow link.
pub const BODY_AFTER_MIN: Duration = Duration::from_millis(250);
/// The longest wait for a block body from a node that is asked for the first time, except on a slow link.
pub const BODY_AFTER_MAX: Duration = Duration::from_secs(8);

/// A node that failed to send a block body in its turn, or when asked, is not waited for during this time, or longer on
/// a slow link.
pub const SILENT_SOURCE_SKIPPED: Duration = Duration::from_secs(10);

/// How long the task that collects a channel's signed blocks waits before it uses a ledger again that has failed.
pub const LEDGER_RETRY_AFTER: Duration = Duration::from_secs(1);

/// At most one log line per node and kind of misbehaviour is written in this time. The counters count every case.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(10);

// A request that waits for its turn must be in flight before its client gives up.
const _: () = assert!(RESEND_AFTER.as_secs() < SUBMIT_TIMEOUT.as_secs());
const _: () = assert!(WAIT_MAX.as_secs() + 2 < SUBMIT_TIMEOUT.as_secs());
const _: () = assert!(PING_INTERVAL.as_secs() * 2 < SILENCE_MAX.as_secs());
const _: () = assert!(WINDOW_BLOCKS_MIN <= WINDOW_BLOCKS_MAX);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_envelope_has_more_time_up_to_a_bound() {
        let seconds = [100, 1 << 20, 10 << 20, 18 << 20, usize::MAX].map(|bytes| submit_timeout(bytes).as_secs());
        assert_eq!(seconds, [7, 8, 17, 25, 25]);
    }
}
