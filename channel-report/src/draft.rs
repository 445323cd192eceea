//! The path from an edit to an update file.
//!
//! The update is computed, validated by the orderers' rules, explained and written.

use std::fs;
use std::path::Path;

use anyhow::Context as _;
use fabric_channel::authoring::{Outcome, UpdateDraft};
use fabric_channel::config_tree::ConfigTree;
use fabric_channel::{Bundle, ExpiryCheck};
use fabric_proto::Envelope;

use crate::display::{Report, line};
use crate::explain::{
    Signers, check_consenters, check_effect, check_marks, check_members, describe_authorisation, describe_changes,
};
use crate::time;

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
    replace_file(out, &bytes)?;
    line!(
        report,
        "written to {}, for config sequence {} of channel {}",
        out.display(),
        current.sequence(),
        current.channel_id()
    );
    Ok(())
}

/// Replaces a file atomically: a concurrent reader sees the old or the new content.
pub fn replace_file(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    fs::write(&temporary, bytes).with_context(|| path.display().to_string())?;
    fs::rename(&temporary, path).with_context(|| path.display().to_string())
}
