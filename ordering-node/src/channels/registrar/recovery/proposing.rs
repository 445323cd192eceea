//! The steps that lead to a proposal: `gather` and `propose`. Neither commits a node to anything.

use std::num::NonZeroU32;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, anyhow, bail, ensure};
use block_store::group::OrderingGroup;
use block_store::ledger::Tip;
use bytes::Bytes;
use channel_life::guard::weak_policy;
use channel_life::recovery::Past;
use fabric_channel::authoring::edit::{ConsenterSelector, remove_consenter, set_incarnation};
use fabric_channel::authoring::{Outcome, SignedUpdate, UpdateDraft};
use fabric_channel::recovery::{ChainEnd, Memory, Proposal, merge_tails};
use fabric_channel::{ChannelConfig, ConfigChange, Consenter, ExpiryCheck, config_transaction, consenter_set};
use fabric_proto::common::{Block, SignatureHeader};
use fabric_proto::{Envelope, canonical};
use mod_smart::GroupId;

use super::StoppedNode;
use super::attendance::founders;
use super::chain::{Chain, tip_of};
use super::copying::check_anchor;
use crate::channels::registrar::join_block::group_of;

impl StoppedNode {
    /// Brings this node and the folder up to date for all channels, because each must avoid the groups of the others.
    pub(super) async fn read_past(&self, chains: &[Chain]) -> anyhow::Result<Past> {
        let mut past = Past { notes: self.store.notes(), members: self.store.fenced()? };
        for chain in chains {
            let reading = async {
                if self.read_all(chain).await?.is_some() {
                    return former_groups(chain);
                }
                self.contribute(chain).await?;
                chain.history(&with_tails(chain)?.1)
            };
            let groups = reading.await.with_context(|| format!("channel {}", chain.id()))?;
            past.members.extend(groups.iter().map(OrderingGroup::plain_id));
        }
        Ok(past)
    }

    /// Looks at the proposals with what this node knows, which may not have gathered.
    pub(super) fn check_new_groups(&self, chains: &[Chain]) -> anyhow::Result<()> {
        let (mut past, mut open) = (Past { notes: self.store.notes(), ..Past::default() }, Vec::new());
        for chain in chains {
            if chain.recovered()?.is_none() {
                past.members.extend(chain.history(&[])?.iter().map(OrderingGroup::plain_id));
                open.push(chain);
            }
        }
        open.into_iter().try_for_each(|chain| check_new_group(&past, chain, &chain.proposal()?))
    }

    pub(super) fn gather(&self, chain: &Chain, past: &Past) -> anyhow::Result<Tip> {
        if let Some(tip) = chain.recovered()? {
            return Ok(tip);
        }
        let (end, tail) = with_tails(chain)?;
        self.draft(chain, &end, &chain.history(&tail)?.pop().context("the chain has no group")?, past)?;
        if let Some(flaw) = weak_policy(&end.config) {
            chain.say(format!("name only sources that you trust: {flaw}"));
        }
        let certified = tip_of(&chain.end_before(chain.ledger.certified_height())?);
        chain.say(format!(
            "the certified chain ends with block {} ({}), and {} blocks without a certificate follow; administrators \
             sign {}",
            certified.number,
            hex::encode(certified.header_hash),
            tail.len(),
            chain.exchange.update_path().display()
        ));
        Ok(certified)
    }

