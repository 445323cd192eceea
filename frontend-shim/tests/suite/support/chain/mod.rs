//! A chain of the channel `bftch` that continues its real blocks with generated ones.

#[path = "../../../../../block-store/src/ledger/tests/chain.rs"]
mod blocks;

use std::path::Path;
use std::sync::LazyLock;

use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_proto::common::{ChannelHeader, Header, HeaderType, Payload, SignatureHeader};
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::identity::signing::SigningIdentity;
use prost::Message;

pub use self::blocks::*;

/// The channel that the real blocks belong to.
pub const CHANNEL: &str = "bftch";

/// A canonical envelope of this channel and header type, signed by [`writer`].
pub fn envelope(channel: &str, header_type: HeaderType, data: &[u8]) -> Bytes {
    signed(&writer(), header_of(channel, header_type), data)
}

/// A header of this channel and type.
pub fn header_of(channel: &str, header_type: HeaderType) -> ChannelHeader {
    ChannelHeader { channel_id: channel.into(), r#type: header_type.into(), ..Default::default() }
}

/// A canonical envelope with this header, signed.
pub fn signed(signer: &SigningIdentity, header: ChannelHeader, data: &[u8]) -> Bytes {
    let payload = payload(header, signer.serialised().clone(), data);
    fabric_proto::canonical::encode(&payload, &signer.sign(&payload))
}

/// A canonical envelope with these headers, and an invalid signature.
pub fn envelope_with(header: ChannelHeader, creator: Bytes, data: &[u8]) -> Bytes {
    fabric_proto::canonical::encode(&payload(header, creator, data), b"signature")
}

fn payload(header: ChannelHeader, creator: Bytes, data: &[u8]) -> Vec<u8> {
    let signature_header = SignatureHeader { creator, nonce: Bytes::from_static(b"nonce") };
    let header = Header {
        channel_header: header.encode_to_vec().into(),
        signature_header: signature_header.encode_to_vec().into(),
    };
    Payload { header: Some(header), data: Bytes::copy_from_slice(data) }.encode_to_vec()
}

/// A client of Org1, who may write to the channel of the real blocks.
pub fn writer() -> SigningIdentity {
    static WRITER: LazyLock<SigningIdentity> =
        LazyLock::new(|| identity("peerOrganizations/org1.example.com/users/User1@org1.example.com", "Org1MSP"));
    WRITER.clone()
}

/// The first orderer of the channel of the real blocks.
pub fn orderer() -> SigningIdentity {
    identity("ordererOrganizations/orderer.example.com/orderers/o1.orderer.example.com", "OrdererMSP")
}

/// The identity whose folder has this path in the test network.
pub fn identity(member: &str, msp_id: &str) -> SigningIdentity {
    let crypto = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integration/tests/data/crypto");
    LocalMsp::load(&crypto.join(member).join("msp"), msp_id).unwrap().identity().clone()
}

/// An identity in the form clients send.
pub fn creator() -> Bytes {
    let identity =
        fabric_proto::msp::SerializedIdentity { mspid: "Org1MSP".into(), id_bytes: Bytes::from_static(b"certificate") };
    identity.encode_to_vec().into()
}
