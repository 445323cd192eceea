//! What tests and campaigns borrow from the machine: ports, processors and a disk that can fail.

pub mod loop_disk;
pub mod ports;
pub mod processors;
