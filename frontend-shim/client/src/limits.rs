//! The bounds of a frontend's side towards the nodes.

use std::time::Duration;

/// Bytes of envelopes that are taken and not yet acknowledged, over all clients. Beyond: `Overloaded` at once.
pub const SUBMITTED_BYTES_MAX: usize = 64 << 20;

/// Bytes charged for each envelope besides its own, so that many tiny ones are bounded too.
pub const ENVELOPE_OVERHEAD_BYTES: usize = 512;

/// Most envelopes in one request.
pub const BATCH_ENVELOPES_MAX: usize = 500;

/// Most bytes of envelopes in one request, unless a single one is larger.
pub const BATCH_BYTES_MAX: usize = 1 << 20;

/// Longest time that a batch waits for more envelopes while the nodes are slow to acknowledge.
pub const BATCH_WAIT_MAX: Duration = Duration::from_millis(20);

/// An envelope within this time of a batch is no client's reaction to an acknowledgement. That takes longer, because
/// nodes batch bodies for as long before they sync them.
pub const BATCH_FOLLOWED_WITHIN: Duration = Duration::from_millis(2);

/// The interval between batches while envelopes come that closely.
pub const BATCHES_APART: Duration = Duration::from_millis(6);

/// The longest time that the leader's frontend gathers envelopes for a block, and a pause between them that ends it.
pub const GATHER_MAX: Duration = Duration::from_millis(25);
/// See [`GATHER_MAX`].
pub const GATHER_QUIET: Duration = Duration::from_millis(3);

/// An envelope waits for another frontend's request for this time plus [`DECISIONS_PER_PATIENCE`] usual decisions, up
/// to [`PATIENCE_MAX`]. The leader timeout lets a leader take about as long.
pub const PATIENCE_MIN: Duration = Duration::from_millis(100);
/// See [`PATIENCE_MIN`].
pub const DECISIONS_PER_PATIENCE: u32 = 4;
/// See [`PATIENCE_MIN`].
pub const PATIENCE_MAX: Duration = Duration::from_secs(2);

/// The longest that a small envelope waits: at the follower with the last turn, or for a probe.
pub(crate) const WAIT_MAX: Duration = PATIENCE_MAX.saturating_mul(2);

/// A node lags if it has not delivered what it has known for so long to be decided. That must show before [`WAIT_MAX`].
pub(crate) const LAG_MIN: Duration = Duration::from_secs(2);

/// A large envelope may reach the leader later than a follower. So it waits longer, up to [`PATIENCE_FOR_SIZE_MAX`].
pub const PATIENCE_PER_MIB: Duration = Duration::from_millis(50);
/// See [`PATIENCE_PER_MIB`].
pub const PATIENCE_FOR_SIZE_MAX: Duration = Duration::from_millis(500);

/// Envelopes are forwarded only if the fastest of this frontend's recent requests took no longer: the leader is near.
pub const FORWARD_DECISION_MAX: Duration = Duration::from_millis(15);

/// The most that forwarding adds to what the leader sends.
pub const FORWARD_LEADER_BYTES_PER_S: usize = 24 << 20;

/// A larger envelope is worth a request of its own.
pub const FORWARDED_ENVELOPE_BYTES_MAX: usize = 64 << 10;

/// Bytes of one member's forwarded envelopes that the leader's frontend holds unacknowledged. It drops further ones.
pub const FORWARDED_BYTES_MAX: usize = 2 << 20;

/// Envelopes that wait are announced to the leader when they have so many bytes, or are [`ANNOUNCED_ENVELOPES_MAX`].
pub const ANNOUNCED_BYTES_MIN: usize = 64 << 10;
/// See [`ANNOUNCED_BYTES_MIN`].
pub const ANNOUNCED_ENVELOPES_MAX: usize = 512;

/// Envelopes whose copies a frontend recognises. They take 2 MiB.
pub const RECENT_ENVELOPES: usize = 1 << 15;

/// Pairs of connection and channel of which a frontend remembers whether they send to all orderers. They take 0.5 MiB.
pub const SOURCES_MAX: usize = 4096;

/// Requests of all frontends that one of them follows to their decision. They take 0.1 MiB.
pub const UNDER_WAY_MAX: usize = 1024;

/// Requests that may be in flight at a time without an acknowledgement. What arrives meanwhile is batched, so the
/// batches grow with the load and an idle frontend adds no delay.
pub const REQUESTS_UNHELD_MAX: usize = 16;

