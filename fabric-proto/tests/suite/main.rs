//! Fabric's bytes, tested from outside. One program, because each further one has to be linked.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests read their data from files")]
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used)]

mod config_values;
mod corpus;
mod fabric;
mod generated;
mod hostile;
mod signatures;
mod vectors;
