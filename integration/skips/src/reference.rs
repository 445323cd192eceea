//! Keeps the pages in `docs/reference` equal to what tests generate from the code.

use std::fs;
use std::path::Path;

/// Compares the page `name` with its title and `body`, or writes it if the variable `UPDATE_REFERENCE` is `1`.
///
/// `source` says where the facts come from, and `test` is what selects the calling test in `cargo test --workspace`.
/// Links in `body` begin with `docs/` or `configs/`, as citations in the code do.
///
/// # Panics
/// The page differs, or cannot be written.
#[track_caller]
pub fn check(name: &str, title: &str, source: &str, test: &str, body: &str) {
    let command = format!("UPDATE_REFERENCE=1 cargo test --workspace {test}");
    let body = body
        .trim()
        .replace("](docs/reference/", "](")
        .replace("](docs/", "](../")
        .replace("](configs/", "](../../configs/");
    let page = format!("# {title}\n\nThis page is generated from {source} by `{command}`.\n\n{body}\n");
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference");
    let path = folder.join(name).with_extension("md");
    if std::env::var_os("UPDATE_REFERENCE").is_some_and(|value| value == "1") {
        let written = fs::create_dir_all(&folder).and_then(|()| fs::write(&path, &page));
        return written.unwrap_or_else(|error| panic!("cannot write {}: {error}", path.display()));
    }
    let stored = fs::read_to_string(&path).unwrap_or_default();
    let (mut stored_lines, mut lines) = (stored.lines(), page.lines());
    for number in 1.. {
        match (stored_lines.next(), lines.next()) {
            (None, None) => return,
            (stored, wanted) => assert!(
                stored == wanted,
                "{}:{number} is stale. Run `{command}`.\nthe page: {}\nthe code: {}",
                path.display(),
                stored.unwrap_or_default(),
                wanted.unwrap_or_default(),
            ),
        }
    }
}

/// A table in Markdown, with an empty line after it.
pub fn table<const N: usize>(columns: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let line = |cells: [String; N]| format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "));
    let rows: String = rows.into_iter().map(line).collect();
    format!("{}{}|\n{rows}\n", line(columns.map(str::to_owned)), "|---".repeat(N))
}

/// Names as code, with commas between them.
pub fn quoted(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    names.into_iter().map(|name| format!("`{}`", name.as_ref())).collect::<Vec<_>>().join(", ")
}

/// The first paragraph of the comment that ends these lines of Rust, in one line. Attributes may follow it.
#[must_use]
pub fn comment_at_end(lines: &[&str]) -> String {
    let upwards = lines.iter().rev().map(|line| line.trim()).skip_while(|line| line.starts_with("#["));
    let mut comment: Vec<_> = upwards.map_while(|line| line.strip_prefix("///").or(line.strip_prefix("//"))).collect();
    comment.reverse();
    comment.into_iter().map(str::trim).take_while(|line| !line.is_empty()).collect::<Vec<_>>().join(" ")
}

/// The section with this heading in the documentation of a module, as a section of a page.
///
/// # Panics
/// There is no such section.
#[must_use]
pub fn module_section(source: &str, heading: &str) -> String {
    let lines = source.lines().map_while(|line| line.strip_prefix("//!")).map(|it| it.strip_prefix(' ').unwrap_or(it));
    let below = lines.skip_while(|line| line.strip_prefix("# ") != Some(heading)).skip(1);
    let text = below.take_while(|line| !line.starts_with("# ")).collect::<Vec<_>>().join("\n");
    assert!(!text.is_empty(), "the module has no section {heading:?}");
    format!("## {heading}\n\n{}\n\n", text.trim())
}
