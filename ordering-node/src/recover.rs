//! The command `recover` of both programs (docs/disaster-recovery.md).

use ordering_frontend::audit::{Answer, AuditLog, Entry, Standing, Text, Way};
use ordering_frontend::extras::Extras;
use ordering_frontend::release::Stamp;

use crate::channels::registrar::recovery::{Done, Request, StoppedNode};
use crate::config::Resolved;
use crate::node::journal_folder;

/// The arguments of the command.
#[derive(Clone, Debug, clap::Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    request: Request,
}

/// Takes one step for the stopped node with this configuration, and prints what it finds. Blocks the thread.
///
/// # Errors
/// The node runs, or refuses the step. The text names the remedy.
pub fn run(config: Resolved, extras: &Extras, arguments: RecoverArgs) -> anyhow::Result<()> {
    extras.choose_arithmetic();
    let action = format!("recover-{:?}", arguments.request.step).to_lowercase();
    let stamp = Stamp::read(&config.data_dir)?;
    let (data_dir, journal_dir) = (config.data_dir.clone(), config.journal_dir.clone());
    let mut node = StoppedNode::open(config, arguments.request)?;
    journal_folder::pair(&data_dir, journal_dir.as_deref())?;
    let audit = extras.audit.as_ref().map(AuditLog::open).transpose()?;
    let mut done = Vec::new();
    let taken = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(node.take_step(&mut done));
    if let Some(token) = node.identity().key().token() {
        token.close();
    }
    if let Some((log, _guard)) = &audit {
        record(log, &action, &done, taken.as_ref().err());
    }
    taken.inspect(|()| stamp.renew())
}

fn record(log: &AuditLog, action: &str, done: &[Done], error: Option<&anyhow::Error>) {
    for Done { channel, block, hash } in done {
        let mut entry = Entry::new(Way::Process, action);
        entry.channel = Some(Text::name(channel.as_str()));
        (entry.block, entry.block_hash) = (Some(*block), Some(hex::encode(hash)));
        entry.answer = Some(Answer::new("done", ""));
        log.record(Standing::Administrator, &entry);
    }
    if let Some(error) = error {
        let mut entry = Entry::new(Way::Process, action);
        entry.answer = Some(Answer::new("failed", &format!("{error:#}")));
        log.record(Standing::Administrator, &entry);
    }
}
