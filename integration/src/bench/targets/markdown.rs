//! The table of targets as Markdown.

use std::fmt::Write as _;

use crate::bench::console::number;
use crate::bench::numbers::Spread;
use crate::bench::table::{Goal, Row, TargetsTable};

/// A line on the machine, and the table.
pub(super) fn targets(table: &TargetsTable) -> String {
    let yardsticks = table.yardsticks.map_or_else(String::new, |yardsticks| format!("; there, {yardsticks}"));
    let mut text = format!("Version {} on {}{yardsticks}.\n\n", table.version, table.machine);
    text += "| row | measure | target | median (range) | met |\n|---|---|---|---|---|\n";
    for row in &table.rows {
        let Row { name, what, unit, .. } = row;
        let _ = writeln!(text, "| `{name}` | {what}; {unit} | {} | {} | {} |", target(row), figures(row), met(row));
    }
    text
}

fn target(row: &Row) -> String {
    match row.goal {
        Some(Goal::AtMost(limit)) => format!("<= {}", grouped(&limit.to_string())),
        Some(Goal::AtLeast(limit)) => format!(">= {}", grouped(&limit.to_string())),
        None => String::new(),
    }
}

fn figures(row: &Row) -> String {
    let Some(Spread { median, min, max }) = row.spread else { return "none".to_owned() };
    let [median, min, max] = [median, min, max].map(|value| grouped(&number(value)));
    if row.values.len() == 1 { format!("{median} (one run)") } else { format!("{median} ({min} to {max})") }
}

fn met(row: &Row) -> &'static str {
    match (row.is_met(), row.failures.is_empty()) {
        (_, false) => "**failed**",
        (Some(true), true) => "yes",
        (Some(false), true) => "**no**",
        (None, true) => "",
    }
}

/// Separates the thousands of a whole number.
fn grouped(number: &str) -> String {
    if number.len() <= 3 || !number.bytes().all(|byte| byte.is_ascii_digit()) {
        return number.to_owned();
    }
    let (thousands, rest) = number.split_at(number.len() - 3);
    format!("{},{rest}", grouped(thousands))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::table::Unit;
    use crate::bench::table::tests::row;

    #[test]
    fn a_row_has_its_target_median_range_and_verdict() {
        let mut table = TargetsTable::empty();
        table.rows.push(row("a", Unit::EnvelopesPerS, Some(Goal::AtLeast(5600.0)), &[975.0, 10_596.0, 1e6]));
        table.rows.push(row("b", Unit::Verifications, Some(Goal::AtMost(0.045)), &[0.0456]));
        table.rows.push(row("c", Unit::Milliseconds, None, &[]));
        table.rows[2].failures.push("no leader".to_owned());
        let rows = "| `a` | something; envelopes/s | >= 5,600 | 10,596 (975 to 1,000,000) | yes |\n\
                    | `b` | something; V | <= 0.045 | 0.046 (one run) | **no** |\n\
                    | `c` | something; ms |  | none | **failed** |\n";
        assert!(targets(&table).ends_with(rows), "{}", targets(&table));
    }
}
