//! The library as its users see it: real nodes with sockets and disks.
#![allow(clippy::unwrap_used)]

mod calls;
#[path = "../../examples/counter.rs"]
mod counter;
mod damage;
mod dependencies;
mod differences;
mod examples;
mod files;
mod large_state;
#[allow(dead_code, reason = "the tests call `run` in the place of `main`")]
#[path = "../../examples/map.rs"]
mod map;
mod members;
mod permissions;
mod slow_link;
mod storage;
mod world;
