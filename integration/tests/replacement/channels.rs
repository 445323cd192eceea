//! Tests of a channel over its lifetime, as its consenters change.

mod guard;
mod life;
pub mod renewal;
pub mod rest;
pub mod shared_settings;
mod succession;
