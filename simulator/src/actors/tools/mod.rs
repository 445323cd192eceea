//! Building blocks that several liars share.

pub(crate) mod forge;
pub(crate) mod memory;
pub(crate) mod sides;
