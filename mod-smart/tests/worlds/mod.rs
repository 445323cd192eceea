//! The core in a small deterministic world, one conversation of the protocol in each file.

mod absent_leaders;
mod catch_up;
mod checkpoints;
mod crash_only;
mod dropped;
mod early_proposals;
mod encoding;
mod founding;
mod hand_over;
mod lasting;
mod normal_phase;
mod readmission;
mod regency_change;
mod return_under_load;
mod tentative;
mod transfer;
mod world;
