//! Tools that test the whole system from outside.
//!
//! - [`network`] runs nodes as separate processes that can be killed and stopped; [`dev_network`] runs the `dev`
//!   command.
//! - A [`site`] is either network as a client sees it. [`client`] calls it as Fabric's clients do, and [`fabric`] with
//!   Fabric's own programs.
//! - [`verifier`] verifies blocks without the code that nodes sign with.
//! - A [`campaign`] injects faults into real nodes and checks the outcome.
//! - [`mod@bench`] measures under the load of [`loadgen`]; [`wan`] does so with emulated wide-area delays.
#![forbid(unsafe_code)]

pub mod administration;
pub mod bench;
pub mod binary;
pub mod campaign;
mod child_load;
pub mod client;
pub mod crypto_folder;
pub mod dev_network;
pub mod fabric;
pub mod folder;
pub mod geo;
pub mod loadgen;
pub mod machine;
pub mod material;
pub mod network;
pub mod page;
pub mod process;
pub mod settings;
pub mod site;
pub mod skip;
pub mod standalone;
pub mod verifier;
pub mod wan;

// Only its features are needed: see the manifest.
use proptest as _;
