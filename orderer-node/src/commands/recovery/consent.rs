//! The steps by which a node gives up its old group: `sign` and `apply`.

use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use block_store::certificate::CertificateVerifier;
use block_store::consenter_history::consenter_spans;
use block_store::group::OrderingGroup;
use block_store::ledger::{Ledger, LedgerOptions, Tip};
use block_store::verified_chain::good_signatures;
use bytes::Bytes;
use channel_life::recovery::{Fence, may_be_alive};
use fabric_channel::BlockVerifier;
use fabric_channel::recovery::{Memory, Proposal, Proposed};
use fabric_proto::ChannelId;
use fabric_proto::common::{Block, Metadata, MetadataSignature};
use fabric_proto::metadata::{parse_signatures_slot, signatures_slot};
use mod_smart::GroupId;
use prost::Message as _;
use replica_host::disk::OverlayDisk;

use super::chain::{Chain, tip_of};
use super::copying::{Fork, check_anchor};
use super::stopped_node::StoppedNode;
use crate::commands::stopped::{check_not_running, running, say};
use crate::commands::waiting::tell;
use crate::config::group_folders;
use crate::data_folder::join_block::signature_style;
use crate::execution::signer::BlockSigner;

impl StoppedNode {
    /// Checks everything that would forbid this node to sign the channel's recovery proposal, without signing it.
    pub(super) async fn prepare_signing(&self, chain: &Chain) -> anyhow::Result<()> {
        if self.read_all(chain).await?.is_some() {
            return Ok(());
        }
        let proposal = chain.proposal()?;
        let groups = chain.groups(&proposal)?;
        let [.., old, new] = &groups[..] else { bail!("no proposal") };
        self.check_stopped(old).await?;
        self.check_memory(chain, &proposal)?;
        let is_member = groups.iter().rev().skip(1).any(|group| self.keys.membership(group).is_some());
        ensure!(is_member, "this node is no consenter, so its signature counts for nothing: go on with `apply`");
        let is_fenced = self.store.fenced()?.contains(&new.plain_id());
        ensure!(
            !is_fenced,
            "the update leads to a group that was given up too (docs/disaster-recovery.md#when-something-goes-wrong)"
        );
        self.attend(chain)?;
        self.check_effect(chain, &proposal).map(drop)
    }

    pub(super) fn sign(&self, chain: &Chain) -> anyhow::Result<Tip> {
        if let Some(tip) = chain.recovered()? {
            return Ok(tip);
        }
        // Check the proposal again after rereading it, because other operators may write to the shared folder.
        let proposal = chain.proposal()?;
        self.check_confirmed(&proposal)?;
        self.check_memory(chain, &proposal)?;
        let groups = chain.groups(&proposal)?;
        self.fence(chain, &proposal)?;
        self.store.note_signed(proposal.links()).context("cannot note what this node signs")?;
        let (signer, mut signatures, mut id) = (BlockSigner::new(Arc::clone(&self.identity)), Vec::new(), 0);
        for (Proposed { header, block, config }, group) in proposal.blocks().iter().zip(&groups) {
            let Some(me) = self.keys.membership(group).map(|membership| membership.me) else {
                signatures.push(MetadataSignature::default());
                continue;
            };
            id = group.consenter(me).map_or(id, |consenter| consenter.id);
            signatures.push(signer.sign(signature_style(config, group, me), &slot0(block)?.value, &header.der())?);
        }
        chain.exchange.write_signatures(&proposal, id, &signatures)?;
        let tip = tip_of(proposal.end());
        let hash = hex::encode(tip.header_hash);
        chain.say(format!("consenter {id} has left its old group, and signed recovery block {} ({hash})", tip.number));
        Ok(tip)
    }

