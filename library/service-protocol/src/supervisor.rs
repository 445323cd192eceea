//! Takes a node from one membership to the next: it stores the state with which the new membership begins (its founding
//! state), starts a replica for it, and retires the previous replica.
//!
//! Each input returns [`Step`]s. The code that does the I/O performs them in order, and finishes one before it begins
//! the next. The node may crash between any two.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mod_smart::Voters;

use crate::executor::Image;
use crate::folder::Folder;
use crate::identity::PublicKey;
use crate::membership::{Member, Membership};
use crate::message::Status;
use crate::succession::{Lineage, Successor};

/// An action that the supervisor, which does no I/O, asks the node to perform. Every number in a step is a membership
/// number.
#[derive(Debug)]
pub enum Step {
    /// Give this node's replica in the membership an initial journal with which it votes at once, unless the replica
    /// already has a journal.
    BeginAsNew(Membership),
    /// Store this record of the data folder: its id, and the last membership in which the node began to vote at once.
    StoreFolder(Folder),
    /// Store this state, with which a new membership begins, and from then on serve it to other nodes.
    StoreFounding(Image),
    /// Store these memberships, and from then on report them to clients and other nodes.
    StoreLineage(Lineage),
    /// Recover this node's replica in the membership. Without a checkpoint, the service begins with the given initial
    /// state of the membership.
    Start(Membership, Founding),
    /// Recover the replica of a membership that the service has left, to help lagging members. The node itself does not
    /// need that replica, so this step may fail.
    Assist(Membership),
    /// Tell the server that this membership's replica has recovered, by calling
    /// [`crate::server::Server::on_recovered`].
    Serve(u64),
    /// Restore the service to the state with which the newest membership begins, so that it skips the decisions of
    /// earlier groups. This is for a node that starts no replica in that membership.
    Restore(Founding),
    /// Stop this node's replica in the membership with this number.
    Stop(u64),
    /// Remove the journals and checkpoints of the memberships before this one.
    RemoveGroupsBefore(u64),
    /// Remove the stored initial states of the memberships before this one.
    RemoveFoundingsBefore(u64),
}

/// Where the state with which a membership begins can be found.
#[derive(Debug)]
pub enum Founding {
    /// The state is already in memory.
    InMemory(Image),
    /// The state is in the data folder. It is read only when needed, or a start would hold two states in memory.
    Stored,
}

/// What a node finds in its data folder when it starts.
#[derive(Debug)]
pub struct Found {
    pub lineage: Lineage,
    /// The data folder's random id, and the last membership in which the node began to vote at once.
    pub folder: Folder,
    /// The intact initial state of the newest membership, or else of the one before, with that membership's number. The
    /// initial state of the first membership is the service as it was passed to the node.
    pub founding: Option<(u64, Founding)>,
    /// Whether the replica of the membership before the newest has stored anything.
    pub has_previous_group: bool,
}

/// A member lacks the state with which its membership begins, and there is no other node to fetch it from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the state with which membership {0} begins is missing or damaged, and there is no other member to fetch it from"
)]
pub struct FoundingStateLost(u64);

/// The decisions of one node about its memberships and replicas.
#[derive(Debug)]
pub struct Supervisor {
    me: PublicKey,
    lineage: Lineage,
    folder: Folder,
    /// The number of the membership whose initial state the node has.
    founded: Option<u64>,
    /// The memberships whose replicas run on this node: at most the newest and the one before.
    replicas: BTreeSet<u64>,
    reports: StatusReports,
}

/// What other nodes have reported since the newest membership became known.
#[derive(Debug)]
struct StatusReports {
    after_newest: Successor,
    after_previous: Option<Successor>,
    /// The members that serve under the newest membership.
    serving: Voters,
}

