//! The proof that a member has signed two votes that contradict each other (docs/audit.md#evidence-of-misbehaviour).
//!
//! A correct replica votes once on each [`Subject`]: its vote is durable before it is signed, and after a lost disk it
//! does not vote wherever it may have voted before. Every signature names the group, and the `VoteBinding` leads from
//! the vote key to the key that the group's configuration pins. So the proof needs no trust in whoever presents it.
//!
//! Other misbehaviour gives no proof:
//!
//! - Two signed headers under one block number. A block signature names no channel, group or regency, and a correct
//!   node may sign another tentative block after a leader change.
//! - Two proposals for one instance. Only the link authenticates a PROPOSE, so its receiver could have made it up.
//! - Different votes in different regencies. A leader change asks for them.
//! - Two vote keys. A node that has lost its disk and its vote secret binds a second key in good faith.
//! - Two STOPDATA for one regency. A correct node that restarts computes it anew, and may know more by then.

mod detector;
mod proof;
#[cfg(test)]
mod tests;

pub use self::detector::{DOUBLE_VOTES_MAX, DoubleVotes};
pub use self::proof::{Ballot, DoubleVote, DoubleVoteReject, Subject};
