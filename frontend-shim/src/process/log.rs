//! The plain log of every program but `orderer`.
//!
//! Operators filter and search by a line's target, which `tracing` takes from the module path. A module that moves
//! keeps its released target, through a table.
//!
//! Naming the target at each call instead would put the node's names into `replica-host`, which other applications use
//! too.

use std::borrow::Cow;
use std::fmt;

use replica_host::log::library_pace::LibraryPace;
use replica_host::log::printable::OneLine;
use tracing::field::FieldSet;
use tracing::metadata::{Kind, LevelFilter};
use tracing::subscriber::Interest;
use tracing::{Event, Metadata, Subscriber};
use tracing_log::NormalizeEvent as _;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

/// Pairs of a module path and the target of its lines. Submodules follow their parent.
pub type TargetTable = &'static [(&'static str, &'static str)];

/// The moved modules that a frontend logs from.
pub const FRONTEND_TARGETS: TargetTable = &[
    ("block_store::ledger", "frontend_shim::ledger"),
    ("ordering_frontend", "frontend_shim"),
    ("ordering_frontend::admission::batch_queue", "frontend_shim::gathered_work"),
    ("ordering_frontend::admission::config_update", "frontend_shim::config_update"),
    ("ordering_frontend::admission::pool", "frontend_shim::judge_pool"),
    ("ordering_frontend::admission::update_tracker", "frontend_shim::update_tracker"),
    ("ordering_frontend::api::deliver", "frontend_shim::deliver"),
    ("ordering_frontend::api::service", "frontend_shim::service"),
    ("ordering_frontend::api::tls_clients", "frontend_shim::tls_clients"),
    ("ordering_frontend::identity::local_msp", "frontend_shim::local_msp"),
    ("ordering_frontend::links::collector", "frontend_shim::collector"),
    ("ordering_frontend::links::counters", "frontend_shim::counters"),
    ("ordering_frontend::links::node_link", "frontend_shim::node_link"),
    ("ordering_frontend::links::relay", "frontend_shim::relay"),
    ("ordering_frontend::links::subscriptions", "frontend_shim::subscriptions"),
    ("ordering_node::channels::registrar::relays", "frontend_shim::group_frontends"),
    ("ordering_node::standalone", "frontend_shim::standalone"),
    ("ordering_node::standalone::config::file", "frontend_shim::config"),
    ("ordering_node::standalone::listeners", "frontend_shim::standalone"),
    ("replica_host::log::library_pace", "frontend_shim::library_pace"),
    ("replica_host::log::printable", "frontend_shim::printable"),
    ("replica_host::net::descriptors", "frontend_shim::descriptors"),
    ("replica_host::tls::trusted_clients", "frontend_shim::trusted_clients"),
    ("replica_host::work_pool::threads", "frontend_shim::work_threads"),
];

/// The target under which a module logs.
#[must_use]
pub fn released_target<'a>(tables: &[TargetTable], module: &'a str) -> Cow<'a, str> {
    let below = |path: &str| module.strip_prefix(path).filter(|rest| rest.is_empty() || rest.starts_with("::"));
    let fitting = tables.iter().copied().flatten().filter_map(|&(path, target)| Some((target, below(path)?)));
    match fitting.min_by_key(|(_, rest)| rest.len()) {
        Some((target, "")) => Cow::Borrowed(target),
        Some((target, rest)) => Cow::Owned(format!("{target}{rest}")),
        None => Cow::Borrowed(module),
    }
}

/// The filter with which a program starts. A doubtful one gets the level `info` too, and comes with its flaw, for the
/// caller to log.
#[must_use]
pub fn lenient_filter(spec: &str) -> (EnvFilter, Option<String>) {
    match parse_filter(if spec.is_empty() { "info" } else { spec }) {
        Ok(filter) => (filter, None),
        // A target without a level is valid too, and keeps its effect.
        Err(flaw) => (EnvFilter::try_new(format!("info,{spec}")).unwrap_or_else(|_| "info".into()), Some(flaw)),
    }
}

