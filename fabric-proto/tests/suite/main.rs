//! Fabric's bytes, tested from outside. One program, because each further one has to be linked.

#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used)]

mod config_values;
mod corpus;
mod fabric;
mod hostile;
mod signatures;
mod vectors;
