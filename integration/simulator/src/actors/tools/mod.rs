//! Building blocks that several adversaries share.

pub(crate) mod forge;
pub(crate) mod memory;
pub(crate) mod sides;
