//! Fabric's protobuf messages as generated from `proto/`, with one module for each package.

/// Package `common`: envelopes, blocks, the config tree, policies.
pub mod common {
    #![allow(clippy::all)]
    include!("../generated/common.rs");
}

/// Package `msp`: identities, membership service providers, principals.
pub mod msp {
    #![allow(clippy::all)]
    include!("../generated/msp.rs");
}

/// Package `orderer`: the Broadcast and Deliver messages, the values of `/Channel/Orderer`.
pub mod orderer {
    #![allow(clippy::all)]
    include!("../generated/orderer.rs");
}

/// Package `etcdraft`: consensus metadata of channels of that type.
pub mod etcdraft {
    #![allow(clippy::all)]
    include!("../generated/etcdraft.rs");
}

/// Package `smartbft`: consensus metadata of channels of type `BFT`.
pub mod smartbft {
    #![allow(clippy::all)]
    include!("../generated/smartbft.rs");
}

/// Package `protos`: values of `/Channel/Application`.
pub mod protos {
    #![allow(clippy::all)]
    include!("../generated/protos.rs");
}
