//! The commands of `channel update` that change the group marks.

use std::num::NonZeroU32;

use anyhow::{Context as _, ensure};
use clap::Subcommand;
use fabric_channel::ChannelConfig;
use fabric_channel::authoring::edit::{make_marks_portable, set_incarnation};

use crate::arguments::DraftArgs;
use crate::artifact::read_bundle;
use crate::display::Report;
use crate::report::write_update;

#[derive(Debug, Subcommand)]
pub(crate) enum MarkCommand {
    /// Move the channel to another ordering group of the same consenters.
    Incarnation {
        /// The number in the group mark. By default one above the present one.
        #[arg(long)]
        to: Option<NonZeroU32>,
        #[command(flatten)]
        draft: DraftArgs,
    },
    /// Give the channel's group marks the form that Fabric's orderers accept.
    PortableMarks(DraftArgs),
}

pub(crate) fn run(command: &MarkCommand, report: &mut Report) -> anyhow::Result<()> {
    let (MarkCommand::Incarnation { draft, .. } | MarkCommand::PortableMarks(draft)) = command;
    let current = read_bundle(&draft.config, draft.channel.as_deref())?;
    let config = ChannelConfig::from_bundle(current.clone())?;
    let marks = config.orderer_capabilities();
    write_update(&current, &draft.out, report, |tree| match command {
        MarkCommand::Incarnation { to, .. } => {
            let next = marks.incarnation().map_or(Some(NonZeroU32::MIN), |present| present.checked_add(1));
            Ok(set_incarnation(tree, to.or(next).context("there is no higher incarnation")?)?)
        }
        MarkCommand::PortableMarks(_) => {
            ensure!(
                marks.bars_fabric(),
                "the channel has no mark that Fabric's orderers refuse, so it needs no update"
            );
            Ok(make_marks_portable(tree)?)
        }
    })
}
