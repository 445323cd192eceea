//! The decisions of a frontend as a client of an ordering group.
//!
//! The programs, the simulator and the laboratory share this crate. It is pure: it reads no clock and touches no
//! socket. [`dispatch`] decides which frontend of a group submits an envelope. [`in_flight`] follows requests until
//! enough nodes hold them. [`pushed_blocks`], [`tally`] and [`body_search`] turn what nodes push into certified blocks.
//! [`late_start`] decides where a ledger goes on whose next block the nodes have pruned.
#![forbid(unsafe_code)]

mod batching_delay;
pub mod body_search;
pub mod dispatch;
pub mod executed;
pub mod finality;
pub mod in_flight;
pub mod late_start;
pub mod limits;
pub mod link;
pub mod message;
pub mod misbehaviour;
pub mod pushed_blocks;
pub mod session_pace;
pub mod tally;
