//! A recovery in one command: each step is taken when [`next_step`] says that it is due.
//!
//! The operators' folder is locked only while it is inspected or a step runs, so the operators can share it, or pass it
//! on.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use block_store::group::{OrderingGroup, ordering_group_after};
use block_store::ledger::Tip;
use channel_life::recovery;
use channel_life::recovery::{Awaited, Progress, may_be_alive, next_step};
use fabric_channel::name_consenters;
use fabric_proto::ChannelId;
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::identity::signing::SigningIdentity;

use super::chain::{Chain, tip_of};
use super::consent::certify_all;
use super::copying::{Fork, NoChain};
use super::exchange::{Exchange, Stamp};
use super::peer_heights::say_peers;
use super::proposing::{current_proposal, with_tails};
use super::request::{Done, GuideArgs, Request, Step};
use super::stopped_node::StoppedNode;
use crate::commands::stopped::{is_busy, running};
use crate::commands::waiting::{Wait, tell};
use crate::config::Config;
use crate::data_folder::join_block::group_of;
use crate::error_text::describe;

/// The result of one pass of the guided recovery over the operators' shared folder.
enum PassOutcome {
    Took(Step),
    /// The recovery waits. The text has a line for each channel.
    Waits(String),
    /// The operator has to confirm these recovery blocks, by their hashes.
    Asks(BTreeSet<[u8; 32]>),
}

/// This node must wait until the nodes that have signed the recovery run. Without them it cannot tell the shared folder
/// from an old copy that does not show that its recovery was finished.
#[derive(Debug, thiserror::Error)]
#[error(
    "for the nodes that have signed to start. If this is the folder of an earlier recovery, stop, and use a new one"
)]
struct SignersAreDown;

/// How far one channel's recovery has come, according to the operators' shared folder.
struct ChannelProgress {
    progress: Progress,
    /// The recovery block.
    block: Option<Tip>,
    /// Why the config update in the folder is not authorised yet.
    refusal: String,
}

impl GuideArgs {
    pub(crate) fn is_given(&self) -> bool {
        self.admin_msp_dir.is_some() || !self.absent.is_empty() || self.yes || self.then.is_given()
    }

    pub(crate) fn administrator(&self, config: &Config) -> anyhow::Result<Option<SigningIdentity>> {
        let Some(dir) = &self.admin_msp_dir else { return Ok(None) };
        let msp = LocalMsp::load(dir, self.admin_msp_id.as_ref().unwrap_or(&config.msp.id));
        Ok(Some(msp.context("--admin-msp-dir")?.identity().clone()))
    }
}

