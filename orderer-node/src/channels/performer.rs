//! Carries out the steps that `Life`, the state machine of this node's channels, asks for, and feeds the results back
//! to it. Nothing is decided here.
//!
//! Only the holder of the lock on the `Life` performs steps, so steps never overlap.

mod following;
pub(super) mod groups;
mod names;
mod ordering;
mod startup;
mod survey;

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::io;
use std::sync::Arc;

use anyhow::Context as _;
use block_store::consenter_history::ConsenterSpan;
use block_store::ledger::{Ledger, LedgerError};
use channel_life::life::{ChannelStep, Event, Failure, GroupStep, Input, Occasion, Refusal, RolePeriod, Step};
use fabric_proto::ChannelId;
use frontend_shim::identity::token::TokenError;
use frontend_shim::links::frontend::FrontendError;
use mod_smart::GroupId;
use replica_host::disk::presence;

use super::reporter::Reporter;
use crate::channel_table::entry::Entry;
use crate::channel_table::info::ConsensusRelation;
use crate::channels::registrar::Registrar;
use crate::data_folder::join_block::JoinBlock;
use crate::data_folder::overtaken::spend_mark_of_joined;
use crate::disk_space::is_lack_of_room;
use crate::error_text;
use crate::fault::{Fault, is_of_later_release};
use crate::groups::group::LOST_END_REMEDY;
use crate::groups::hosting::Joining;
use crate::life_lock::{Held, Work};
use crate::tasks::aside;

/// The join block, ledger and consenter history that were read for a channel. The steps that follow the reading use
/// them.
struct SurveyedLedger {
    join: JoinBlock,
    ledger: Arc<Ledger>,
    spans: Vec<ConsenterSpan>,
}

/// Performs the steps with which the channels' state machine, `Life`, answers one input.
pub(crate) struct Performer<'a> {
    registrar: &'a Arc<Registrar>,
    life: &'a mut Held,
    /// The block of the join that is in progress.
    joining: Option<JoinBlock>,
    /// For each channel, what was last read from its disk to determine this node's role.
    surveyed_ledgers: BTreeMap<ChannelId, SurveyedLedger>,
    /// While the node starts, collects the channels of each group, so that the group starts once with all of them.
    gathered: Option<BTreeMap<GroupId, Joining>>,
    refusal: Option<Refusal>,
}

impl Registrar {
    /// Gives an input to the channels' state machine and performs the resulting steps. A refusal or error is dropped.
    pub(crate) async fn tell(self: Arc<Self>, input: Input) {
        let mut life = self.life.hold(Work::Node(DECIDING)).await;
        drop(Performer::new(&self, &mut life).run(input).await);
    }
}

impl<'a> Performer<'a> {
    pub(crate) const fn new(registrar: &'a Arc<Registrar>, life: &'a mut Held) -> Self {
        Self { registrar, life, joining: None, surveyed_ledgers: BTreeMap::new(), gathered: None, refusal: None }
    }

    pub(crate) async fn join(mut self, block: JoinBlock) -> Result<(), Refusal> {
        let channel = block.config.channel_id().clone();
        let had_ledger = presence::may_exist(&self.registrar.ledgers.ledger_dir(&channel));
        self.joining = Some(block);
        let registrar = self.registrar;
        self.answer(Input::Join { channel: channel.clone(), had_ledger }).await?;
        if let Err(error) = aside(async { spend_mark_of_joined(&registrar.data_dir, &registrar.store, &channel) }).await
        {
            tracing::warn!(%channel, error = error_text::describe(&error), "until the channel has caught up, this node may refuse a restart");
        }
        Ok(())
    }

    pub(crate) async fn answer(mut self, input: Input) -> Result<(), Refusal> {
        self.run(input).await.map_err(|error| Refusal::Failed(error_text::describe(&error)))?;
        self.refusal.map_or(Ok(()), Err)
    }

    /// Gives an input to the channels' state machine, and performs steps until none is left.
    ///
    /// # Errors
    /// The node cannot start.
    async fn run(&mut self, input: Input) -> anyhow::Result<()> {
        let is_start = matches!(input, Input::Start(_) | Input::ResumeRemoval(_));
        let mut steps = VecDeque::from(self.decide(input));
        while let Some(step) = steps.pop_front() {
            self.life.begin(work_of(&step));
            let mut answer = None;
            match step {
                Step::Channel(id, step) => match aside(self.perform(&id, step)).await {
                    Ok(input) => answer = input,
                    Err(error) if is_start && ends_start(&error) => return Err(error),
                    Err(error) => {
                        steps.retain(|step| !matches!(step, Step::Channel(other, _) if *other == id));
                        answer = Some(Input::Failed(id, failure(&error)));
                    }
                },
                Step::Group(group, step) => aside(self.perform_on_group(group, step)).await,
                Step::Gather => self.gathered = Some(BTreeMap::new()),
                Step::StartGathered => self.start_gathered().await?,
                Step::Refuse(refusal) => drop(self.refusal.get_or_insert(refusal)),
            }
            answer.into_iter().flat_map(|input| self.decide(input)).rev().for_each(|step| steps.push_front(step));
        }
        Ok(())
    }

