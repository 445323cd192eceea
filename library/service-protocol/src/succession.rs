//! How nodes and clients learn of the next membership, and of the state with which it begins.
//!
//! A group of the consensus never changes its members. A change ends the group's work, and a new group goes on from
//! the state at that point: its *founding state*. Whoever has not executed the change believes what `f + 1` members of
//! the old group say.
//!
//! A node stores the last memberships, also because it would otherwise mistake a group whose folder it has removed for
//! a new group. It keeps a founding state until the next change, because a member that has lost its disk may have to
//! replay from that state.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{Manifest, ReplicaId, Voters};

use crate::folder::{FolderId, Folders};
use crate::identity::PublicKey;
use crate::limits::MEMBERSHIPS_KEPT_MAX;
use crate::membership::{Member, Membership};
use crate::message::Status;
use crate::tally::Tally;

/// The last memberships of a service, oldest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    earlier: VecDeque<Membership>,
    newest: Membership,
    /// Whether the newest membership is known only from the membership file that the node was started with, and so may
    /// never have been ordered.
    is_presumed: bool,
}

/// A node was given a membership that contradicts those which it has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it holds the data of another service, or membership {0} was edited")]
pub struct Contradiction(u64);

impl Lineage {
    /// A history of memberships that holds only this one.
    #[must_use]
    pub const fn new(newest: Membership) -> Self {
        Self { earlier: VecDeque::new(), newest, is_presumed: false }
    }

    /// The history of memberships for a node that has `stored` on its disk and is started with the membership `given`.
    /// A newer `given` becomes the newest, but may be an operator's mistake. So the node neither stores nor reports
    /// that membership until it has evidence that the membership was really ordered.
    ///
    /// # Errors
    /// `given` contradicts the stored lineage.
    pub fn resume(stored: Option<Self>, given: &Membership) -> Result<Self, Contradiction> {
        let is_presumed = given.number() > stored.as_ref().map_or(0, |stored| stored.newest.number());
        let mut lineage = stored.unwrap_or_else(|| Self::new(given.clone()));
        if lineage.get(given.number()).is_some_and(|stored| stored != given) || lineage.newest.name() != given.name() {
            return Err(Contradiction(given.number()));
        }
        if given.number() > lineage.newest.number() && !lineage.extend(given) {
            lineage = Self::new(given.clone());
        }
        Ok(Self { is_presumed, ..lineage })
    }

    /// Marks the newest membership as really ordered, and not merely read from a file. Returns the history of
    /// memberships, to be stored.
    pub(crate) fn confirm(&mut self) -> Self {
        self.is_presumed = false;
        self.clone()
    }

    /// The newest membership that is known.
    #[must_use]
    pub const fn newest(&self) -> &Membership {
        &self.newest
    }

    /// The membership with this number, if it is kept.
    #[must_use]
    pub fn get(&self, number: u64) -> Option<&Membership> {
        self.earlier.iter().chain([&self.newest]).find(|membership| membership.number() == number)
    }

    /// The membership before the newest, if it is known.
    #[must_use]
    pub fn previous(&self) -> Option<&Membership> {
        self.earlier.back()
    }

    /// The newest membership, and then the one before.
    pub fn last_two(&self) -> impl DoubleEndedIterator<Item = &Membership> {
        [&self.newest].into_iter().chain(self.previous())
    }

    /// Appends a membership if it follows the newest. Returns whether it does.
    pub fn extend(&mut self, next: &Membership) -> bool {
        let follows = next.follows(&self.newest);
        if follows {
            self.earlier.push_back(std::mem::replace(&mut self.newest, next.clone()));
            self.earlier.drain(..(self.earlier.len() + 1).saturating_sub(MEMBERSHIPS_KEPT_MAX));
        }
        follows
    }

    /// A node's status for a client that uses `membership`. `serving` is the membership under which the node serves, if
    /// any.
    #[must_use]
    pub fn status(&self, membership: u64, serving: Option<u64>, calls: u64, folder: FolderId) -> Status {
        if membership == Status::NEWEST {
            return Status { membership, is_serving: false, calls, folder, next: Some(self.newest.clone()) };
        }
        let next = self.get(membership + 1);
        let is_serving = serving == Some(membership) && next.is_none();
        // Do not report a membership that is known only from this node's membership file. If the file is a mistake,
        // clients would leave a group that still runs, and other nodes would store the mistake.
        let next = next.filter(|next| !self.is_presumed || next.number() < self.newest.number());
        Status { membership, is_serving, calls, folder, next: next.cloned() }
    }

    /// The manifest (size and chunk digests) of the state with which the newest membership begins, if enough members of
    /// the newest or the previous membership have sent that same manifest.
    #[must_use]
    pub fn believed_manifest<'a>(&self, claims: &'a [(PublicKey, Manifest)]) -> Option<&'a Manifest> {
        claims.iter().map(|(_, manifest)| manifest).find(|manifest| {
            self.last_two().any(|membership| {
                let equal = claims.iter().filter(|(_, claimed)| claimed == *manifest);
                membership.view().is_believable(equal.filter_map(|(key, _)| membership.replica_of(*key)).collect())
            })
        })
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(4096);
        writer.count(self.earlier.len());
        self.earlier.iter().chain([&self.newest]).for_each(|membership| membership.write(&mut writer));
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let earlier = reader.list(MEMBERSHIPS_KEPT_MAX, 1, Membership::read)?.into();
        let newest = Membership::read(&mut reader)?;
        reader.finish()?;
        Ok(Self { earlier, newest, is_presumed: false })
    }
}

/// Collects the members' claims about which membership has replaced theirs.
#[derive(Debug)]
pub struct Successor {
    of: Membership,
    claims: Tally<Membership>,
}