/// Far from the nodes, one full request may be in flight for each such part of the round trip, which allows 400 MiB/s.
pub(crate) const ROUND_TRIP_PER_REQUEST: Duration = Duration::from_micros(2500);

/// How long after the arrival of a small envelope its client is told that no acknowledgement came. A gateway waits 10 s
/// for an orderer unless it is configured otherwise (fabric-channel/CONTRACT.md#gateway).
pub const SUBMIT_TIMEOUT: Duration = Duration::from_secs(7);

/// The same for the largest envelopes.
pub const SUBMIT_TIMEOUT_MAX: Duration = Duration::from_secs(25);

/// The same for an envelope of this size. Each MiB adds a second, in which 25 Mbit/s carry it to three nodes.
#[must_use]
pub fn submit_timeout(bytes: usize) -> Duration {
    let allowance = Duration::from_millis((bytes as u64).saturating_mul(1000) >> 20);
    (SUBMIT_TIMEOUT + allowance).min(SUBMIT_TIMEOUT_MAX)
}

/// The first and the longest pause before an overloaded node is sent a request again.
pub const RETRY_AFTER_MIN: Duration = Duration::from_millis(50);
/// See [`RETRY_AFTER_MIN`].
pub const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);

/// Most bytes sent to one node in one round of sending again, unless a single request is larger.
pub const RETRY_BYTES_MAX: usize = 4 << 20;

/// A request without enough acknowledgements is sent again after this long to the nodes that did not answer.
pub const RESEND_AFTER: Duration = Duration::from_secs(5);

/// Acknowledged requests are kept this long for nodes that were away, up to [`SETTLED_BYTES_MAX`].
pub const SETTLED_KEPT: Duration = Duration::from_secs(10);
/// See [`SETTLED_KEPT`].
pub const SETTLED_BYTES_MAX: usize = 16 << 20;

/// The least interval between the starts of two sessions.
pub const SESSIONS_APART: Duration = Duration::from_secs(1);

/// Bytes and frames that may wait for one node. Past the bound the node is lagging: it is sent what it lacks later.
pub const OUTBOX_BYTES_MAX: usize = 16 << 20;
/// See [`OUTBOX_BYTES_MAX`].
pub const OUTBOX_FRAMES_MAX: usize = 20_000;

/// Bytes of the answer to Hello: a list of up to `frontend_shim::links::frame::CHANNELS_MAX` channels.
pub const WELCOME_BYTES_MAX: usize = 2 << 20;

/// How long a node may take to answer Hello.
pub const WELCOME_TIMEOUT: Duration = Duration::from_secs(5);

/// How long after a failed connection the next is tried, at first and at most.
pub const RECONNECT_AFTER_MIN: Duration = Duration::from_millis(50);
/// See [`RECONNECT_AFTER_MIN`].
pub const RECONNECT_AFTER_MAX: Duration = Duration::from_secs(2);

/// The interval between pings to a node.
pub const PING_INTERVAL: Duration = Duration::from_secs(5);

/// A node that has sent nothing for this long counts as disconnected.
pub const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Answers of nodes that wait for the relay; at this bound, links are not read.
pub const ANSWERS_WAITING_MAX: usize = 4096;

/// Blocks of a channel that nodes may push beyond the last certified one: at most, and at least however large they are.
pub const WINDOW_BLOCKS_MAX: u64 = 256;
/// See [`WINDOW_BLOCKS_MAX`].
pub const WINDOW_BLOCKS_MIN: u64 = 4;

/// Bytes of bodies that a window is meant to hold; it narrows when blocks are large.
pub const WINDOW_BYTES: usize = 32 << 20;

/// Bytes of bodies that one node can make a channel's collector hold, unless a single body is larger.
pub const BODY_BYTES_PER_NODE_MAX: usize = 32 << 20;

/// How long a body may be missing from a block that is otherwise complete before another node is asked; doubles with
/// each node asked, up to `BODY_AFTER_MAX`. Both are longer on a slow link.
pub const BODY_AFTER_MIN: Duration = Duration::from_millis(250);
/// See [`BODY_AFTER_MIN`].
pub const BODY_AFTER_MAX: Duration = Duration::from_secs(8);

/// A node that owed a body and did not send it is not waited for during this time, or longer on a slow link.
pub const SILENT_SOURCE_SKIPPED: Duration = Duration::from_secs(10);

/// How long a collector waits before it uses a ledger again that has failed.
pub const LEDGER_RETRY_AFTER: Duration = Duration::from_secs(1);

/// One line at most per node and kind of misbehaviour in this time; the counters count all.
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
