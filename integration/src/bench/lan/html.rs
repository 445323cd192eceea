//! The HTML page of `bench lan`.

use super::report::{LanReport, SigningPoint, ThroughputPoint};
use crate::page::{Axis, Bound, Chart, Page, Section, Series};

/// Figures 6.12 and 6.13.
pub(super) fn page(report: &LanReport) -> String {
    let subtitle = format!("on {}; {}; {} s a point", report.machine, report.conditions, report.seconds);
    let mut page = Page::new("LAN experiments", &subtitle);
    let mut section = Section::new("Signatures of blocks (figure 6.12)");
    let mut chart = Chart::new(
        "Signatures against threads",
        Axis::linear("Threads", "threads"),
        Axis::linear("Signatures", "signatures/s"),
    );
    for size in distinct(report.signing.iter().map(|point| point.block_envelopes)) {
        let of_size = report.signing.iter().filter(|point| point.block_envelopes == size);
        let pair = |point: &SigningPoint| (point.threads as f64, point.signatures_per_s);
        chart.series.push(Series::line(&format!("blocks of {size}"), of_size.map(pair).collect()));
    }
    section.parts.push(chart.into());
    page.sections.push(section);
    for nodes in distinct(report.throughput.iter().map(|point| point.nodes)) {
        let mut section = Section::new(&format!("Throughput of {nodes} nodes (figure 6.13)"));
        section.text = Some("Dashed: no more than equation 6.1 allows, the lesser of signatures times envelopes in a block and of what can be ordered.".to_owned());
        for block in distinct(report.throughput.iter().map(|point| point.block_envelopes)) {
            let is_of = |point: &&ThroughputPoint| (point.nodes, point.block_envelopes) == (nodes, block);
            let points: Vec<_> = report.throughput.iter().filter(is_of).collect();
            section.parts.push(throughput(&format!("Blocks of {block} envelopes"), &points).into());
        }
        page.sections.push(section);
    }
    page.render()
}

fn throughput(title: &str, points: &[&ThroughputPoint]) -> Chart {
    let receivers = Axis::log10("Receivers", "Deliver streams");
    let mut chart = Chart::new(title, receivers, Axis::linear("Delivered", "envelopes/s"));
    for bytes in distinct(points.iter().map(|point| point.envelope_bytes)) {
        let of_size = || points.iter().filter(|point| point.envelope_bytes == bytes);
        let name = format!("{bytes} B");
        let pairs = of_size().filter_map(|point| Some((point.receivers as f64, point.delivered_per_s?)));
        chart.series.push(Series::line(&name, pairs.collect()));
        let bound: Vec<_> = of_size().filter_map(|point| Some((point.receivers as f64, point.bound_per_s?))).collect();
        if !bound.is_empty() {
            let series = chart.series.len() - 1;
            chart.bounds.push(Bound { name: format!("bound of {name}"), series, points: bound });
        }
    }
    chart
}

/// Each value once, in order.
fn distinct<T: Ord>(values: impl Iterator<Item = T>) -> std::collections::BTreeSet<T> {
    values.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::html::tests::assert_says;
    use crate::bench::machine::MachineFacts;
    use crate::bench::table::SCHEMA;

    #[test]
    fn a_page_of_the_lan_experiments_has_axes_with_units_and_the_bound() {
        let point = |receivers, delivered_per_s| ThroughputPoint {
            nodes: 7,
            block_envelopes: 10,
            envelope_bytes: 1024,
            receivers,
            delivered_per_s,
            cpu_us_per_envelope: None,
            bound_per_s: Some(9000.0),
            failures: Vec::new(),
        };
        let report = LanReport {
            schema: SCHEMA,
            machine: MachineFacts::default(),
            conditions: "unsigned".to_owned(),
            seconds: 3,
            signing: vec![SigningPoint { threads: 1, block_envelopes: 10, signatures_per_s: 20_000.0 }],
            throughput: vec![point(1, Some(8000.0)), point(8, None), point(32, Some(5000.0))],
        };
        let page = page(&report);
        assert_says(
            &page,
            &["Throughput of 7 nodes", "Blocks of 10", "Receivers (Deliver streams", "Delivered (envelopes/s)"],
        );
        assert_says(&page, &["bound of 1024 B", "Signatures (signatures/s)", "Threads (threads)"]);
    }
}
