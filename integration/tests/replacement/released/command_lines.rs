//! Everything that `--help` of the last release lists is still offered, apart from what the changelog announces.

use std::collections::BTreeSet;
use std::process::Command;

use integration::binary;
use skips::deadline::InTime as _;

use super::{assert_nothing_is_gone, sections, text};

#[test]
fn every_command_and_flag_stands() {
    let mut gone = Vec::new();
    let text = text("ea2e13d8/help.txt");
    for (command, released) in sections(&text).filter(|(command, _)| *command != "orderer-node node") {
        let (released, today) = (offers(released), offers(&help(&command.replace("orderer-node", "orderer"))));
        assert!(released.contains("--help"), "the help of {command} is not understood");
        gone.extend(released.difference(&today).map(|offer| format!("{command} {offer}")));
    }
    gone.retain(|offer| !is_announced(offer));
    assert_nothing_is_gone(&gone);
}

/// `orderer` has the commands of `orderer-node`, and no program takes a TOML file.
fn is_announced(offer: &str) -> bool {
    let of_old_program = |rest: &str| offer.starts_with("orderer-node ") && offer.ends_with(rest);
    [" --config <>", " node", " help", " --version", " -V, --version"].into_iter().any(of_old_program)
        || offer == "frontend-shim --config <>"
}

fn help(command: &str) -> String {
    let words: Vec<&str> = command.split(' ').chain(["--help"]).collect();
    let program = match words[0] {
        name @ ("channel" | "frontend-shim" | "orderer") => binary::programs().unwrap().join(name),
        "bench" => env!("CARGO_BIN_EXE_bench").into(),
        "campaign" => env!("CARGO_BIN_EXE_campaign").into(),
        "geo" => env!("CARGO_BIN_EXE_geo").into(),
        "loadgen" => env!("CARGO_BIN_EXE_loadgen").into(),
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
