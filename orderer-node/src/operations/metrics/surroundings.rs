//! Metrics of the process, its certificates, its logs and its disks.

use std::time::UNIX_EPOCH;

use super::families::{Families, Sample};
use crate::disk_space::DiskSpace;
use crate::operations::health;
use crate::operations::readiness::full_readiness;
use crate::operations::snapshot::Snapshot;
use crate::warning::Subject;

pub(super) fn render(families: &mut Families, snapshot: &Snapshot) {
    let version = &snapshot.node.client_side.version;
    families.gauge(
        "fabric_version",
        "Always 1. The label gives the release.",
        [Sample::new(1).label("version", version)],
    );
    let started = snapshot.started.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    families.gauge(
        "process_start_time_seconds",
        "When the node started, in seconds since 1970.",
        [Sample::new(started)],
    );
    families.gauge(
        "process_resident_memory_bytes",
        "Resident memory.",
        snapshot.process.map(|process| Sample::new(process.resident_bytes)),
    );
    families.gauge(
        "process_open_fds",
        "Files and sockets open.",
        snapshot.process.map(|process| Sample::new(process.open_files)),
    );
    families.gauge(
        "process_max_fds",
        "Files and sockets that may be open.",
        snapshot.process.map(|process| Sample::new(process.open_files_max)),
    );
    families.gauge(
        "process_virtual_memory_bytes",
        "Address space in use.",
        snapshot.process.map(|process| Sample::new(process.virtual_bytes)),
    );
    // Fabric's own checks of a metrics endpoint look for these two metrics of Go's garbage collector.
    let never = "Always 0, for scripts that look for it: this program has no garbage collector.";
    families.summary("go_gc_duration_seconds", never, [(Sample::new(0), 0)]);
    families.gauge("go_mem_gc_completed_count", never, [Sample::new(0)]);
    families.gauge("ordering_healthy", "1 if /healthz answers 200.", [Sample::holds(health(snapshot).is_empty())]);
    // `ordering_warnings` leaves out the warnings that may never end, because a permanent alert would hide all others.
    // Fabric's usual BlockValidation policy on etcdraft counts as weak. The warning of a panic lasts until a restart,
    // and has an alert of its own.
    let warnings = snapshot
        .node
        .warnings
        .iter()
        .filter(|it| !matches!(it.subject, Subject::WeakPolicy(_) | Subject::Reach(_) | Subject::Bug));
    families.gauge(
        "ordering_warnings",
        "Lines of `status` that begin with WARNING, except those of a weak BlockValidation policy, of panics, and that peers may not reach the node.",
        [Sample::new(warnings.count())],
    );
    families.counter(
        "ordering_panics",
        "Times that this process has met a bug of its own and gone on. `status` names the place of the first.",
        snapshot.node.panics.as_ref().map(|panics| Sample::new(panics.count)),
    );
    let ready = full_readiness(snapshot);
    families.gauge(
        "ordering_ready",
        "1 for each part of the node that /readyz?all finds ready.",
        ready.iter().map(|part| Sample::holds(part.ready).label("component", &part.component)),
    );
    let left = |end| Sample::new(snapshot.seconds_until(end));
    families.gauge(
        "ordering_certificate_expiry_seconds",
        "Seconds until a certificate of this node expires; negative afterwards.",
        snapshot.certificates.iter().map(|it| left(it.not_after_unix_s).label("certificate", &it.name)),
    );
    families.gauge(
        "ordering_consenter_certificate_expiry_seconds",
        "Seconds until a certificate in a channel configuration expires; negative afterwards.",
        snapshot.consenter_certificates.iter().map(|it| {
            let sample = left(it.not_after_unix_s).label("channel", &it.channel);
            sample.label("consenter", it.consenter).label("certificate", it.kind)
        }),
    );
    let levels = || snapshot.log.by_level().into_iter();
    families.counter(
        "logging_entries_checked",
        "Log entries of a level that some logger writes.",
        levels().map(|(level, checked, _)| Sample::new(checked).label("level", level)),
    );
    families.counter(
        "logging_entries_written",
        "Log entries written.",
        levels().map(|(level, _, written)| Sample::new(written).label("level", level)),
    );
    let traces = &snapshot.node.client_side.traces;
    families.counter(
        "ordering_trace_spans_exported",
        "Spans that the collector of traces has taken. Absent while traces are off.",
        traces.iter().map(|it| Sample::new(it.exported)),
    );
    families.counter(
        "ordering_trace_spans_dropped",
        "Spans that did not fit the buffer, or that the collector did not take.",
        traces.iter().map(|it| Sample::new(it.dropped)),
    );
    let audit = &snapshot.node.client_side.audit;
    families.counter(
        "ordering_audit_entries_written",
        "Entries written to the audit log of administrators, or to that of others.",
        audit.iter().map(|it| Sample::new(it.written).label("log", &it.log)),
    );
    families.counter(
        "ordering_audit_entries_lost",
        "Entries that did not fit the queue of the audit log.",
        audit.iter().map(|it| Sample::new(it.lost).label("log", &it.log)),
    );
    families.gauge(
        "ordering_audit_failing",
        "1 while the audit log cannot be written.",
        audit.iter().map(|it| Sample::holds(it.failure.is_some()).label("log", &it.log)),
    );
    let mut disk = |names: [&str; 2], what: &str, space: Option<DiskSpace>| {
        let (free, total) =
            (format!("Bytes free on the disk of the {what}."), format!("Size in bytes of the disk of the {what}."));
        families.gauge(names[0], &free, space.map(|space| Sample::new(space.free_bytes)));
        families.gauge(names[1], &total, space.map(|space| Sample::new(space.total_bytes)));
    };
    disk(["ordering_disk_free_bytes", "ordering_disk_total_bytes"], "data folder", snapshot.disk);
    let of_journal = ["ordering_journal_disk_free_bytes", "ordering_journal_disk_total_bytes"];
    disk(of_journal, "journals, if it is another one", snapshot.journal_disk);
    let inodes = [(snapshot.disk, "data"), (snapshot.journal_disk, "journals")]
        .map(|(space, disk)| space.and_then(|space| space.inodes).map(|inodes| (inodes, disk)));
    families.gauge(
        "ordering_disk_free_inodes",
        "Inodes free on the disk of the data folder or of the journals, if its file system counts them.",
        inodes.iter().flatten().map(|(inodes, disk)| Sample::new(inodes.free).label("disk", disk)),
    );
    families.gauge(
        "ordering_disk_total_inodes",
        "Inodes in all on that disk.",
        inodes.iter().flatten().map(|(inodes, disk)| Sample::new(inodes.total).label("disk", disk)),
    );
}
