//! The text output for an envelope.

use fabric_channel::ConfigContent;
use fabric_channel::authoring::SignedUpdate;
use fabric_proto::common::HeaderType;
use fabric_proto::{Envelope, EnvelopeError};
use prost::Message as _;

use super::update;
use crate::artifact::type_name;
use crate::report::display::{self, Report, line};
use crate::report::time;

/// Prints an envelope's headers, and then its content.
pub(super) fn describe(envelope: &Envelope, report: &mut Report) {
    line!(report, "envelope: {}", summary(envelope));
    let header = envelope.channel_header();
    line!(report, "  channel      {}", header.channel_id);
    if let Some(at) = &header.timestamp {
        line!(report, "  time         {}", time::instant(at.seconds, at.nanos));
    }
    if !header.tx_id.is_empty() {
        line!(report, "  transaction  {}", header.tx_id);
    }
    match envelope.check_canonical() {
        Ok(()) => line!(report, "  form         canonical"),
        Err(why) => line!(report, "  form         {why}"),
    }
    describe_content(envelope, report);
}

/// Prints the configuration or the update inside an envelope. Prints nothing for other types.
pub(super) fn describe_content(envelope: &Envelope, report: &mut Report) {
    match HeaderType::try_from(envelope.header_type()) {
        Ok(HeaderType::Config) => match ConfigContent::decode(envelope.data()) {
            Ok(content) => describe_config(&content, report),
            Err(why) => line!(report, "the configuration in it does not parse: {why}"),
        },
        Ok(HeaderType::ConfigUpdate) => match SignedUpdate::read(envelope.bytes()) {
            Ok(signed) => update::describe(&signed, 0, report),
            Err(why) => line!(report, "the update in it: {why}"),
        },
        _ => {}
    }
}

fn describe_config(content: &ConfigContent, report: &mut Report) {
    match &content.config {
        Some(tree) => display::describe_config(tree, report),
        None => line!(report, "no configuration in it"),
    }
    let Some(last_update) = &content.last_update else {
        return;
    };
    line!(report, "made by this update:");
    match SignedUpdate::read(&last_update.encode_to_vec().into()) {
        Ok(signed) => update::describe(&signed, 1, report),
        Err(why) => line!(report, "  {why}"),
    }
}

/// An envelope's type, size and sender in one line.
pub(super) fn summary(envelope: &Envelope) -> String {
    let sender = match envelope.signature_header() {
        Ok(header) => display::identity(&header.creator),
        Err(EnvelopeError::SignatureHeaderNotSet) => "nobody".to_owned(),
        Err(why) => why.to_string(),
    };
    let signed = if envelope.signature().is_empty() { "not signed" } else { "signed" };
    format!("{}, {} bytes, {signed}, from {sender}", type_name(envelope.header_type()), envelope.size())
}