/// A filter in which every part has a level.
///
/// # Errors
/// What is wrong, with an example.
pub fn parse_filter(spec: &str) -> Result<EnvFilter, String> {
    // The filter would take a misspelt level for a target, and log nothing else.
    let has_level =
        |part: &str| part.rsplit('=').next().is_some_and(|it| !it.is_empty() && it.parse::<LevelFilter>().is_ok());
    let filter = EnvFilter::try_new(spec)
        .ok()
        .filter(|_| spec.split(',').all(has_level) && !spec.replace("::", "").contains(':'));
    filter.ok_or_else(|| format!("{spec:?} is not like \"warn,crate::deliver=debug\""))
}

/// A subscriber that writes one line for each event that the filter lets through.
pub fn plain_log<W>(filter: EnvFilter, tables: &'static [TargetTable], writer: W) -> impl Subscriber + Send + Sync
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    filtered_log(Filter(filter, tables), tables, writer)
}

/// The same, with a function that replaces the filter.
pub fn adjustable_log<W>(
    filter: EnvFilter,
    tables: &'static [TargetTable],
    writer: W,
) -> (impl Subscriber + Send + Sync, impl Fn(EnvFilter) -> Result<(), reload::Error> + Send + Sync)
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let (filter, handle) = reload::Layer::new(Filter(filter, tables));
    (filtered_log(filter, tables, writer), move |filter| handle.reload(Filter(filter, tables)))
}

fn filtered_log<W>(
    filter: impl Layer<Registry> + Send + Sync,
    tables: &'static [TargetTable],
    writer: W,
) -> impl Subscriber + Send + Sync
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let lines = tracing_subscriber::fmt::layer().with_ansi(false).fmt_fields(OneLine::default()).with_writer(writer);
    Registry::default().with(filter).with(lines.event_format(Line(tables))).with(LibraryPace::default())
}

/// Applies a filter to released targets. Directives that name fields or spans are not supported.
struct Filter(EnvFilter, &'static [TargetTable]);

impl Layer<Registry> for Filter {
    /// Decides once for each call site, so that a disabled line costs nothing. The filter wants static metadata, which
    /// is leaked: a few bytes for each call site in a moved module.
    fn register_callsite(&self, line: &'static Metadata<'static>) -> Interest {
        let target = released_target(self.1, line.target());
        if target == line.target() {
            return Layer::<Registry>::register_callsite(&self.0, line);
        }
        Layer::<Registry>::register_callsite(
            &self.0,
            Box::leak(Box::new(with_target(line, target.into_owned().leak()))),
        )
    }

    fn enabled(&self, line: &Metadata<'_>, context: Context<'_, Registry>) -> bool {
        self.0.enabled(&with_target(line, &released_target(self.1, line.target())), context)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        self.0.max_level_hint()
    }
}

fn with_target<'a>(line: &Metadata<'_>, target: &'a str) -> Metadata<'a> {
    let fields = FieldSet::new(&[], line.callsite());
    Metadata::new(line.name(), target, *line.level(), None, None, None, fields, Kind::EVENT)
}

/// The default format of `tracing`, with released targets.
struct Line(&'static [TargetTable]);

impl<S: Subscriber + for<'a> LookupSpan<'a>> FormatEvent<S, OneLine> for Line {
    fn format_event(
        &self,
        context: &FmtContext<'_, S, OneLine>,
        mut line: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let normalized = event.normalized_metadata();
        let metadata = normalized.as_ref().unwrap_or_else(|| event.metadata());
        SystemTime.format_time(&mut line)?;
        write!(line, " {:>5} {}: ", metadata.level(), released_target(self.0, metadata.target()))?;
        context.format_fields(line.by_ref(), event)?;
        writeln!(line)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_module_that_moved_is_filtered_and_shown_by_its_released_target() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let filter = EnvFilter::new("warn,frontend_shim=info,crate::ledger=debug");
        tracing::subscriber::with_default(
            plain_log(filter, &[FRONTEND_TARGETS], Arc::new(file.reopen().unwrap())),
            || {
                tracing::debug!(target: "block_store::ledger::files", number = 7, "shown");
                tracing::debug!(target: "ordering_frontend::links::relay", "hidden");
                tracing::info!(target: "ordering_frontend::links::relay", "two\nlines");
                tracing::info!(target: "hyper", "hidden");
            },
        );
        let text = std::fs::read_to_string(file.path()).unwrap();
        let lines: Vec<_> = text.lines().map(|line| line.split_once("Z ").unwrap().1).collect();
        assert_eq!(lines, ["DEBUG crate::ledger::files: shown number=7", " INFO crate::relay: two\\nlines"]);
    }
}
