//! This node's part in [trials](channel_life::trial). The node answers inquiries about a group, and starts the group
//! that a proposed update names, to show that the group can decide before the channel moves there.

use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use block_store::consenter_history::consenter_spans;
use block_store::group::{OrderingGroup, contact_of, enrolment_key_of, ordering_group_after};
use block_store::ledger::Ledger;
use blockcutter::limits::CONFIG_BLOCK_BYTES_MAX;
use channel_life::guard::Refusal;
use channel_life::notes::Note;
use channel_life::trial;
use channel_life::trial::{FirstGroup, GroupReplies, Inquiry, MemberState, Outcome, Proposal, Reply, TRIAL_TIME};
use fabric_channel::{ChannelConfig, bounds, config_transaction, consenter_set};
use fabric_proto::{ChannelId, Envelope};
use frontend_shim::links::trial::{ANSWER_TIMEOUT, OwnNode, Route, inquire};
use futures::future::join_all;
use mod_smart::GroupId;
use replica_host::net::directory::Directory;
use replica_host::net::framing::{HELLO_FRAME_BYTES_MAX, encode_frame};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep, timeout_at};

use crate::channel_table::entry::Entry;
use crate::channels::registrar::Registrar;
use crate::data_folder::join_block::JoinBlock;
use crate::error_text::describe;
use crate::groups::hosting::{HostedGroup, Joining};
use crate::life_lock::Work;
use crate::sessions::{Caller, Greeting, SessionEnd};
use crate::tasks::{aside, spawn, spawn_blocking};

/// A proposed config update under trial. Until it is dropped, it holds the lock that admits one proposal at a time from
/// its sender.
struct PendingProposal {
    proposal: Proposal,
    _turn: OwnedMutexGuard<()>,
}

impl Registrar {
    /// Answers another node's or a frontend's inquiry about a group. If a proposed move follows, tries the new group
    /// out and sends the outcome.
    pub(crate) async fn serve_trial<IO>(
        self: &Arc<Self>,
        greeting: Greeting<IO>,
        caller: &Caller,
    ) -> Result<(), SessionEnd>
    where
        IO: AsyncRead + AsyncWrite + Send,
    {
        let Greeting { first, mut reader, mut writer } = greeting;
        let garbage = || SessionEnd::Garbage("a malformed trial".to_owned());
        let inquiry = Inquiry::decode(first.payload).ok_or_else(garbage)?;
        self.health.fitness.on_inquiry(&inquiry);
        // While the channel changes its role or its group, wait a moment. The caller would take the answer "this node
        // does not hold the channel" as final.
        let is_changing = || matches!(self.table.entries().get(&inquiry.channel), Some(Entry::Changing { .. }));
        let asked = Instant::now();
        while is_changing() && asked.elapsed() < ANSWER_TIMEOUT {
            sleep(LOOK_AGAIN_AFTER).await;
        }
        let proposal_lock = self
            .table
            .config_and_ledger(&inquiry.channel)
            .and_then(|(config, _)| self.proposal_locks.of(caller, &config));
        let member_state = aside(async { self.inquiry_answer(inquiry.group, inquiry.members) }).await;
        let Some(member_state) = member_state else {
            // Send an empty answer, which counts as none. A node of release 0.3.0 would take a closed connection for a
            // member that votes.
            writer.write_frame(encode_frame(Inquiry::KIND, &[])).await?;
            return Ok(writer.flush().await?);
        };
        let member_state = MemberState { holds_channel: proposal_lock.is_some(), ..member_state };
        writer.write_frame(encode_frame(Inquiry::KIND, &[&member_state.encode()])).await?;
        writer.flush().await?;
        let Some(proposal_lock) = proposal_lock else { return Ok(()) };
        let deadline = Instant::now() + TRIAL_TIME;
        let Ok(turn) = timeout_at(deadline, proposal_lock.lock_owned()).await else { return Ok(()) };
        reader.allow(CONFIG_BLOCK_BYTES_MAX + HELLO_FRAME_BYTES_MAX);
        let Some(frame) = timeout_at(deadline, reader.read_frame()).await.unwrap_or(Ok(None))? else { return Ok(()) };
        let proposal = Proposal::decode(frame.payload).map_err(|_| garbage())?;
        let trying = aside(self.try_move(&inquiry, PendingProposal { proposal, _turn: turn }, deadline));
        let outcome = Outcome(trying.await.map_err(failure));
        writer.write_frame(encode_frame(Inquiry::KIND, &[&outcome.encode()])).await?;
        Ok(writer.flush().await?)
    }
}

/// Converts the error of a trial into its outcome. Only an explicit [`Refusal`] can be final; any other failure may be
/// temporary, and counts as undecided.
fn failure(error: anyhow::Error) -> Refusal {
    error.downcast().unwrap_or_else(|error| Refusal::Undecided(describe(&error)))
}

fn stops(why: &str) -> Refusal {
    Refusal::Stops(why.to_owned())
}

