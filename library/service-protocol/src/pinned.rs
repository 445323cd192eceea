//! Reads that are pinned to a call (a client's ordered batch of operations): members answer them after the decision
//! that executes that call.
//!
//! So all correct members answer from one state, as for an ordered read, but no answer enters the replicated state. A
//! read that is not deterministic then fails without harming anything else.
//!
//! A pinned read travels as a [`ToMember::Query`](crate::message::ToMember::Query) that names the call in place of a
//! membership. A member of release 0.2.0 declines it, since it has no such membership.

/// The bit that marks a `Query` message as a pinned read. In such a message the field `membership` holds the number of
/// the ordered call to wait for, and both it and the field `id` have this bit set.
const MARK: u64 = 1 << 63;

pub(crate) const fn marked(number: u64) -> u64 {
    number | MARK
}

/// The value of a `Query` message's field without the bit that marks a pinned read. `None` if that bit is not set.
pub(crate) const fn unmarked(field: u64) -> Option<u64> {
    if field & MARK == 0 { None } else { Some(field & !MARK) }
}
