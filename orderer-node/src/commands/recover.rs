//! The command `recover` (docs/disaster-recovery.md).

use anyhow::ensure;
use fabric_proto::ChannelId;
use frontend_shim::audit::{Answer, AuditLog, AuditLogKind, Entry, EventSource, Text};
use frontend_shim::release::Stamp;
use frontend_shim::status::fetch;
use tokio::runtime::{Builder, Runtime};

use crate::commands::recovery::{
    AsOwner, Done, Request, Step, StoppedNode, is_busy, note_finished, recovered_channels,
};
use crate::commands::waiting::tell;
use crate::config::Config;
use crate::error_text::describe;
use crate::runtime::watch_command;
use crate::status::ServiceReport;
use crate::status::socket::{ShortPath, status_socket};

/// The arguments of `orderer recover`.
#[derive(Clone, Debug, clap::Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    request: Request,
}

/// Runs one step of a disaster recovery, or all, for the stopped node with these settings, and prints what it finds.
/// Blocks the thread.
///
/// # Errors
/// The node runs, or refuses a step. The text names the remedy.
pub fn run(config: Config, arguments: RecoverArgs) -> anyhow::Result<()> {
    let _watch = watch_command();
    let (request, runtime) = (arguments.request, Builder::new_current_thread().enable_all().build()?);
    Stamp::read(&config.data_dir)?;
    let Some(step) = request.step else { return guide(&config, &request, &runtime) };
    ensure!(
        request.without.is_empty() || step == Step::Gather,
        "--without belongs to `gather`, which drafts the update"
    );
    ensure!(
        !request.guide.is_given(),
        "--admin-msp-dir, --absent, --yes, --start and --wait belong to `recover` without a step"
    );
    let _owner = AsOwner::of(&config.data_dir)?.announced();
    let node = StoppedNode::open(config.clone(), request)?;
    work(node, &config, Some(step), |node, done| runtime.block_on(node.take_step(step, done)))
}

fn guide(config: &Config, request: &Request, runtime: &Runtime) -> anyhow::Result<()> {
    let (admin, socket) = (request.guide.administrator(config)?, || status_socket(config));
    let owner = AsOwner::of(&config.data_dir)?.announced();
    let channels = match StoppedNode::open(config.clone(), request.clone()) {
        Err(error) if is_busy(&error) => runtime.block_on(recovered_channels(request, &socket()))?,
        node => {
            let channels = work(node?, config, None, |node, done| runtime.block_on(node.guide(admin.as_ref(), done)))?;
            drop(owner);
            if !request.guide.then.start()? {
                return Ok(());
            }
            channels
        }
    };
    runtime.block_on(request.guide.then.wait().until_ready(socket, &channels))?;
    let services =
        ServiceReport::all_in(&runtime.block_on(fetch(ShortPath::to(&socket()).path()))?).unwrap_or_default();
    let is_followed = |id: &ChannelId| services.iter().any(|it| it.channel == id.as_str() && it.is_of_plain_follower());
    // Mark only the served channels as finished. A follower is ready without a quorum, and that channel's consenters
    // may still need the shared folder.
    let (followed, served): (Vec<_>, Vec<_>) = channels.into_iter().partition(is_followed);
    AsOwner::of(&config.data_dir).map(|_owner| note_finished(request, &served))?;
    if let Some(id) = followed.first() {
        tell(format!(
            "this node runs, and only follows channel {id}. The command of a consenter ends when that orders again"
        ));
        return Ok(());
    }
    tell("the channels order again, and this node serves them. Go on with docs/disaster-recovery.md#afterwards");
    Ok(())
}

/// Runs `take`, records each step that it finishes in the audit log, and then unlocks the data folder.
fn work<T>(
    mut node: StoppedNode,
    config: &Config,
    step: Option<Step>,
    take: impl FnOnce(&mut StoppedNode, &mut dyn FnMut(Done)) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let stamp = Stamp::read(&config.data_dir)?;
    let audit = config.audit.as_ref().map(AuditLog::open).transpose()?;
    let record = |entry: Entry| audit.iter().for_each(|(log, _guard)| log.record(AuditLogKind::Administrator, &entry));
    // Record each step at once, because the operator may interrupt a later wait.
    let taken = take(&mut node, &mut |Done { step, channel, block, hash }| {
        let mut entry = entry(Some(step), Answer::new("done", ""));
        entry.channel = Some(Text::name(channel.as_str()));
        (entry.block, entry.block_hash) = (Some(block), Some(hex::encode(hash)));
        record(entry);
    });
    if let Some(token) = node.identity().key().token() {
        token.close();
    }
    taken.inspect(|_| stamp.renew()).inspect_err(|error| record(entry(step, Answer::new("failed", &describe(error)))))
}

fn entry(step: Option<Step>, answer: Answer) -> Entry {
    let action = step.map_or_else(|| "recover".to_owned(), |step| format!("recover-{step:?}").to_lowercase());
    let mut entry = Entry::new(EventSource::Process, &action);
    entry.answer = Some(answer);
    entry
}
