//! The text output for an update.

use fabric_channel::authoring::SignedUpdate;
use fabric_proto::common::SignatureHeader;
use prost::Message as _;

use crate::report::display::{self, Report, describe_group, line};

/// Prints an update's read set, write set and claimed signers. Verifying the signatures needs a configuration;
/// `explain` does that.
pub(super) fn describe(update: &SignedUpdate, depth: usize, report: &mut Report) {
    let indent = "  ".repeat(depth);
    line!(report, "{indent}update of channel {}", update.channel_id());
    line!(report, "{indent}reads");
    describe_group("/Channel", update.read_set(), depth + 1, report);
    line!(report, "{indent}writes");
    describe_group("/Channel", update.write_set(), depth + 1, report);
    let signatures = &update.content().signatures;
    line!(report, "{indent}config signatures: {}", signatures.len());
    for signature in signatures {
        let signer = SignatureHeader::decode(signature.signature_header.clone())
            .map_or_else(|_| "an unreadable header".to_owned(), |header| display::identity(&header.creator));
        line!(report, "{indent}  {signer}");
    }
}
