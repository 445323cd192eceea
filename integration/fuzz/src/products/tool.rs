//! What the `channel` tool does with a file that somebody else has made.

use std::fmt;

use bytes::Bytes;
use channel_tool::arguments::Arguments;
use clap::Parser as _;
use fabric_channel::bounds;

use super::configurations::{self, present};
use crate::outcome::Outcome;
use crate::target::{SEED, Seed};

/// Both forms of `channel inspect`.
pub fn inspect(input: &[u8]) -> Outcome {
    run("inspect input", input).and_then(|()| run("inspect --json input", input)).map(|()| "shown").into()
}

/// `channel explain`. The updates have no valid signatures, so what it says of them is of no interest.
pub fn explain(input: &[u8]) -> Outcome {
    Outcome::accepted(if run("explain --config config --update input", input).is_ok() { "accepted" } else { "refused" })
}

/// Blocks below the limits, and the ordinary updates: their sets are shown by the same code as a configuration.
pub fn files() -> Vec<Seed> {
    let mut blocks = configurations::blocks();
    blocks.retain(|block| bounds::check_block(&Bytes::copy_from_slice(&block.bytes)).is_ok());
    blocks.iter_mut().for_each(|block| block.name += "-block");
    blocks.into_iter().chain(updates().into_iter().filter(|update| update.name.starts_with(SEED))).collect()
}

/// Updates below the limits.
pub fn updates() -> Vec<Seed> {
    let mut updates = configurations::updates();
    updates.retain(|update| bounds::check_update(present().bundle(), &update.bytes).is_ok());
    updates
}

fn run(command: &str, input: &[u8]) -> Result<(), anyhow::Error> {
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("input"), input)?;
    std::fs::write(folder.path().join("config"), present().bundle().tree().encode())?;
    let word = |word: &str| if ["input", "config"].contains(&word) { folder.path().join(word) } else { word.into() };
    let arguments = Arguments::try_parse_from(["channel"].into_iter().chain(command.split(' ')).map(word));
    channel_tool::run(arguments.expect("a valid command line"), &mut Discard)
}

struct Discard;

impl fmt::Write for Discard {
    fn write_str(&mut self, _: &str) -> fmt::Result {
        Ok(())
    }
}
