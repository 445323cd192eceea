//! Everything that `--help` of a release lists is still offered.

use std::collections::BTreeSet;
use std::process::Command;

use clap::Parser as _;
use integration::binary;
use skips::deadline::InTime as _;

use super::{assert_nothing_is_gone, sections, text};

#[test]
fn every_command_and_flag_stands() {
    let mut gone = Vec::new();
    let texts = ["help.txt", "23865a62/help.txt"].map(text);
    for (command, released) in texts.iter().flat_map(|text| sections(text)) {
        let (released, today) = (offers(released), offers(&help(command)));
        assert!(released.contains("--help"), "the help of {command} is not understood");
        gone.extend(released.difference(&today).map(|offer| format!("{command} {offer}")));
    }
    gone.retain(|offer| !CHANGED_DEFAULTS.contains(&offer.as_str()));
    assert_nothing_is_gone(&gone);
}

/// The changelog announces these.
const CHANGED_DEFAULTS: [&str; 3] =
    ["orderer-node dev --level <> = 1", "bench compare --seconds <> = 10", "bench targets --seconds <> = 10"];

fn help(command: &str) -> String {
    let words: Vec<&str> = command.split(' ').chain(["--help"]).collect();
    let program = match words[0] {
        // Cargo does not build this one for the test. Its `main` parses with this type.
        "channel" => return channel_tool::arguments::Arguments::try_parse_from(words).unwrap_err().to_string(),
        "frontend-shim" => binary::frontend_shim().unwrap(),
        "orderer" => binary::orderer().unwrap(),
        "orderer-node" => binary::orderer_node().unwrap(),
        "bench" => env!("CARGO_BIN_EXE_bench").into(),
        "campaign" => env!("CARGO_BIN_EXE_campaign").into(),
        "geo" => env!("CARGO_BIN_EXE_geo").into(),
        "loadgen" => env!("CARGO_BIN_EXE_loadgen").into(),
        "mutants" => env!("CARGO_BIN_EXE_mutants").into(),
        "sim" => env!("CARGO_BIN_EXE_sim").into(),
        "wan" => env!("CARGO_BIN_EXE_wan").into(),
        other => panic!("there is no program {other}"),
    };
    String::from_utf8(Command::new(program).args(&words[1..]).env("NO_COLOR", "1").output_in_time().unwrap().stdout)
        .unwrap()
}

/// What a help text lets one type, as `dev`, `--quick`, `--out <>`, `-o, --out <>` or `--payload <> real`,
/// and what holds otherwise, as `--nodes <> = 4`. Descriptions, and what a flag's value is called, are free to change.
fn offers(help: &str) -> BTreeSet<String> {
    let (mut offers, mut entry) = (BTreeSet::new(), String::new());
    for line in help.lines() {
        let content = line.trim_start();
        // Clap indents an entry by two columns, and by six where a flag has no short form.
        if !content.is_empty() && matches!(line.len() - content.len(), 2 | 6) {
            // An argument that has become optional can still be given.
            let head = content.split("  ").next().unwrap();
            let head = &head
                .strip_prefix('[')
                .map_or_else(|| head.to_owned(), |rest| format!("<{}", rest.replacen(']', ">", 1)));
            entry = head.split_once(" <").map_or_else(|| head.to_owned(), |(flag, _)| format!("{flag} <>"));
            if let Some((_, long)) = entry.split_once(", ") {
                offers.insert(entry.clone());
                entry = long.to_owned();
            }
            offers.insert(entry.clone());
        } else if let Some(value) = content.strip_prefix("- ") {
            offers.insert(format!("{entry} {}", value.split(':').next().unwrap()));
        }
        // Several words describe a default, and may be reworded.
        let default = content.split_once("[default: ").and_then(|(_, rest)| rest.split_once(']'));
        offers.extend(default.filter(|(value, _)| !value.contains(' ')).map(|(value, _)| format!("{entry} = {value}")));
    }
    offers
}