impl StoppedNode {
    /// Takes each step of the recovery as it becomes due. Ends when this node has stored the recovery blocks, and
    /// returns their channels.
    pub(crate) async fn guide(
        &mut self,
        admin: Option<&SigningIdentity>,
        done: &mut dyn FnMut(Done),
    ) -> anyhow::Result<Vec<ChannelId>> {
        PLAN.lines().for_each(tell);
        // Any operator can write a file of signatures, so only the node's own notes show what it has agreed to.
        self.confirmed = Some(self.store.signed()?.into_values().collect());
        let (mut has_gathered, mut signed) = (false, BTreeSet::new());
        let (mut wait, mut free_at) = (self.request.guide.then.wait(), Instant::now());
        loop {
            let stamp = Exchange::stamp(&self.request.folder);
            let before = signed.clone();
            let mut done = |it: Done| {
                signed.extend((it.step == Step::Sign).then_some(it.hash));
                done(it);
            };
            let turn = match has_gathered {
                false => self.take_step(Step::Gather, &mut done).await.map(|()| PassOutcome::Took(Step::Gather)),
                true => self.turn(admin, &before, &mut done).await,
            };
            if turn.as_ref().is_err_and(is_busy) {
                // Another operator holds the folder's lock. Retry quietly at first, because an inspection takes only a
                // moment. A step may take hours.
                match free_at.elapsed() < LOOK_TIME_MAX {
                    true => tokio::time::sleep(RETRY_AFTER).await,
                    false => wait.pause("for another command that works on the folder").await?,
                }
                continue;
            }
            match turn {
                Ok(PassOutcome::Took(Step::Apply)) => return Ok(self.channels(Step::Apply)?.into_iter().collect()),
                Ok(PassOutcome::Took(_)) => (has_gathered, wait) = (true, self.request.guide.then.wait()),
                Ok(PassOutcome::Asks(hashes)) => {
                    self.ask()?;
                    self.confirmed.get_or_insert_default().extend(hashes);
                }
                Ok(PassOutcome::Waits(awaited)) => self.wait_for_change(&stamp, &mut wait, &awaited).await?,
                Err(error) if error.is::<NoChain>() => {
                    self.wait_for_change(
                        &stamp,
                        &mut wait,
                        &format!("{error:#}: another operator has to gather first"),
                    )
                    .await?;
                }
                Err(error) if error.is::<SignersAreDown>() => {
                    wait.pause(&format!("{error:#}")).await?;
                    // Leave the shared folder unlocked for a while, because the other signers' operators need it.
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                Err(error) => return Err(error),
            }
            free_at = Instant::now();
        }
    }

    async fn wait_for_change(&self, stamp: &Stamp, wait: &mut Wait, awaited: &str) -> anyhow::Result<()> {
        wait.pause(awaited).await?;
        while Exchange::stamp(&self.request.folder) == *stamp {
            wait.pause(awaited).await?;
        }
        Ok(())
    }

    /// Inspects the operators' shared folder, and takes the next step if one is due and confirmed. `signed` has the
    /// recovery blocks that this command has signed.
    async fn turn(
        &mut self,
        admin: Option<&SigningIdentity>,
        signed: &BTreeSet<[u8; 32]>,
        done: &mut dyn FnMut(Done),
    ) -> anyhow::Result<PassOutcome> {
        let (chains, mut seen) = (self.open_chains(Step::Propose)?, Vec::new());
        for chain in &chains {
            seen.push(self.look(chain, admin, signed).await.with_context(|| format!("channel {}", chain.id()))?);
        }
        let progress: Vec<_> = seen.iter().map(|it| it.progress.clone()).collect();
        let Some(next) = next_step(&progress) else {
            return Ok(PassOutcome::Waits(
                chains.iter().zip(&seen).filter_map(|(chain, seen)| seen.awaited(chain)).collect(),
            ));
        };
        let step = match next {
            recovery::Step::Propose => Step::Propose,
            recovery::Step::Sign => Step::Sign,
            recovery::Step::Apply => Step::Apply,
        };
        let is_confirmed = |tip: Tip| self.confirmed.as_ref().is_some_and(|hashes| hashes.contains(&tip.header_hash));
        if !seen.iter().filter_map(|it| it.block).all(is_confirmed) {
            self.warn_of_fence(&chains);
        }
        let (due, seen): (Vec<_>, Vec<_>) =
            chains.into_iter().zip(seen).filter(|(_, it)| it.progress.due() == Ok(next)).unzip();
        let mut unconfirmed = BTreeSet::new();
        for (chain, tip) in due.iter().zip(&seen).filter_map(|(chain, seen)| Some((chain, seen.block?))) {
            if is_confirmed(tip) {
                continue;
            }
            chain.say(format!("the recovery block is number {} ({})", tip.number, hex::encode(tip.header_hash)));
            match chain.recovered()? {
                Some(_) => chain.say("others have stored it already, and run"),
                None => say_peers(chain)?,
            }
            unconfirmed.insert(tip.header_hash);
        }
        if !unconfirmed.is_empty() {
            return Ok(PassOutcome::Asks(unconfirmed));
        }
        self.take(step, &due, done).await.map(|()| PassOutcome::Took(step))
    }

    /// Refuses the shared folder of a recovery that was finished earlier. Empty nodes that start from it would found
    /// its group a second time.
    async fn check_not_outdated(&self, chain: &Chain, recovery: Tip) -> anyhow::Result<()> {
        let height = chain.ledger.certified_height();
        let is_finished = height > recovery.number + 1 || chain.exchange.is_finished()?;
        if !is_finished && self.store.signed()?.values().any(|hash| *hash == recovery.header_hash) {
            return Ok(());
        }
        let group = ordering_group_after(&chain.end_before(height)?.config, 0, &self.config.group_settings)?;
        let Some(me) = self.keys.membership(&group).map(|it| it.me) else { return Ok(()) };
        if may_be_alive(group.view(), running(&group, &self.config, &self.client_tls).await, Some(me)) {
            return Ok(());
        }
        ensure!(is_finished, SignersAreDown);
        bail!(
            "the recovery in this folder was finished, and its group does not run. Start the nodes if they have their disks. \
             After another disaster, use a new folder"
        )
    }

    /// Copies new blocks from the operators' shared folder, and finds out how far the channel's recovery has come. If
    /// `admin` is given, also signs the config update.
    async fn look(
        &self,
        chain: &Chain,
        admin: Option<&SigningIdentity>,
        signed: &BTreeSet<[u8; 32]>,
    ) -> anyhow::Result<ChannelProgress> {
        self.read_folder(chain).await?;
        let mut seen = ChannelProgress { progress: Progress::default(), block: None, refusal: String::new() };
        if let Some(block) = chain.recovered()? {
            self.check_not_outdated(chain, block).await?;
            (seen.progress.is_certified, seen.block) = (true, Some(block));
            return Ok(seen);
        }
        let (end, _) = with_tails(chain)?;
        let ChannelProgress { progress, block, refusal } = &mut seen;
        progress.me = self.own_id(&group_of(&end.config).map_err(anyhow::Error::msg)?);
        let Request { without, guide, .. } = &self.request;
        for consenter in end.config.consenters() {
            if chain.exchange.attendance(consenter.pinned_key())?.is_some() {
                progress.gathered.insert(consenter.id);
            } else if !guide.absent.iter().chain(without).any(|name| name.means(consenter)) {
                progress.missing.insert(consenter.id);
            }
        }
        if let Some(proposal) = &current_proposal(chain, &end)? {
            *block = Some(tip_of(proposal.end()));
            // The uncertified blocks may hold a change of consenters. Then the consenters from before the change sign
            // too.
            let groups = chain.groups(proposal)?;
            progress.me = groups.iter().rev().skip(1).find_map(|group| self.own_id(group));
            (progress.is_proposed, progress.signed) = (true, chain.exchange.signers(proposal)?);
            // Count this node as a signer only if this run has signed, because the file under its id may be damaged or
            // forged.
            progress.signed.retain(|id| Some(*id) != progress.me || signed.contains(&proposal.end().previous_hash));
            progress.is_certified = match certify_all(chain, proposal) {
                Err(error) if error.is::<Fork>() => return Err(error),
                certified => certified.is_ok(),
            };
            return Ok(seen);
        }
        if let Some(Err(error)) = admin.map(|admin| self.authorise(chain, &end.config, admin)) {
            *refusal = format!("this administrator does not sign it: {}; ", describe(&error));
        }
        let update = chain.exchange.update()?.context("the folder holds no update: run this command again")?;
        match self.wrap(&end, &update) {
            Ok(_) => progress.is_authorised = true,
            Err(error) => refusal.push_str(&describe(&error)),
        }
        Ok(seen)
    }

    fn own_id(&self, group: &OrderingGroup) -> Option<u32> {
        Some(group.consenter(self.keys.membership(group)?.me)?.id)
    }

    fn ask(&self) -> anyhow::Result<()> {
        if self.request.guide.yes {
            return Ok(());
        }
        tell("Compare the hashes with the other operators. This node will never take part in its old group again.");
        ensure!(std::io::stdin().is_terminal(), "nothing is given up yet: run this on a terminal, or add --yes");
        tell("Type yes to go on:");
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer)?;
        ensure!(answer.trim().eq_ignore_ascii_case("yes"), "nothing is given up: run this command again to go on");
        Ok(())
    }
}

