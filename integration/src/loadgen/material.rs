//! The test keys that Fabric's tools made, which `integration` keeps.

use std::path::{Path, PathBuf};

use fabric_proto::ChannelId;
use orderer_node::client::EnvelopeFactory;

pub(crate) const ORDERER_MSP_ID: &str = "OrdererMSP";

/// The folder of an orderer, counted from 1: `msp` and `tls` are in it.
pub(crate) fn orderer(id: u32) -> PathBuf {
    crypto().join(format!("ordererOrganizations/orderer.example.com/orderers/o{id}.orderer.example.com"))
}

pub(crate) fn tls_authority() -> PathBuf {
    orderer(1).join("tls/ca.crt")
}

pub(crate) fn user(channel: &str) -> anyhow::Result<EnvelopeFactory> {
    Ok(EnvelopeFactory::load(ChannelId::new(channel)?, &user_msp(), "Org1MSP")?)
}

pub(crate) fn user_msp() -> PathBuf {
    crypto().join("peerOrganizations/org1.example.com/users/User1@org1.example.com/msp")
}

fn crypto() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/crypto")
}
