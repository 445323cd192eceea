//! The text output for a block.

use block_store::certificate::time::{BlockTime, Reading};
use fabric_proto::Envelope;
use fabric_proto::block::{self, SLOT_COUNT, data_hash};
use fabric_proto::common::{Block, BlockMetadata, IdentifierHeader, MetadataSignature, SignatureHeader};
use fabric_proto::metadata::{SignerHeader, last_config_index, parse_signatures_slot};
use prost::Message as _;

use super::envelope;
use crate::report::display::{self, Report, line};
use crate::report::time;

/// Prints a block, and then the configuration in it if it is a configuration block.
pub(super) fn describe(block: &Block, report: &mut Report) {
    if let Some(header) = &block.header {
        line!(report, "block {}", header.number);
        line!(report, "  header hash    {}", hex::encode(header.hash()));
        line!(
            report,
            "  previous hash  {}",
            if header.previous_hash.is_empty() { "none".into() } else { hex::encode(&header.previous_hash) }
        );
        let is_right = data_hash(block.entries())[..] == header.data_hash[..];
        let verdict = if is_right { "that of the data" } else { "NOT that of the data" };
        line!(report, "  data hash      {} ({verdict})", hex::encode(&header.data_hash));
    }
    match last_config_index(block) {
        Ok(index) => line!(report, "  latest config  block {index}"),
        Err(why) => line!(report, "  latest config  {why}"),
    }
    if let Some(metadata) = &block.metadata {
        describe_metadata(metadata, report);
    }
    line!(report, "  entries        {}", block.entries().len());
    for (index, entry) in block.entries().iter().enumerate() {
        match Envelope::decode(entry.clone()) {
            Ok(entry) => line!(report, "    {index}: {}", envelope::summary(&entry)),
            Err(why) => line!(report, "    {index}: {why}"),
        }
    }
    // Report envelopes that are not in the canonical encoding. A lone CONFIG envelope may lack its signature, as in a
    // genesis block.
    if let Err(why) = block::check_entries(block.entries()) {
        line!(report, "  data form      {why}");
    }
    if let ([entry], true) = (block.entries(), block.is_config())
        && let Ok(entry) = Envelope::decode(entry.clone())
    {
        envelope::describe_content(&entry, report);
    }
}

fn describe_metadata(metadata: &BlockMetadata, report: &mut Report) {
    let count = metadata.metadata.len();
    let form = if count >= SLOT_COUNT { "well formed" } else { "too few for peers" };
    match parse_signatures_slot(metadata) {
        Err(why) => line!(report, "  metadata       {count} slots; {why}"),
        Ok(signed) => {
            line!(report, "  metadata       {count} slots, {form}");
            line!(report, "  signatures     {}", signed.signatures.len());
            for signature in &signed.signatures {
                let clock = Reading::of(signature).map(|reading| format!(", clock {}", time::reading(reading)));
                line!(report, "    {}{}", signer(signature), clock.unwrap_or_default());
            }
            describe_time(&signed.signatures, report);
        }
    }
}

fn describe_time(signatures: &[MetadataSignature], report: &mut Report) {
    let clocks = signatures.iter().filter_map(Reading::of).count();
    match BlockTime::unverified(signatures) {
        Some(time) => line!(report, "  time           {} (not verified)", time::of_block(time)),
        None if clocks > 0 => line!(report, "  time           none: too few signatures have a clock"),
        None => {}
    }
}

fn signer(signature: &MetadataSignature) -> String {
    let malformed = || "an unreadable header, for which peers refuse the block".to_owned();
    match SignerHeader::of(signature) {
        SignerHeader::Identifier(bytes) => IdentifierHeader::decode(bytes)
            .map_or_else(|_| malformed(), |header| format!("consenter {}", header.identifier)),
        SignerHeader::Signature(bytes) => {
            SignatureHeader::decode(bytes).map_or_else(|_| malformed(), |header| display::identity(&header.creator))
        }
    }
}
