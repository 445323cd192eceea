//! Follows a channel by pulling its blocks with Deliver from the orderers that the configuration names.
//!
//! A node does this when it joins from a later block (onboarding), and on a channel where it is no consenter. It reads
//! from one source at a time and verifies as a peer does: each block needs the next number and hash, and a signature
//! set that satisfies BlockValidation under the configuration in force. Where one signature does that, the module
//! [`signers`] demands more. [`Turns`] decides whom it asks, and when it gives up.

mod certificates;
mod on_demand;
mod signers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use block_store::consenter_history::HistoryError;
use block_store::ledger::{Ledger, LedgerError, Tip};
use block_store::verified_chain::{VerifiedBlock, VerifiedChain};
use channel_life::following::{End, Next, PAUSE_MAX, PAUSE_MIN, Turns};
use channel_life::forks;
use channel_life::life::{Role, Survey};
use channel_life::serving::Sources;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use fabric_proto::metadata::last_config_index;
use futures::future::join_all;
use replica_host::log::printable::bounded;
use tokio::time::{Instant, timeout};

pub(crate) use self::certificates::Certificates;
use crate::channel_table::following::Progress;
use crate::channels::registrar::Registrar;
use crate::client::Seek;
use crate::data_folder::join_block::{JoinBlock, OurKeys, group_of};
use crate::disk_space::is_full;
use crate::health::sampling::Headers;
use crate::ledgers::pull_end::PullEnd;
use crate::ledgers::queries::tip_of;
use crate::ledgers::sources::{Puller, Source, better_answers, witnesses};
use crate::tasks::spawn_blocking;

/// The task that pulls the blocks of one followed channel.
#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) join: JoinBlock,
    pub(crate) ledger: Arc<Ledger>,
    /// The first block to pull.
    pub(crate) next: u64,
    pub(crate) registrar: Weak<Registrar>,
    /// Caches whether this node may order the channel, with the config sequence for which that was read from the disk.
    pub(crate) role: Mutex<Option<(u64, bool)>>,
    pub(crate) keys: OurKeys,
    pub(crate) puller: Puller,
    pub(crate) progress: Arc<Progress>,
    /// The offset of the first source to ask. Each new attempt to follow the channel begins with another source.
    pub(crate) attempt: usize,
    /// Did the ledger lack the join block when the follower began?
    pub(crate) is_onboarding: bool,
    /// Does this process also serve the channel's clients? Then it pulls only the blocks that are not pushed to it
    /// (module [`on_demand`]).
    pub(crate) is_served: bool,
    pub(crate) certificates: Certificates,
}

