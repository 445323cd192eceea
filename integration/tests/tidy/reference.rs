//! Generates the pages of docs/reference that draw on many crates.

mod flags;
mod limits;
