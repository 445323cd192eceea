//! The frontend's limits on client connections, streams and messages.
//!
//! Bounds are in bytes where memory is the concern. A bound slows down or refuses only the client that reaches it.

use std::time::Duration;

/// Longest gRPC message in either direction: Fabric's default, and that of every Fabric client
/// (fabric-channel/CONTRACT.md#transport).
pub const MESSAGE_BYTES_MAX: usize = 100 * 1024 * 1024;

/// Envelopes up to this length are read whatever the channels allow, so that their clients get the usual error texts.
/// Longer ones are read only up to the greatest `AbsoluteMaxBytes` of all channels. The value is Fabric's default for
/// that setting.
pub const ENVELOPE_BYTES_MIN: usize = 10 * 1024 * 1024;

/// The most bytes that are kept of the serialized identity with which a consenter signs blocks. Usual ones have 1 KiB.
pub(crate) const SIGNER_BYTES_MAX: usize = 64 << 10;

/// The bytes that an envelope may have beyond those that `AbsoluteMaxBytes` counts: tags, lengths, and fields that are
/// left out when it is ordered.
pub const ENVELOPE_OVERHEAD_BYTES: usize = 64 * 1024;

/// The longest request of the health service, which holds only the name of a service.
pub const HEALTH_REQUEST_BYTES_MAX: usize = 1024;

/// Health watches that one connection may have open; gRPC clients open one. They count among [`STREAMS_MAX`] too. A
/// separate process-wide bound on watches would let an attacker make the process look unhealthy to every client.
pub const HEALTH_WATCHERS_PER_CONNECTION_MAX: usize = 32;

/// The memory for long client messages that are still arriving or wait for validation, over all clients. Each message
/// reserves its whole length, and the clients of one host get half of the quota. It holds 25 envelopes of 10 MB at a
/// time, while the nodes acknowledge 6 at a time.
pub const MESSAGES_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The memory for short client messages, up to [`MESSAGE_STEP_BYTES`] each, that are still arriving or wait for
/// validation, over all clients.
pub const MESSAGES_SHORT_BYTES_MAX: usize = 256 * 1024 * 1024;

/// A further quota, in bytes, for short messages that arrive in one piece. Messages that are announced and never
/// finished cannot take it.
pub const MESSAGES_WHOLE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The most unread bytes of client messages that wait for a buffer. Each message counts with at most
/// [`STREAM_WINDOW_BYTES`]. Further messages are refused.
pub const MESSAGES_WAITING_BYTES_MAX: usize = 128 * 1024 * 1024;

/// The most unread bytes of one connection's messages that wait for a buffer. Unread bytes fill the connection's HTTP/2
/// window, so a quarter of that window is left for the messages that have a buffer.
pub const CONNECTION_WAITING_BYTES_MAX: usize = CONNECTION_WINDOW_BYTES as usize / 4 * 3;

/// A partly received message counts as making progress each time that this many bytes arrive, or a sixteenth of its
/// length if that is more.
pub const MESSAGE_STEP_BYTES: usize = 64 * 1024;

/// How long a partly received message may go without progress before it is dropped. At the slowest progress, 10 MB take
/// a quarter of an hour.
pub const MESSAGE_STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a partly received message may go without progress when other messages need its memory. At the slowest
/// progress, 10 MB still take more than two minutes.
pub const MESSAGE_STALL_TIMEOUT_UNDER_PRESSURE: Duration = Duration::from_secs(10);

/// HTTP/2 streams a client may have open on one connection, unless the operator sets another bound. Further ones wait
/// at the client. A gateway opens one for each transaction.
pub const STREAMS_PER_CONNECTION_MAX: u32 = 20_000;

/// The most client connections that a process has open, unless the operator sets another bound or the limit of open
/// files is less than twice as high. Idle connections are evicted for new ones.
pub const CONNECTIONS_MAX: usize = 8_192;

/// Streams that a process serves at a time, half of them for one host; further ones are refused as unavailable. Each
/// costs about ten kilobytes.
pub const STREAMS_MAX: usize = 100_000;

