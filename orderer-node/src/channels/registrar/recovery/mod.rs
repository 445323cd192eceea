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
mod naming;
mod origins;
mod peer_heights;
mod proposing;
mod running;
pub(crate) mod torn_tail;
mod turns;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, ensure};
use fabric_channel::Consenter;
use fabric_proto::ChannelId;
use frontend_shim::identity::signing::SigningIdentity;
use replica_host::tls::identity::TlsIdentity;

use self::chain::Chain;
use self::exchange::Exchange;
pub(crate) use self::guide::{GuideArgs, note_finished};
pub(super) use self::naming::ConsenterName;
pub(crate) use self::running::{recovered_channels, routes};
use super::join_block::{JoinBlock, OurKeys};
use super::sources::Puller;
use super::stopped::export_mark::{FirstUse, check_first_use};
pub(crate) use super::stopped::is_busy;
use super::stopped::journals::{Journals, Tail};
use super::stopped::overtaken::check_ledgers;
pub(crate) use super::stopped::owner::AsOwner;
use super::stopped::peers::PeerArgs;
use super::stopped::{LoadedKeys, is_left_to_start, lock, lock_if_used, read_join_block, say};
use super::store::JoinStore;
use crate::config::Config;
use crate::node::folders;
use crate::node::owned::check_not_deleted;

/// A step of the procedure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Step {
    /// Every operator: exchange blocks with the folder and the sources, and draft the update.
    Gather,
    /// One operator: make the recovery block from the update that the administrators have signed.
    Propose,
    /// Every operator: give up the old group for good, and sign the proposal.
    Sign,
    /// Every operator: store the proposal, once a quorum has signed it.
    Apply,
}

/// What an operator asks for.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Request {
    /// Take only this step. Without it: each step as soon as it is due, until the channels order.
    pub(crate) step: Option<Step>,
    /// The folder that the operators pass on. Use a new one for each recovery.
    #[arg(long, value_name = "DIR")]
    pub(crate) folder: PathBuf,
    /// The genesis block or a config block of a channel that this node has lost. The node trusts it.
    #[arg(long, value_name = "FILE")]
    join: Vec<PathBuf>,
    /// Work only on this channel. Without it: on those in the folder, and `gather` on all of this node too.
    #[arg(long, value_name = "NAME")]
    pub(crate) channel: Vec<ChannelId>,
    /// Let the update remove the consenter with this id or HOST:PORT too, because its keys are lost.
    #[arg(long, value_name = "ID")]
    pub(crate) without: Vec<ConsenterName>,
    /// A frontend to read blocks from. The endpoints in the channel's configuration are always asked.
    #[arg(long, value_name = "HOST:PORT")]
    orderer: Vec<String>,
    /// A copy of the folder `ledger` of a node, or `channels` of a standalone frontend.
    #[arg(long, value_name = "DIR")]
    ledgers: Vec<PathBuf>,
    /// A folder with a folder for each channel, which holds files named NUMBER.block.
    #[arg(long, value_name = "DIR")]
    blocks: Vec<PathBuf>,
    #[command(flatten)]
    peers: PeerArgs,
    #[command(flatten)]
    pub(crate) guide: GuideArgs,
}

/// A node that does not run. Its data folder is locked for as long as this lives.
#[derive(Debug)]
pub(crate) struct StoppedNode {
    config: Config,
    request: Request,
    store: JoinStore,
    joined: BTreeSet<ChannelId>,
    identity: Arc<SigningIdentity>,
    keys: OurKeys,
    /// What it shows to other nodes.
    client_tls: TlsIdentity,
    /// Reads from orderers.
    puller: Puller,
    /// Reads from peers.
    reader: Puller,
    /// In a recovery without a step: the only recovery blocks that may be signed or stored, by their hashes.
    confirmed: Option<BTreeSet<[u8; 32]>>,
}

/// What a step has done to a channel.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) step: Step,
    pub(crate) channel: ChannelId,
    /// The recovery block; for `gather`, the newest certified one.
    pub(crate) block: u64,
    pub(crate) hash: [u8; 32],
}

impl Request {
    fn removes(&self, consenter: &Consenter) -> bool {
        self.without.iter().any(|name| name.means(consenter))
    }
}

impl StoppedNode {
    /// Checks and locks the data folder, and loads the keys.
    pub(crate) fn open(config: Config, request: Request) -> anyhow::Result<Self> {
        check_not_deleted(&request.folder, &config.data_dir).context("name another folder with --folder")?;
        let locked = lock_if_used(&config.data_dir)?;
        check_first_use(&config.data_dir, FirstUse::Recovery)?;
        // Not only the channels that are joined: a recovery may join others.
        check_ledgers(&config.data_dir, |id| request.channel.is_empty() || request.channel.contains(id))?;
        folders::check_for_command(&config.data_dir, config.journal_dir.as_deref())?;
        let (store, joins) = locked.map_or_else(|| lock(&config.data_dir), Ok)?;
        if let Some(channel) = joins.removing.first() {
            anyhow::bail!("channel {channel} is being removed: start the node once, so that it finishes that");
        }
        let loaded = LoadedKeys::load(&config)?;
        let (puller, reader) = (loaded.puller(), request.peers.reader(&loaded)?);
        let LoadedKeys { identity, keys, client_tls, .. } = loaded;
        Ok(Self {
            puller,
            reader,
            confirmed: None,
            identity,
            keys,
            joined: joins.joined.into_iter().map(|(channel, _)| channel).collect(),
            config,
            request,
            store,
            client_tls,
        })
    }

    /// What this node signs with.
    pub(crate) fn identity(&self) -> &SigningIdentity {
        &self.identity
    }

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
        // A source may have none of the channels that are due in a guided recovery.
        if step == Step::Gather || self.request.step == Some(Step::Propose) {
            self.check_named(chains).await?;
        }
        if step == Step::Gather {
            self.gather_blocks(chains).await?;
        }
        // A fence holds for all channels of a group, so none is signed unless all can be.
        if step == Step::Sign {
            for chain in chains {
                self.prepare_signing(chain).await.with_context(|| format!("channel {}", chain.id()))?;
            }
        }
        // One time for all, so that channels which have shared a group share the new one.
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
