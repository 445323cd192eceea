//! `channel update incarnation`: moves a channel to another group of the same consenters.

use std::num::NonZeroU32;

use anyhow::Context as _;
use channel_report::write_update;
use clap::Args;
use fabric_channel::ChannelConfig;
use fabric_channel::authoring::edit::set_incarnation;

use crate::arguments::DraftArgs;
use crate::artifact::read_bundle;
use crate::display::Report;

pub(crate) const NAME: &str = "incarnation";
pub(crate) const ABOUT: &str = "Move the channel to another ordering group of the same consenters";

#[derive(Debug, Args)]
pub(crate) struct IncarnationArgs {
    /// The number in the group mark. By default one above the present one.
    #[arg(long)]
    to: Option<NonZeroU32>,
    #[command(flatten)]
    draft: DraftArgs,
}

pub(crate) fn run(IncarnationArgs { to, draft }: &IncarnationArgs, report: &mut Report) -> anyhow::Result<()> {
    let current = read_bundle(&draft.config, draft.channel.as_deref())?;
    let present = ChannelConfig::from_bundle(current.clone())?.orderer_capabilities().incarnation();
    let next = present.map_or(Some(NonZeroU32::MIN), |present| present.checked_add(1));
    let incarnation = to.or(next).context("there is no higher incarnation")?;
    write_update(&current, &draft.out, report, |tree| Ok(set_incarnation(tree, incarnation)?))
}
