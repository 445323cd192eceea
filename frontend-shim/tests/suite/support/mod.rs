//! Fixtures that the tests share.

pub(crate) mod chain;
pub(crate) mod clock;
pub(crate) mod network;
pub(crate) mod sequencer;
pub(crate) mod server;
pub(crate) mod wire;
