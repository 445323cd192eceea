//! The text output for an update.

use fabric_channel::authoring::SignedUpdate;
use fabric_proto::common::SignatureHeader;
use prost::Message as _;

use crate::display::{self, describe_group, line};

/// Prints both sets and the claimed signers. Verifying the signatures needs a configuration; `explain` does that.
pub(super) fn describe(update: &SignedUpdate, report: &mut String) {
    line!(report, "update of channel {}", update.channel_id());
    line!(report, "reads");
    describe_group("/Channel", update.read_set(), 1, report);
    line!(report, "writes");
    describe_group("/Channel", update.write_set(), 1, report);
    let signatures = &update.content().signatures;
    line!(report, "config signatures: {}", signatures.len());
    for signature in signatures {
        let signer = SignatureHeader::decode(signature.signature_header.clone())
            .map_or_else(|_| "an unreadable header".to_owned(), |header| display::identity(&header.creator));
        line!(report, "  {signer}");
    }
}
