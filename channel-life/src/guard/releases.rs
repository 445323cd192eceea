//! Checks a whole configuration against the allowlist of certificates, policies and options. Members check updates
//! against that list before they vote.

use fabric_channel::{ChannelConfig, Msp, allowlist};

/// Why no channel may begin with this configuration: it has a certificate, policy or option outside the allowlist.
pub(super) fn flaw(genesis: &ChannelConfig) -> Option<String> {
    allowlist::check_genesis(genesis.bundle()).err().map(|unlisted| unlisted.to_string())
}

/// Warns of the parts of a configuration in force that the newest peers or this service cannot read.
pub(super) fn warnings(config: &ChannelConfig) -> Vec<String> {
    let stoppers = allowlist::parts_that_stop_peers(config.bundle()).into_iter().map(|part| {
        format!("peers can stop at the configuration in force, so repair it before you upgrade any of them: {part}")
    });
    let unreadable = config.msps().iter().find_map(Msp::unreadable).map(|why| {
        format!("this service ignores a certificate and all identities below it, so replace that certificate: {why}")
    });
    stoppers.chain(unreadable).collect()
}
