//! What a replica with an empty disk has learnt from its peers, and what it remembers about other such replicas.

use std::collections::BTreeMap;

use crate::id::{InstanceId, Regency, ReplicaId, Time};
use crate::message::Message;
use crate::quorum::{View, Voters};
use crate::record::{ReadmissionProgress, Record, Until};

/// What the host knows, from outside the replica's journal, about whether the group is new. Keeps a group whose
/// journals are lost from starting over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Founding {
    /// The host knows nothing, so the replica relies on the other members' replies.
    #[default]
    Unknown,
    /// The group has made a decision.
    Past,
    /// These members are starting the new group now. If the [view allows that](View::may_be_founded_by), they do not
    /// wait for the other members.
    By(Voters),
}

/// The readmission state of this replica, and its part in the readmission of others.
#[derive(Debug, Default)]
pub(crate) struct Readmission {
    /// The progress towards voting again after a start with an empty disk. `None` while this replica may vote.
    pub(crate) silent: Option<Silent>,
    /// For each non-voting replica, the last leader change that this replica asked for on its behalf.
    pub(crate) granted: BTreeMap<ReplicaId, Grant>,
    /// The replicas that, since this replica started, have sent a message that they must remember, such as a vote.
    pub(crate) seen_voting: Voters,
    /// The replicas that reported being voters while no checkpoint was stable. Only a member that has voted since the
    /// group began does that, because a readmission needs a stable checkpoint.
    pub(crate) seen_founding: Voters,
    /// Whether this replica has run before. If so, it may have forgotten members that it saw voting (`seen_voting`).
    pub(crate) has_past: bool,
    /// For each replica that started with an empty disk: the nonce of its last probe that this replica answered.
    answered: BTreeMap<ReplicaId, u64>,
    /// The replicas that probed with two nonces: they lost their disk in between, and may have voted.
    lost_disk: Voters,
    /// Whether this replica was voting before its last restart, and its journal lacks the probes that it answered. The
    /// group had begun by then, so any member that probes has lost its disk.
    voted_before_restart: bool,
    /// Whether this replica's journal holds every probe that it answered while the group was new. If so, it can tell a
    /// new member from one that lost its disk even after a restart.
    pub(crate) remembers_probes: bool,
    /// Whether this replica has ever been non-voting, as every member of a new group is at first. If so, other members
    /// may still be.
    pub(crate) was_silent: bool,
    pub(crate) founding: Founding,
    /// Whether this replica began to vote before any peer had shown it a decision, which makes it a founder of the
    /// group.
    pub(crate) is_founder: bool,
}

/// A leader change that this replica asked for on behalf of a replica that lost its disk, and needs a new regency to
/// vote again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grant {
    pub(crate) at: Time,
    /// Whether no checkpoint was stable when this replica asked for the leader change. A replica that lost its disk
    /// waits for a stable checkpoint, so the change was then for a late member of a new group.
    pub(crate) is_founding: bool,
    /// The highest regency that this replica had asked for before this leader change. Its probe replies report that
    /// regency, and the non-voting replica must get beyond it. So this replica keeps asking for leader changes until
    /// the group is past it.
    pub(crate) through: Regency,
}

/// The state of a replica that started with an empty disk, and may not vote yet.
#[derive(Debug)]
pub(crate) struct Silent {
    pub(crate) silence: ReadmissionProgress,
    /// The instance and regency to pass before voting again, as computed before the last restart. They are still valid.
    known: Option<Until>,
    pub(crate) answers: BTreeMap<ReplicaId, Answered>,
    /// When to probe the replicas that have not replied.
    pub(crate) due: Time,
}

/// A peer's reply to the probe with which this replica, starting with an empty disk, asked for the group's progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answered {
    pub(crate) is_pristine: bool,
    pub(crate) is_stranger: bool,
    pub(crate) delivered: InstanceId,
    pub(crate) wants: Regency,
}

impl Readmission {
    /// Restores the state from the journal.
    pub(crate) fn recover(
        silence: Option<ReadmissionProgress>,
        was_silent: bool,
        has_past: bool,
        founding: Founding,
        me: ReplicaId,
        answered: &[(ReplicaId, u64)],
    ) -> Self {
        let silent =
            silence.map(|silence| Silent { silence, known: silence.until, answers: BTreeMap::new(), due: Time(0) });
        let remembers = answered.iter().any(|(replica, _)| *replica == me);
        let mut readmission =
            Self { voted_before_restart: has_past && silent.is_none() && !remembers, ..Self::default() };
        for (replica, nonce) in answered {
            readmission.answer(*replica, *nonce);
        }
        Self { silent, has_past, remembers_probes: remembers, was_silent, founding, ..readmission }
    }

