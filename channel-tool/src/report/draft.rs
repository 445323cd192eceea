//! The path from an edit to an update file.
//!
//! The update is computed, validated by the orderers' rules, explained and written.

use std::path::Path;

use anyhow::Context as _;
use fabric_channel::authoring::{Outcome, SignedUpdate, UpdateDraft};
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::{Bundle, ExpiryCheck};
use fabric_proto::Envelope;

use crate::report::display::{Report, line};
use crate::report::explain::{
    Signers, check_consenters, check_effect, check_marks, check_members, describe_authorisation, describe_changes,
};
use crate::report::time;

/// Checks and explains the update that an edit of `current` amounts to, and writes it to `out` without signatures.
///
/// # Errors
/// The edit fails or changes nothing, the update would be refused, or the file cannot be written.
pub fn write_update(
    current: &Bundle,
    out: &Path,
    report: &mut Report,
    edit: impl FnOnce(&mut ConfigTree) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut desired = current.tree().clone();
    edit(&mut desired)?;
    let bytes = UpdateDraft::new(current, &desired)?.envelope();
    let envelope = Envelope::decode(bytes.clone())?;
    let expiry = ExpiryCheck::At { now_unix_s: time::now_unix_s() };
    let outcome = Outcome::of(current, &envelope, expiry).context("this update would be refused whoever signs it")?;
    describe_changes(current.tree(), outcome.tree(), report);
    let next = outcome.config().map_err(Clone::clone).context("this update would be refused whoever signs it")?;
    check_marks(current, next, report).context("this update would be refused whoever signs it")?;
    check_effect(current, next, report).context("this update would be refused whoever signs it")?;
    describe_authorisation(current, outcome.changed(), &Signers::default(), report);
    check_consenters(current, next, report);
    check_members(current, next, report);
    let dropped = signatures_in(out).unwrap_or_default();
    replace_file(out, &bytes)?;
    if dropped > 0 {
        line!(report, "note: it replaces an update with {dropped} signatures, and has none: have it signed again");
    }
    line!(
        report,
        "written to {}, for config sequence {} of channel {}",
        out.display(),
        current.sequence(),
        current.channel_id()
    );
    Ok(())
}

/// Writes a file as [`replica_host::files::output::write`] does, with its name in the error.
pub fn replace_file(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    replica_host::files::output::write(path, bytes).with_context(|| path.display().to_string())
}

fn signatures_in(path: &Path) -> Option<usize> {
    // Count the signatures in the existing output only if it is a regular file: reading a pipe would wait for its
    // writer.
    let bytes = path.is_file().then(|| replica_host::files::read(path))?.ok()?;
    Some(SignedUpdate::read(&bytes.into()).ok()?.content().signatures.len())
}
