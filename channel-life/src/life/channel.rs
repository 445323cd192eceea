//! The transitions of one channel.
//!
//! ```text
//!            .--> ordering --- moved, ended, refused ---.
//! survey ----+--> following -- promoted, misled --------+--> survey
//!            +--> relaying --- moved, promoted ---------+
//!            +--> held back -- its name is free --------'
//!            '--> failed ----- repaired, retried -------'
//! ```

use std::time::Duration;

use fabric_proto::ChannelId;
use mod_smart::GroupId;

use super::group_timers::GroupTimers;
use super::input::{Event, Failure, NameState};
use super::scope::Scope;
use super::step::{Arrival, ChannelStep as Do, GroupStep, Occasion, Opening, Refusal, RolePeriod, Step, Why};
use super::survey::{Role, Survey};
use crate::name_reuse::{self, NameEvidence, Next};
use crate::notes::{DepartureKind, Mark, Note};

/// What a node remembers of a channel that is joined.
#[derive(Debug)]
pub(super) struct Channel {
    pub(super) phase: Phase,
    pub(super) role_period: RolePeriod,
    pub(super) occasion: Occasion,
    /// What was last read from the channel's ledger and from the node's notes on disk, including the notes written
    /// since because of it.
    pub(super) survey: Option<Survey>,
    /// Why the takeover of the channel from a stock orderer's files has failed. Such a channel has no join block until
    /// the administrator gives one.
    pub(super) not_taken_over: Option<String>,
    /// The reason of an earlier failed takeover, kept during a join so that it can be shown again if the join fails.
    pub(super) before_join: Option<String>,
    /// How often the follower has discarded its pulled chain and begun again.
    attempt: usize,
    retry: Retry,
}

/// When a failed channel is tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retry {
    Never,
    /// Retry after a pause. Only `Input::Tick` carries the time, so the pause begins with the next tick.
    AfterPause,
    At(Duration),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The channel is neither ordered nor followed.
    Idle,
    Ordering(GroupId),
    Following,
    /// The node follows the channel, and serves its clients through this group.
    Relaying(GroupId),
    /// The channel is not served yet, because its group has, or may have, an earlier chain of the same name.
    HeldBack {
        group: GroupId,
        /// Why the group's replicated state has refused this chain, if it has.
        refusal: Option<String>,
        /// The decision about the name conflict that was last shown to the operator, so that it is not shown again.
        shown: Option<Next>,
    },
    Failed,
    Removing,
}

/// A channel and the node's shared state, borrowed while one input is handled.
pub(super) struct Transition<'a> {
    pub(super) id: &'a ChannelId,
    pub(super) channel: &'a mut Channel,
    pub(super) scope: Scope,
    pub(super) groups: &'a mut GroupTimers,
    pub(super) roles_entered: &'a mut u64,
    pub(super) steps: &'a mut Vec<Step>,
}

impl Channel {
    pub(super) const fn new(occasion: Occasion) -> Self {
        Self {
            phase: Phase::Idle,
            role_period: RolePeriod(0),
            occasion,
            survey: None,
            not_taken_over: None,
            before_join: None,
            attempt: 0,
            retry: Retry::Never,
        }
    }

    pub(super) fn is_retry_due(&mut self, now: Duration) -> bool {
        if self.retry == Retry::AfterPause {
            self.retry = Retry::At(now + RETRY_AFTER);
        }
        matches!(self.retry, Retry::At(due) if due <= now)
    }

    /// The group that orders the channel, or in which it waits for its name. That group's replica must keep running.
    pub(super) const fn group(&self) -> Option<GroupId> {
        match self.phase {
            Phase::Ordering(group) | Phase::HeldBack { group, .. } => Some(group),
            _ => None,
        }
    }
}