impl ChannelProgress {
    fn awaited(&self, chain: &Chain) -> Option<String> {
        let named = |ids: &BTreeSet<u32>| name_consenters(&Vec::from_iter(ids.iter().copied()));
        let proposer = || name_consenters(&Vec::from_iter(self.progress.gathered.first().copied()));
        let what = match self.progress.due().err()? {
            Awaited::Gathering(ids) => format!(
                "{} to run this command. To go on without one, the operator of {} adds --absent with its id or HOST:PORT",
                named(&ids),
                proposer()
            ),
            Awaited::Authorisation => {
                format!("administrators to sign {}: {}", chain.exchange.update_path().display(), self.refusal)
            }
            Awaited::Proposal(_) => format!(
                "the proposal of {}, whose operator must run this command. If that cannot be, one other operator runs `recover propose`",
                proposer()
            ),
            Awaited::Signatures(ids) => {
                format!("more signatures. Signed: {}. Not yet: {}", named(&self.progress.signed), named(&ids))
            }
        };
        Some(format!("{}: for {what}\n", chain.id()))
    }
}

/// Marks the recovery of these channels as finished in the operators' shared folder.
pub(crate) fn note_finished(request: &Request, channels: &[ChannelId]) {
    for id in channels {
        Exchange::note_finished(&request.folder, id);
    }
}

const PLAN: &str = "This command gathers the blocks of this node, and waits until the other operators have done so and the \
                    administrators have signed.\nThen it gives up the old group, signs the recovery blocks and stores them. You may \
                    interrupt it, and run it again.";

const RETRY_AFTER: Duration = Duration::from_millis(100);
const LOOK_TIME_MAX: Duration = Duration::from_secs(5);
