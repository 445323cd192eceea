//! The test kit: the parts of a host that every test program needs to run real replicas.
//!
//! A program includes it with `#[path = "../kit/mod.rs"] mod kit;` and adds its own network, application and checks.
#![allow(dead_code, reason = "no program uses all of it")]

pub mod disk;
pub mod host;
pub mod keys;
