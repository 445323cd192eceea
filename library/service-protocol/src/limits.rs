//! Every bound of the protocol between clients and members.

use mod_smart::limits::{STATE_CHUNK_BYTES, STATE_CHUNKS_MAX};

/// Most bytes of an operation, and of its result.
pub const OPERATION_BYTES_MAX: usize = 16 << 20;

/// Most operations in one call, the batch that a client sends under one signature.
pub const CALL_OPERATIONS_MAX: usize = 4096;

/// A client adds no further operation to a call (its signed batch) once the call has this many bytes. Members stop
/// executing a call once its results have this many, and the client sends the remaining operations again.
pub const CALL_BYTES_FULL: usize = 1 << 20;

/// Most bytes of a message: a full batch of operations or results, one more operation or result, and their framing.
pub const MESSAGE_BYTES_MAX: usize = CALL_BYTES_FULL + OPERATION_BYTES_MAX + (64 << 10);

/// Most connected clients whose last reply the members store. A further client evicts the one that has been silent
/// longest.
pub const CALLERS_MAX: usize = 16 << 10;

/// Most connections of clients to a member.
pub const CONNECTIONS_MAX: usize = 4096;

/// Most sessions of clients and members that the consensus keeps open. There are enough for every connection, so that
/// no busy client loses its session.
///
/// The number shapes the replicated state, so it must stay as it is even if [`CONNECTIONS_MAX`] changes.
pub const OPEN_SESSIONS_MAX: usize = 4352;

/// Most bytes of the results that members store to answer repeated requests. The oldest are dropped first.
pub const REMEMBERED_BYTES_MAX: usize = 64 << 20;

/// Most bytes of the queries that wait at a member for a decision.
pub const WAITING_QUERIES_BYTES_MAX: usize = 32 << 20;

/// Most administrators, and most named clients, of a membership.
pub const KEYS_MAX: usize = 4096;

/// Most bytes of a service's name, and of a member's address.
pub const NAME_BYTES_MAX: usize = 300;

/// How many memberships a node remembers, to lead clients from an old one to the newest.
pub const MEMBERSHIPS_KEPT_MAX: usize = 64;

/// Most bytes of the replicated state at a change of members, which stores it as a checkpoint. The limit is below the
/// size of a checkpoint, to leave room for what the change adds: the reply to the administrator, and the next
/// membership.
///
/// The limit decides the result of a change, so all members must use the same value.
pub(crate) const FOUNDING_BYTES_MAX: u64 = STATE_CHUNKS_MAX as u64 * STATE_CHUNK_BYTES as u64 - CHANGE_BYTES_MAX as u64;

const CHANGE_BYTES_MAX: usize = 18 << 20;
const _: () = assert!(MESSAGE_BYTES_MAX + (512 << 10) <= CHANGE_BYTES_MAX);
