//! One small program for each crate, written against the first release as an outside user would write it.
//!
//! They must keep compiling and passing unchanged: a name or a path that moves leaves a deprecated alias behind.
#![allow(deprecated)]

mod blockcutter;
mod channel_tool;
mod embedder;
mod fabric_channel;
mod fabric_proto;
mod frontend_shim;
mod mod_smart;
mod orderer_node;

use std::path::{Path, PathBuf};

use bytes::Bytes;

/// A file that Fabric's own programs made; `tests/data/README.md` describes them.
fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(name)
}

fn read(name: &str) -> Bytes {
    std::fs::read(fixture(name)).unwrap().into()
}

/// An encoded block of the channel `bftch`, which has blocks 0 to 4 and four consenters.
fn encoded_block(number: u64) -> Bytes {
    read(&format!("bft-chain/{number}.block"))
}

const ORDERER: &str = "crypto/ordererOrganizations/orderer.example.com/orderers/o1.orderer.example.com";
const ADMIN_MSP: &str = "crypto/ordererOrganizations/orderer.example.com/users/Admin@orderer.example.com/msp";
