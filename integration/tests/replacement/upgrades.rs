//! Tests of moving between releases.

mod later_release;
pub mod levels;
mod upgrading;
