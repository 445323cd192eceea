//! The progress of fetching again the requests that a replica may have acknowledged before it lost its disk.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{Digest, ReplicaId, RequestId, Time};
use crate::limits::BATCH_REQUESTS_MAX;
use crate::quorum::Voters;

/// Refetches the requests that this replica may have acknowledged before it lost its disk, and tracks the lists of
/// pending requests that it sends to other such replicas.
#[derive(Debug, Default)]
pub(crate) struct Promises {
    pub(crate) progress: Progress,
    /// The replicas whose last STATUS said that they are non-voting after a disk loss.
    pub(crate) non_voting: BTreeSet<ReplicaId>,
    /// When this replica last sent the list of its pending requests to each replica that was readmitted after a disk
    /// loss.
    pub(crate) offered: BTreeMap<ReplicaId, Time>,
    /// For each replica that lost its disk: how many of its probes in a row were answered without the list of pending
    /// requests.
    pub(crate) deferred_offers: BTreeMap<ReplicaId, u8>,
}

/// How far a non-voting replica is with refetching the requests that it may have acknowledged.
#[derive(Debug, Default)]
pub(crate) enum Progress {
    /// The refetching has not begun, because the replica has not yet caught up far enough to be readmitted.
    #[default]
    NotBegun,
    Refetching(Refetching),
    /// The replica holds the requests again that it may have acknowledged before its disk loss, or has waited long
    /// enough for them.
    Done,
}

#[derive(Debug)]
pub(crate) struct Refetching {
    pub(crate) since: Time,
    /// The replicas that have answered this replica's probe since it began to refetch its acknowledged requests.
    pub(crate) answered: Voters,
    /// For each replica: how many requests that are missing here it has listed as pending, since the refetching began.
    pub(crate) offers: BTreeMap<ReplicaId, usize>,
    pub(crate) lacking: BTreeMap<Digest, Lacking>,
}

#[derive(Debug)]
pub(crate) struct Lacking {
    /// The ids under which the missing request was listed by other replicas. An id cannot be verified without the body,
    /// so one stale id must not remove the entry.
    pub(crate) ids: BTreeSet<RequestId>,
    pub(crate) holders: Voters,
    /// The replica that was last asked for the missing request.
    pub(crate) asked: ReplicaId,
}

impl Refetching {
    fn has_offered_and_replied(&self, replica: ReplicaId) -> bool {
        self.answered.contains(replica) && self.offers.contains_key(&replica)
    }

    pub(crate) fn is_whole(&self, others: usize) -> bool {
        self.lacking.is_empty()
            && self.offers.len() == others
            && self.offers.keys().all(|replica| self.answered.contains(*replica))
    }

    /// Records the missing requests that `sender` has listed as pending. Returns those that no replica has been asked
    /// for yet.
    pub(crate) fn note(&mut self, sender: ReplicaId, offer: Vec<(RequestId, Digest)>) -> Vec<Digest> {
        let noted = self.offers.entry(sender).or_default();
        let mut unasked = Vec::new();
        for (id, digest) in offer {
            // Bound what one sender can make this replica record. A lost probe reply causes another list of requests,
            // but a correct replica repeats its list only a few times.
            if *noted == OFFERS_MAX * BATCH_REQUESTS_MAX {
                break;
            }
            *noted += 1;
            let lacking = self.lacking.entry(digest).or_insert_with(|| {
                unasked.push(digest);
                Lacking { ids: BTreeSet::new(), holders: Voters::NONE, asked: sender }
            });
            lacking.ids.insert(id);
            lacking.holders.insert(sender);
        }
        unasked
    }

    pub(crate) fn asked_of(&self, replica: ReplicaId) -> Vec<Digest> {
        let asked = self.lacking.iter().filter(|(_, lacking)| lacking.asked == replica);
        asked.map(|(digest, _)| *digest).take(BATCH_REQUESTS_MAX).collect()
    }
}

impl Promises {
    pub(crate) fn refetching(&mut self) -> Option<&mut Refetching> {
        match &mut self.progress {
            Progress::Refetching(refetching) => Some(refetching),
            _ => None,
        }
    }

    pub(crate) fn note_answer(&mut self, sender: ReplicaId) {
        if let Some(refetching) = self.refetching() {
            refetching.answered.insert(sender);
        }
    }

    /// Whether `replica` has yet to send its list of pending requests, or its reply to the probe, while this replica
    /// refetches what it lost with its disk.
    pub(crate) fn awaits(&self, replica: ReplicaId) -> bool {
        matches!(&self.progress, Progress::Refetching(refetching) if !refetching.has_offered_and_replied(replica))
    }

    /// Stops refetching the requests lost with the disk, because this replica votes again.
    pub(crate) fn end(&mut self) {
        self.progress = Progress::Done;
    }

    /// Whether this request is among those being fetched again after a disk loss.
    pub(crate) fn lacks(&self, digest: Digest) -> bool {
        matches!(&self.progress, Progress::Refetching(refetching) if refetching.lacking.contains_key(&digest))
    }

    /// Records the arrival of a request. Returns whether the request was being fetched again after a disk loss.
    pub(crate) fn regain(&mut self, digest: Digest) -> bool {
        self.refetching().is_some_and(|refetching| refetching.lacking.remove(&digest).is_some())
    }
}

/// How many full lists of pending requests are recorded from one replica, while its reply to the probe is missing.
const OFFERS_MAX: usize = 4;
