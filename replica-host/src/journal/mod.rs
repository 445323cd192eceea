//! The journal: the write-ahead log of everything that this replica must remember before it sends a message.
//!
//! Records ([`mod_smart::Record`]) are appended to segments, `journal-000000.log` and so on. [`Journal::append`]
//! collects, [`Journal::commit`] makes everything collected durable with one write and one sync (group commit). A
//! journal has one writer; [`JournalReader`]s give decisions to replicas that lack them, and [`Truncator`]s delete old
//! segments, both from any thread. [`set_aside`] moves a damaged journal out of the way, whole.
//!
//! A *body* is the record of a client's request. A checkpoint's *mark* is a record that is written when the checkpoint
//! is requested or installed; the journal is truncated only before marks. A *packed* body has its repeated X.509
//! certificates replaced by numbers.
//!
//! Invariants:
//! - A commit lies in one segment, and a segment is durable in full before the next one is made.
//! - Nothing that was durable is ever changed, or overwritten but by the same bytes (see
//!   [`write_again`](crate::disk::write_again)), and removed only in whole segments from the front, after
//!   `journal.start` says durably that they are no part of the journal. Only the end of the last segment can be cut
//!   off, when the journal is opened, and only if no frame shows that it was durable.
//! - A body precedes every record that refers to it. A decision carries the positions of its bodies.
//! - A packed body names only certificates that precede it in its own segment.
//! - After a failed write or sync nothing more is taken: what the disk holds is unknown until it is read again.
//! - Memory is bounded by [`limits`], whatever the length of the journal. Only the opening holds more: a position for
//!   each body that is undecided or precedes the checkpoint without being settled by it, until the replay ends.
//!
//! The files cannot show that their end is lost, because only a later commit proves that an earlier one was durable.
//! Damage that no such frame follows looks like a commit that a loss of power has torn, and is cut off. A shortened
//! last segment, missing last segments and an old copy all look like a journal that ends there. So any number of
//! commits can be lost without an error, with votes that were sent and requests that were acknowledged.
//!
//! The replica notices that only from outside: if the journal has no record left, if it lacks the mark of the replica's
//! own newest checkpoint ([`crate::replica::past`]), or if a proof has an ACCEPT that it lacks
//! ([`mod_smart::own_votes`]). Until then it may contradict itself, and counts among the `f` faulty ones
//! (docs/internals/recovery.md).

mod bodies;
mod correction;
mod entry;
mod error;
mod frame;
mod index;
pub mod limits;
mod options;
pub mod owner;
mod reader;
mod replay;
mod scan;
mod segment;
mod segment_name;
mod start;
mod survey;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
mod watch;
mod writer;

pub(crate) use correction::correct_flipped_bits;
pub use error::JournalError;
pub use options::{Durability, JournalOptions};
pub use reader::{JournalReader, Truncator};
pub use replay::Replay;
pub use segment::Format;
pub use segment_name::exists_in;
pub use start::set_aside;
pub use survey::{Summary, Torn};
pub use writer::{Commit, Journal};
