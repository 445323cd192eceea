//! `channel inspect`: what a file holds.

mod block;
mod envelope;
mod update;

use crate::arguments::InspectArgs;
use crate::artifact::Artifact;
use crate::json;
use crate::report::display::{self, Report};

/// Shows a file, as text or as JSON.
pub(crate) fn run(arguments: &InspectArgs, report: &mut Report) -> anyhow::Result<()> {
    let artifact = Artifact::read(&arguments.file, arguments.kind)?;
    if arguments.json {
        let json = match artifact {
            Artifact::Block(block) => json::block(block),
            Artifact::Envelope(envelope) => json::envelope(&envelope),
            Artifact::Config(tree) => json::config(tree),
            Artifact::UpdateEnvelope(update) => json::update_content(&update),
            Artifact::Update(update) => json::config_update(&update),
        };
        return Ok(json.write(report)?);
    }
    match &artifact {
        Artifact::Block(block) => block::describe(block, report),
        Artifact::Envelope(envelope) => envelope::describe(envelope, report),
        Artifact::Config(tree) => display::describe_config(tree, report),
        Artifact::UpdateEnvelope(update) | Artifact::Update(update) => update::describe(update, 0, report),
    }
    Ok(())
}
