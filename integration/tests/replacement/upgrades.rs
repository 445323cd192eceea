//! Tests of moving between releases.

pub mod earlier_release;
mod later_release;
pub mod levels;
mod rollback;
mod upgrading;
