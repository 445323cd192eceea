//! Applies an edit to the configuration that the arguments name.

use fabric_channel::config_tree::ConfigTree;

use crate::arguments::DraftArgs;
use crate::artifact::read_bundle;
use crate::report::display::Report;
use crate::report::write_update;

/// Writes the update that an edit of the present configuration amounts to; nothing if it would be refused.
pub(super) fn write_draft(
    arguments: &DraftArgs,
    report: &mut Report,
    edit: impl FnOnce(&mut ConfigTree) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let current = read_bundle(&arguments.config, arguments.channel.as_deref())?;
    write_update(&current, &arguments.out, report, edit)
}
