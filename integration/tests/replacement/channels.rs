//! Tests of a channel over its lifetime, as its consenters change.

mod life;
pub mod renewal;
pub mod rest;
mod succession;
