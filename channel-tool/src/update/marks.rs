//! The commands of `channel update` that change group marks: the orderer capabilities that are part of a group's id.

use std::num::NonZeroU32;

use anyhow::{Context as _, ensure};
use fabric_channel::ChannelConfig;
use fabric_channel::authoring::edit::{make_marks_portable, set_incarnation};

use crate::arguments::{DraftArgs, IncarnationArgs};
use crate::artifact::read_bundle;
use crate::report::display::Report;
use crate::report::write_update;

pub(super) fn incarnation(IncarnationArgs { to, draft }: &IncarnationArgs, report: &mut Report) -> anyhow::Result<()> {
    let current = read_config(draft)?;
    let present = current.orderer_capabilities().incarnation();
    let next = present.map_or(Some(NonZeroU32::MIN), |present| present.checked_add(1));
    write_update(current.bundle(), &draft.out, report, |tree| {
        Ok(set_incarnation(tree, to.or(next).context("there is no higher incarnation")?)?)
    })
}

pub(super) fn make_portable(draft: &DraftArgs, report: &mut Report) -> anyhow::Result<()> {
    let current = read_config(draft)?;
    write_update(current.bundle(), &draft.out, report, |tree| {
        ensure!(
            current.orderer_capabilities().is_refused_by_fabric_orderers(),
            "the channel has no mark that Fabric's orderers refuse, so it needs no update"
        );
        Ok(make_marks_portable(tree)?)
    })
}

fn read_config(draft: &DraftArgs) -> anyhow::Result<ChannelConfig> {
    Ok(ChannelConfig::from_bundle(read_bundle(&draft.config, draft.channel.as_deref())?)?)
}
