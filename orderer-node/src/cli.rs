//! The command lines of the programs `orderer` and `frontend-shim`.
//!
//! Both exit with 0 when they were told to stop, with 1 when they could not start or had to end, and with 2 when their
//! arguments are wrong.

pub mod frontend_shim;
pub mod orderer;
mod start;
