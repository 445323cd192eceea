//! The tests of the node from outside its crate, in one program.
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used)]

mod deployment;
mod http;
mod operations;
mod orderer_program;
mod participation;