    pub(super) async fn apply(&self, chain: &Chain) -> anyhow::Result<Tip> {
        self.read_named(chain).await?;
        check_anchor(chain)?;
        let proposal = chain.proposal()?;
        self.check_confirmed(&proposal)?;
        let certified = certify_all(chain, &proposal)?;
        self.fence(chain, &proposal)?;
        for (number, block, slot0) in certified {
            chain.ledger.append(number, block)?;
            chain.ledger.certify(number, slot0)?;
        }
        chain.ledger.sync()?;
        // Copy the recovered chain to the shared folder, where standalone frontends that cannot pull it get it from.
        self.share(chain).await?;
        let tip = tip_of(proposal.end());
        let advice = if self.request.step.is_some() { ": start the node" } else { "" };
        chain.say(format!("stored recovery block {} ({}){advice}", tip.number, hex::encode(tip.header_hash)));
        Ok(tip)
    }

    fn check_confirmed(&self, proposal: &Proposal) -> anyhow::Result<()> {
        let is_confirmed = self.confirmed.as_ref().is_none_or(|hashes| hashes.contains(&proposal.end().previous_hash));
        ensure!(
            is_confirmed,
            "somebody has replaced the proposal that you confirmed (docs/disaster-recovery.md#when-something-goes-wrong)"
        );
        Ok(())
    }

    fn check_memory(&self, chain: &Chain, proposal: &Proposal) -> anyhow::Result<()> {
        // Of the certified blocks, only the newest is compared with the proposal, because its hash covers those before
        // it.
        let certified = tip_of(&chain.end_before(chain.ledger.certified_height())?);
        let mut held = self.tail(chain)?.held;
        held.insert(0, (certified.number, certified.header_hash));
        let fence = fence_of(chain, proposal)?;
        let has_seen_move = fence.has_seen_move(&self.store.left(chain.id())?, &self.store.fenced()?);
        let consent = proposal.consent(&Memory { held, signed: self.store.signed()?, has_seen_move });
        consent.context("this node does not sign (docs/disaster-recovery.md#a-node-does-not-sign)")
    }

    async fn check_stopped(&self, group: &OrderingGroup) -> anyhow::Result<()> {
        let me = self.keys.membership(group).map(|membership| membership.me);
        let there = running(group, &self.config, &self.client_tls).await;
        check_not_running(group, me, there)?;
        let running: Vec<String> = there.iter().filter_map(|member| Some(group.consenter(member)?.address())).collect();
        ensure!(
            !may_be_alive(group.view(), there, me),
            "its group may be alive: the consenters at {} run, and are a quorum with this node. If they cannot order, \
             stop them first",
            running.join(", ")
        );
        Ok(())
    }

    /// Warns of joined channels that are not part of this recovery, but would stop here because signing gives up their
    /// group too.
    pub(super) fn warn_of_fence(&self, chains: &[Chain]) {
        // A node that has lost its disk cannot know all channels of its group, and cannot ask the other consenters,
        // which are stopped.
        if group_folders(&self.config.data_dir.join("groups")).unwrap_or_default().is_empty() {
            tell(
                "WARNING: this node has no ordering group on its disk. If it has lost that disk, it cannot know whether a \
                 channel is left out, which signing would stop too. See what this command says at a node with an intact \
                 disk, the folder `joined` of the newest backup, and `peer channel list` in each organisation",
            );
        }
        let left_out: Vec<_> = self.joined.iter().filter(|id| chains.iter().all(|it| it.id() != *id)).collect();
        if left_out.is_empty() {
            return;
        }
        let given_up: Vec<_> = chains.iter().flat_map(|chain| self.groups_to_fence(chain)).collect();
        for id in left_out {
            let cause = match self.group_of_left_out(id) {
                Some(group) if given_up.contains(&group) => "signing stops it here, because its group is given up",
                Some(_) => continue,
                None => "its ledger does not show its group, so signing may stop it here",
            };
            say(id, format!("WARNING: {cause}. To recover it too, gather it: name it with --channel"));
        }
    }

    /// The groups that signing would give up, by their ids under plain settings. Until there is a proposal, the newest
    /// group in the ledger is the best guess.
    fn groups_to_fence(&self, chain: &Chain) -> Vec<GroupId> {
        match chain.proposal().and_then(|proposal| fence_of(chain, &proposal)) {
            Ok(fence) => fence.members().collect(),
            Err(_) => self.newest_group(&chain.ledger).into_iter().collect(),
        }
    }