impl Transition<'_> {
    pub(super) fn take(&mut self, steps: impl IntoIterator<Item = Do>) {
        self.steps.extend(steps.into_iter().map(|step| Step::Channel(self.id.clone(), step)));
    }

    /// Enters a phase and returns a new id for it. Events carry that id, so late events of the previous phase are
    /// ignored.
    fn enter(&mut self, phase: Phase) -> RolePeriod {
        *self.roles_entered += 1;
        (self.channel.phase, self.channel.role_period, self.channel.retry) =
            (phase, RolePeriod(*self.roles_entered), Retry::Never);
        self.channel.role_period
    }

    pub(super) fn on_event(&mut self, event: Event) {
        let group = if let Phase::Relaying(group) = self.channel.phase { Some(group) } else { self.channel.group() };
        if !matches!(event, Event::TokenSigns) {
            self.channel.occasion = if matches!(event, Event::Moved) { Occasion::Move } else { Occasion::Return };
        }
        match (event, group) {
            (Event::Moved, Some(group)) => self.take([Do::LetMove(group), Do::Survey]),
            (Event::Ended, Some(group)) => {
                let Some(survey) = &mut self.channel.survey else { return };
                survey.left.add(survey.genesis, group, DepartureKind::Ended);
                let left = survey.left.clone();
                self.enter(Phase::Idle);
                self.take([Do::NoteLeft(left), Do::Leave, Do::EndTakeover, Do::Survey]);
            }
            (Event::Refused, Some(group)) => self.on_refused(group, String::new()),
            (Event::Promoted | Event::Onboarded | Event::TokenSigns, _) => self.take([Do::Survey]),
            (Event::Continued, _) => {
                // End the takeover from the stock orderer only if this node is no consenter. A node that follows for
                // another reason may be a consenter that has yet to vote on the takeover.
                let role = self.channel.survey.as_ref().map(Survey::role);
                self.take((role == Some(Role::Follower(Why::NoMember))).then_some(Do::EndTakeover));
            }
            (Event::Misled, _) => {
                self.channel.attempt += 1;
                // Set the ledger aside instead of deleting it if it had blocks before this pull: the join block may be
                // the wrong one, and the ledger may be their only copy.
                let had_blocks = self.channel.survey.as_ref().is_some_and(|survey| survey.height > 0);
                self.take([if had_blocks { Do::SetLedgerAside } else { Do::DeleteLedger }, Do::OpenLedger, Do::Survey]);
            }
            (Event::Lost(failure), _) => self.on_failed(failure),
            (Event::Moved | Event::Ended | Event::Refused, None) => {}
        }
    }

    pub(super) fn on_surveyed(&mut self, mut survey: Survey) {
        // A standalone frontend does not record the groups that the chain has left. Those records only prevent wrong
        // votes, and without writing them it can follow a change of group on a full disk.
        if self.scope != Scope::Frontend {
            self.note_former(&mut survey);
        }
        let span = survey.present().unwrap_or(0);
        let relays = self.scope != Scope::Ordered && survey.spans.get(span).is_some_and(|span| !span.is_member);
        if !relays && matches!(self.channel.phase, Phase::Relaying(_)) {
            self.channel.occasion = Occasion::Return;
            self.take([Do::Leave]);
        }
        match survey.role() {
            Role::Consenter(group) if survey.is_joined_anew(self.id) => {
                self.enter(Phase::HeldBack { group, refusal: None, shown: None });
                self.take([Do::StartGroup(span), Do::LookAtName(group)]);
            }
            Role::Consenter(group) => self.order(&survey, span, group),
            Role::Follower(Why::Left)
                if self.channel.occasion == Occasion::Start && !survey.spans[span].has_other_orderers =>
            {
                self.enter(Phase::Failed);
                self.take([Do::ShowShortfall]);
            }
            Role::Follower(why) => self.follow(&survey, why, relays.then_some(span)),
        }
        self.channel.survey = Some(survey);
    }

    /// Records on disk which groups the chain has left, before this node acts in a later one.
    fn note_former(&mut self, survey: &mut Survey) {
        let (mut left, mut is_news) = (survey.left.clone(), false);
        for (at, span) in survey.former().iter().enumerate() {
            // Also record the group's id that does not depend on settings. It identifies the group even after its
            // folder is gone and this node's settings have changed.
            for id in [span.group, span.members] {
                is_news |= left.add(survey.genesis, id, DepartureKind::Moved);
            }
            if span.is_member && (span.has_begun || span.is_given_up) {
                self.note(survey, Note::Begun(span.group));
                if !span.is_given_up && !survey.fenced.contains(&span.members) {
                    self.take([Do::Remember(at)]);
                    if !span.has_folder {
                        self.groups.miss(span.group);
                    }
                }
            }
        }
        self.take(is_news.then(|| Do::NoteLeft(left.clone())));
        survey.left = left;
    }

    fn note(&mut self, survey: &Survey, note: Note) {
        self.take((!survey.notes.has(&note)).then_some(Do::Note(note)));
    }

    fn order(&mut self, survey: &Survey, span: usize, group: GroupId) {
        self.note(survey, Note::TakenUp(self.id.clone()));
        let arrival = if self.channel.occasion == Occasion::Move { Arrival::Moving } else { Arrival::Here };
        let (opening, role_period) = (survey.opening(&survey.spans[span]), self.enter(Phase::Ordering(group)));
        if survey.spans[span].has_begun && opening != Opening::Takeover {
            self.note(survey, Note::Begun(group));
        }
        self.take((Mark::is_asking(survey.mark) && opening != Opening::Takeover).then_some(Do::EndTakeover));
        self.take([Do::Order { span, group, opening, arrival, role_period }]);
        // Start the channel's former groups too, for members that are late. Right after a move they still run, and have
        // the channel already.
        if arrival == Arrival::Here {
            self.assist(survey, span);
        }
    }

    /// Starts following the channel. If `relay` names a span, clients are served through that span's group.
    fn follow(&mut self, survey: &Survey, why: Why, relay: Option<usize>) {
        self.note(survey, Note::TakenUp(self.id.clone()));
        let has_left = self.channel.occasion == Occasion::Move && matches!(self.channel.phase, Phase::Ordering(_));
        self.take(self.channel.group().map(|_| Do::Leave));
        // Mark the takeover from the stock orderer as finished, because a pending one keeps the ledger from being
        // pruned. But wait until a group has continued the chain: until then this node may be a consenter with a wrong
        // key, which has yet to vote.
        let has_gone_on = why == Why::NoMember && survey.spans.last().is_some_and(|span| span.has_begun);
        self.take((Mark::is_asking(survey.mark) && has_gone_on).then_some(Do::EndTakeover));
        let phase = relay.map_or(Phase::Following, |span| Phase::Relaying(survey.spans[span].configured));
        let (attempt, role_period) = (self.channel.attempt, self.enter(phase));
        self.take([Do::Follow { why, next: survey.next, attempt, relay, role_period }]);
        if self.channel.occasion == Occasion::Start {
            self.assist(survey, survey.present().map_or(0, |present| present + 1));
        } else if has_left && let Some((last, former)) = survey.former().split_last() {
            self.take(survey.assists(last).then_some(Do::Assist(former.len())));
        }
    }

    fn assist(&mut self, survey: &Survey, spans: usize) {
        self.take((0..spans).filter(|at| survey.assists(&survey.spans[*at])).map(Do::Assist));
    }

    pub(super) fn on_failed(&mut self, failure: Failure) {
        let is_join = matches!(self.channel.occasion, Occasion::Join { .. });
        match (failure, self.channel.phase.clone()) {
            (
                Failure::OtherChain(why) | Failure::Token(why) | Failure::System(why) | Failure::Other(why),
                Phase::Removing,
            ) => {
                self.take([Do::Leave, Do::ShowNotRemoved(why.clone())]);
                self.steps.push(Step::Refuse(Refusal::Failed(why)));
            }
            (Failure::OtherChain(why), Phase::Ordering(group)) => self.on_refused(group, why),
            (Failure::Token(_), Phase::Ordering(_)) if !is_join => {
                self.take([Do::AwaitToken(self.channel.role_period)])
            }
            (Failure::System(why), _) if !is_join => {
                self.fail(format!("{why}; it is tried again every {} s", RETRY_AFTER.as_secs()));
                self.channel.retry = Retry::AfterPause;
            }
            (Failure::OtherChain(why) | Failure::Token(why) | Failure::System(why) | Failure::Other(why), _) => {
                self.fail(why);
            }
        }
    }

    /// Retries a failed channel as if the node had just started.
    pub(super) fn try_again(&mut self) {
        if self.channel.phase == Phase::Failed && self.channel.not_taken_over.is_none() {
            self.channel.occasion = Occasion::Start;
            self.take([Do::Survey]);
        }
    }

    fn on_refused(&mut self, group: GroupId, why: String) {
        self.enter(Phase::HeldBack { group, refusal: Some(why), shown: None });
        self.take([Do::Leave, Do::LookAtName(group)]);
    }

    pub(super) fn on_name(&mut self, name: NameState) {
        let (Phase::HeldBack { group, refusal, shown }, Some(survey)) =
            (self.channel.phase.clone(), &self.channel.survey)
        else {
            return;
        };
        let span = survey.present().unwrap_or(0);
        let opening = survey.spans[span].founded_at;
        let NameState { occupant, base, holders, may_close } = name;
        // The group's refusal of this chain counts only until the group has closed an earlier chain of the name, which
        // raises the name's `base`. A node that replays the group's history passes through such earlier chains.
        let is_refused = refusal.is_some() && base <= survey.notes.base(group, self.id);
        let is_fresh = survey.height == opening.number + 1;
        let has_seen_other_leave = survey.left.has_group(group) && !survey.left.has_chain(survey.genesis);
        let next =
            NameEvidence { opening, is_fresh, is_refused, has_seen_other_leave, occupant, holders, may_close }.next();
        match (next, refusal) {
            (Next::TakeUp, refusal) => {
                if base > survey.notes.base(group, self.id) {
                    // The group has closed an earlier chain of this name. Whatever the ledger has received or come to
                    // expect since its genesis block belongs to that chain, so discard it.
                    let is_spoilt = refusal.is_some() && survey.height == 1;
                    self.take(is_spoilt.then_some([Do::DeleteLedger, Do::OpenLedger]).into_iter().flatten());
                    self.take([Do::DropBacklog(group)]);
                }
                let notes = [Note::Base(group, self.id.clone(), base), Note::TakenUp(self.id.clone())];
                return self.take(notes.map(Do::Note).into_iter().chain([Do::Survey]));
            }
            (Next::Refuse, Some(why)) if matches!(self.channel.occasion, Occasion::Join { .. }) => {
                return self.fail(format!("{why}. {}", name_reuse::REMEDY));
            }
            (_, refusal) => {
                if shown != Some(next) {
                    let readable = refusal.is_none().then_some(span).filter(|_| shown.is_none());
                    self.take([if next == Next::Refuse { Do::ShowRefused } else { Do::HoldBack(group, readable) }]);
                }
                self.channel.phase = Phase::HeldBack { group, refusal, shown: Some(next) };
            }
        }
        // The administrator's join counts as successful from here on, so a later failure must not undo it.
        self.channel.occasion = Occasion::Return;
        self.steps.push(Step::Group(group, GroupStep::VoteOnClosing(self.id.clone(), next == Next::Close)));
    }

    /// Handles a failure. A join that fails is undone. Any other channel stays, with its blocks, and is shown as
    /// failed.
    pub(super) fn fail(&mut self, why: String) {
        self.take([Do::Leave]);
        let Occasion::Join { had_ledger } = self.channel.occasion else {
            self.enter(Phase::Failed);
            return self.take([Do::ShowFailed(self.channel.occasion, why)]);
        };
        self.steps.push(Step::Refuse(Refusal::Failed(why)));
        self.channel.occasion = Occasion::Start;
        match had_ledger {
            true => self.take([Do::CloseLedger, Do::ForgetJoinBlock]),
            false => self.take([Do::BeginRemoval, Do::DeleteLedger, Do::EndRemoval]),
        }
        match self.channel.before_join.take() {
            Some(why) => self.fail_takeover(why),
            None => self.take([Do::Forget]),
        }
    }

    pub(super) fn fail_takeover(&mut self, why: String) {
        self.enter(Phase::Failed);
        self.channel.not_taken_over = Some(why.clone());
        self.take([Do::ShowNotTakenOver(why)]);
    }

    /// Removes the channel. If a step fails, the name stays taken, and the administrator can ask again.
    pub(super) fn remove(&mut self) {
        let has_join_block = self.channel.not_taken_over.is_none();
        self.enter(Phase::Removing);
        self.take([Do::ShowRemoving, Do::SpendTakeover]);
        self.take(has_join_block.then_some(Do::BeginRemoval));
        self.take([Do::Leave]);
        self.take(finish_removal(self.id, has_join_block));
        self.take([Do::Forget]);
    }
}

/// The last steps of removing a channel. The record of the removal is written after the ledger is set aside, and may
/// fail, because a removal must work on a full disk.
pub(super) fn finish_removal(id: &ChannelId, has_join_block: bool) -> impl Iterator<Item = Do> + use<> {
    [Do::SetLedgerAside, Do::TryNote(Note::Removed(id.clone()))]
        .into_iter()
        .chain(has_join_block.then_some(Do::EndRemoval))
}

const RETRY_AFTER: Duration = Duration::from_secs(10);

impl Survey {
    /// Whether the administrator has removed the channel and joined it again with a genesis block, in a group that may
    /// close the old chain and begin a new one.
    pub(super) fn is_joined_anew(&self, id: &ChannelId) -> bool {
        self.height == 1 && self.notes.is_removed(id) && self.spans.first().is_some_and(|span| span.may_close)
    }
}
