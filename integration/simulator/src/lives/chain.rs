//! Blocks as links to their parents, so that a ledger is its newest block.

use std::rc::Rc;
use std::sync::Arc;

use block_store::group::{OrderingGroup, ordering_group_after};
use blockcutter::config_block::without_signatures;
use blockcutter::{Command, CutBlock, Tip};
use bytes::Bytes;
use channel_life::forks;
use fabric_channel::{ChannelConfig, consenter_set};
use fabric_proto::block::data_hash;
use fabric_proto::metadata::{is_ordered_by_group, metadata_value, signatures_slot};
use fabric_proto::{ChannelId, common};
use prost::Message as _;
use replica_host::settings::GroupSettings;
use sha2::{Digest as _, Sha256};

use crate::queue::Place;

#[derive(Debug)]
pub(super) struct Block {
    pub tip: Tip,
    pub parent: Option<Rc<Block>>,
    pub header: common::BlockHeader,
    pub data: Vec<Bytes>,
    /// What its signatures cover beside the header.
    pub value: Bytes,
    /// What is in force after it.
    pub era: Rc<Era>,
}

/// The time of one configuration.
#[derive(Debug)]
pub(super) struct Era {
    pub config: Arc<ChannelConfig>,
    /// The number of its config block.
    pub number: u64,
    pub encoded: Bytes,
    /// The block after which its group began to order.
    pub founded_at: Tip,
    pub group: OrderingGroup,
    pub genesis: [u8; 32],
}

/// What a node has stored of a chain.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    pub newest: Option<Rc<Block>>,
    /// Those below are pruned, but for the config blocks.
    pub first: u64,
    /// The first block without a certificate.
    pub next: u64,
    /// The blocks that this node has signed with another value than the others.
    pub missigned: Vec<u64>,
}

impl Block {
    pub fn genesis(encoded: Bytes) -> anyhow::Result<Rc<Self>> {
        let block = common::Block::decode(encoded.clone())?;
        let (config, data) = (Arc::new(ChannelConfig::from_block(&block)?), block.entries().to_vec());
        let header = block.header.unwrap_or_default();
        let tip = Tip { number: 0, header_hash: header.hash() };
        let group = ordering_group_after(&config, 0, &GroupSettings::default())?;
        let era = Era { config, number: 0, encoded, founded_at: tip, group, genesis: tip.header_hash };
        Ok(Rc::new(Self { tip, parent: None, header, data, value: Bytes::new(), era: Rc::new(era) }))
    }

    /// The next block. A config block comes with its configuration.
    pub fn child(self: &Rc<Self>, cut: &CutBlock, config: Option<Arc<ChannelConfig>>) -> anyhow::Result<Rc<Self>> {
        self.followed_by(cut.header.clone(), cut.data.clone(), cut.metadata_value.clone(), config)
    }

    /// The same from Fabric's orderers or a recovery, with their consenter metadata.
    pub fn made_by_others(
        self: &Rc<Self>,
        envelope: Bytes,
        metadata: Bytes,
        config: Option<Arc<ChannelConfig>>,
    ) -> anyhow::Result<Rc<Self>> {
        let (number, data) = (self.tip.number + 1, vec![envelope]);
        let (previous_hash, data_hash) = (self.tip.header_hash.to_vec().into(), data_hash(&data).to_vec().into());
        let value = metadata_value(if config.is_some() { number } else { self.era.number }, metadata);
        self.followed_by(common::BlockHeader { number, previous_hash, data_hash }, data, value, config)
    }

    /// Has a group made it?
    pub fn is_ordered(&self) -> bool {
        is_ordered_by_group(&self.outline())
    }

    /// Without data and signatures.
    pub fn outline(&self) -> common::Block {
        let metadata = common::BlockMetadata { metadata: vec![signatures_slot(self.value.clone(), Vec::new())] };
        common::Block { header: Some(self.header.clone()), data: None, metadata: Some(metadata) }
    }

    fn followed_by(
        self: &Rc<Self>,
        header: common::BlockHeader,
        data: Vec<Bytes>,
        value: Bytes,
        config: Option<Arc<ChannelConfig>>,
    ) -> anyhow::Result<Rc<Self>> {
        let (tip, mut era) = (Tip { number: header.number, header_hash: header.hash() }, Rc::clone(&self.era));
        if let Some(config) = config {
            let has_moved = !consenter_set::is_same(&era.config, &config);
            let moves = era.group.moves() + u64::from(has_moved);
            era = Rc::new(Era {
                number: tip.number,
                encoded: without_signatures(header.clone(), data.clone()),
                founded_at: if has_moved { tip } else { era.founded_at },
                group: ordering_group_after(&config, moves, &GroupSettings::default())?,
                genesis: era.genesis,
                config,
            });
        }
        Ok(Rc::new(Self { tip, parent: Some(Rc::clone(self)), header, data, value, era }))
    }