    pub(super) fn propose(&self, chain: &Chain, past: &Past) -> anyhow::Result<Tip> {
        if let Some(tip) = chain.recovered()? {
            return Ok(tip);
        }
        let (end, mut blocks) = with_tails(chain)?;
        let proposal = match standing_proposal(chain, &end, past)? {
            Some(proposal) => check_new_group(past, chain, &proposal).map(|()| proposal)?,
            None => {
                let path = chain.exchange.update_path();
                let update = chain.exchange.update()?.context("the folder holds no update: run `gather` first")?;
                let envelope = self.wrap(&end, &update).with_context(|| path.display().to_string())?;
                blocks.push(end.recovery_block(envelope));
                let proposal = Proposal::check(chain.end_before(chain.ledger.certified_height())?, blocks.clone())?;
                check_new_group(past, chain, &proposal)?;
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

    /// Drafts the update, unless the folder has one that will do: administrators may have signed that.
    fn draft(&self, chain: &Chain, end: &ChainEnd, group: &OrderingGroup, past: &Past) -> anyhow::Result<()> {
        let (config, without) = (&end.config, &self.request.without);
        let drafted = chain.exchange.update()?.and_then(|update| outcome(config, &update).ok());
        let keeps = |next: &ChannelConfig, one: &Consenter| {
            next.consenters().iter().any(|it| it.pinned_key() == one.pinned_key())
        };
        // Another operator's removals stay, unless this one names his own.
        let is_removed = |it| without.is_empty() && drafted.as_ref().is_some_and(|next| !keeps(next, it));
        let lost: Vec<_> =
            config.consenters().iter().filter(|it| without.contains(&it.id) || is_removed(*it)).collect();
        if let Some(id) = without.iter().find(|id| lost.iter().all(|it| it.id != **id)) {
            bail!("--without {id}: there is no such consenter; name the channels that have it with --channel");
        }
        let ids_of = |next: &ChannelConfig| anyhow::Ok(ids(&group.coming(next)?));
        let will_do = |next: &ChannelConfig| {
            !lost.iter().any(|it| keeps(next, it)) && ids_of(next).is_ok_and(|ids| !past.has(ids))
        };
        if drafted.as_ref().is_some_and(will_do) {
            return Ok(());
        }
        let update_to = |incarnation| {
            let mut desired = config.bundle().tree().clone();
            set_incarnation(&mut desired, incarnation)?;
            // On type etcdraft ids are positions, so the last one goes first.
            for consenter in lost.iter().rev() {
                remove_consenter(&mut desired, &ConsenterSelector::Id(consenter.id))?;
            }
            anyhow::Ok(UpdateDraft::new(config.bundle(), &desired)?.envelope())
        };
        if !lost.is_empty() {
            let checked =
                outcome(config, &update_to(NonZeroU32::MAX)?).and_then(|next| Ok(consenter_set::check(config, &next)?));
            checked.context("the channel cannot do without them (docs/disaster-recovery.md#keys-are-lost)")?;
        }
        let drafted = drafted.and_then(|next| next.orderer_capabilities().incarnation());
        let incarnation = past.next_incarnation(config, drafted, |it| ids_of(&outcome(config, &update_to(it)?)?))?;
        let update = update_to(incarnation.context("there is no higher incarnation")?)?;
        if drafted.is_some() {
            chain.say("the update in the folder is replaced: administrators must sign the new one");
        }
        for consenter in lost {
            chain.say(format!("the update removes consenter {} at {}", consenter.id, consenter.address()));
        }
        chain.exchange.write_update(&update)
    }

    /// Reads from every source, unless this node has the recovery block already. Then it returns that block.
    pub(super) async fn read_all(&self, chain: &Chain) -> anyhow::Result<Option<Tip>> {
        if chain.recovered()?.is_none() {
            self.read_named(chain).await?;
            self.read_endpoints(chain).await?;
        }
        check_anchor(chain)?;
        let recovered = chain.recovered()?;
        if let Some(tip) = recovered {
            chain.say(format!("recovery block {} is certified already: only `apply` is left to do. Another recovery needs a new folder", tip.number));
        }
        Ok(recovered)
    }

    /// Puts what this node has into the folder.
    async fn contribute(&self, chain: &Chain) -> anyhow::Result<()> {
        self.share(chain).await?;
        self.attend(chain)?;
        let end = chain.end_before(chain.ledger.certified_height())?;
        let group = group_of(&end.config).map_err(anyhow::Error::msg)?;
        if let Some(consenter) = self.keys.membership(&group).and_then(|membership| group.consenter(membership.me)) {
            let own = merge_tails(end.next, self.tail(chain)?.blocks).map_err(differ)?;
            chain.exchange.write_tail(consenter.id, &own)?;
        }
        Ok(())
    }

    /// Makes the CONFIG envelope, as a frontend does from an update that it is sent.
    fn wrap(&self, end: &ChainEnd, update: &Bytes) -> anyhow::Result<Bytes> {
        let now_unix_s = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
        let mut nonce = [0; 24];
        aws_lc_rs::rand::fill(&mut nonce).context("the system gives no randomness")?;
        let sender = SignatureHeader { creator: self.identity().serialised().clone(), nonce: nonce.to_vec().into() };
        let payload = SignedUpdate::read(update)?.to_payload(&sender, now_unix_s);
        let envelope = Envelope::decode(canonical::encode(&payload, &self.identity().key().try_sign(&payload)?))?;
        let change = ConfigChange::evaluate(end.config.bundle(), &envelope, ExpiryCheck::At { now_unix_s })
            .context("the channel does not accept it; administrators sign it with `channel update sign`")?;
        Ok(config_transaction::wrap(&change, self.identity(), nonce, now_unix_s)?)
    }
}

/// The end of the chain with the tails of all operators, and those blocks.
fn with_tails(chain: &Chain) -> anyhow::Result<(ChainEnd, Vec<Block>)> {
    let mut end = chain.end_before(chain.ledger.certified_height())?;
    let tail = merge_tails(end.next, chain.exchange.tails()?).map_err(differ)?;
    for block in &tail {
        end.extend(block).context("a tail does not fit (docs/disaster-recovery.md#tails-differ)")?;
    }
    Ok((end, tail))
}

/// Those of a chain that is recovered. Other channels may still come to its new group.
fn former_groups(chain: &Chain) -> anyhow::Result<Vec<OrderingGroup>> {
    let mut groups = chain.history(&[])?;
    let new = groups.pop().map(|group| group.id());
    groups.retain(|group| Some(group.id()) != new);
    Ok(groups)
}

fn differ(number: u64) -> anyhow::Error {
    anyhow!("two tails differ at block {number} (docs/disaster-recovery.md#tails-differ)")
}

fn ids(group: &OrderingGroup) -> (GroupId, GroupId) {
    (group.id(), group.plain_id())
}

/// Refuses a proposal whose group has existed. Its signers can sign no other, so once there are any it passes with a warning.
fn check_new_group(past: &Past, chain: &Chain, proposal: &Proposal) -> anyhow::Result<()> {
    if leads_into(past, chain, proposal)? {
        let id = chain.id();
        ensure!(
            !chain.exchange.signatures(proposal)?.is_empty(),
            "the update of {id} leads to a group that has existed before: run `gather` on this node, have its new update \
             signed, and run `propose` again"
        );
        chain.say(format!(
            "WARNING: the proposal leads to a group that has existed before, and stays because a node has signed it. After \
             `apply`, recover once more with a new folder and --channel {id}"
        ));
    }
    Ok(())
}

fn leads_into(past: &Past, chain: &Chain, proposal: &Proposal) -> anyhow::Result<bool> {
    Ok(chain.groups(proposal)?.last().is_some_and(|group| past.has(ids(group))))
}

/// The configuration that an update leads to once it is signed.
fn outcome(config: &ChannelConfig, update: &Bytes) -> anyhow::Result<ChannelConfig> {
    let envelope = Envelope::decode(SignedUpdate::read(update)?.to_unsigned_envelope())?;
    Ok(Outcome::of(config.bundle(), &envelope, ExpiryCheck::Skip)?.config().map_err(Clone::clone)?.clone())
}

/// The folder's proposal, unless it is outdated. Once a node has signed it, that node signs no other after the same
/// blocks. So from then on only a certified block replaces it, and neither a longer tail nor an update with other
/// consenters does.
fn standing_proposal(chain: &Chain, end: &ChainEnd, past: &Past) -> anyhow::Result<Option<Proposal>> {
    if chain.exchange.proposal()?.is_none() {
        return Ok(None);
    }
    let Ok(proposal) = chain.proposal() else { return Ok(None) };
    let certified = tip_of(&chain.end_before(chain.ledger.certified_height())?);
    let fits =
        |tip: Tip| proposal.consent(&Memory { held: vec![(tip.number, tip.header_hash)], ..Memory::default() }).is_ok();
    let is_signed = !chain.exchange.signatures(&proposal)?.is_empty();
    // A draft that was made anew does not outdate a proposal that was copied here.
    let drafted = chain.exchange.update()?.and_then(|update| outcome(&end.config, &update).ok());
    let is_overtaken = leads_into(past, chain, &proposal)?
        || drafted.is_some_and(|drafted| {
            drafted.consenters() != end.config.consenters()
                && drafted.consenters() != proposal.end().config.consenters()
        });
    Ok((fits(certified) && (is_signed || !is_overtaken && fits(tip_of(end)))).then_some(proposal))
}
