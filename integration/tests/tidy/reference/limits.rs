//! Generates docs/reference/limits.md. `limits.template` says what each limit means, and the code gives its value.
//!
//! The template names a constant as `{NAME}`. If several files have one of that name, `{file.rs NAME}` gives the end of
//! its path. A field's value in a struct expression is `{file.rs field}`, or `{NAME.field}` within a constant's line.
//! The values are read from the sources, because most of these constants are private.

use std::fs;
use std::path::PathBuf;

use skips::reference::{check, module_section};

#[test]
fn the_reference_of_limits_is_current() {
    let sources = Sources::read();
    let mut pieces = include_str!("limits.template").split('{');
    let mut body = pieces.next().unwrap().to_owned();
    for piece in pieces {
        let (placeholder, rest) = piece.split_once('}').unwrap();
        body += &match placeholder.split_once(' ').unwrap_or(("", placeholder)) {
            (file, heading) if heading.starts_with('#') => sources.section(file, &heading[1..]),
            (file, name) => sources.shown(file, name),
        };
        body += rest;
    }
    check("limits", "Limits", "a template and the constants of the code", "--test tidy reference", &body);
}

#[test]
fn values_are_computed_and_shown_with_their_units() {
    let text = "const A_BYTES: u32 = 3 << 2 * 10;\npub const B: usize = A_BYTES as usize / 4 * 3;\n\
                const C: Duration = Duration::from_secs(2 * 60 * 60);\n    d: Duration::from_millis(1_500),\n\
                const E: Self = Self { base: 16 << 10, per_byte: 20 };";
    let sources = Sources(vec![(PathBuf::from("a.rs"), text.to_owned())]);
    let shown = ["A_BYTES", "B", "C", "d", "E.base", "E.per_byte"].map(|name| sources.shown("a.rs", name));
    assert_eq!(shown, ["3 MiB", "2,359,296", "2 h", "1,500 ms", "16 KiB", "20"]);
}

/// The files of all crates but their tests, each with its text.
struct Sources(Vec<(PathBuf, String)>);

impl Sources {
    fn read() -> Self {
        let crates = crate::PRODUCT
            .into_iter()
            .chain(["integration/fuzz"])
            .map(|name| crate::workspace().join(name).join("src"));
        let mut paths = Vec::new();
        crates.for_each(|folder| crate::walk(&folder, ".rs", &mut paths));
        let read = |path: PathBuf| {
            let text = fs::read_to_string(&path).unwrap();
            (path, text.split("#[cfg(test)]\nmod tests {").next().unwrap().to_owned())
        };
        Self(paths.into_iter().filter(|path| crate::module_of(path).is_some()).map(read).collect())
    }

    /// A section of a module's documentation, as a subsection.
    fn section(&self, file: &str, heading: &str) -> String {
        let (_, text) = self.0.iter().find(|(path, _)| path.ends_with(file)).unwrap();
        format!("#{}", module_section(text, heading).trim_end())
    }

    fn shown(&self, file: &str, name: &str) -> String {
        let (text, expression) = self.definition(file, name);
        let lower = name.to_lowercase();
        if let Some((unit, count)) = expression.strip_prefix("Duration::from_").and_then(|call| call.split_once('(')) {
            let factor = [("secs", 1000), ("millis", 1)].into_iter().find(|(it, _)| *it == unit).unwrap().1;
            let milliseconds = self.value(text, count.trim_end_matches(')')) * factor;
            in_units(milliseconds, &[(3_600_000, " h"), (1000, " s"), (1, " ms")])
        } else if lower.contains("bytes") || lower.ends_with("base") {
            in_units(self.value(text, expression), &[(1 << 20, " MiB"), (1 << 10, " KiB"), (1, " bytes")])
        } else {
            in_units(self.value(text, expression), &[(1, "")])
        }
    }

    /// The text of the one file that defines the name, and the expression of its value.
    fn definition(&self, file: &str, name: &str) -> (&str, &str) {
        let files = self.0.iter().filter(|(path, _)| path.ends_with(file));
        let found: Vec<_> = files.filter_map(|(_, text)| Some((text.as_str(), expression(text, name)?))).collect();
        assert!(found.len() == 1, "limits.template: {} files define {file} {name}", found.len());
        found[0]
    }

    /// Computes products, quotients and a shift of numbers and constants. `text` is the file that has the expression.
    fn value(&self, text: &str, written: &str) -> u64 {
        if let Some((number, bits)) = written.split_once(" << ") {
            return self.value(text, number) << self.value(text, bits);
        }
        if let Some(at) = written.rfind(['*', '/']) {
            let (left, right) = (self.value(text, &written[..at]), self.value(text, &written[at + 1..]));
            return if written[at..].starts_with('*') { left * right } else { left / right };
        }
        let operand = written.split(" as ").next().unwrap().trim();
        operand.replace('_', "").parse().unwrap_or_else(|_| {
            let own = expression(text, operand).map(|expression| (text, expression));
            let (text, expression) = own.unwrap_or_else(|| self.definition("", operand));
            self.value(text, expression)
        })
    }
}

fn expression<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    if let Some((constant, field)) = name.split_once('.') {
        let (_, rest) = expression(text, constant)?.split_once(&format!(" {field}: "))?;
        return rest.split([',', '}']).next();
    }
    let (constant, field) = (format!("const {name}: "), format!("{name}: "));
    // A search in every line of every file would take seconds without optimisation.
    let from = text[..text.find(&field)?].rfind('\n').unwrap_or(0);
    text[from..].lines().find_map(|line| match line.split_once(&constant) {
        Some((_, rest)) => rest.split_once(" = ")?.1.strip_suffix(';'),
        None => line.trim().strip_prefix(&field)?.strip_suffix(','),
    })
}

/// In the first unit of which it is a multiple.
fn in_units(value: u64, units: &[(u64, &str)]) -> String {
    let (size, unit) = units.iter().find(|(size, _)| value.is_multiple_of(*size)).unwrap();
    let mut digits = (value / size).to_string();
    for at in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(at, ',');
    }
    digits + *unit
}
