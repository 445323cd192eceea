//! What every process with a frontend has: its plain log and its status report.

pub mod log;
pub mod status;
