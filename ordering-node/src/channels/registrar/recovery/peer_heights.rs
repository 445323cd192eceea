//! Compares the heights of peers with the chain that is recovered. A peer with a later block could not follow it.

use super::StoppedNode;
use super::chain::Chain;
use super::copying::newest_config;
use crate::channels::registrar::stopped::peers::anchor_peers;

impl StoppedNode {
    /// Reads from the anchor peers in the channel's configuration, if the operator has given an identity for peers.
    pub(super) async fn read_anchor_peers(&self, chain: &Chain) -> anyhow::Result<()> {
        let (peers, config) = (&self.request.peers, newest_config(chain)?);
        let unnamed =
            anchor_peers(&config).into_iter().filter(|it| peers.reader_msp_dir.is_some() && !peers.peer.contains(it));
        let sources: Vec<_> =
            unnamed.map(|address| self.reader.source(&address, &config, |_| true).of_peer()).collect();
        self.read_unnamed(chain, &sources).await
    }
}

/// Says which peers any operator has read, and which not. None may have more than `height` blocks.
pub(super) fn say_peers(chain: &Chain, height: u64) -> anyhow::Result<()> {
    let read = chain.exchange.peers()?;
    for (address, theirs) in &read {
        let verdict = if *theirs > height {
            "WARNING: the proposal lacks some of its blocks"
        } else {
            "the proposal has all its blocks"
        };
        chain.say(format!("peer {address} had height {theirs}: {verdict}"));
    }
    for address in anchor_peers(&newest_config(chain)?).iter().filter(|it| !read.contains_key(*it)) {
        chain.say(format!("WARNING: nobody has read the anchor peer {address}"));
    }
    let others = if read.is_empty() { "WARNING: nobody has read a peer. No peer" } else { "no other peer" };
    chain.say(format!("{others} may have a height above {height}: ask each organisation (`peer channel getinfo`)"));
    Ok(())
}
