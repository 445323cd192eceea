//! Metrics of the processor time in each stage of the node's pipeline, such as verifying or signing.

use replica_host::stages::StageReport;

use super::families::{Families, Sample};

/// Adds the processor time of the process and of each pipeline stage. The time outside all stages has no series. It
/// could only be computed as a difference, which would fall when a stage that is in progress ends, and a counter must
/// not fall.
pub(super) fn render(families: &mut Families, report: &StageReport) {
    let seconds = |nanoseconds: u64| nanoseconds as f64 / 1e9;
    families.counter(
        "process_cpu_seconds_total",
        "Processor time of the process, user and system.",
        [Sample::new(seconds(report.process_ns))],
    );
    families.summary(
        "ordering_stage_processor_seconds",
        "Processor time, user and system, in each stage of the pipeline, and how often the stage was entered.",
        report
            .stages
            .iter()
            .map(|used| (Sample::new(seconds(used.processor_ns)).label("stage", &used.stage), used.entries)),
    );
}
