//! The HTML page of `bench targets`.

use crate::page::{Page, Part, Section, Table};

use super::console::{is_measured_alike, number, verdict};
use super::table::{Row, TargetsTable};

/// The table of targets, and what it was measured under.
pub(super) fn targets(table: &TargetsTable) -> String {
    let yardsticks = table.yardsticks.map_or_else(String::new, |yardsticks| format!("; there, {yardsticks}"));
    let profile = table.profile.as_ref().map_or_else(String::new, |profile| format!(" built as {profile}"));
    let subtitle = format!("version {}{profile}, on {}{yardsticks}", table.version, table.machine);
    let mut page = Page::new("Targets of the ordering service", &subtitle);
    let mut section = Section::new("Targets");
    section.text =
        Some("Medians of several runs. A figure counts under the conditions named below the table.".to_owned());
    section.parts.push(Part::Table(targets_table(table)));
    page.sections.push(section);
    let mut conditions = Section::new("Conditions");
    let failed = |row: &Row| (!row.failures.is_empty()).then(|| (row.name.clone(), row.failures.join("; ")));
    let mut shown = Vec::new();
    for alike in table.rows.chunk_by(is_measured_alike) {
        let names: Vec<&str> = alike.iter().map(|row| row.name.as_str()).collect();
        shown.push((names.join(", "), format!("{}. In the runs: {}.", alike[0].conditions, alike[0].circumstances)));
    }
    conditions.parts.push(Part::Facts(shown));
    page.sections.push(conditions);
    let mut failures: Vec<_> = table.rows.iter().filter_map(failed).collect();
    failures.extend(table.skipped.iter().map(|skipped| ("skipped".to_owned(), skipped.clone())));
    if !failures.is_empty() {
        let mut section = Section::new("Not measured");
        section.parts.push(Part::Facts(failures));
        page.sections.push(section);
    }
    page.render()
}

fn targets_table(table: &TargetsTable) -> Table {
    let mut shown = Table::new(&["row", "what", "unit", "median", "least", "most", "target", "verdict"]);
    for (index, row) in table.rows.iter().enumerate() {
        let of = |value: Option<f64>| value.map_or_else(|| "none".to_owned(), number);
        let goal = row.goal.map_or_else(String::new, |goal| goal.to_string());
        let Row { name, what, unit, spread, .. } = row;
        let figures = [spread.map(|it| it.median), spread.map(|it| it.min), spread.map(|it| it.max)].map(of);
        let mut texts = vec![name.clone(), what.clone(), unit.to_string()];
        texts.extend(figures);
        texts.extend([goal, verdict(row).to_owned()]);
        shown.rows.push(texts);
        if !row.failures.is_empty() || row.is_met() == Some(false) {
            shown.rows_flagged.push(index);
        }
    }
    shown
}

#[cfg(test)]
pub(super) mod tests;
