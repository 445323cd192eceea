//! The measuring tools against real nodes.

mod bench;
mod loadgen;
mod wan;