impl Progress {
    /// Asks the channel's orderers for their newest block, again and again: an answer may be false, and the
    /// follower may fall behind later.
    pub(crate) async fn poll_tips(&self, puller: &Puller, ledger: &Arc<Ledger>) {
        let (mut pause, mut contradictions) = (PAUSE_MIN, 0);
        loop {
            let config = Arc::clone(&self.config.borrow());
            let (tips, ledger) = (self.find_sources(puller, &config).await, Arc::clone(ledger));
            let Ok((sources, all_differ)) = spawn_blocking(move || compare(&tips, &ledger, &config)).await else {
                return;
            };
            contradictions = if all_differ { CONTRADICTIONS_MAX.min(contradictions + 1) } else { 0 };
            self.sources.send_replace(if contradictions == CONTRADICTIONS_MAX { Sources::Contradict } else { sources });
            tokio::time::sleep(if sources == Sources::Silent { pause } else { ASKED_AGAIN_AFTER }).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Returns the newest block of each source that answers. The sources are the channel's endpoints, or its consenters
    /// if too few endpoints answer.
    pub(crate) async fn find_sources(&self, puller: &Puller, config: &ChannelConfig) -> BTreeMap<String, Tip> {
        let (asked, consenters) = (puller.sources(config), puller.consenters(config));
        let are_others = consenters.iter().any(|consenter| asked.iter().all(|it| it.name() != consenter.name()));
        let usual = tips_of(asked).await;
        let direct = tips_of(if are_others || usual.is_empty() { consenters } else { Vec::new() });
        let Some(direct) = better_answers(config, &usual, direct, |tips| tips.keys().cloned().collect()).await else {
            self.uncounted_endpoints.store(None);
            return usual;
        };
        let uncounted = usual.into_keys().filter(|name| config.consenters().iter().all(|it| it.address() != *name));
        self.uncounted_endpoints.store(Some(Arc::new(uncounted.collect())));
        direct
    }

    fn on_advanced(&self, position: &VerifiedChain, join: &JoinBlock) {
        self.is_forbidden.store(false, Ordering::Relaxed);
        self.is_starved.store(false, Ordering::Relaxed);
        self.fault.store(None);
        // Before the join block has matched, a configuration may be a source's forgery.
        if position.next() <= join.number {
            return;
        }
        let known = self.config.borrow().sequence();
        if let Some(config) = position.config().filter(|config| config.sequence() > known) {
            self.config.send_replace(Arc::new(config.clone()));
        }
    }
}

/// Why a follower task has ended.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// The configuration in force names this node as a consenter, and the join block is stored.
    IsConsenter,
    /// The follower has fetched the join block, and this node is no consenter.
    Onboarded,
    /// The pulled blocks do not lead to the join block. They belong to another chain, so the ledger must be discarded.
    OtherChain {
        /// The source that gave the newest of the wrong blocks.
        source: String,
        /// How long to wait before following the channel again.
        pause: Duration,
    },
}

impl Follower {
    /// Pulls blocks until this node is a consenter, has finished onboarding, or finds that it has pulled another chain.
    ///
    /// # Errors
    /// The ledger cannot be read or written, or holds another history than the orderers or a configured join block.
    pub(crate) async fn run(self) -> anyhow::Result<Outcome> {
        let mut position = VerifiedChain::below(&self.ledger, self.next)?;
        self.progress.on_advanced(&position, &self.join);
        let channel = self.join.config.channel_id().clone();
        let join = Tip { number: self.join.number, header_hash: self.join.header_hash };
        let mut turns = Turns::new(join, witnesses(&self.join.config).ok(), self.attempt, self.next);
        let (mut failures, mut avoids_endpoints) = (0_u64, false);
        loop {
            let uncounted = self.progress.uncounted_endpoints.load_full();
            let counts = |source: &str| uncounted.as_ref().is_none_or(|uncounted| !uncounted.contains(source));
            if uncounted.is_some() != avoids_endpoints {
                avoids_endpoints = !avoids_endpoints;
                turns.on_other_addresses();
            }
            if position.next() < self.ledger.first() {
                position = VerifiedChain::below(&self.ledger, self.ledger.first())?;
                self.progress.on_advanced(&position, &self.join);
                turns.on_fast_forward(position.next());
            }
            if self.is_consenter(&position) {
                return Ok(Outcome::IsConsenter);
            }
            if self.is_onboarded(&position) {
                return Ok(Outcome::Onboarded);
            }
            let sources = self.sources(&mut position, uncounted.as_deref()).await?;
            turns.on_sources(self.progress.sources());
            turns.on_consenter_addresses(witnesses(&self.progress.config.borrow()).ok());
            let Some((source, last)) = turns.source(&sources) else {
                anyhow::bail!("the configuration of the channel names no orderer that blocks could be had from");
            };
            let failure = match self.pull(source, *last, &turns, &mut position).await {
                _ if position.next() < self.ledger.first() => continue,
                // The pulled block differs from a stored one. Only stored blocks without a certificate are pulled
                // again.
                Err(PullEnd::Ledger(LedgerError::Fork { number })) => anyhow::bail!(
                    "the chain has forked: the consenters have certified another block {number} than this node has. \
                     If the channel was recovered without this node, stop it, and see \
                     docs/disaster-recovery.md#a-higher-block-turns-up"
                ),
                Err(PullEnd::Ledger(error)) if !self.is_transient(&error) => return Err(error.into()),
                pulled => pulled.err(),
            };
            let (source, next) = (source.name(), position.next());
            let end = match failure.as_ref().map_or(End::Over, PullEnd::kind) {
                End::Unfit | End::Contradicts | End::Forbidden if !counts(source) => End::Failed,
                end => end,
            };
            let pause = match turns.on_end(source, sources.len(), next, end) {
                Next::Turn(pause) => pause,
                Next::Misled { source, pause } => {
                    if let Some(registrar) = self.registrar.upgrade() {
                        registrar.ledgers.check_replaceable(&channel, &self.ledger)?;
                    }
                    return Ok(Outcome::OtherChain { source, pause });
                }
                Next::Lost => {
                    anyhow::bail!("{}: remove the channel here and join it again", PullEnd::Contradicted(next))
                }
            };
            self.progress.is_starved.store(turns.is_starved(sources.len()), Ordering::Relaxed);
            self.progress
                .is_forbidden
                .store(turns.is_forbidden(sources.iter().map(|(source, _)| source.name())), Ordering::Relaxed);
            let fault = failure.as_ref().map(|it| format!("pulling from {source} ended: {it}"));
            self.progress.fault.store(fault.map(|fault| Arc::new(bounded(&fault).into_owned())));
            failures += u64::from(failure.is_some());
            if let Some(failure) = failure.filter(|_| failures.is_power_of_two()) {
                tracing::info!(%channel, source, next, failures, "pulling blocks ended: {failure}");
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Is this ledger error worth a retry? A full disk is, and so is any I/O error on a served channel, whose clients
    /// may use up the file descriptors for a while. A failed sync never is.
    fn is_transient(&self, error: &LedgerError) -> bool {
        let may_pass = is_full(error) || self.is_served && matches!(error, LedgerError::Io { .. });
        may_pass && !self.ledger.has_failed_sync()
    }

    fn is_onboarded(&self, position: &VerifiedChain) -> bool {
        self.is_onboarding && position.next() > self.join.number
    }

    fn is_consenter(&self, position: &VerifiedChain) -> bool {
        let Some(config) = position.config() else { return false };
        position.next() > self.join.number
            && group_of(config).is_ok_and(|group| self.keys.membership(&group).is_some())
            && self.may_order(position.next(), config.sequence())
    }

    /// Could this node order block `next` as a consenter? Reads files when the config sequence changes. If that fails,
    /// the answer is yes: the registrar then reads the same files, and reports the failure.
    fn may_order(&self, next: u64, sequence: u64) -> bool {
        let mut known = self.role.lock().unwrap_or_else(PoisonError::into_inner);
        let survey = || {
            let (survey, _) = self.registrar.upgrade()?.survey(&self.join, &self.ledger).ok()?;
            Some(Survey { next, ..survey })
        };
        let may_order = || survey().is_none_or(|survey| matches!(survey.role(), Role::Consenter(_)));
        let now = known.filter(|(at, _)| *at == sequence).unwrap_or_else(|| (sequence, may_order()));
        known.insert(now).1
    }

    /// The orderers of the newest configuration known, each with the last block to ask it for, if there is one.
    async fn sources(
        &self,
        position: &mut VerifiedChain,
        uncounted: Option<&BTreeSet<String>>,
    ) -> anyhow::Result<Vec<(Source, Option<u64>)>> {
        if self.is_served {
            loop {
                let offers = self.offers().await;
                match VerifiedChain::below(&self.ledger, self.ledger.certified_height()) {
                    Err(HistoryError::Ledger(error)) if self.is_transient(&error) => {
                        self.progress.fault.store(Some(Arc::new(PullEnd::Ledger(error).to_string())));
                        tokio::time::sleep(PAUSE_MAX).await;
                    }
                    chain => {
                        *position = chain?;
                        return Ok(offers);
                    }
                }
            }
        }
        let config = position.config().filter(|_| position.next() > self.join.number).unwrap_or(&self.join.config);
        let mut sources = self.puller.sources(config);
        if let Some(uncounted) = uncounted {
            sources.retain(|source| uncounted.contains(source.name()));
            sources.extend(self.puller.consenters(config));
        }
        Ok(sources.into_iter().map(|source| (source, None)).collect())
    }

    /// Pulls blocks from one source until its time is up, block `last` is stored, or this node has finished onboarding
    /// or turns out to be a consenter.
    async fn pull(
        &self,
        source: &Source,
        last: Option<u64>,
        turns: &Turns,
        position: &mut VerifiedChain,
    ) -> Result<(), PullEnd> {
        let is_done = |position: &VerifiedChain| {
            self.is_consenter(position)
                || self.is_onboarded(position)
                || last.is_some_and(|last| position.next() > last)
        };
        if is_done(position) {
            return Ok(());
        }
        self.check_space()?;
        let mut blocks = source.open(Seek::from(position.next()), turns.timeout(position.next())).await?;
        let began = Instant::now();
        while !is_done(position) && !turns.is_over(began.elapsed()) {
            let answer_timeout = turns.timeout(position.next());
            let block = timeout(answer_timeout, blocks.next()).await.map_err(|_| PullEnd::Silent(answer_timeout))??;
            self.take(block.ok_or(PullEnd::Ended)?, turns, position).await?;
            self.check_space()?;
        }
        Ok(())
    }

    /// Pauses pulling while the disk is nearly full, unless this node serves the channel or is its consenter. That
    /// leaves the last space to the channels that depend on this node.
    fn check_space(&self) -> Result<(), PullEnd> {
        let lack = self.registrar.upgrade().and_then(|registrar| registrar.channels.room().lack());
        let is_named = || group_of(&self.progress.config.borrow()).is_ok_and(|it| self.keys.membership(&it).is_some());
        let lack = lack.filter(|lack| lack.is_urgent && !self.is_served && !is_named());
        self.progress.space_fault.store(lack.as_ref().map(|lack| Arc::new(lack.reason.clone())));
        lack.map_or(Ok(()), |lack| Err(PullEnd::NoSpace(lack.reason.clone())))
    }

    /// Verifies the next block and stores it.
    async fn take(&self, block: Block, turns: &Turns, position: &mut VerifiedChain) -> Result<(), PullEnd> {
        let number = position.next();
        let config = &self.join.config;
        let verified = if number == 0 && block.is_unhashed_genesis() {
            let refused = |why| PullEnd::Refused { number, why };
            if !self.puller.confirms_genesis(config, &block).await {
                return Err(refused("it has no data hash, and too few orderers confirm its data".to_owned()));
            }
            position.verify_trusted(config.channel_id(), &block).map_err(refused)?
        } else {
            verify(&block, config.channel_id(), position, self.is_served.then_some(&self.certificates))?
        };
        if let Some(config) = position.config() {
            self.check_signers(config, number, &block).await?;
        }
        if turns.is_other_join_block(Tip { number, header_hash: verified.hash() }) {
            return Err(PullEnd::OtherChain);
        }
        position.advance(store(&self.ledger, number, verified).await?);
        self.progress.on_advanced(position, &self.join);
        Ok(())
    }
}

fn verify(
    block: &Block,
    channel: &ChannelId,
    position: &VerifiedChain,
    certificates: Option<&Certificates>,
) -> Result<VerifiedBlock, PullEnd> {
    let number = position.next();
    let refused = |why| PullEnd::Refused { number, why };
    // Check the certificate before the hash link. Otherwise a single faulty orderer could make this node believe that
    // the chain has forked.
    if let Some((certificates, config)) = certificates.zip(position.config()) {
        certificates.check(config, block).map_err(refused)?;
    }
    if position.is_contradicted_by(block) {
        return Err(PullEnd::Contradicted(number));
    }
    let verified = position.verify(channel, block).map_err(refused)?;
    // No hash covers the index of the last config block, so the join block does not vouch for that index.
    let config_block = if verified.config().is_some() { number } else { position.config_block() };
    if number > 0 && last_config_index(block) != Ok(config_block) {
        return Err(refused(format!("it does not name config block {config_block}")));
    }
    Ok(verified)
}

/// Compares the newest blocks of other orderers, by address, with our ledger. Also returns whether all endpoints show
/// another chain. Several addresses may lead to one orderer.
fn compare(tips: &BTreeMap<String, Tip>, ledger: &Ledger, config: &ChannelConfig) -> (Sources, bool) {
    let differing = tips.iter().filter(|(_, tip)| forks::differing(&Headers(ledger), **tip).is_some());
    let differing: BTreeSet<_> = differing.map(|(address, _)| address.as_str()).collect();
    let are_all =
        !tips.is_empty() && tips.keys().map(String::as_str).chain(config.endpoints()).all(|it| differing.contains(it));
    let (witnesses, newest) =
        (witnesses(config).ok(), tips.iter().map(|(address, tip)| (address.as_str(), tip.number)));
    match witnesses.as_ref().is_some_and(|witnesses| witnesses.include_correct(differing)) {
        true => (Sources::Contradict, are_all),
        false => (Sources::of(newest.collect(), witnesses.as_ref()), are_all),
    }
}

async fn tips_of(sources: Vec<Source>) -> BTreeMap<String, Tip> {
    let named_tip = async |source: Source| Some((source.name().to_owned(), tip_of(&source).await.ok()?));
    join_all(sources.into_iter().map(named_tip)).await.into_iter().flatten().collect()
}

/// Stores a verified block. A fast-forward may meanwhile have replaced the chain that the block was verified against.
/// If a source invented that chain, the ledger refuses the block and stays intact.
async fn store(ledger: &Arc<Ledger>, number: u64, block: VerifiedBlock) -> Result<VerifiedBlock, PullEnd> {
    let written = Arc::clone(ledger);
    let storing = spawn_blocking(move || block.store(&written).map(|()| block));
    let stored = storing.await.map_err(|_| PullEnd::Stopping)?;
    if number < ledger.first() {
        return Err(PullEnd::Overtaken);
    }
    Ok(stored?)
}

/// After how many polls in a row in which all endpoints show another chain that counts as a fork, even if they are too
/// few to include a correct orderer. One poll is not enough: a load balancer may lead to a faulty orderer now and then.
const CONTRADICTIONS_MAX: u32 = 4;

/// The pause between two polls for the other orderers' newest blocks. Each poll costs a connection to every orderer.
const ASKED_AGAIN_AFTER: Duration = Duration::from_secs(30);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel, entry};

    #[test]
    fn a_pulled_configuration_counts_only_once_the_join_block_has_matched() {
        let world = World::new();
        let ledger = world.ledger();
        world.append(&ledger, 1, vec![world.changed(99, |_| {}).1]);
        let position = VerifiedChain::below(&ledger, 2).unwrap();
        for (number, sequence) in [(2, 0), (1, 99)] {
            let join = JoinBlock { number, ..JoinBlock::decode(ledger.read(0).unwrap().unwrap().encoded()).unwrap() };
            let progress = Progress::new(&join);
            progress.on_advanced(&position, &join);
            assert_eq!(progress.config.borrow().sequence(), sequence);
        }
    }

    #[test]
    fn a_pulled_block_must_name_the_config_block_in_force() {
        let world = World::new();
        let passes = |last_config| {
            let theirs = world.ledger();
            world.append(&theirs, last_config, vec![entry(1, 10)]);
            world.certify(&theirs, 1, &[1, 2, 3]);
            let block = prost::Message::decode(theirs.read(1).unwrap().unwrap().encoded()).unwrap();
            verify(&block, &channel(), &VerifiedChain::below(&theirs, 1).unwrap(), None).is_ok()
        };
        assert_eq!([0, 1, 2].map(passes), [true, false, false]);
    }

    #[test]
    fn one_consenter_at_two_addresses_does_not_make_a_follower_seem_behind() {
        // The endpoint, at port 7050, is of the first organisation, whose only consenter is at port 7051.
        let world = World::of_two_organizations(&[2, 3, 4]);
        let ledger = world.ledger();
        let shown = |ahead: [u16; 2]| {
            let (ours, later) = (ledger.tip().unwrap(), Tip { number: 99, header_hash: [9; 32] });
            let tip = |port: u16| (format!("127.0.0.1:{port}"), if ahead.contains(&port) { later } else { ours });
            compare(&(7050..=7054).map(tip).collect(), &ledger, &world.config).0
        };
        assert_eq!([[7050, 7051], [7050, 7052]].map(shown), [Sources::Have(0), Sources::Have(99)]);
    }

    #[tokio::test]
    async fn an_invented_block_that_arrives_after_a_fast_forward_does_not_fail_the_channel() {
        let (world, byzantine) = (World::new(), World::new());
        let (truth, invented, ledger) = (world.ledger(), byzantine.ledger(), byzantine.ledger());
        world.grow(&truth, 3, 3);
        byzantine.grow(&invented, 3, 3);
        let encoded = |ledger: &Ledger, number| ledger.read(number).unwrap().unwrap().encoded();
        ledger.begin_after(&[encoded(&truth, 0), encoded(&truth, 2)], b"").unwrap();
        // Block 1 is dropped here, and block 2 is kept.
        for number in [1, 2] {
            let block = prost::Message::decode(encoded(&invented, number)).unwrap();
            let verified = VerifiedChain::below(&invented, number).unwrap().verify(&channel(), &block).unwrap();
            assert_matches!(store(&ledger, number, verified).await, Err(PullEnd::Overtaken));
        }
        assert_eq!(ledger.tip(), truth.tip());
    }
}
