//! Tests of a channel over its lifetime, as its consenters change.

mod former_groups;
mod guard;
mod idemix;
mod large_blocks;
mod life;
mod names;
pub mod quiescence;
mod removal;
pub mod renewal;
pub mod shared_settings;
mod succession;
mod tls_keys;
