//! The strategy of a malicious member.

use fastrand::Rng;

use crate::actors::Make;

#[derive(Clone, Copy, Debug)]
pub(in crate::service) struct Adversary {
    pub actor: Make,
    pub deceit: Deceit,
    /// By how many microseconds the readings of its clock are wrong.
    pub clock_error: i64,
}

/// How it treats those who ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::service) enum Deceit {
    /// It gives true statuses, and no result or state.
    Withholding,
    /// It gives true replies, so that calls finish early, answers reads from the past, and keeps the state to itself.
    Stale,
    /// Results, statuses, successors, ends of sessions, manifests and chunks are all invented.
    Inventing,
}

impl Adversary {
    pub fn draw(actors: &[Make], random: &mut Rng) -> Option<Self> {
        let deceit = [Deceit::Withholding, Deceit::Stale, Deceit::Inventing][random.usize(..3)];
        let clock_error = [0, 5_000_000, -5_000_000, i64::MAX, i64::MIN][random.usize(..5)];
        Some(Self { actor: *random.choice(actors)?, deceit, clock_error })
    }
}