impl Supervisor {
    /// Creates the supervisor, and returns the steps that start the replicas for which the data folder has a state.
    ///
    /// # Errors
    /// The node lacks the state with which its membership begins, and has nobody to fetch it from.
    pub fn recover(me: PublicKey, found: Found) -> Result<(Self, Vec<Step>), FoundingStateLost> {
        let Found { lineage, folder, founding, has_previous_group } = found;
        let (newest, previous) = (lineage.newest().clone(), lineage.previous().filter(|_| has_previous_group).cloned());
        let (founded, reports) = (founding.as_ref().map(|(number, _)| *number), StatusReports::nothing(&lineage));
        let (mut this, mut steps) =
            (Self { me, lineage, folder, founded, replicas: BTreeSet::new(), reports }, Vec::new());
        match founding {
            Some((number, founding)) if number == newest.number() => {
                this.store_lineage(&mut steps);
                this.begin(founding, &mut steps);
                steps.extend(previous.filter(|previous| this.runs(previous)).map(Step::Assist));
            }
            Some((_, founding)) => {
                steps.extend(previous.filter(|it| this.runs(it)).map(|it| Step::Start(it, founding)))
            }
            None => {}
        }
        if this.lacks_founding() && this.replicas.is_empty() && this.helpers().is_empty() {
            return Err(FoundingStateLost(newest.number()));
        }
        Ok((this, steps))
    }

    /// The memberships that the node knows.
    #[must_use]
    pub const fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Whether the node must fetch the state with which the newest membership begins from [other nodes](Self::helpers).
    #[must_use]
    pub fn lacks_founding(&self) -> bool {
        let newest = self.lineage.newest();
        newest.replica_of(self.me).is_some() && !self.replicas.contains(&newest.number())
    }

    /// The other nodes that may have the state with which the newest membership begins, with their newest addresses.
    #[must_use]
    pub fn helpers(&self) -> Vec<Member> {
        let members = self.lineage.last_two().rev().flat_map(Membership::members);
        let by_key: BTreeMap<_, _> = members.filter(|it| it.key != self.me).map(|it| (it.key, it)).collect();
        by_key.into_values().cloned().collect()
    }

    /// Which members the node must ask for their status, and under which membership number, every [`INQUIRY_INTERVAL`].
    /// `idle` is the time since the replica of the newest membership last delivered, if it has. A group that still
    /// decides has no successor.
    #[must_use]
    pub fn inquiries(&self, idle: Option<Duration>) -> Vec<(u64, Member)> {
        let StatusReports { after_newest, after_previous, serving } = &self.reports;
        let (newest, is_retiring) = (self.lineage.newest(), self.retiring().is_some());
        let (is_stalled, awaits_beginning) = (idle.is_none_or(|idle| idle >= STALL), is_retiring && !self.has_begun());
        let of_newest = newest.places().filter(|(replica, _)| {
            is_stalled && !after_newest.claimants().contains(*replica)
                || awaits_beginning && !serving.contains(*replica)
        });
        let mut inquiries: Vec<_> = of_newest.map(|(_, member)| (newest.number(), member.clone())).collect();
        if let Some((previous, after)) = self.lineage.previous().zip(after_previous.as_ref())
            && is_retiring
            && !after.is_widely_known()
        {
            let silent = previous.places().filter(|(replica, _)| !after.claimants().contains(*replica));
            inquiries.extend(silent.map(|(_, member)| (previous.number(), member.clone())));
        }
        inquiries
    }

    /// Handles the answer of the node `key` to an inquiry about the membership with the number `asked`.
    #[must_use]
    pub fn on_status(&mut self, asked: u64, key: PublicKey, status: &Status) -> Vec<Step> {
        let (newest, mut steps) = (self.lineage.newest().number(), Vec::new());
        let Some(member) = self.lineage.get(asked).and_then(|it| it.replica_of(key)) else { return steps };
        if asked == newest {
            if status.is_serving {
                self.reports.serving.insert(member);
            }
            if let Some(next) = self.reports.after_newest.on_status(member, status) {
                self.adopt(&next, &mut steps);
            }
        } else if let Some(after) = self.reports.after_previous.as_mut().filter(|_| asked + 1 == newest) {
            after.on_status(member, status);
        }
        let is_known = self.reports.after_previous.as_ref().is_some_and(Successor::is_widely_known);
        if let Some(previous) = self.retiring().filter(|_| is_known && self.has_begun()) {
            self.replicas.remove(&previous);
            // Store the memberships too. The newest may have been known only from the node's membership file, and the
            // other members have confirmed it by now.
            let lineage = Step::StoreLineage(self.lineage.confirm());
            steps.extend([Step::Stop(previous), lineage, Step::RemoveGroupsBefore(newest)]);
        }
        steps
    }

