//! Guided procedures that run beside a node, with its settings and keys.

pub(crate) mod check;
pub(crate) mod restore;

pub use self::check::{CheckArgs, check};
pub use self::restore::{RestoreArgs, restore};
