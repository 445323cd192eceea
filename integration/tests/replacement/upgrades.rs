//! Tests of moving between releases.

mod earlier_release;
mod later_release;
pub mod levels;
mod upgrading;
