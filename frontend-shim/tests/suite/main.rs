//! The frontend from outside, through its sockets.
//!
//! All tests are one program, because each program links the whole gRPC stack.
#![allow(clippy::unwrap_used)]

mod api;
mod connections;
mod executed;
#[path = "../../../fabric-channel/tests/suite/corpus/folder.rs"]
mod folder;
mod links;
// The tests of a standalone frontend in `orderer-node` share this module, and use other parts of it.
#[allow(dead_code)]
mod support;
#[path = "../../../blockcutter/tests/application/world/mod.rs"]
mod world;