    /// The block in its place in another history, which nobody here has ordered.
    pub fn foreign_twin(&self) -> Rc<Self> {
        let header = common::BlockHeader { data_hash: Bytes::from_static(&[0; 32]), ..self.header.clone() };
        let (tip, parent) = (Tip { header_hash: header.hash(), ..self.tip }, self.parent.clone());
        Rc::new(Self { tip, parent, header, data: Vec::new(), value: self.value.clone(), era: Rc::clone(&self.era) })
    }

    /// It and all before it, newest first.
    pub fn chain(self: &Rc<Self>) -> impl Iterator<Item = &Rc<Self>> {
        std::iter::successors(Some(self), |block| block.parent.as_ref())
    }

    pub fn at(self: &Rc<Self>, number: u64) -> Option<&Rc<Self>> {
        self.chain().find(|block| block.tip.number == number)
    }

    /// The number of the newest block up to this one that has the envelope.
    pub fn holding(self: &Rc<Self>, envelope: &Bytes) -> Option<u64> {
        self.chain().find(|block| block.data.contains(envelope)).map(|block| block.tip.number)
    }

    pub fn follows(self: &Rc<Self>, tip: Tip) -> bool {
        self.at(tip.number).is_some_and(|block| block.tip == tip)
    }

    /// The command that opens the channel after this block, which has founded its span.
    pub fn opening_vote(self: &Rc<Self>) -> Command {
        let (channel, encoded) = (self.era.channel().clone(), self.era.encoded.clone());
        if self.tip.number == 0 {
            return Command::OpenChannel { channel, genesis: encoded };
        }
        let envelopes = self.chain().filter(|block| block.tip.number > 0).flat_map(|block| block.data.iter().rev());
        let mut ordered: Vec<_> = envelopes.take(MEMORY).map(|envelope| Sha256::digest(envelope).into()).collect();
        ordered.reverse();
        Command::TakeUpChannel { channel, config_block: encoded, tip: self.tip, ordered }
    }
}

impl Era {
    pub fn channel(&self) -> &ChannelId {
        self.config.channel_id()
    }

    /// In the order of the view.
    pub fn members(&self) -> impl Iterator<Item = Place> {
        self.group.consenters().iter().map(|consenter| consenter.id as Place - 1)
    }

    pub fn replica_at(&self, place: Place) -> Option<mod_smart::ReplicaId> {
        self.group.replica_of(place as u32 + 1)
    }

    /// Are the members of which this holds a quorum?
    pub fn has_quorum(&self, counts: impl Fn(Place) -> bool) -> bool {
        self.group
            .view()
            .is_quorum(self.members().filter(|it| counts(*it)).filter_map(|it| self.replica_at(it)).collect())
    }
}

impl Ledger {
    pub fn height(&self) -> u64 {
        self.newest.as_ref().map_or(0, |block| block.tip.number + 1)
    }

    pub fn at(&self, number: u64) -> Option<&Rc<Block>> {
        self.newest.as_ref()?.at(number)
    }

    pub fn has(&self, tip: Tip) -> bool {
        self.newest.as_ref().is_some_and(|newest| newest.follows(tip))
    }

    pub fn has_signed(&self, tip: Tip) -> bool {
        tip.number >= self.first && self.has(tip) && !self.missigned.contains(&tip.number)
    }

    /// Takes the chain up to this block with its certificates, if that fits.
    pub fn take_certified(&mut self, block: &Rc<Block>) {
        if self.leads_to(block) {
            self.newest = Some(Rc::clone(block));
        }
        self.next = self.next.max(if self.has(block.tip) { block.tip.number + 1 } else { 0 });
    }

    /// Is it a beginning of the chain of this block?
    pub fn leads_to(&self, block: &Rc<Block>) -> bool {
        self.newest.as_ref().is_none_or(|newest| block.follows(newest.tip))
    }

    /// Its newest block with a certificate.
    pub fn certified(&self) -> Option<&Rc<Block>> {
        self.at(self.next.checked_sub(1)?)
    }

    /// The last era of each span, oldest first.
    pub fn spans(&self) -> Vec<Rc<Era>> {
        let mut eras: Vec<_> = self.newest.iter().flat_map(Block::chain).map(|block| Rc::clone(&block.era)).collect();
        eras.dedup_by_key(|era| era.founded_at);
        eras.reverse();
        eras
    }
}

impl forks::Chain for Ledger {
    fn tip(&self) -> Option<Tip> {
        self.newest.as_ref().map(|block| block.tip)
    }

    fn earlier_hash(&self, number: u64) -> Option<[u8; 32]> {
        self.at(number).filter(|_| number + 1 >= self.first).map(|block| block.tip.header_hash)
    }
}

/// What a frontend knows of a channel. A standalone one may keep it for long.
#[derive(Clone, Debug)]
pub(super) struct Route {
    pub era: Rc<Era>,
    pub base: u64,
}

impl Route {
    pub fn envelopes(&self, sequence: u64, envelope: Bytes) -> Command {
        Command::Envelopes {
            channel: self.era.channel().clone(),
            sequence: self.base + sequence,
            envelopes: vec![envelope],
        }
    }
}

/// How many envelopes a new group is told of. Few, so that a short life outlasts the memory of duplicates.
pub(super) const MEMORY: usize = 8;