    fn decide(&mut self, input: Input) -> Vec<Step> {
        let steps = self.life.on(input);
        self.registrar.hosting.departures.store(Arc::new(self.life.departures()));
        steps
    }

    /// Performs one step for a channel. Returns the input that reports the step's result, if it has one.
    async fn perform(&mut self, id: &ChannelId, step: ChannelStep) -> anyhow::Result<Option<Input>> {
        let (registrar, store) = (self.registrar, &self.registrar.store);
        match step {
            ChannelStep::KeepJoinBlock => {
                let block = self.joining.as_ref().context("no block is being joined")?;
                store.keep(id, &block.encoded).context("cannot keep the join block")?;
                registrar.health.verdicts.forget(id);
            }
            ChannelStep::ForgetJoinBlock => store.forget(id)?,
            ChannelStep::BeginRemoval => store.begin_removal(id).context("cannot note the removal")?,
            ChannelStep::EndRemoval => store.end_removal(id)?,
            ChannelStep::Note(note) => store.note([note]).context("cannot write joined/NOTES")?,
            ChannelStep::TryNote(note) => {
                store
                    .note([note])
                    .unwrap_or_else(|error| tracing::warn!(channel = %id, %error, "cannot write joined/NOTES"));
            }
            ChannelStep::NoteLeft(left) => {
                // Sync the ledger before noting that the channel has left the group. If a power loss took the blocks,
                // the node would still need the group.
                registrar.ledgers.opened_ledger(id)?.sync()?;
                store.note_left(id, &left).context("cannot note which groups the channel has left")?;
            }
            ChannelStep::EndTakeover => registrar.note_takeover_done(id)?,
            ChannelStep::SpendTakeover => registrar.note_takeover_spent(id)?,
            ChannelStep::OpenLedger => registrar.ledgers.open_ledger(id)?.note_created_by_join(),
            ChannelStep::CloseLedger => registrar.ledgers.close_ledger(id),
            ChannelStep::DeleteLedger | ChannelStep::SetLedgerAside => {
                self.surveyed_ledgers.remove(id);
                let _folder = registrar.ledgers.folder_locks.of(id).write_owned().await;
                match step {
                    ChannelStep::SetLedgerAside => registrar.ledgers.set_ledger_aside(id)?,
                    _ => registrar.ledgers.throw_away_ledger(id)?,
                }
            }
            ChannelStep::Survey => return Ok(Some(Input::Surveyed(id.clone(), self.survey(id).await?))),
            ChannelStep::Order { span, group, opening, arrival, role_period } => {
                self.order(self.reporter(id, role_period), span, group, opening, arrival).await?;
            }
            ChannelStep::Assist(span) => {
                if let Err(error) = self.assist(id, span).await {
                    tracing::warn!(channel = %id, error = error_text::describe(&error), "a group that has ordered the channel before does not take it back");
                }
            }
            ChannelStep::StartGroup(span) => self.start_group(id, span).await?,
            ChannelStep::Remember(span) => self.remember(id, span)?,
            ChannelStep::Follow { why, next, attempt, relay, role_period } => {
                match relay.map(|span| self.relay(id, span)).transpose() {
                    // A block that was pulled while the ledger was being read may have moved the channel to yet another
                    // group.
                    Err(_) if self.surveyed(id)?.ledger.certified_height() > next => {
                        return Ok(Some(Input::Event(id.clone(), role_period, Event::Moved)));
                    }
                    relayed => self.follow(self.reporter(id, role_period), why, next, attempt, relayed?)?,
                }
            }
            ChannelStep::LetMove(group) => self.let_move(id, group),
            ChannelStep::Leave => self.leave(id).await,
            ChannelStep::LookAtName(group) => return Ok(self.look_at_name(id, group)),
            ChannelStep::DropBacklog(group) => registrar.hosting.drop_backlog(group, id)?,
            ChannelStep::HoldBack(group, readable) => self.hold_back(id, group, readable)?,
            ChannelStep::ShowRefused => self.show_failed(id, ConsensusRelation::Consenter, REFUSED.to_owned()),
            ChannelStep::AwaitToken(role_period) => self.await_token(self.reporter(id, role_period)),
            ChannelStep::ShowFailed(occasion, why) => self.report_failure(id, occasion, &why),
            ChannelStep::ShowNotTakenOver(why) => self.show_failed(id, ConsensusRelation::Other, why),
            ChannelStep::ShowShortfall => {
                let ledger = registrar.ledgers.opened_ledger(id)?;
                let why = format!(
                    "its ledger holds {} blocks, this node has ordered later ones, and there is no other orderer to fetch \
                     them from; {LOST_END_REMEDY}",
                    ledger.height()
                );
                ledger.note_shortfall(why.clone());
                self.report_failure(id, Occasion::Start, &why);
            }
            ChannelStep::ShowRemoving => {
                tracing::info!(channel = %id, "removing the channel");
                registrar.table.entries_mut().insert(id.clone(), Entry::Removing);
            }
            ChannelStep::ShowNotRemoved(why) => {
                let why = format!("its removal has failed ({why}): correct that, and remove it again");
                self.show_failed(id, ConsensusRelation::Other, why);
            }
            ChannelStep::Forget => {
                registrar.table.entries_mut().remove(id);
                registrar.channels.trust_unserved(id, None);
                registrar.hosting.forget_in_unstarted(id);
                registrar.health.verdicts.forget(id);
                return Ok(Some(Input::Forgotten(id.clone())));
            }
        }
        Ok(None)
    }

