//! Early proposals: PROPOSE is sent before it is durable, so that the leader's disk sync overlaps the followers'.
//!
//! A leader that crashes may then have forgotten proposals, in any number of instances. So it first journals its
//! *resignation*: a STOP for the next regency, which it does not send. It proposes early only while that record is
//! durable, and withdraws it when the group is idle. A leader that restarts and finds the record proposes nothing new
//! in its regency, and the followers join its STOP at once.
//!
//! `docs/internals/recovery.md#a-leader-that-restarts` has the argument.
//!
//! The alternative, that a leader learns its proposals back, would need a new message and a reply from every member. An
//! early proposal is not an `Action`, so a host that does not ask for early proposals keeps its persist barrier.

use super::Replica;
use super::leader_timeout::StopReason;
use crate::action::{Action, Recipients};
use crate::certificate::{SignedVote, VoteKind};
use crate::id::{InstanceId, Regency, ReplicaId, Time};
use crate::message::{Message, Propose, Status};
use crate::record::Record;

/// The leader's state for early proposals.
#[derive(Debug, Default)]
pub(crate) struct EarlyProposals {
    is_enabled: bool,
    resignation: Resignation,
    /// The early proposals that the host has not taken yet: at most one for each instance that the last events opened.
    unsent: Vec<Propose>,
}

/// The state of the leader's resignation: a journalled STOP that takes effect only if the leader restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Resignation {
    /// There is no resignation, so every proposal is durable before it is sent.
    #[default]
    None,
    /// The resignation is journalled before the leader's WRITE in this instance, so it is durable once that vote comes
    /// back.
    Written(InstanceId),
    /// The resignation is durable, so proposals are sent before they are synced.
    Durable,
    /// The leader found its resignation in the journal after a restart, and proposes nothing more in this regency.
    InForce,
}

impl EarlyProposals {
    /// Resets the resignation on entering a regency, in which nothing has been proposed yet.
    pub(crate) const fn entered(&mut self) {
        self.resignation = Resignation::None;
    }
}

impl Replica {
    /// Lets this replica propose before its journal is synced. The host must then call
    /// [`Replica::take_early_proposals`] after it has handled events. Does nothing in a crash-only group, whose safety
    /// rests on the leader's record, or in a group of one.
    pub fn enable_early_proposals(&mut self) {
        self.early_proposals.is_enabled = self.allows_early_proposals();
    }

    /// Takes the PROPOSE messages that the host must send to all other replicas at once. Unlike actions, these messages
    /// wait for no journal record of this or any earlier event.
    pub fn take_early_proposals(&mut self) -> impl Iterator<Item = Message> {
        self.early_proposals.unsent.drain(..).map(Message::Propose)
    }

    fn allows_early_proposals(&self) -> bool {
        self.view.has_writes() && self.view.n() > 1
    }

    /// Journals the resignation before the records of a proposal, so that the resignation needs no disk sync of its
    /// own.
    pub(super) fn prepare_resignation(&mut self, id: InstanceId, actions: &mut Vec<Action>) {
        if self.early_proposals.is_enabled && self.early_proposals.resignation == Resignation::None {
            self.early_proposals.resignation = Resignation::Written(id);
            actions.push(Action::Persist(Record::Stopped(self.journalled_stop())));
        }
    }

    /// Learns from this replica's own WRITE that the resignation is durable.
    pub(super) fn confirm_resignation(&mut self, SignedVote { vote, voter, .. }: SignedVote) {
        let is_own_write = voter == self.me && vote.kind == VoteKind::Write && vote.epoch == self.epoch();
        if is_own_write && self.early_proposals.resignation == Resignation::Written(vote.instance) {
            self.early_proposals.resignation = Resignation::Durable;
        }
    }

    /// Sends a new proposal: early if the resignation is durable, otherwise after its own record.
    pub(super) fn send_proposal(&mut self, propose: Propose, actions: &mut Vec<Action>) {
        match self.early_proposals.resignation {
            Resignation::Durable => self.early_proposals.unsent.push(propose),
            _ => actions.push(Action::Send(Recipients::Others, Message::Propose(propose))),
        }
    }

    /// Withdraws the resignation of an idle leader, so that its restart costs no leader change. The withdrawal is
    /// journalled after all early proposals, so a journal that holds the withdrawal holds those proposals too.
    pub(super) fn withdraw_resignation_when_idle(&mut self, now: Time, actions: &mut Vec<Action>) {
        let is_idle = now >= self.pipeline.last.after(self.limits.status_interval * STATUS_INTERVALS_IDLE);
        if is_idle && matches!(self.early_proposals.resignation, Resignation::Written(_) | Resignation::Durable) {
            self.early_proposals.resignation = Resignation::None;
            actions.push(Action::Persist(Record::Stopped(self.journalled_stop())));
        }
    }

    /// The regency that the journal's last STOP record must name: the one that this replica asks for, and at least the
    /// next one while there is a resignation.
    pub(super) fn journalled_stop(&self) -> Regency {
        let wanted = self.regencies.wants(self.me);
        match self.early_proposals.resignation {
            Resignation::None => wanted,
            _ => wanted.max(self.regencies.current.next()),
        }
    }

    /// Resigns after a restart if the journal's last STOP is for a later regency. A STOP that was really sent cannot be
    /// told from a resignation, but then this leader wanted to leave the regency anyway.
    pub(super) fn recover_resignation(&mut self) {
        let may_have_proposed = self.allows_early_proposals() && self.leader() == self.me && self.is_voting();
        if may_have_proposed && self.regencies.wants(self.me) > self.regencies.current {
            self.early_proposals.resignation = Resignation::InForce;
            self.regencies.reason = Some(StopReason::Resigned);
        }
    }

    /// Whether this replica leads its regency and may have forgotten what it proposed there.
    pub(super) fn has_resigned(&self) -> bool {
        self.early_proposals.resignation == Resignation::InForce
    }

    /// Joins the STOP of a leader that has resigned. Such a leader's STATUS says that the regency has not begun,
    /// although it has begun here. An ordinary STOP of the leader counts like any other. A faulty leader gains nothing:
    /// it can depose only itself, and does not choose its successor.
    pub(super) fn follow_resignation(
        &mut self,
        now: Time,
        sender: ReplicaId,
        status: Status,
        actions: &mut Vec<Action>,
    ) {
        let is_leaders = sender == self.leader() && status.regency == self.regencies.current;
        if is_leaders && status.leadership().resigns && self.regencies.is_synced() {
            self.stop(now, StopReason::Resigned, actions);
        }
        // A leader that was replaced while it was away did not cause that change by resigning.
        if self.has_resigned() && status.regency > self.regencies.current && status.is_synced {
            self.regencies.reason = Some(StopReason::Shown);
        }
    }
}

/// A leader is idle when it has proposed nothing for this many STATUS intervals. Its next proposal then waits for the
/// disk sync.
const STATUS_INTERVALS_IDLE: u32 = 2;
