//! Drivers for Fabric's own programs.
//!
//! They run a peer, the administrators' tools and `configtxlator` as users do. A chaincode and a gateway client connect
//! to the peer.

mod chaincode;
mod codec;
mod cryptogen;
mod gateway;
mod messages;
mod network;
mod peer;
mod program;
mod raft_genesis;
mod translator;

pub use self::chaincode::Chaincode;
pub use self::codec::MessageCodec;
pub use self::cryptogen::cryptogen;
pub use self::gateway::{Committed, Gateway};
pub use self::network::FabricNetwork;
pub use self::peer::Peer;
pub use self::raft_genesis::{BlockSigners, raft_genesis};
pub use self::translator::Translator;