    fn reporter(&self, id: &ChannelId, role_period: RolePeriod) -> Reporter {
        Reporter { registrar: Arc::downgrade(self.registrar), id: id.clone(), role_period }
    }

    fn surveyed(&self, id: &ChannelId) -> anyhow::Result<&SurveyedLedger> {
        self.surveyed_ledgers.get(id).context("the channel has not been surveyed")
    }

    fn span(&self, id: &ChannelId, at: usize) -> anyhow::Result<&ConsenterSpan> {
        self.surveyed(id)?.spans.get(at).context("the channel has no such span")
    }

    /// Adds channels to their group. While the node starts, they are only collected, and the group starts later with
    /// all of them.
    async fn attach(&mut self, joining: Joining) -> anyhow::Result<()> {
        let Some(gathered) = &mut self.gathered else { return self.registrar.hosting.attach(joining).await };
        match gathered.get_mut(&joining.group.id()) {
            Some(known) => known.add(joining),
            None => drop(gathered.insert(joining.group.id(), joining)),
        }
        Ok(())
    }

    /// Starts the groups that were collected while the node starts. The failure of a group that all its channels have
    /// left, perhaps years ago, must not keep the others from starting.
    async fn start_gathered(&mut self) -> anyhow::Result<()> {
        for (group, joining) in self.gathered.take().unwrap_or_default() {
            self.life.begin(Work::Group(group, "reading its journal and starting it"));
            if !joining.channels.is_empty() || joining.left_by.is_empty() {
                self.registrar.hosting.attach(joining).await?;
            } else if let Some(error) = self.registrar.hosting.attach_former(joining).await.err().filter(ends_start) {
                return Err(error);
            }
        }
        Ok(())
    }

    async fn leave(&self, id: &ChannelId) {
        let registrar = self.registrar;
        if let Some(entry) = registrar.table.entries_mut().get_mut(id).filter(|entry| !matches!(entry, Entry::Removing))
        {
            let info = entry.info(id, registrar.hosting.collects());
            *entry = Entry::Changing { relation: info.relation, height: info.height };
        }
        if let Some(served) = registrar.channels.find(id.as_str()) {
            registrar.channels.trust_unserved(id, Some(served.config()));
        }
        // Removing the served channel ends its streams, and with them the tasks that push or read its blocks.
        registrar.channels.remove(id);
        registrar.hosting.detach(id).await;
        // Tell the other members at once that the channel is gone here, because the administrator's next step may be a
        // join at one of them.
        registrar.hosting.list().iter().for_each(|hosted| registrar.health.report_to_members(hosted));
    }

    fn report_failure(&self, id: &ChannelId, occasion: Occasion, cause: &str) {
        let known = self.registrar.table.entries().get(id).map(|entry| entry.info(id, false).relation);
        let (relation, what) = match (occasion, known) {
            (Occasion::Move, known) => {
                (known.unwrap_or(ConsensusRelation::Consenter), "the channel cannot be taken to its new ordering group")
            }
            (Occasion::Return, Some(ConsensusRelation::Follower)) => {
                (ConsensusRelation::Follower, "the channel cannot be followed")
            }
            (Occasion::Return, Some(relation)) => (relation, "the channel cannot be taken up"),
            _ => (ConsensusRelation::Other, "the channel cannot be taken up"),
        };
        tracing::error!(channel = %id, error = cause, "{what}");
        self.show_failed(id, relation, format!("{}: {cause}", what.replacen("the channel", "it", 1)));
    }

