//! Reads that are pinned to a call: members answer them after the decision that executes that call.
//!
//! So all correct members answer from one state, as for an ordered read, but no answer enters the replicated state. A
//! read that is not deterministic then fails without harming anything else.
//!
//! A pinned read travels as a [`ToMember::Query`](crate::message::ToMember::Query) that names the call in place of a
//! membership. A member of release 23865a62 declines it, since it has no such membership.

/// The bit that marks a pinned read's fields: a call number in place of a membership number, and a read id in place of
/// a ticket.
const MARK: u64 = 1 << 63;

pub(crate) const fn marked(number: u64) -> u64 {
    number | MARK
}

/// The number without the mark of a pinned read. `None` if the field is not marked.
pub(crate) const fn unmarked(field: u64) -> Option<u64> {
    if field & MARK == 0 { None } else { Some(field & !MARK) }
}