/// Returns the connector by which this node's embedded frontends run a trial against the node itself, in memory.
pub(crate) fn own_node(registrar: Weak<Registrar>) -> OwnNode {
    Arc::new(move || {
        let (ours, theirs) = tokio::io::duplex(HELLO_FRAME_BYTES_MAX);
        if let Some(registrar) = registrar.upgrade() {
            spawn(async move { registrar.serve_trial(Greeting::read(ours).await?, &Caller::Embedded).await });
        }
        theirs
    })
}

impl Registrar {
    /// Asks the other members of a group what they have stored of the group.
    pub(crate) async fn collect_replies(&self, group: &OrderingGroup, channel: &ChannelId) -> Vec<Reply> {
        let me = self.keys.membership(group).map(|membership| membership.me);
        let identity = self.hosting.mesh_identity();
        let identity = Directory::of_group(group).shown(&identity);
        let ask = async |(member, consenter)| {
            if me == Some(member) {
                return self.inquiry_answer(group.id(), group.plain_id()).map_or(Reply::None, Reply::MemberState);
            }
            let mut contact = contact_of(consenter);
            contact.address = self.hosting.dialled(contact.address);
            inquire(Route::Dial(contact, enrolment_key_of(consenter), identity), group, channel).await.0
        };
        join_all(group.view().replicas().zip(group.consenters()).map(ask)).await
    }

    /// Refuses a join with a genesis block if the channel's group has made decisions before, and has since lost too
    /// many journals.
    pub(crate) async fn check_first_group(&self, join: &JoinBlock) -> anyhow::Result<()> {
        // A configuration that names no group is refused later, with its reason.
        let Ok(group) = ordering_group_after(&join.config, 0, self.hosting.settings()) else { return Ok(()) };
        let (id, now) = (join.config.channel_id(), SystemTime::now());
        let is_fenced = self.store.fenced()?.contains(&group.plain_id());
        let has_left = self.store.left(id)?.has_chain(join.header_hash);
        if join.number > 0 || !self.keys.may_vote {
            return Ok(());
        }
        let ours = self.member_state(group.id(), group.plain_id())?;
        let first = FirstGroup { ours, is_fenced, has_left };
        if !first.needs_inquiry(&join.config, now).map_err(anyhow::Error::msg)? {
            return Ok(());
        }
        let group_replies = GroupReplies { view: group.view(), replies: &self.collect_replies(&group, id).await };
        Ok(group_replies.check_join(&join.config, ours.votes, now)?)
    }

    /// Has this node given up these members' group in a disaster recovery? True also if the record of that cannot be
    /// read. `members` is the group's id under plain settings. Reads files.
    fn is_fenced(&self, members: GroupId) -> bool {
        self.store.fenced().map_or(true, |fenced| fenced.contains(&members))
    }

    fn member_state(&self, group: GroupId, members: GroupId) -> anyhow::Result<MemberState> {
        match self.is_fenced(members) {
            true => Ok(MemberState::FENCED),
            false => self.hosting.member_state(group),
        }
    }

    /// What this node answers about its state in a group. `None` if its disk cannot be read: the node then counts as
    /// unreachable, so that nobody takes its journal for lost, or for kept.
    fn inquiry_answer(&self, group: GroupId, members: GroupId) -> Option<MemberState> {
        self.member_state(group, members).inspect_err(|error| tracing::error!(%error, "an inquiry gets no answer")).ok()
    }

    async fn try_move(
        self: &Arc<Self>,
        inquiry: &Inquiry,
        pending: PendingProposal,
        deadline: Instant,
    ) -> anyhow::Result<()> {
        let id = &inquiry.channel;
        let checking = timeout_at(deadline, self.check_proposal(id, pending));
        let joining = checking.await.ok().context("it has not caught up with the channel")??;
        self.check_sources(id).await?;
        let next = joining.config.clone();
        let group = joining.group.id();
        ensure!(
            group == inquiry.group,
            stops("it has other shared settings in its configuration than the node that asks")
        );
        let is_fenced = self.store.fenced()?.contains(&joining.group.plain_id());
        ensure!(!is_fenced, stops("it has given the group up in a recovery"));
        let hosted = {
            let _change = self.life.hold(Work::Channel(id.clone(), "starting its next group for a trial")).await;
            self.hosting.attach(joining).await?;
            self.hosting.find(group).context("the group has ended")?
        };
        let _trial = hosted.trials.begin(next);
        let mut status = hosted.group.replica.status.clone();
        let voting = async { status.wait_for(|status| !status.is_silent).await.is_ok() };
        ensure!(timeout_at(deadline, voting).await == Ok(true), "it has not been admitted to the group");
        let deciding = timeout_at(deadline, hosted.own_requests.wait_for_own_decision());
        deciding.await.ok().context("the group has decided nothing in time")?;
        let freeing = timeout_at(deadline, free_name(&hosted, id));
        let base = freeing.await.ok();
        let base = base.context("the group has an earlier chain of this name, which only all its members can close")?;
        self.store.note([Note::Base(group, id.clone(), base)])?;
        // Reading ahead only shortens the channel's pause during the move, so a timeout is no reason to refuse the
        // update.
        timeout_at(deadline, self.read_ahead(&hosted, id)).await.unwrap_or(Ok(()))
    }

