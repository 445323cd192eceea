//! The faulty member, and the ways in which it misbehaves.

use crate::queue::Place;

/// A node that misbehaves in every group that tolerates a fault.
#[derive(Clone, Debug)]
pub(in crate::lives) struct Faulty {
    pub place: Place,
    pub deeds: Vec<Misconduct>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::lives) enum Misconduct {
    /// It sends no message of the consensus.
    Mute,
    /// It gives members no block and no signature, gives followers blocks one by one, and passes no envelope on.
    Withhold,
    /// It signs blocks with a false value, and gives followers another genesis block or padded blocks.
    Mislead,
    /// It says that it votes, is far ahead, has every channel and has passed every trial.
    Boast,
    /// It says that it has lost its journal, has no channel and has failed every trial.
    Deny,
}
