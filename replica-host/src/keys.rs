//! The keys by which a replica knows who has signed.
//!
//! The group's configuration pins one long-term key for each member ([`MemberKey`], [`PinnedKey`]). Votes are signed
//! with a [`VoteKey`] derived from it, and a [`VoteBinding`] ties the two together. [`VoteKeys`] holds the verified
//! bindings. A client is named by its own key ([`frontend`]). `ed25519` verifies the signatures of votes and of
//! requests.

mod ed25519;
pub mod frontend;
mod pinned;
pub(crate) mod store;
mod vote;
mod vote_binding;
mod vote_keys;

pub use ed25519::{switch_tables_off, table_count};
pub use pinned::{MemberKey, PinnedKey};
pub use store::stored_vote_keys;
pub use vote::{VoteKey, VotePublicKey};
pub use vote_binding::{BindingReject, VoteBinding};
pub use vote_keys::{BindError, VoteKeys};
