//! The steps by which operators bring channels back after their group has lost too many disks
//! (docs/disaster-recovery.md; the reasons are in docs/internals/disaster-recovery.md).
//!
//! Each step works on the data folder of a stopped node, and on a folder that the operators pass on. It may be repeated
//! or killed at any point. [`fabric_channel::recovery`] decides what may be signed.

mod attendance;
mod authorising;
mod chain;
mod consent;
mod copying;
mod exchange;
mod guide;
mod mending;
mod origins;
mod peer_heights;
mod proposing;
mod request;
mod running;
mod stopped_node;
pub(crate) mod torn_tail;
mod turns;

use std::collections::BTreeSet;
use std::time::SystemTime;

use anyhow::{Context as _, ensure};
use fabric_proto::ChannelId;

use self::chain::Chain;
use self::exchange::Exchange;
pub(crate) use self::guide::note_finished;
pub(crate) use self::request::{Done, Request, Step};
pub(crate) use self::running::{recovered_channels, routes};
pub(crate) use self::stopped_node::StoppedNode;
pub(crate) use super::stopped::is_busy;
use super::stopped::journals::{Journals, Tail};
pub(crate) use super::stopped::owner::AsOwner;
use super::stopped::{is_left_to_start, read_join_block, say};
use crate::data_folder::join_block::JoinBlock;

impl StoppedNode {
    /// Takes a step for each channel, prints what it finds, and tells `done` of each channel that it finishes.
    pub(crate) async fn take_step(&mut self, step: Step, done: &mut dyn FnMut(Done)) -> anyhow::Result<()> {
        let chains = self.open_chains(step)?;
        self.warn_of_left_out(&chains);
        self.warn_of_fence(&chains);
        self.take(step, &chains, done).await
    }

    fn open_chains(&mut self, step: Step) -> anyhow::Result<Vec<Chain>> {
        let channels = self.channels(step)?;
        channels.iter().map(|id| Chain::open(self, id, step).with_context(|| format!("channel {id}"))).collect()
    }

    fn warn_of_left_out(&self, chains: &[Chain]) {
        for left_out in
            self.joined.iter().filter(|id| self.request.channel.is_empty() && chains.iter().all(|it| it.id() != *id))
        {
            say(
                left_out,
                "WARNING: it is not in the folder, and is not recovered. If it has stopped too, run `gather` here",
            );
        }
    }

    async fn take(&self, step: Step, chains: &[Chain], done: &mut dyn FnMut(Done)) -> anyhow::Result<()> {
        // Skip this check for the later steps of a guided recovery: those work only on the channels that are due, and a
        // source may have none of them.
        if step == Step::Gather || self.request.step == Some(Step::Propose) {
            self.check_named(chains).await?;
        }
        if step == Step::Gather {
            self.gather_blocks(chains).await?;
        }
        // Giving up a group stops all its channels, so none is signed unless all can be.
        if step == Step::Sign {
            for chain in chains {
                self.prepare_signing(chain).await.with_context(|| format!("channel {}", chain.id()))?;
            }
        }
        // Use the same time for all channels, so that channels which have shared a group share the new one.
        let now = SystemTime::now();
        for chain in chains {
            let taken = match step {
                Step::Gather => self.gather(chain, now),
                Step::Propose => self.propose(chain).await,
                Step::Sign => self.sign(chain),
                Step::Apply => self.apply(chain).await,
            };
            let tip = taken.with_context(|| format!("channel {}", chain.id()))?;
            done(Done { step, channel: chain.id().clone(), block: tip.number, hash: tip.header_hash });
        }
        Ok(())
    }

    fn tail(&self, chain: &Chain) -> anyhow::Result<Tail> {
        let (config, store, keys) = (&self.config, &self.store, &self.keys);
        let tail = Journals { config, store, keys, id: chain.id(), ledger: &chain.ledger }
            .tail(exchange::FILE_BYTES_MAX / 2)?;
        if let Some(journal) = &tail.lost_journal {
            chain.say(format!("{} is empty or damaged: this node counts as one that lost its disk. If its volume is only not mounted, mount it and begin again", journal.display()));
        }
        Ok(tail)
    }

    /// The channels to work on. Joins those whose join blocks are given.
    fn channels(&mut self, step: Step) -> anyhow::Result<BTreeSet<ChannelId>> {
        let Request { folder, join: given, channel: named, .. } = &self.request;
        for path in given.iter().chain(&self.config.channels) {
            let join = read_join_block(path)?;
            let channel = join.config.channel_id();
            let is_unasked = !given.contains(path) && is_left_to_start(&join, &self.store.notes());
            if is_unasked || (!named.is_empty() && !named.contains(channel)) {
                continue;
            }
            if self.joined.insert(channel.clone()) {
                self.store.keep(channel, &join.encoded)?;
            }
            let kept = JoinBlock::decode(self.store.read(channel)?).ok();
            let Some(kept) = kept.filter(|_| given.contains(path)) else { continue };
            if kept.number != join.number && step == Step::Gather {
                let line = format!(
                    "{} is not used, because this node has joined with block {}. If it is needed, move \
                     joined/{channel}.block out of the data folder",
                    path.display(),
                    kept.number
                );
                say(channel, line);
            }
            ensure!(
                kept.number != join.number || kept.header_hash == join.header_hash,
                "this node has joined channel {channel} with another block {} than {}. If that one was wrong, move \
                 joined/{channel}.block and ledger/{channel} out of the data folder",
                join.number,
                path.display()
            );
        }
        let mut channels: BTreeSet<_> = named.iter().cloned().collect();
        if channels.is_empty() {
            channels = Exchange::channels(folder)?;
            channels.extend(self.joined.iter().filter(|_| step == Step::Gather).cloned());
        }
        ensure!(
            !channels.is_empty(),
            "{} holds no channel, nor does this node: gather with --join and a block of each",
            folder.display()
        );
        if let Some(unknown) = channels.difference(&self.joined).next() {
            anyhow::bail!(
                "this node has not joined channel {unknown}: give its genesis block or a config block with --join, or \
                 name the other channels with --channel"
            );
        }
        Ok(channels)
    }
}
