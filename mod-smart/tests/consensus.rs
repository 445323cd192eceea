//! The tests of the core, in one program. docs/internals/testing.md says what each instrument finds.
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used)]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests have files, threads and variables")]

mod kit;
mod model;
mod quorums;
mod scripts;
mod specification;
mod twins;
mod worlds;
