//! Guided procedures that run beside a node, with its settings and keys.

pub(crate) mod check;
pub(crate) mod restore;
