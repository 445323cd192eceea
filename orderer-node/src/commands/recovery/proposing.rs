//! The steps that lead to a proposal: `gather` and `propose`. Neither commits a node to anything.

use std::num::NonZeroU32;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, anyhow, bail};
use block_store::group::OrderingGroup;
use block_store::ledger::Tip;
use bytes::Bytes;
use channel_life::guard::weak_policy;
use channel_life::incarnation;
use channel_life::recovery::founders;
use fabric_channel::authoring::edit::{ConsenterSelector, remove_consenter, set_incarnation};
use fabric_channel::authoring::{Outcome, SignedUpdate, UpdateDraft};
use fabric_channel::recovery::{ChainEnd, Memory, Proposal, merge_tails};
use fabric_channel::{ChannelConfig, ConfigChange, ExpiryCheck, config_transaction, consenter_set};
use fabric_proto::common::{Block, SignatureHeader};
use fabric_proto::{Envelope, canonical};

use super::chain::{Chain, tip_of};
use super::copying::check_anchor;
use super::stopped_node::StoppedNode;
use crate::data_folder::join_block::group_of;
use crate::groups::consenter_name::ConsenterName;

impl StoppedNode {
    /// The first half of `gather`: reads the blocks of all channels. Only then can the consenters named by `--without`
    /// and `--absent` be checked.
    pub(super) async fn gather_blocks(&self, chains: &[Chain]) -> anyhow::Result<()> {
        let mut configs = Vec::new();
        for chain in chains {
            let gathering = async {
                let is_recovered = self.read_all(chain).await?.is_some();
                anyhow::Ok(if is_recovered { None } else { Some(self.contribute(chain).await?.0.config) })
            };
            configs.push(gathering.await.with_context(|| format!("channel {}", chain.id()))?);
        }
        for id in self.request.without.iter().filter(|name| matches!(name, ConsenterName::Id(_))) {
            if let Some(config) = configs.iter().flatten().find(|it| !it.consenters().iter().any(|it| id.means(it))) {
                let channel = config.channel_id();
                bail!(
                    "--without {id}: channel {channel} has no such consenter; give the node's HOST:PORT in place of the id"
                );
            }
        }
        // Skip the check of the names if a channel is recovered already. They were valid then, and its update may have
        // removed those nodes.
        let Some(configs) = configs.into_iter().collect::<Option<Vec<_>>>() else { return Ok(()) };
        for (flag, names) in [("--without", &self.request.without), ("--absent", &self.request.guide.absent)] {
            for name in names {
                name.check(configs.iter().map(AsRef::as_ref)).with_context(|| format!("{flag} {name}"))?;
            }
        }
        Ok(())
    }

    /// The second half of `gather`, for one channel: drafts the config update, and reports where the certified chain
    /// ends.
    pub(super) fn gather(&self, chain: &Chain, now: SystemTime) -> anyhow::Result<Tip> {
        if let Some(tip) = chain.recovered()? {
            return Ok(tip);
        }
        let (end, tail) = with_tails(chain)?;
        self.draft(chain, &end, now)?;
        if let Some(flaw) = weak_policy(&end.config) {
            chain.say(format!("name only sources that you trust: {flaw}"));
        }
        let certified = tip_of(&chain.end_before(chain.ledger.certified_height())?);
        chain.say(format!(
            "the certified chain ends with block {} ({}), and {} blocks without a certificate follow; no peer may have a \
             height above {}; administrators sign {}",
            certified.number,
            hex::encode(certified.header_hash),
            tail.len(),
            certified.number + 1,
            chain.exchange.update_path().display()
        ));
        Ok(certified)
    }

