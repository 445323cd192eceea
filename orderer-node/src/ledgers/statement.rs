//! The signed statement that a node stores with a pruned ledger (docs/pruning.md#archives).

use std::time::SystemTime;

use block_store::ledger::Tip;
use fabric_proto::ChannelId;
use fabric_proto::msp::SerializedIdentity;
use frontend_shim::identity::signing::SigningIdentity;
use prost::Message as _;

/// Signs a JSON statement that this node has dropped the blocks up to `last`. Blocks the thread if the key is in an
/// HSM.
///
/// The signed text is printable, so it is neither an envelope's payload nor what a block signature covers.
pub(crate) fn sign(identity: &SigningIdentity, channel: &ChannelId, last: Tip) -> anyhow::Result<Vec<u8>> {
    let text = format!(
        "pruned ledger\nchannel: {channel}\nfirst block: {}\nprevious hash: {}\ntime: {}\nmsp: {}\n",
        last.number + 1,
        hex::encode(last.header_hash),
        prost_types::Timestamp::from(SystemTime::now()),
        identity.msp_id(),
    );
    let signature = hex::encode(identity.key().try_sign(text.as_bytes())?);
    let certificate = SerializedIdentity::decode(identity.current().serialised().clone())?.id_bytes;
    let certificate = String::from_utf8_lossy(&certificate);
    Ok(serde_json::to_vec(&serde_json::json!({ "text": text, "signature": signature, "certificate": certificate }))?)
}
