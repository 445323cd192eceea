//! Compares the heights of peers with the chain that is recovered. A peer with a later block could not follow it.

use super::chain::Chain;
use super::copying::newest_config;
use super::stopped_node::StoppedNode;
use crate::commands::stopped::peers::anchor_peers;
use crate::ledgers::sources::Source;

impl StoppedNode {
    /// The anchor peers in the channel's configuration, if the operator has given an identity for peers.
    pub(super) fn unnamed_peers(&self, chain: &Chain) -> anyhow::Result<Vec<Source>> {
        let (peers, config) = (&self.request.peers, newest_config(chain)?);
        let unnamed =
            anchor_peers(&config).into_iter().filter(|it| peers.reader_msp_dir.is_some() && !peers.peer.contains(it));
        Ok(unnamed.map(|address| self.reader.source(&address, &config, |_| true).of_peer()).collect())
    }
}

/// Prints the highest height that a peer may have, and the peers' heights that operators have recorded. Uncertified
/// blocks do not count: a peer may have other blocks under their numbers.
pub(super) fn say_peers(chain: &Chain) -> anyhow::Result<()> {
    let (height, read) = (chain.ledger.certified_height(), chain.exchange.peers()?);
    for (address, theirs) in &read {
        let warning = if *theirs > height { "WARNING: " } else { "" };
        chain.say(format!("{warning}an operator reports that peer {address} had height {theirs}"));
    }
    for address in anchor_peers(&newest_config(chain)?).iter().filter(|it| !read.contains_key(*it)) {
        chain.say(format!("WARNING: nobody has read the anchor peer {address}"));
    }
    if read.is_empty() {
        chain.say("WARNING: nobody has read a peer");
    }
    chain.say(format!("no peer may have a height above {height}: ask each organisation (`peer channel getinfo`)"));
    Ok(())
}
