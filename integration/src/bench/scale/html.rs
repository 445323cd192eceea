//! The HTML page of `bench scale`.

use super::report::{Curve, ScaleReport, describe};
use crate::page::{Axis, Bound, Chart, Page, Part, Section, Series};

/// The curves, each with its line.
pub(super) fn page(report: &ScaleReport) -> String {
    let subtitle = format!("on {}; {}; {} s a point", report.machine, report.conditions, report.seconds);
    let mut page = Page::new("How costs grow", &subtitle);
    for curve in &report.curves {
        let Curve { against, conditions, points, line } = curve;
        let mut section = Section::new(&format!("Against {against}"));
        section.text = Some(format!("{conditions}. Through the points goes a {}.", describe(*line, against).trim()));
        let cost = Axis::linear("Processor time of a node", "us/envelope");
        let mut chart = Chart::new("Cost of an envelope", Axis::linear(&capital(against), against), cost);
        let measured: Vec<_> = points.iter().filter_map(|point| Some((point.x, point.cpu_us_per_envelope?))).collect();
        if let (Some(line), Some(first), Some(last)) = (line, measured.first(), measured.last()) {
            let ends = [first.0, last.0].map(|x| (x, line.at(x)));
            chart.bounds.push(Bound { name: "fitted line".to_owned(), series: 0, points: ends.to_vec() });
        }
        chart.series.push(Series::line("measured", measured));
        section.parts.push(chart.into());
        let failures =
            points.iter().flat_map(|point| point.failures.iter().map(|text| (point.x.to_string(), text.clone())));
        let failures: Vec<_> = failures.collect();
        if !failures.is_empty() {
            section.parts.push(Part::Facts(failures));
        }
        page.sections.push(section);
    }
    page.render()
}

fn capital(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::html::tests::assert_says;
    use crate::bench::machine::MachineFacts;
    use crate::bench::numbers::Line;
    use crate::bench::scale::ScalePoint;
    use crate::bench::table::SCHEMA;

    #[test]
    fn a_page_of_curves_has_the_fitted_line() {
        let point = |x, cost| ScalePoint {
            x,
            cpu_us_per_envelope: Some(cost),
            delivered_per_s: None,
            failures: if x > 4.0 { vec!["no port".to_owned()] } else { Vec::new() },
        };
        let points = vec![point(4.0, 10.0), point(7.0, 16.0)];
        let line = Line::fit(&[(4.0, 10.0), (7.0, 16.0)]);
        let curve = Curve { against: "nodes".to_owned(), conditions: "one channel".to_owned(), points, line };
        let report = ScaleReport {
            schema: SCHEMA,
            machine: MachineFacts::default(),
            conditions: "unsigned".to_owned(),
            seconds: 3,
            curves: vec![curve],
        };
        let page = page(&report);
        assert_says(&page, &["Against nodes", "fitted line", "Nodes (nodes)", "2.00 us for each one", "no port"]);
    }
}
