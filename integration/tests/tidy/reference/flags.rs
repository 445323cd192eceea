//! Generates docs/reference/flags.md from the help of the programs that are shipped.

use std::collections::BTreeMap;
use std::process::Command;

use integration::binary::{PROGRAMS, programs};
use skips::deadline::InTime as _;
use skips::reference::{check, quoted, table};

#[test]
fn the_reference_of_flags_is_current() {
    let mut page = Page::default();
    for program in PROGRAMS {
        page.add(&[program]);
    }
    let links = PROGRAMS.map(|program| format!("[`{program}`](#{program})")).join(", ");
    let body = format!("The programs are {links}. Each command takes `--help`, and each program `--version`.\n\n");
    check("flags", "Flags", "the programs' `--help`", "--test tidy reference", &(body + &page.text));
}

#[derive(Default)]
struct Page {
    text: String,
    /// The tables of flags so far, each with the first command that has it.
    tables: BTreeMap<String, String>,
}

impl Page {
    /// Adds a command and all commands below it.
    fn add(&mut self, words: &[&str]) {
        let output =
            Command::new(programs().unwrap().join(words[0])).args(&words[1..]).arg("--help").output_in_time().unwrap();
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        let (help, name) = (Help::parse(&String::from_utf8(output.stdout).unwrap()), words.join(" "));
        let marks = if words.len() == 1 { "##" } else { "###" };
        self.text += &format!("{marks} {name}\n\n{}\n\n```text\n{}\n```\n\n", escaped(help.about.trim()), help.usage);
        if !help.flags.is_empty() {
            let is_long = help.flags.len() > 3;
            let rows = help.flags.iter().map(|(flag, meaning)| [quoted([flag]), escaped(meaning.trim())]);
            let flags = table(["argument", "meaning"], rows);
            match self.tables.entry(flags.clone()).or_insert_with(|| name.clone()) {
                first if *first != name && is_long => {
                    self.text += &format!("It has the flags of [`{first}`](#{}).\n\n", first.replace(' ', "-"));
                }
                _ => self.text += &flags,
            }
        }
        if !help.after.is_empty() {
            self.text += &format!("```text\n{}\n```\n\n", help.after);
        }
        for (command, _) in help.commands.iter().filter(|(command, _)| command != "help") {
            self.add(&[words, &[command.as_str()]].concat());
        }
    }
}

/// The parts of a text that clap prints.
struct Help {
    about: String,
    usage: String,
    /// Each with its meaning.
    commands: Vec<(String, String)>,
    flags: Vec<(String, String)>,
    after: String,
}

impl Help {
    fn parse(text: &str) -> Self {
        let (about, rest) = text.split_once("Usage: ").unwrap();
        let (usage, rest) = rest.split_once("\n\n").unwrap();
        let (mut commands, mut flags, mut after) = (Vec::new(), Vec::new(), Vec::new());
        let (mut heading, mut lines) = ("", rest.lines().peekable());
        while let Some(line) = lines.next() {
            let entries = if heading == "Commands:" { &mut commands } else { &mut flags };
            match line.len() - line.trim_start().len() {
                _ if line.trim().is_empty() => {}
                0 if line.ends_with(':') && lines.peek().is_some_and(|next| begins_a_list(line, next)) => {
                    heading = line
                }
                0 => after.extend([line].into_iter().chain(lines.by_ref())),
                2 | 6 => {
                    let (name, meaning) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
                    entries.push((name.to_owned(), meaning.trim().to_owned()));
                }
                _ => append(&mut entries.last_mut().unwrap().1, line.trim()),
            }
        }
        flags.retain(|(flag, _)| !["-h, --help", "-V, --version"].contains(&flag.as_str()));
        let usage = usage.lines().map(str::trim).collect::<Vec<_>>().join("\n");
        Self { about: about.to_owned(), usage, commands, flags, after: after.join("\n") }
    }
}

fn begins_a_list(heading: &str, next: &str) -> bool {
    heading == "Commands:" || next.trim_start().starts_with(['-', '<', '['])
}

/// Joins the paragraphs and the listed values of a flag's help, which end without a full stop.
fn append(meaning: &mut String, line: &str) {
    if !meaning.is_empty() {
        *meaning += if meaning.ends_with(['.', ':', ']']) || line.starts_with('[') { " " } else { ". " };
    }
    match line.strip_prefix("- ").map(|value| value.split_once(':').unwrap_or((value, ""))) {
        Some((value, "")) => *meaning += &quoted([value]),
        Some((value, text)) => *meaning += &format!("`{value}`: {}", text.trim()),
        None => *meaning += line,
    }
}

/// Outside code, Markdown would take a name in angle brackets for HTML, and a star for emphasis.
fn escaped(text: &str) -> String {
    let escape = |(at, part): (usize, &str)| match at % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    };
    text.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}
