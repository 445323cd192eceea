//! A node's decisions about its channels: joining, ordering, following, moving, serving and removing them.
//!
//! The crate is pure: it reads no clock and touches no socket or file. It is internal to our programs, and has no
//! stable API.
#![forbid(unsafe_code)]

pub mod following;
pub mod forks;
mod founding;
pub mod guard;
pub mod incarnation;
pub mod isolation;
pub mod life;
pub mod metadata_votes;
pub mod missed_move;
pub mod name_reuse;
pub mod notes;
pub mod pruning;
pub mod recovery;
pub mod report;
pub mod resubmission;
pub mod serving;
pub mod takeover;
pub mod trial;