    pub(super) async fn propose(&self, chain: &Chain) -> anyhow::Result<Tip> {
        if let Some(tip) = self.read_all(chain).await? {
            return Ok(tip);
        }
        let (end, mut blocks) = self.contribute(chain).await?;
        let proposal = match current_proposal(chain, &end)? {
            Some(proposal) => proposal,
            None => {
                let path = chain.exchange.update_path();
                let update = chain.exchange.update()?.context("the folder holds no update: run `gather` first")?;
                let envelope = self.wrap(&end, &update).with_context(|| path.display().to_string())?;
                blocks.push(end.recovery_block(envelope));
                let proposal = Proposal::check(chain.end_before(chain.ledger.certified_height())?, blocks.clone())?;
                self.check_effect(chain, &proposal)?;
                chain.exchange.write_proposal(&blocks)?;
                proposal
            }
        };
        for warning in self.check_effect(chain, &proposal)? {
            chain.say(format!("WARNING: {warning}"));
        }
        if let Some(view) = chain.groups(&proposal)?.last().map(OrderingGroup::view) {
            chain.say(format!("the new group begins once {} of its {} consenters run", founders(view), view.n()));
        }
        let tip = tip_of(proposal.end());
        chain.say(format!("proposed recovery block {} ({})", tip.number, hex::encode(tip.header_hash)));
        Ok(tip)
    }

    /// Drafts the recovery's config update. A suitable one in the shared folder is kept, because administrators may
    /// have signed it.
    fn draft(&self, chain: &Chain, end: &ChainEnd, now: SystemTime) -> anyhow::Result<()> {
        let config = &end.config;
        let lost: Vec<_> = config.consenters().iter().filter(|it| self.request.removes(it)).collect();
        let keeps_none = |next: ChannelConfig| {
            next.consenters().iter().all(|kept| lost.iter().all(|it| it.pinned_key() != kept.pinned_key()))
        };
        let drafted = chain.exchange.update()?;
        if drafted.as_ref().is_some_and(|update| outcome(config, update).is_ok_and(keeps_none)) {
            return Ok(());
        }
        let update =
            self.update(config, incarnation::unused(config, now).context("there is no higher incarnation")?)?;
        if !lost.is_empty() {
            let checked = outcome(config, &update).and_then(|next| {
                consenter_set::check_quorum_stays(config, &next)?;
                Ok(consenter_set::check(config, &next)?)
            });
            checked
                .context("the channel cannot do without them (docs/disaster-recovery.md#when-something-goes-wrong)")?;
        }
        if drafted.is_some() {
            chain.say("the update in the folder is replaced: administrators must sign the new one");
        }
        for consenter in lost {
            chain.say(format!("the update removes consenter {} at {}", consenter.id, consenter.address()));
        }
        chain.exchange.write_update(&update)
    }

    /// The update that leads to this incarnation, without the consenters whose keys are lost.
    pub(super) fn update(&self, config: &ChannelConfig, incarnation: NonZeroU32) -> anyhow::Result<Bytes> {
        let mut desired = config.bundle().tree().clone();
        set_incarnation(&mut desired, incarnation)?;
        // Remove consenters from last to first, because on type etcdraft an id is a position in the list.
        for consenter in config.consenters().iter().rev().filter(|it| self.request.removes(it)) {
            remove_consenter(&mut desired, &ConsenterSelector::Id(consenter.id))?;
        }
        Ok(UpdateDraft::new(config.bundle(), &desired)?.envelope())
    }

    /// Reads from every source, unless this node has the recovery block already. Then it returns that block.
    pub(super) async fn read_all(&self, chain: &Chain) -> anyhow::Result<Option<Tip>> {
        while chain.recovered()?.is_none() {
            let read = async {
                self.read_named(chain).await?;
                self.read_unnamed(chain).await
            };
            let (read, height) = (read.await, chain.ledger.height());
            // Take back the blocks in this node's `damaged-*` files, and repeat if that adds any. The sources may have
            // filled the gap before those blocks, which in turn may fill the gap before a pruned source.
            chain.ledger.take_back_set_aside()?;
            if chain.ledger.height() == height {
                read?;
                break;
            }
        }
        check_anchor(chain)?;
        let recovered = chain.recovered()?;
        if let Some(tip) = recovered {
            chain.say(format!(
                "recovery block {} is certified already: only `apply` is left to do. Another recovery needs a new folder",
                tip.number
            ));
        }
        Ok(recovered)
    }

