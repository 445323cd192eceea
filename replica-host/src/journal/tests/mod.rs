//! Tests of the journal on a disk that loses, fails or corrupts writes.

mod damage;
mod faults;
pub(super) mod fixture;
mod packed;
mod reading;
mod replaying;
mod setting_aside;
mod speed;
mod truncating;

/// The segment format that the fixture writes.
const FORMAT: super::Format = super::Format::Plain;