    /// Fails a trial if this node follows the channel and could not pull or store the config block of the move.
    /// Otherwise that would show only after the move.
    async fn check_sources(&self, id: &ChannelId) -> anyhow::Result<()> {
        let progress = match self.table.entries().get(id) {
            Some(Entry::Follower { following, .. }) if following.relayed.is_none() => Arc::clone(&following.progress),
            _ => return Ok(()),
        };
        if let Some(lack) = self.channels.room().lack() {
            anyhow::bail!("it may not be able to store the block of the move: {}", lack.reason);
        }
        let config = Arc::clone(&progress.config.borrow());
        let sources = progress.find_sources(&self.puller, &config).await;
        ensure!(
            !sources.is_empty(),
            "no orderer gives it blocks: let it reach the channel's endpoints, or set BFT.Ordering.ServeFollowed there"
        );
        Ok(())
    }

    /// Reads in advance the digests of the channel's recent envelopes, which this node's vote to open the channel in
    /// the new group needs.
    async fn read_ahead(&self, hosted: &HostedGroup, id: &ChannelId) -> anyhow::Result<()> {
        let (ledger, folder) = {
            let _change = self.life.hold(Work::Channel(id.clone(), "waiting for its ledger")).await;
            (
                self.table.config_and_ledger(id).context("it does not have the channel")?.1,
                self.ledgers.folder_locks.of(id).read_owned().await,
            )
        };
        let reading = hosted.read_ahead.read(id, ledger, folder, hosted.group.sessions.view.n());
        reading.await.context("it cannot read the channel's last blocks")
    }

    /// Waits until this node has the configuration that a proposed update is based on, and verifies the update under
    /// it. Returns the group that the update leads to.
    async fn check_proposal(self: &Arc<Self>, id: &ChannelId, mut pending: PendingProposal) -> anyhow::Result<Joining> {
        loop {
            let (config, ledger) = self.table.config_and_ledger(id).context("it does not have the channel")?;
            ensure!(config.sequence() <= pending.proposal.sequence, "another update has come first");
            if config.sequence() == pending.proposal.sequence {
                // Move the sender's lock into the thread, which goes on after a timeout, so that the sender cannot
                // start more of them.
                let registrar = Arc::clone(self);
                let checking = move || (registrar.coming_group(&config, &ledger, &pending.proposal), pending);
                let (joining, given_back) = spawn_blocking(checking).await?;
                match joining? {
                    Some(joining) => return Ok(joining),
                    None => pending = given_back,
                }
            }
            sleep(LOOK_AGAIN_AFTER).await;
        }
    }

    /// Verifies a proposed update, and returns the group that it moves the channel to. `None` while the ledger lacks
    /// the `current` configuration. Reads every config block.
    fn coming_group(
        &self,
        current: &ChannelConfig,
        ledger: &Ledger,
        proposal: &Proposal,
    ) -> anyhow::Result<Option<Joining>> {
        let envelope = Envelope::decode(proposal.envelope.clone())?;
        bounds::check_transaction(current.bundle(), &envelope).map_err(|excess| stops(&excess.to_string()))?;
        let next = config_transaction::verify(current, &envelope).map_err(|error| stops(&describe(&error.into())))?;
        ensure!(!consenter_set::is_same(current, &next), "the update does not move the channel");
        let span = consenter_spans(ledger).ok().and_then(|mut spans| spans.pop());
        let Some(span) = span.filter(|span| span.config.sequence() == current.sequence()) else { return Ok(None) };
        let group = ordering_group_after(&next, span.moves + 1, self.hosting.settings())?;
        let membership =
            self.keys.membership(&group).ok_or_else(|| stops("it does not have the key that the update names"))?;
        let founders = proposal.may_be_new.then(|| trial::founders(current, &next));
        Ok(Some(Joining { founders, ..Joining::without_channels(ChannelConfig::clone(&next), group, membership) }))
    }
}

/// Votes to close any earlier chain that the group has under this channel name, and waits until it is closed. Returns
/// the name's sequence base, which tells the new chain from earlier ones.
async fn free_name(hosted: &HostedGroup, id: &ChannelId) -> u64 {
    let host = &hosted.group.sessions;
    // Check the group's state first and our channel set second. A chain opens only after a quorum has joined it, so
    // this order does not mistake the channel that has just moved here for an earlier chain.
    while host.validator.rules().ordered_range(id).is_some() && host.channels.get(id).is_none() {
        hosted.vote_on_closing(id, true);
        sleep(LOOK_AGAIN_AFTER).await;
    }
    host.validator.rules().closings().base(id)
}

const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(250);
