//! `channel explain`: a report on whether an update would be accepted.
//!
//! The report lists the changes and the present and missing signatures. The verdict comes from the evaluation that
//! orderers run. Unlike an orderer, the report names all failing elements instead of the first, and what would be
//! refused even with all signatures.

mod stale;

use anyhow::Context as _;
use fabric_channel::authoring::{Outcome, SignedUpdate};
use fabric_channel::{Bundle, ChannelConfig, ConfigChange, ExpiryCheck, filters};
use fabric_proto::Envelope;
use prost::Message as _;

use crate::arguments::ExplainArgs;
use crate::artifact::{explained, read_bundle};
use crate::files;
use crate::report::display::{Report, line};
use crate::report::explain::{
    Signers, check_consenters, check_effect, check_marks, check_members, describe_authorisation, describe_authors,
    describe_changes,
};
use crate::report::time;

/// Explains an update; fails if it would be refused.
pub(crate) fn run(arguments: &ExplainArgs, report: &mut Report) -> anyhow::Result<()> {
    let bytes = files::read(&arguments.update)?;
    let name = || arguments.update.display().to_string();
    let update = explained(SignedUpdate::read(&bytes), &bytes).with_context(name)?;
    let current = read_bundle(&arguments.config, None)
        .or_else(|error| read_bundle(&arguments.config, Some(update.channel_id())).map_err(|_| error))?;
    let expiry = ExpiryCheck::At { now_unix_s: time::now_unix_s() };
    line!(report, "update of channel {}, against config sequence {}", update.channel_id(), current.sequence());

    let data = update.content().encode_to_vec();
    fabric_channel::bounds::check_update(&current, &data).context("would be refused for its cost")?;
    let signers = Signers::read(&current, &update);
    signers.describe(report);
    if update.channel_id() == current.channel_id().as_str() {
        stale::describe_stale(current.tree(), &update, report);
    }
    let envelope = Envelope::decode(update.to_unsigned_envelope()).with_context(name)?;
    let outcome = Outcome::of(&current, &envelope, expiry).context("would be refused whoever signs it")?;
    describe_changes(current.tree(), outcome.tree(), report);
    describe_authorisation(&current, outcome.changed(), &signers, report);
    let next = outcome.config().map_err(Clone::clone).context("would be refused whoever signs it")?;
    check_marks(&current, next, report).context("would be refused whoever signs it")?;
    check_effect(&current, next, report).context("would be refused whoever signs it")?;
    let change = ConfigChange::evaluate(&current, &envelope, expiry).context("would be refused now")?;
    let next = change.check_orderable().context("would be refused now")?;
    describe_authors(&current, &next, &change.proposed().signers(), outcome.changed(), report);
    check_consenters(&current, &next, report);
    check_members(&current, &next, report);
    describe_sender(&current, &bytes, report)?;
    line!(report, "verdict: the update would be accepted");
    Ok(())
}

/// Reports whether the file could be sent as it is: its outer envelope needs the signature of a writer.
fn describe_sender(current: &Bundle, bytes: &bytes::Bytes, report: &mut Report) -> anyhow::Result<()> {
    let envelope = Envelope::decode(bytes.clone()).ok().filter(|envelope| !envelope.signature().is_empty());
    let Some(envelope) = envelope else {
        line!(
            report,
            "sender: the outer envelope is not signed yet; `channel update wrap` and `peer channel update` do that"
        );
        return Ok(());
    };
    let config = ChannelConfig::from_bundle(current.clone()).context("the configuration")?;
    filters::check(&config, &envelope, Some(time::now_unix_s())).context("the outer envelope would be refused")?;
    line!(report, "sender: the outer envelope is signed by a writer");
    Ok(())
}