impl Successor {
    /// An empty collection of claims about the successor of `membership`.
    #[must_use]
    pub fn of(membership: Membership) -> Self {
        Self { of: membership, claims: Tally::default() }
    }

    /// Notes the status of a member. Returns the next membership once so many members have named it that one of them is
    /// correct.
    pub fn on_status(&mut self, member: ReplicaId, status: &Status) -> Option<Membership> {
        let next = status.next.as_ref().filter(|next| next.follows(&self.of))?;
        self.of.view().is_believable(self.claims.add(member, next)).then(|| next.clone())
    }

    /// The members that have named the membership that follows theirs.
    pub(crate) fn claimants(&self) -> Voters {
        self.claims.heard()
    }

    /// Whether so many members have named the next membership that `f + 1` correct ones know it. Until then the old
    /// group keeps running, so that lagging members can still decide the change.
    pub(crate) fn is_widely_known(&self) -> bool {
        self.of.view().is_all_correct(self.claimants())
    }
}

/// Whether a node whose newest membership is `known` would learn of the change to `next`, and find the state with which
/// `next` begins. A node that was started with `next` cannot ask the members that leave. So enough of the members that
/// stay must have answered, and must use `present` or `next`. `answers` are the replies to a ping for
/// [`Status::NEWEST`].
#[must_use]
pub fn can_follow(
    present: &Membership,
    next: &Membership,
    known: &Membership,
    answers: &BTreeMap<PublicKey, Status>,
) -> bool {
    let helping = answers.iter().filter(|(key, status)| {
        present.replica_of(**key).is_some() && status.next.as_ref().is_none_or(|its| its == present || its == next)
    });
    let staying = helping.filter_map(|(key, _)| next.replica_of(*key)).collect();
    known == present || known == next && next.view().is_believable(staying)
}

/// Whether an administrator may ask for `next`, if the members in `running` are up. A change to a group that cannot
/// begin stops the service. All joining members must be up, because the change must name the ids of their data folders,
/// which only they can report.
#[must_use]
pub fn can_begin(present: &Membership, next: &Membership, running: &Folders) -> bool {
    let is_known = |member: &Member| running.contains_key(&member.key) || present.replica_of(member.key).is_some();
    let running = running.keys().filter_map(|key| next.replica_of(*key)).collect();
    next.members().iter().all(is_known) && next.view().is_founding_quorum(running)
}

/// The ids of the members for which a change to `next` should wait. These members stay, run and do not serve yet, and
/// with them the next group would have a quorum that need not first copy the service's on-disk storage. Without them
/// the service would halt, while the present group can go on. `newest` are the replies of the members of `next` to a
/// ping for [`Status::NEWEST`], and `answers` their replies for the present membership.
///
/// `before` is the previous result for this change. Once a change has waited, only a quorum that serves ends the wait:
/// a member that falls silent may just be restarting, and without that member the change would be worse than the one
/// that was held back.
#[must_use]
pub fn awaited(
    present: &Membership,
    next: &Membership,
    newest: &BTreeMap<PublicKey, Status>,
    answers: &BTreeMap<PublicKey, Status>,
    before: &[u32],
) -> Vec<u32> {
    if !before.is_empty() {
        return lacking(present, next, |key| answers.get(key).is_some_and(|status| status.is_serving));
    }
    let (mut serving, mut able, mut behind) = (Voters::NONE, Voters::NONE, Vec::new());
    for (replica, member) in next.places() {
        let Some(old) = present.members().iter().find(|it| it.key == member.key) else { continue };
        let Some((known, status)) = newest.get(&member.key).zip(answers.get(&member.key)) else { continue };
        // A member that has another membership file, or names a successor, will never serve under the present
        // membership.
        if known.next.as_ref().is_some_and(|its| its != present) || status.next.is_some() {
            continue;
        }
        if status.is_serving {
            serving.insert(replica);
        } else if member.address == old.address {
            behind.push(member.id);
        } else {
            // Do not count a member whose address changes. The others send to its old address until the change, so it
            // cannot catch up before.
            continue;
        }
        able.insert(replica);
    }
    if next.view().is_quorum(able) && !next.view().is_quorum(serving) { behind } else { Vec::new() }
}

/// The ids of the members that stay but are not `running`, if their absence alone makes the next quorum depend on a
/// joining member. The service then pauses while the joining member copies the service's on-disk storage. That is no
/// reason to refuse the change, since the absent members may never come back.
#[must_use]
pub fn missed(present: &Membership, next: &Membership, running: &Folders) -> Vec<u32> {
    lacking(present, next, |key| running.contains_key(key))
}

/// The ids of the members that stay in `next` and fail `is_fit`. Empty unless the staying members form a quorum of
/// `next` with those members, but not without them.
fn lacking(present: &Membership, next: &Membership, is_fit: impl Fn(&PublicKey) -> bool) -> Vec<u32> {
    let staying = || next.places().filter(|(_, member)| present.replica_of(member.key).is_some());
    let all: Voters = staying().map(|(replica, _)| replica).collect();
    let fit: Voters = staying().filter(|(_, member)| is_fit(&member.key)).map(|(replica, _)| replica).collect();
    if !next.view().is_quorum(all) || next.view().is_quorum(fit) {
        return Vec::new();
    }
    staying().filter(|(replica, _)| !fit.contains(*replica)).map(|(_, member)| member.id).collect()
}

/// How often an administrator's client asks the members for their status, while its change of membership waits for the
/// [`awaited`] members to catch up.
pub const SURVEY_PAUSE: Duration = Duration::from_secs(1);
