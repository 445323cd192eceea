//! Tests of the journal on a disk that loses, fails or corrupts writes.

mod damage;
mod faults;
pub(super) mod fixture;
mod reading;
mod replaying;
mod setting_aside;
mod speed;
mod truncating;
