//! The part of a report that says whether the channel could go on after an update.
//!
//! It runs the nodes' own checks (`guard`), without the facts that only running nodes know.

use blockcutter::update_rule::Signers;
use channel_life::guard::{self, Authors, Known};
use fabric_channel::update::ElementKey;
use fabric_channel::{Bundle, ChannelConfig};

use crate::report::display::{Report, line};
use crate::report::time;

/// Runs the checks by which nodes refuse an update that would stop the channel, and prints their warnings.
///
/// # Errors
/// The channel would stop, so the nodes refuse the update.
pub fn check_effect(current: &Bundle, next: &ChannelConfig, report: &mut Report) -> anyhow::Result<()> {
    let Ok(current) = ChannelConfig::from_bundle(current.clone()) else { return Ok(()) };
    let warnings = offline(|known| guard::check_update(&current, next, known))?;
    warnings.iter().for_each(|warning| line!(report, "WARNING: {warning}"));
    if offline(|known| guard::depends_on_signers(&current, next, known)) {
        line!(
            report,
            "note: the configuration does not say by which identities the nodes sign. The node that takes the update \
             checks that they will satisfy BlockValidation"
        );
    }
    Ok(())
}

/// Prints warnings about the rights that the signers of an update lose by it.
pub fn describe_authors(
    current: &Bundle,
    next: &ChannelConfig,
    signers: &[Vec<u8>],
    changed: &[ElementKey],
    report: &mut Report,
) {
    let Ok(current) = ChannelConfig::from_bundle(current.clone()) else { return };
    let authors = Authors { signers, changed, orderer: None, now_unix_s: time::now_unix_s() };
    guard::of_authors(&current, next, authors).iter().for_each(|warning| line!(report, "WARNING: {warning}"));
}

/// Prints the warnings that the nodes would give about a configuration at a join or a takeover.
pub fn describe_flaws(config: &ChannelConfig, report: &mut Report) {
    let found = offline(|known| [guard::flaws(config, known), guard::warnings(config, known)].concat());
    found.iter().for_each(|warning| line!(report, "WARNING: {warning}"));
}

/// Checks the configuration that a channel is to begin with.
///
/// # Errors
/// The nodes would refuse to join the channel.
pub fn check_genesis(config: &ChannelConfig) -> anyhow::Result<()> {
    offline(|known| guard::check_genesis(config, known))
        .map_err(|flaw| anyhow::anyhow!("nodes refuse to begin this channel: {flaw}. Make a new genesis block"))
}

fn offline<T>(ask: impl FnOnce(Known<'_>) -> T) -> T {
    ask(Known { signers: &Signers::default(), settings: &Default::default() })
}
