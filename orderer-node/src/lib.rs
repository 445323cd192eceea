//! An ordering node as a library, and the programs `orderer-node` and `orderer`.
//!
//! The node is in `ordering-node`, and `dev` and the load client are in `devnet`. This crate gives their items the paths
//! that programs use, and keeps those of earlier releases.
#![forbid(unsafe_code)]

pub mod programs;

pub use devnet::client;
#[doc(hidden)]
pub use ordering_node::verify;
pub use ordering_node::{channels, config, error_text, execution, fault, keys, node, operations, recover, sessions};

/// `orderer-node dev`: a whole network on loopback, with one command.
pub mod dev {
    pub use devnet::{
        ChannelEntry, ChannelOptions, ClientEntry, DevArgs, FaultModelOption, FrontendEntry, NetworkFile, NodeEntry,
        OrderingOptions, ProcessEntry, VerificationOption, channel_profile, make_keys, run, wan,
    };
}
