//! Injects what disturbs a run besides adversaries.

mod early_disk_loss;
mod hand_overs;
pub(crate) mod nemesis;
mod upgrade;
