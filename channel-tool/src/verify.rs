//! `channel verify`: a chain of blocks, offline, as a peer verifies it.
//!
//! Each block has to follow from the last, and to satisfy the BlockValidation policy of the configuration in force. A
//! configuration block is recomputed from the update in it, and its configuration is in force from the next block on.
//! Beyond what peers refuse, a block has to name the latest configuration block, by which nodes that join find their
//! configuration. See fabric-channel/CONTRACT.md#config-transactions and fabric-channel/CONTRACT.md#block-verification.

mod block_files;
mod chain;
mod evidence;
mod start;

use anyhow::Context as _;

use self::block_files::{by_number, read_block};
use self::chain::Chain;
use crate::arguments::VerifyArgs;
use crate::failure::usage;
use crate::report::display::{Report, line};
use crate::report::explain::{check_genesis, describe_flaws};
use crate::report::time;

/// Verifies all blocks in order of their numbers and reports the tip, or the first fault.
pub(crate) fn run(arguments: &VerifyArgs, report: &mut Report) -> anyhow::Result<()> {
    if arguments.blocks.first().is_some_and(|path| evidence::is_evidence(path)) {
        return evidence::run(arguments, report);
    }
    let trusted = arguments.from_trusted.as_deref().map(start::Trusted::parse).transpose().map_err(usage)?;
    let files = by_number(&arguments.blocks)?;
    let genesis = read_block(&arguments.genesis).context("the genesis block")?;
    let (mut chain, first) = match trusted {
        None => (start::from_genesis(&genesis, &files)?, 1),
        Some(trusted) => {
            let first = trusted.number.checked_add(1).context("the trusted block cannot be the last of all numbers")?;
            (start::from_trusted(&genesis, &trusted, &files)?, first)
        }
    };
    let mut verdict = Ok(());
    for (position, (number, path)) in (first..).zip(files.range(first..)) {
        if *number != position {
            verdict = Err(anyhow::anyhow!("block {position} is missing, the next one at hand is {number}"));
            break;
        }
        verdict = read_block(path).and_then(|block| chain.append(&block));
        if verdict.is_err() {
            break;
        }
    }
    describe(&chain, report);
    if genesis.is_unhashed_genesis() {
        line!(
            report,
            "WARNING: block 0 has no data hash, so no later block vouches for it: compare it with the copies of others"
        );
    }
    verdict?;
    // Fail for a configuration that nodes would refuse only if the chain is a lone genesis block. A chain with further
    // blocks is valid whatever its configuration's flaws, and nodes accept it.
    if chain.number == 0 { check_genesis(chain.config()) } else { Ok(()) }
}

fn describe(chain: &Chain, report: &mut Report) {
    line!(report, "channel        {}", chain.channel_id());
    line!(report, "blocks         {} good", chain.blocks);
    line!(report, "config blocks  {} (sequence {})", chain.config_blocks, chain.sequence());
    line!(report, "last           block {}, header hash {}", chain.number, hex::encode(chain.hash));
    if let Some(time) = chain.time() {
        line!(report, "its time       {}", time::of_block(time));
    }
    describe_flaws(chain.config(), report);
}