/// How long a Broadcast stream may go without an envelope, if the operator limits the number of such streams. This is
/// Fabric's value.
pub const BROADCAST_IDLE_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// The most clients, and the most organisations, that each have their own share of `General.Throttling`. Further ones
/// share one budget.
pub const THROTTLED_CLIENTS_MAX: usize = 10_000;

/// The HTTP/2 flow-control window of a stream: the bytes that a client may send on it before we have read them.
pub const STREAM_WINDOW_BYTES: u32 = 1024 * 1024;

/// The HTTP/2 flow-control window of a connection: the bytes that a client may send on it before we have read them.
pub const CONNECTION_WINDOW_BYTES: u32 = 32 * 1024 * 1024;

/// The most streams that a client may open and cancel before the server has accepted them. A gateway cancels every
/// stream it has opened, and many of them can arrive in one read.
pub const CANCELLED_STREAMS_WAITING_MAX: usize = 10_000;

/// A Deliver stream takes no further block while this many of its bytes are unwritten. So an idle reader costs one
/// block, or this many bytes in smaller ones.
pub const DELIVER_BYTES_IN_FLIGHT: usize = 64 * 1024;

/// The most blocks that are read from the disk for Deliver streams at a time.
pub const DELIVER_READS_MAX: usize = 4;

/// The longest Deliver request. A request is kept while it is served, to be validated again. Those of Fabric's clients
/// have a few thousand bytes.
pub const DELIVER_REQUEST_BYTES_MAX: usize = 64 * 1024;

/// Envelopes of one Broadcast stream that wait for their answer; at this bound the stream is not read.
pub const BROADCAST_OUTSTANDING_MAX: usize = 512;

/// Bytes of envelopes that are being validated or wait for it, over all streams; at this bound no stream is read.
pub const VALIDATION_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Envelopes of at least this length are validated by separate threads, so that they do not delay ordinary ones.
/// Endorsed transactions have a few thousand bytes.
pub const VALIDATION_LONG_BYTES_MIN: usize = 1024 * 1024;

/// The bytes of long envelopes that may be in validation or waiting for it. That is enough for one envelope of the
/// greatest length and some others.
pub const VALIDATION_LONG_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Bytes of validation quota that each envelope is charged on top of its length, so that many tiny envelopes are
/// bounded too.
pub const VALIDATION_OVERHEAD_BYTES: usize = 4 * 1024;

/// The most bytes of configuration updates that wait for their answer, counting each update and its CONFIG envelope.
/// Further updates are refused.
pub const UPDATES_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The bytes of [`UPDATES_BYTES_MAX`] that each configuration update is charged on top of its length.
pub const UPDATE_OVERHEAD_BYTES: usize = 64 * 1024;

/// How much longer than an ordinary envelope an update waits for its answer. Its block must be decided meanwhile, which
/// may take a change of the leader.
pub const UPDATE_DECISION_WAIT: Duration = Duration::from_secs(13);

/// A repeated update is recognised if it is among this many of the channel's newest updates.
pub const UPDATES_REMEMBERED: usize = 16;

/// How long a new connection may stay silent before it sends its HTTP/2 preface. This is Fabric's default connection
/// timeout.
pub const PREFACE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a connection may be idle before the server pings the client.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2 * 60 * 60);

/// How long the client has to answer a ping.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// How far the timestamp of a Deliver request may differ from the local clock, unless the operator says otherwise
/// (fabric-channel/CONTRACT.md#deliver).
pub const TIMESTAMP_WINDOW: Duration = Duration::from_secs(15 * 60);

/// The most channels of one process.
pub const CHANNELS_MAX: usize = 1_000;

// One host may use half of the quota for long messages, and that half must hold the longest message.
const _: () = assert!(MESSAGES_BYTES_MAX / 2 > MESSAGE_BYTES_MAX + ENVELOPE_OVERHEAD_BYTES);
// A ledger record must be able to hold more than the longest gRPC message.
const _: () = assert!(block_store::limits::LEDGER_RECORD_BYTES_MAX > MESSAGE_BYTES_MAX);