    /// Marks a channel as failed. The channel keeps its height, and its clients are sent to other nodes.
    fn show_failed(&self, id: &ChannelId, relation: ConsensusRelation, why: String) {
        let mut entries = self.registrar.table.entries_mut();
        let height = entries.get(id).map_or(0, |entry| entry.info(id, self.registrar.hosting.collects()).height);
        entries.insert(id.clone(), Entry::Failed { relation, height, why });
    }
}

/// Describes a step for the warning that the operator gets if the step takes too long.
fn work_of(step: &Step) -> Work {
    match step {
        Step::Channel(id, step) => Work::Channel(id.clone(), describe(step)),
        Step::Group(group, GroupStep::Sleep { .. }) => Work::Group(*group, "stopping it"),
        Step::Group(group, GroupStep::Rejoin) => Work::Group(*group, "starting it"),
        Step::Group(group, _) => Work::Group(*group, "noting its state"),
        Step::StartGathered => Work::Node("starting the groups"),
        Step::Gather | Step::Refuse(_) => Work::Node(DECIDING),
    }
}

const fn describe(step: &ChannelStep) -> &'static str {
    match step {
        ChannelStep::KeepJoinBlock
        | ChannelStep::ForgetJoinBlock
        | ChannelStep::BeginRemoval
        | ChannelStep::EndRemoval
        | ChannelStep::Note(_)
        | ChannelStep::TryNote(_)
        | ChannelStep::EndTakeover
        | ChannelStep::SpendTakeover => "writing to the folder `joined`",
        ChannelStep::NoteLeft(_) => "syncing its ledger and noting its move",
        ChannelStep::OpenLedger => "opening its ledger",
        ChannelStep::CloseLedger => "closing its ledger",
        ChannelStep::DeleteLedger | ChannelStep::SetLedgerAside => "moving its ledger away",
        ChannelStep::Survey => "reading its ledger",
        ChannelStep::Order { .. } | ChannelStep::StartGroup(_) => "taking it to its ordering group",
        ChannelStep::Assist(_) => "starting a former group of it",
        ChannelStep::Follow { .. } => "beginning to follow it",
        ChannelStep::LetMove(_) | ChannelStep::Leave => "taking it from its ordering group",
        ChannelStep::DropBacklog(_) => "deleting its backlog",
        _ => "noting its state",
    }
}

const REFUSED: &str = "its ordering group has another chain of this name. If other nodes serve the channel, \
                                  remove it here and join it again. If none does, keep it: this ledger may be needed for \
                                  a recovery";

const DECIDING: &str = "deciding on the next step";

/// Must this error abort the node's start, instead of failing one channel? Data of a later release must, or the
/// operator would see a failed channel and remove it. So must a full disk, for which the node then waits.
fn ends_start(error: &anyhow::Error) -> bool {
    is_of_later_release(error) || is_lack_of_room(error)
}

fn failure(error: &anyhow::Error) -> Failure {
    let (why, mut of_token) =
        (error_text::describe(error), error.chain().filter_map(|it| it.downcast_ref::<TokenError>()));
    match error.downcast_ref::<Fault>() {
        Some(fault) if fault.isolation().spares_other_channels() => Failure::OtherChain(why),
        _ if of_token.any(|error| error.cause.is_transient()) => Failure::Token(why),
        _ if error.chain().any(is_of_system) => Failure::System(why),
        _ => Failure::Other(why),
    }
}

fn is_of_system(cause: &(dyn Error + 'static)) -> bool {
    // The frontend's block collector reports an unreadable ledger only as text. The ledger has just been read
    // successfully, so such an error counts as one of the operating system.
    matches!(cause.downcast_ref(), Some(FrontendError::Channel { .. }))
        || matches!(cause.downcast_ref(), Some(LedgerError::InUse { .. }))
        || cause.downcast_ref::<io::Error>().is_some_and(|error| error.raw_os_error().is_some())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_collector_that_cannot_read_its_ledger_is_tried_again() {
        let channel = ChannelId::new("ch").unwrap();
        let unread = FrontendError::Channel { channel: channel.clone(), reason: "too many open files".to_owned() };
        assert_matches!(failure(&unread.into()), Failure::System(_));
        assert_matches!(failure(&FrontendError::Exists(channel).into()), Failure::Other(_));
    }

    #[test]
    fn a_ledger_with_another_history_than_its_group_is_another_chain() {
        let of = |error: LedgerError| failure(&Fault::Ledger(error).into());
        assert_matches!(of(LedgerError::Fork { number: 3 }), Failure::OtherChain(_));
        assert_matches!(of(LedgerError::WrongTip { number: 3 }), Failure::OtherChain(_));
        assert_matches!(of(LedgerError::NotStored { number: 0, height: 0 }), Failure::Other(_));
    }

    #[test]
    fn a_ledger_that_another_process_reads_is_tried_again() {
        assert_matches!(failure(&LedgerError::InUse { dir: "ledger".into() }.into()), Failure::System(_));
    }
}
