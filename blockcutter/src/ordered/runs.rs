//! A queue of digests in immutable runs, which snapshots and copies of the state share.
//!
//! Full pages come first. They are followed by at most one run of each smaller power of two, as in a binary counter,
//! and by a few loose digests. So the runs depend only on how many digests are stored. A digest changes its run at most
//! six times, however often checkpoints are taken. A page is dropped when all of its digests have left the queue.

use std::collections::VecDeque;

use bytes::Bytes;
use mod_smart::limits::STATE_CHUNK_BYTES;

use super::digest::EnvelopeDigest;
use crate::limits::{PAGE_DIGESTS, RUN_DIGESTS_MIN};

#[derive(Clone, Debug, Default)]
pub(crate) struct Runs {
    sealed: VecDeque<Bytes>,
    loose: Vec<EnvelopeDigest>,
    /// How many digests `sealed` and `loose` hold together, including evicted ones.
    stored: usize,
    /// How many digests at the start of the first page are evicted. They stay stored, because pages are immutable.
    evicted: usize,
}

impl Runs {
    /// An empty queue whose first page begins with these evicted digests, fewer than a page.
    pub(crate) fn after(evicted: &[EnvelopeDigest]) -> Self {
        let mut runs = Self { evicted: evicted.len(), ..Self::default() };
        evicted.iter().for_each(|digest| runs.push(*digest));
        runs
    }

    pub(crate) const fn len(&self) -> usize {
        self.stored - self.evicted
    }

    /// How many digests are stored, including the evicted ones in the first page.
    pub(crate) const fn stored(&self) -> usize {
        self.stored
    }

    /// The immutable arrays (runs) in which the digests are stored, oldest first. The first may begin with evicted
    /// digests.
    pub(crate) fn sealed(&self) -> impl Iterator<Item = &Bytes> {
        self.sealed.iter()
    }

    /// The immutable arrays (runs) in which the digests are stored, without the evicted digests at the start of the
    /// first.
    pub(crate) fn sealed_live(&self) -> impl Iterator<Item = Bytes> {
        let start = |number| if number == 0 { self.evicted * DIGEST_BYTES } else { 0 };
        self.sealed.iter().enumerate().map(move |(number, run)| run.slice(start(number)..))
    }

    /// The newest digests, which are too few to form an immutable run yet.
    pub(crate) fn loose(&self) -> &[u8] {
        self.loose.as_flattened()
    }

    /// The digest at this place of the queue, which must be below [`Self::len`].
    pub(super) fn at(&self, place: usize) -> &EnvelopeDigest {
        let position = self.evicted + place;
        let mut within = position % PAGE_DIGESTS;
        for run in self.sealed.range(position / PAGE_DIGESTS..) {
            let (digests, _) = run.as_chunks();
            match digests.get(within) {
                Some(digest) => return digest,
                None => within -= digests.len(),
            }
        }
        &self.loose[within]
    }

    pub(super) fn push(&mut self, digest: EnvelopeDigest) {
        self.loose.push(digest);
        self.stored += 1;
        if self.loose.len() == RUN_DIGESTS_MIN {
            self.seal();
        }
    }

    /// Evicts the oldest digest. The queue must be longer than a page.
    pub(super) fn pop(&mut self) {
        self.evicted += 1;
        if self.evicted == PAGE_DIGESTS {
            self.sealed.pop_front();
            (self.stored, self.evicted) = (self.stored - PAGE_DIGESTS, 0);
        }
    }

    /// Replaces each full page of digests by the equal one of `other`, if there is one, so that only one of them takes
    /// memory.
    pub(super) fn share_with(&mut self, other: &Self) {
        let pages = self.stored / PAGE_DIGESTS;
        for page in self.sealed.range_mut(..pages) {
            if !other.sealed.iter().any(|theirs| theirs.as_ptr() == page.as_ptr())
                && let Some(equal) = other.sealed.iter().find(|theirs| *theirs == page)
            {
                *page = equal.clone();
            }
        }
    }

    /// Merges the newest digests and the shorter runs before them into one immutable run, like a carry in a binary
    /// counter.
    fn seal(&mut self) {
        let digests = PAGE_DIGESTS.min(1 << self.stored.trailing_zeros());
        let first = self.sealed.len() - (digests / RUN_DIGESTS_MIN).ilog2() as usize;
        let mut run = Vec::with_capacity(digests * DIGEST_BYTES);
        self.sealed.drain(first..).for_each(|part| run.extend_from_slice(&part));
        run.extend_from_slice(self.loose.as_flattened());
        self.loose.clear();
        self.sealed.push_back(run.into());
    }
}

const DIGEST_BYTES: usize = size_of::<EnvelopeDigest>();

const _: () = assert!(PAGE_DIGESTS * DIGEST_BYTES == STATE_CHUNK_BYTES);
