//! The scenario of each target: its network, its loads, its figures.

mod catalogue;
mod measures;
mod scenario;

pub(super) use self::catalogue::all;
pub(super) use self::scenario::{Scenario, System};
