//! Checkpoints on disk: the state after an instance, from which this or another replica can continue.
//!
//! A checkpoint is one file with the state and, once a quorum has signed that state, a second file with the
//! certificate. The newest state that verifies is used. The newest two are kept, because the newest may turn out to be
//! damaged, and a joining replica may be reading the older one. The newest stable state is kept too, however old: the
//! journal was truncated for it, and the group may need a joining replica before a newer one can become stable.
//!
//! A state is hashed and transferred in chunks. If the chunks follow the pieces of the application's snapshot
//! (`Chunking::ByPiece`), a new state takes its unchanged chunks from older files, which stay as long as a kept state
//! needs them. A state shares no file with the state before it, so one damaged file never costs both of the newest two.
//! The price is that each chunk is written twice. Each saving also verifies a few reused chunks, so that damage does
//! not add up.
//!
//! # What a loss of power leaves behind
//!
//! Our own state is saved once the application has flushed the data that it refers to (for example, the blocks of a
//! ledger). A transferred state is restored in the application at once, in its place in the order, and saved in the
//! steps below. The replica is told, and delivery resumes, after the third. The application fetches missing data
//! concurrently with all of them:
//!
//! 1. The certificate is durable. *Lost power before or after it:* a certificate without a state means nothing; it is
//!    cleared away by a later saving. Recovery starts from the older state and the journal, and the transfer begins
//!    again. The application compares what it has stored already with what it executes again.
//! 2. The state is durable under its name. *Lost power after it:* recovery starts from it. What the journal says of
//!    instances up to it is skipped, and so is the gap between the two. The application fetches the data that the state
//!    refers to, before and while it executes new decisions.
//! 3. The older states are forgotten. *Lost power after it, or in the middle:* more files than needed.
//! 4. The application has fetched its missing data. *Lost power in the middle:* it resumes the fetch. Until then no
//!    state of our own is saved, so this one is what recovery starts from.

mod error;
mod file;
mod layout;
mod loading;
mod retention;
mod state;
mod store;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;

pub use self::error::{CheckpointError, DamagedFile};
pub use self::file::StateSource;
pub use self::retention::KEPT;
pub use self::state::{BYTES_MAX, Checkpoint, Found, Opened, SharedCheckpoint};
pub use self::store::CheckpointStore;
