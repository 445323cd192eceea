//! Skips absent leaders, so that several dead leaders in a row cost only one timeout.
//!
//! A replica that waits for a regency to begin *reports* the leader in two cases: the leader says that it is
//! non-voting, or it took no part in the change and has sent nothing for longer than a STATUS can take. A report is not
//! a STOP, because `f + 1` STOPs are joined: the faulty replicas and one with a bad link could then skip a correct
//! leader. Replicas send STOP when a *quorum* reports or asks to leave.
//!
//! A report travels in STATUS, as a `wants` below the sender's regency.
//! `docs/internals/leader-change.md#absent-leaders` has the argument.
//!
//! Once a regency has begun, only a waiting request can end it. So an idle replica that hears nothing from its leader
//! has the host submit an empty request.

use std::time::Duration;

use crate::action::{Action, Recipients};
use crate::id::{InstanceId, Regency, ReplicaId, Time};
use crate::message::Message;
use crate::quorum::Voters;
use crate::replica::state::Replica;
use crate::replica::stop_reason::StopReason;

impl Replica {
    /// Records that `sender` is alive. Any message counts, even one that is dropped.
    pub(in crate::replica) fn note_presence(&mut self, now: Time, sender: ReplicaId, message: &Message) {
        let heard = self.leader_timeout.absence.heard.entry(sender).or_default();
        heard.at = now;
        match message {
            Message::Status(status) => {
                let leadership = status.leadership();
                (heard.abstains, heard.reports) = (leadership.abstains, leadership.absent_leader);
            }
            Message::Stop(_) => heard.abstains = false,
            _ => {}
        }
    }

    /// The replicas that may take part in a leader change, as far as this one can tell.
    pub(in crate::replica) fn present(&self, now: Time) -> Voters {
        let (absence, silence_max) = (&self.leader_timeout.absence, self.silence_max());
        let is_present = |replica: &ReplicaId| match absence.heard.get(replica) {
            Some(heard) => !heard.abstains && now < heard.at.after(silence_max),
            None => now < absence.listens_since.after(silence_max),
        };
        self.view.replicas().filter(is_present).chain([self.me]).collect()
    }

    /// The highest instance that enough other running replicas claim to have delivered to satisfy a client that counts
    /// replicas, as Fabric's gateway does. Never below this replica's last delivery. Up to that instance, such a client
    /// can do without this replica.
    #[must_use]
    pub fn highest_claimed_by_most(&self, now: Time) -> InstanceId {
        let (n, silence_max) = (self.view.n(), self.limits.status_interval * STATUSES_MISSED_WHILE_BUSY_MAX);
        let heads = (n + (n - 1) / 3 + 1).div_ceil(2);
        let heard = &self.leader_timeout.absence.heard;
        let runs = |replica| heard.get(replica).is_some_and(|heard| now < heard.at.after(silence_max));
        let ahead = self.peers.iter().filter(|(replica, peer)| peer.delivered > self.delivered && runs(*replica));
        let mut claims: Vec<_> = ahead.map(|(_, peer)| peer.delivered).collect();
        claims.sort_unstable();
        claims.into_iter().nth_back(heads - 1).unwrap_or(self.delivered)
    }

    /// The longest time for which a running replica may go unheard. After that it counts as absent.
    fn silence_max(&self) -> Duration {
        self.limits.status_interval + self.timeout() / 2
    }

    /// Whether the host should submit an empty request now, so that a dead leader is replaced before a client has to
    /// wait for the change. True once for each silence of the leader, so a bad link to a working leader costs one
    /// instance.
    pub fn take_leader_test(&mut self, now: Time) -> bool {
        let (absence, leader) = (&self.leader_timeout.absence, self.leader());
        let since = absence.heard.get(&leader).map_or(absence.listens_since, |heard| heard.at);
        let silence = Some((self.regencies.current, since));
        let is_missed = leader != self.me && now >= since.after(self.limits.status_interval * STATUSES_MISSED_MAX);
        let is_idle = self.regencies.is_synced() && !self.is_silent() && self.pending.oldest().is_none();
        // Without a quorum the empty request would time out, and depose the leader when the other replicas are back.
        let is_due = is_missed && is_idle && absence.tested != silence && self.view.is_quorum(self.present(now));
        if is_due {
            self.leader_timeout.absence.tested = silence;
        }
        is_due
    }

    /// When this replica will report the current leader as absent, unless it hears from the leader first.
    pub(in crate::replica) fn absence_deadline(&self) -> Option<Time> {
        let (absence, leader) = (&self.leader_timeout.absence, self.leader());
        if self.regencies.is_synced() || self.is_silent() || leader == self.me {
            return None;
        }
        let mut reported = absence.reported;
        if !reported.insert(leader) || self.view.is_any_correct(reported) {
            return None;
        }
        let heard = absence.heard.get(&leader);
        let since = heard.map_or(absence.listens_since, |heard| heard.at);
        if heard.is_some_and(|heard| heard.abstains) {
            return Some(since);
        }
        // A leader that took part in the change is alive, and may be busy with its disk. It gets the whole timeout.
        // An old STOP shows nothing if its sender had fallen silent before the regency was entered.
        let due = since.after(self.silence_max());
        let has_asked = self.regencies.wants(leader) >= self.regencies.current;
        (!has_asked || due <= self.leader_timeout.progress).then_some(due)
    }

    /// Reports an absent leader, and sends STOP once a quorum reports that leader or asks to leave the regency. Called
    /// after each event.
    pub(in crate::replica) fn pass_over_absent(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.regencies.is_synced() {
            return;
        }
        let (current, leader) = (self.regencies.current, self.leader());
        if self.absence_deadline().is_some_and(|due| now >= due) {
            self.leader_timeout.absence.reported.insert(leader);
            self.leader_timeout.absence.is_reporting = true;
            actions.push(Action::Send(Recipients::Others, Message::Status(self.status())));
        }
        let absence = &self.leader_timeout.absence;
        let reports = |replica: ReplicaId| match replica == self.me {
            true => absence.is_reporting,
            false => absence.heard.get(&replica).is_some_and(|heard| heard.reports == Some(current)),
        };
        let leaving = self.view.replicas().filter(|&it| reports(it) || self.regencies.wants(it) > current).collect();
        if self.view.is_quorum(leaving) {
            self.stop(now, StopReason::Absent, actions);
        }
    }

    /// The `wants` field of STATUS: the regency that this replica asks for, or the previous regency while it reports
    /// the leader as absent. The lower number is how a STATUS encodes that report.
    pub(in crate::replica) fn announced_wish(&self) -> Regency {
        let wanted = self.regencies.wants(self.me);
        match self.leader_timeout.absence.is_reporting && wanted == self.regencies.current {
            true => Regency(wanted.0.saturating_sub(1)),
            false => wanted,
        }
    }
}

/// After how many STATUS intervals of silence an idle replica tests its leader. Five seconds by default, which is also
/// the election timeout of Fabric's sample for Raft.
const STATUSES_MISSED_MAX: u32 = 10;

/// After how many STATUS intervals of silence the last delivery that a peer has claimed is ignored. Several are
/// allowed, because a replica that catches up is slow to read what the others send.
const STATUSES_MISSED_WHILE_BUSY_MAX: u32 = 4;