    /// Handles the state with which a new membership begins. Either the service has executed a change of members, or
    /// the node has fetched that state from others.
    #[must_use]
    pub fn on_founded(&mut self, image: Image) -> Vec<Step> {
        let (next, mut steps) = (image.membership().clone(), Vec::new());
        let (number, is_newest) = (next.number(), next == *self.lineage.newest());
        if self.founded == Some(number) || !(is_newest || next.follows(self.lineage.newest())) {
            return steps;
        }
        if image.folder_of(self.me) == Some(self.folder.id) && self.folder.begun < number {
            self.folder.begun = number;
            // Create the journal first, and only then record that in the data folder. In this order a crash loses
            // neither the right to vote at once, nor the record that this right was used.
            steps.extend([Step::BeginAsNew(next.clone()), Step::StoreFolder(self.folder)]);
        }
        // Store the new membership's initial state before the list of memberships, so that this node can serve the
        // state as soon as it reports the change.
        self.founded = Some(number);
        steps.push(Step::StoreFounding(image.clone()));
        if is_newest {
            self.store_lineage(&mut steps);
        } else {
            self.adopt(&next, &mut steps);
        }
        steps.push(Step::RemoveFoundingsBefore(number));
        self.begin(Founding::InMemory(image), &mut steps);
        steps
    }

    /// Appends `next` to the known memberships as the newest membership, and stops the replicas that are then two
    /// memberships old.
    fn adopt(&mut self, next: &Membership, steps: &mut Vec<Step>) {
        let kept = self.replicas.split_off(&self.lineage.newest().number());
        steps.extend(std::mem::replace(&mut self.replicas, kept).into_iter().map(Step::Stop));
        self.lineage.extend(next);
        self.reports = StatusReports::nothing(&self.lineage);
        self.store_lineage(steps);
    }

    /// Stores the list of memberships, and only then removes the folders of old groups. Without the stored list, a node
    /// that has removed a group's folder would mistake that group for a new one.
    fn store_lineage(&mut self, steps: &mut Vec<Step>) {
        let previous = self.lineage.newest().number().saturating_sub(1);
        steps.extend([Step::StoreLineage(self.lineage.confirm()), Step::RemoveGroupsBefore(previous)]);
    }

    fn begin(&mut self, founding: Founding, steps: &mut Vec<Step>) {
        let newest = self.lineage.newest().clone();
        let number = newest.number();
        if self.runs(&newest) {
            steps.extend([Step::Start(newest, founding), Step::Serve(number)]);
        } else if number > 0 {
            steps.push(Step::Restore(founding));
        }
    }

    /// Records this node's replica in `membership` as running. Returns `false` if the node is no member, or the replica
    /// already runs.
    fn runs(&mut self, membership: &Membership) -> bool {
        membership.replica_of(self.me).is_some() && self.replicas.insert(membership.number())
    }

    /// The previous membership, if its replica runs only to help other members. `None` while the node lacks the newest
    /// membership's initial state, because the old replica may yet produce that state by executing the change.
    fn retiring(&self) -> Option<u64> {
        let previous = self.lineage.previous()?.number();
        (self.replicas.contains(&previous) && !self.lacks_founding()).then_some(previous)
    }

    /// Whether a correct member serves under the newest membership. Only then do enough members have the state with
    /// which it begins: an old member may know of the change only from others, and need the old group to reach that
    /// state.
    fn has_begun(&self) -> bool {
        self.lineage.newest().view().is_believable(self.reports.serving)
    }
}

impl StatusReports {
    fn nothing(lineage: &Lineage) -> Self {
        let (after_newest, after_previous) =
            (Successor::of(lineage.newest().clone()), lineage.previous().cloned().map(Successor::of));
        Self { after_newest, after_previous, serving: Voters::NONE }
    }
}

/// How often a node asks other members whether the membership has changed: see [`Supervisor::inquiries`].
pub const INQUIRY_INTERVAL: Duration = Duration::from_millis(400);

/// Members submit a clock reading twice a second, so a group that decides nothing for this long has stalled or ended.
const STALL: Duration = Duration::from_secs(2);