    /// The newest group of a channel that is not part of this recovery. Its ledger is read without being changed.
    fn group_of_left_out(&self, id: &ChannelId) -> Option<GroupId> {
        let dir = self.config.data_dir.join("ledger").join(id.as_str());
        let disk = Arc::new(OverlayDisk::open(&dir).ok()?);
        self.newest_group(&Ledger::open_mending_on(disk, &dir, LedgerOptions::default()).ok()?)
    }

    fn newest_group(&self, ledger: &Ledger) -> Option<GroupId> {
        Some(consenter_spans(ledger).ok()?.last()?.group(&self.config.group_settings).ok()?.plain_id())
    }

    /// Durably gives up the groups that the proposal ends.
    fn fence(&self, chain: &Chain, proposal: &Proposal) -> anyhow::Result<()> {
        let fence = fence_of(chain, proposal)?;
        chain.ledger.sync()?;
        self.store.note_fenced(fence.members()).context("cannot fence this node")?;
        let mut left = self.store.left(chain.id())?;
        fence.add_to(&mut left);
        self.store.note_left(chain.id(), &left).context("cannot fence this node")
    }
}

/// The groups that this node gives up by accepting the proposal. A proposal may begin far back in the certified chain.
/// Groups that the channel left in that part are spared, because they may still order other channels.
fn fence_of(chain: &Chain, proposal: &Proposal) -> anyhow::Result<Fence> {
    let tail = proposal.blocks().split_last().map_or(&[][..], |(_, tail)| tail);
    let settled = tail.iter().take_while(|block| block.header.number < chain.ledger.certified_height()).count();
    let groups = chain.groups(proposal)?.split_off(settled);
    let genesis = chain.ledger.read(0)?.context("the ledger has no first block")?.header.hash();
    Ok(Fence::new(genesis, groups.iter().map(|group| (group.id(), group.plain_id()))))
}

/// The number of a block, the block as it is stored, and its certificate.
type Certified = (u64, Bytes, Bytes);

/// Builds certificates, from the signatures in the operators' shared folder, for the proposed blocks that this node has
/// not stored as certified.
pub(super) fn certify_all(chain: &Chain, proposal: &Proposal) -> anyhow::Result<Vec<Certified>> {
    let (groups, signatures) = (chain.groups(proposal)?, chain.exchange.signatures(proposal)?);
    let mut certified = Vec::new();
    for (at, (proposed, group)) in proposal.blocks().iter().zip(&groups).enumerate() {
        let Proposed { header, .. } = proposed;
        match chain.ledger.read(header.number)? {
            Some(own) if own.header != *header => {
                let (ours, theirs) = (own.header.hash().to_vec(), header.hash().to_vec());
                bail!(Fork { number: header.number, ours, theirs })
            }
            Some(own) if own.certified => {}
            _ => certified.push(certify(proposed, group, signatures.iter().filter_map(|list| list.get(at)))?),
        }
    }
    Ok(certified)
}

fn certify<'a>(
    Proposed { header, block, config }: &Proposed,
    group: &OrderingGroup,
    signatures: impl Iterator<Item = &'a MetadataSignature>,
) -> anyhow::Result<Certified> {
    let offered = Metadata { value: slot0(block)?.value, signatures: signatures.cloned().collect() };
    let good = good_signatures(&BlockVerifier::new(config), header, offered);
    ensure!(
        CertificateVerifier::new(config, Arc::new(group.clone())).is_of_quorum(header, &good),
        "block {} has valid signatures of {} of {} consenters, which is too few: more operators have to run `sign`",
        header.number,
        good.signatures.len(),
        group.view().n()
    );
    let certificate = signatures_slot(good.value, good.signatures);
    let mut stored = block.clone();
    let slot = stored.metadata.as_mut().and_then(|metadata| metadata.metadata.first_mut());
    *slot.context("a block without metadata")? = certificate.clone();
    Ok((header.number, stored.encode_to_vec().into(), certificate))
}

fn slot0(block: &Block) -> anyhow::Result<Metadata> {
    Ok(parse_signatures_slot(block.metadata.as_ref().context("a block without metadata")?)?)
}