    /// Records a sender whose message shows that it is voting.
    pub(crate) fn note_sender(&mut self, sender: ReplicaId, message: &Message) {
        let speaks = match message {
            Message::Status(status) => !status.is_silent,
            Message::Propose(_) | Message::Vote(_) | Message::StopData(_) | Message::Checkpoint(_) => true,
            _ => false,
        };
        if speaks {
            self.seen_voting.insert(sender);
        }
        if speaks && matches!(message, Message::Status(status) if status.stable.0 == 0) {
            self.seen_founding.insert(sender);
        }
    }

    /// Records that this replica answered the probe of a replica with an empty disk. Returns whether its nonce is new
    /// for this sender.
    pub(crate) fn answer(&mut self, sender: ReplicaId, nonce: u64) -> bool {
        let earlier = self.answered.insert(sender, nonce);
        if earlier.is_some_and(|earlier| earlier != nonce) {
            self.lost_disk.insert(sender);
        }
        earlier != Some(nonce)
    }

    /// Whether the sender of a probe has run before and lost its disk. In crash-only mode all members take part when a
    /// group begins, so every replica that probes later has lost its disk.
    pub(crate) fn has_lost_disk(&self, sender: ReplicaId) -> bool {
        self.voted_before_restart || self.lost_disk.contains(sender)
    }

    /// Forgets the leader changes that this replica asked for at `since` on behalf of non-voting replicas, because its
    /// STOP expired without effect. Those replicas may then ask again.
    pub(crate) fn take_back_grants(&mut self, since: Option<Time>) {
        self.granted.retain(|_, grant| Some(grant.at) != since);
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.silent.as_ref().map(|silent| silent.due)
    }

    /// The journal record that restores the non-voting state.
    pub(crate) fn record(&self) -> Option<Record> {
        self.silent.as_ref().map(|silent| Record::Silent(silent.silence))
    }
}

impl Silent {
    /// The instance and regency that this replica must pass before it votes again, computed from the replies to its
    /// probe. A group with `f = 0` may never yield them, because it cannot tolerate a lost disk.
    pub(crate) fn until(
        &self,
        me: ReplicaId,
        founding: Founding,
        view: &View,
        window: u64,
        voting: Voters,
    ) -> Option<Until> {
        // If one peer has a decision and others know nothing, that decision may be all that is left of an old group,
        // which must not start over. But once a peer that knew nothing has begun to vote, the decision is among the
        // first of a new group.
        let is_being_founded = self.answers.iter().any(|(id, answer)| answer.is_pristine && voting.contains(*id));
        let has_begun = founding == Founding::Past || self.has_seen_decision() && !is_being_founded;
        let passed = |answer: &Answered| match answer.is_pristine && !has_begun && view.has_writes() {
            true => 0,
            false => answer.delivered.0.saturating_add(2 * window),
        };
        let answers = || self.answers.iter();
        let delivered = lowest_of_quorum(me, view, answers().map(|(id, answer)| (passed(answer), *id)).collect());
        let regency = lowest_of_quorum(me, view, answers().map(|(id, answer)| (answer.wants.0, *id)).collect());
        let told = delivered.zip(regency);
        let told = told.map(|(at, in_)| Until { delivered: InstanceId(at), regency: Regency(in_) });
        match (told, self.known) {
            (Some(told), Some(known)) => {
                Some(Until { delivered: told.delivered.min(known.delivered), regency: told.regency.min(known.regency) })
            }
            (told, known) => told.or(known),
        }
    }

    pub(crate) fn has_seen_decision(&self) -> bool {
        self.answers.values().any(|answer| answer.delivered.0 > 0)
    }

    /// Whether no replica remembers anything that this one may have signed. That holds if all other members, or all
    /// founders, replied that they never received a statement of this replica or, in crash-only mode, that they have an
    /// empty history.
    pub(crate) fn is_newcomer(&self, me: ReplicaId, founding: Founding, view: &View) -> bool {
        let all = |is_so: fn(&Answered) -> bool| self.answers.values().all(is_so);
        let knows_nothing = |answer: &Answered| answer.is_pristine && answer.wants.0 == 0;
        let heard: Voters = self.answers.keys().copied().chain([me]).collect();
        let has_heard_enough = match founding {
            Founding::Past => view.is_everybody(heard) && self.has_seen_decision(),
            Founding::By(founders) if founders.contains(me) && view.may_be_founded_by(founders) => {
                founders.iter().all(|founder| heard.contains(founder))
            }
            Founding::By(_) | Founding::Unknown => view.is_everybody(heard),
        };
        has_heard_enough && (all(|answer| answer.is_stranger) || !view.has_writes() && all(knows_nothing))
    }
}

/// The smallest number such that this replica and the replicas that report at most that number satisfy
/// [`View::is_readmission_quorum`].
fn lowest_of_quorum(me: ReplicaId, view: &View, mut named: Vec<(u64, ReplicaId)>) -> Option<u64> {
    named.sort_unstable();
    let mut voters: Voters = [me].into_iter().collect();
    named.into_iter().find_map(|(number, replica)| {
        voters.insert(replica);
        view.is_readmission_quorum(voters).then_some(number)
    })
}
