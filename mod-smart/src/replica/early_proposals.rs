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
//! early proposal is not an `Action`, so a host that does not ask for early proposals still sends nothing before the
//! records that precede it are durable.

use super::state::Replica;
use super::state::early_proposals::Resignation;
use super::stop_reason::StopReason;
use crate::action::{Action, Recipients};
use crate::certificate::{SignedVote, VoteKind};
use crate::id::{InstanceId, Regency, ReplicaId, Time};
use crate::message::{Message, Propose, Status};
use crate::record::Record;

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

    /// Journals the record that makes this leader resign if it restarts. The record precedes those of a proposal, so it
    /// needs no disk sync of its own.
    pub(super) fn prepare_resignation(&mut self, id: InstanceId, actions: &mut Vec<Action>) {
        if self.early_proposals.is_enabled && self.early_proposals.resignation == Resignation::None {
            self.early_proposals.resignation = Resignation::Written(id);
            actions.push(Action::Persist(Record::Stopped(self.journalled_stop())));
        }
    }

    /// Notes that the record which makes this leader resign after a restart is durable. The leader's own WRITE shows
    /// that, because it was journalled later and comes back only after the disk sync.
    pub(super) fn confirm_resignation(&mut self, SignedVote { vote, voter, .. }: SignedVote) {
        let is_own_write = voter == self.me && vote.kind == VoteKind::Write && vote.epoch == self.epoch();
        if is_own_write && self.early_proposals.resignation == Resignation::Written(vote.instance) {
            self.early_proposals.resignation = Resignation::Durable;
        }
    }

    /// Sends a new proposal. It goes out before it is durable if the journal already makes this leader resign after a
    /// restart, and otherwise after its own record.
    pub(super) fn send_proposal(&mut self, propose: Propose, actions: &mut Vec<Action>) {
        match self.early_proposals.resignation {
            Resignation::Durable => self.early_proposals.unsent.push(propose),
            _ => actions.push(Action::Send(Recipients::Others, Message::Propose(propose))),
        }
    }

    /// Withdraws the journal record that makes the leader resign after a restart, once the leader is idle, so that a
    /// restart costs no leader change. The withdrawal is journalled after all proposals that were sent before they were
    /// durable, so a journal that holds the withdrawal holds those proposals too.
    pub(super) fn withdraw_resignation_when_idle(&mut self, now: Time, actions: &mut Vec<Action>) {
        let is_idle = now >= self.pipeline.last.after(self.limits.status_interval * STATUS_INTERVALS_IDLE);
        if is_idle && matches!(self.early_proposals.resignation, Resignation::Written(_) | Resignation::Durable) {
            self.early_proposals.resignation = Resignation::None;
            actions.push(Action::Persist(Record::Stopped(self.journalled_stop())));
        }
    }

    /// The regency that the journal's last STOP record must name: the one that this replica asks for, and at least the
    /// next one while this leader would have to resign after a restart.
    pub(super) fn journalled_stop(&self) -> Regency {
        let wanted = self.regencies.wants(self.me);
        match self.early_proposals.resignation {
            Resignation::None => wanted,
            _ => wanted.max(self.regencies.current.next()),
        }
    }

    /// Makes a restarted leader resign if the journal's last STOP is for a later regency. A STOP that was really sent
    /// cannot be told from one that was only journalled as a resignation, but then this leader wanted to leave the
    /// regency anyway.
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

    /// Asks for a leader change at once if the leader has resigned after a restart. Such a leader's STATUS says that
    /// the regency has not begun, although it has begun here. An ordinary STOP of the leader counts like any other. A
    /// faulty leader gains nothing: it can depose only itself, and does not choose its successor.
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

/// A leader is idle when it has proposed nothing for this many STATUS intervals. Its next proposal is then sent only
/// after the disk sync, not before it.
const STATUS_INTERVALS_IDLE: u32 = 2;
