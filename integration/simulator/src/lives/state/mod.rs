//! The data that a world of channels consists of. The modules beside this one change it.

pub(super) mod faulty;
pub(super) mod memory;
pub(super) mod node;
pub(super) mod peer;
pub(super) mod submission;
