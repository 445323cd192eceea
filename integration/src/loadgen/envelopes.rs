//! The sources of the envelopes that a load sends.

pub(crate) mod replay;
pub(crate) mod source;
pub(crate) mod stock;
pub(crate) mod unsigned;