    /// Puts this node's blocks into the operators' shared folder. Returns the merged uncertified blocks of all
    /// operators, and the end of the chain after them.
    async fn contribute(&self, chain: &Chain) -> anyhow::Result<(ChainEnd, Vec<Block>)> {
        self.share(chain).await?;
        let end = chain.end_before(chain.ledger.certified_height())?;
        let group = group_of(&end.config).map_err(anyhow::Error::msg)?;
        if let Some(consenter) = self.keys.membership(&group).and_then(|membership| group.consenter(membership.me)) {
            let own = self.tail(chain)?;
            chain.exchange.write_tail(consenter.id, &merge_tails(end.next, own.blocks).map_err(differ)?)?;
        }
        // Record this node's attendance last, because the other operators then stop waiting for its uncertified blocks.
        self.attend(chain)?;
        with_tails(chain)
    }

    /// Makes the CONFIG envelope, as a frontend does from an update that it is sent.
    pub(super) fn wrap(&self, end: &ChainEnd, update: &Bytes) -> anyhow::Result<Bytes> {
        let now_unix_s = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
        let nonce = nonce()?;
        let sender = SignatureHeader { creator: self.identity().serialised().clone(), nonce: nonce.to_vec().into() };
        let payload = SignedUpdate::read(update)?.to_payload(&sender, now_unix_s);
        let envelope = Envelope::decode(canonical::encode(&payload, &self.identity().key().try_sign(&payload)?))?;
        let change = ConfigChange::evaluate(end.config.bundle(), &envelope, ExpiryCheck::At { now_unix_s })
            .context("the channel does not accept it; administrators sign it with `channel update sign`")?;
        Ok(config_transaction::wrap(&change, self.identity(), nonce, now_unix_s)?)
    }
}

/// Merges the uncertified blocks that all operators have shared. Returns the end of the chain after those blocks, and
/// the blocks.
pub(super) fn with_tails(chain: &Chain) -> anyhow::Result<(ChainEnd, Vec<Block>)> {
    let mut end = chain.end_before(chain.ledger.certified_height())?;
    let tail = merge_tails(end.next, chain.exchange.tails()?).map_err(differ)?;
    for block in &tail {
        end.extend(block).context("a tail does not fit (docs/disaster-recovery.md#when-something-goes-wrong)")?;
    }
    Ok((end, tail))
}

pub(super) fn nonce() -> anyhow::Result<[u8; 24]> {
    let mut nonce = [0; 24];
    aws_lc_rs::rand::fill(&mut nonce).context("the system gives no randomness")?;
    Ok(nonce)
}

fn differ(number: u64) -> anyhow::Error {
    anyhow!("two tails differ at block {number} (docs/disaster-recovery.md#when-something-goes-wrong)")
}

/// The configuration that an update leads to once it is signed.
pub(super) fn outcome(config: &ChannelConfig, update: &Bytes) -> anyhow::Result<ChannelConfig> {
    let envelope = Envelope::decode(SignedUpdate::read(update)?.to_unsigned_envelope())?;
    Ok(Outcome::of(config.bundle(), &envelope, ExpiryCheck::Skip)?.config().map_err(Clone::clone)?.clone())
}

/// The proposal in the operators' shared folder, unless it is outdated. A node that has signed a proposal signs no
/// other after the same blocks. So once it has a signature, only a conflicting certified block outdates it: more
/// uncertified blocks or an update with other consenters do not.
pub(super) fn current_proposal(chain: &Chain, end: &ChainEnd) -> anyhow::Result<Option<Proposal>> {
    if chain.exchange.proposal()?.is_none() {
        return Ok(None);
    }
    let Ok(proposal) = chain.proposal() else { return Ok(None) };
    let certified = tip_of(&chain.end_before(chain.ledger.certified_height())?);
    let fits =
        |tip: Tip| proposal.consent(&Memory { held: vec![(tip.number, tip.header_hash)], ..Memory::default() }).is_ok();
    let is_signed = !chain.exchange.signatures(&proposal)?.is_empty();
    // Only an update that changes the consenters differently outdates the proposal. One that was merely drafted again
    // does not, as when the proposal was copied here.
    let drafted = chain.exchange.update()?.and_then(|update| outcome(&end.config, &update).ok());
    let is_overtaken = drafted.is_some_and(|drafted| {
        drafted.consenters() != end.config.consenters() && drafted.consenters() != proposal.end().config.consenters()
    });
    Ok((fits(certified) && (is_signed || !is_overtaken && fits(tip_of(end)))).then_some(proposal))
}
