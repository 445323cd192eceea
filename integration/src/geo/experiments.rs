//! The thesis's experiments about distances, each a named command.
//! They are from its chapters 5 and 6.

mod conditions;
mod leader;
mod measured;
mod ordering;
mod quorum;
mod replies;
mod steps;
mod variants;
mod wheat;

use super::finding::Finding;
pub use conditions::Conditions;
pub(super) use measured::{Measured, engine_of, measure};

/// A named experiment of the thesis.
#[derive(Clone, Copy, Debug)]
pub struct Experiment {
    /// What it is called on the command line.
    pub name: &'static str,
    /// What it shows.
    pub about: &'static str,
    /// Runs the experiment.
    pub run: fn(&Conditions) -> anyhow::Result<Finding>,
}

/// All of them, in the order of the thesis.
pub const ALL: &[Experiment] = &[
    Experiment { name: "steps", about: "fewer communication steps (thesis 5.2.2)", run: steps::run },
    Experiment { name: "replies", about: "fewer replies (thesis 5.2.3)", run: replies::run },
    Experiment { name: "quorum", about: "smaller quorums by a spare replica (thesis 5.2.4)", run: quorum::run },
    Experiment { name: "leader", about: "where the leader is (thesis 5.2.5, table 5.6)", run: leader::run },
    Experiment { name: "wheat", about: "WHEAT against BFT-SMaRt (thesis 5.3.3, table 5.8)", run: wheat::run },
    Experiment { name: "ordering", about: "the ordering service at four frontends (thesis 6.2.8)", run: ordering::run },
];
