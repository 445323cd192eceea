//! The de-duplication memory of one channel: its most recently ordered envelopes.
//!
//! A client's gateway may send one envelope through several frontends, and each of them submits it; only the first copy
//! enters the chain. The memory holds the digests of the last [`ORDERED_DIGESTS_MAX`] ordered envelopes, or more in a
//! busy channel from rule level 5 on, and evicts the oldest first. So it is replicated state of bounded size, equal on
//! every replica.
//!
//! A single B-tree would be simpler, but its memory accesses cost more than all else that delivery does to a small
//! envelope.

mod digest;
mod runs;
mod share;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use self::digest::EnvelopeDigest;
pub(crate) use self::runs::Runs;
pub(crate) use self::share::RecentShare;
use crate::limits::{ORDERED_DIGESTS_MAX, REMEMBERED_DIGESTS_MAX};

/// The digests of the last ordered envelopes, in order, and an index that finds them. A clone shares most of its memory
/// until it changes.
#[derive(Clone, Debug, Default)]
pub struct OrderedDigests {
    digests: Runs,
    /// The running number of the oldest digest. Later digests have the following numbers, by which the index refers to
    /// them.
    oldest: Ticket,
    index: Arc<Index>,
}

impl OrderedDigests {
    /// Builds the set of recently ordered envelopes from these digests, oldest first. `None` if a digest occurs twice.
    pub(crate) fn of_distinct(digests: Vec<EnvelopeDigest>) -> Option<Self> {
        let mut ordered = Self::default();
        ordered.rebuild_index(digests.len());
        digests.into_iter().all(|digest| ordered.insert(digest)).then_some(ordered)
    }

    /// Whether this envelope was ordered recently.
    #[must_use]
    pub fn contains(&self, digest: &EnvelopeDigest) -> bool {
        let is_it = |ticket: Ticket| self.digests.at((ticket.wrapping_sub(self.oldest) & TICKETS) as usize) == digest;
        self.index.candidates(digest).any(is_it) || self.index.overflow.contains(digest)
    }

    /// Adds a digest and returns whether it was new. A known digest keeps its age.
    pub fn insert(&mut self, digest: EnvelopeDigest) -> bool {
        self.insert_keeping(digest, ORDERED_DIGESTS_MAX)
    }

    /// Adds a digest and returns whether it was new. Evicts the oldest digests beyond `capacity`, which is at least
    /// [`ORDERED_DIGESTS_MAX`].
    pub(crate) fn insert_keeping(&mut self, digest: EnvelopeDigest, capacity: usize) -> bool {
        if self.contains(&digest) {
            return false;
        }
        self.evict_beyond(capacity - 1);
        if self.digests.len() >= self.index.grows_at() {
            self.rebuild_index(self.digests.len() + 1);
        }
        let ticket = self.ticket_at(self.digests.len());
        Arc::make_mut(&mut self.index).insert(&digest, ticket);
        self.digests.push(digest);
        true
    }

    /// Evicts all but the newest `count` digests, and shrinks an index that is far too large. `count` is at least
    /// [`ORDERED_DIGESTS_MAX`].
    pub(crate) fn keep_newest(&mut self, count: usize) {
        self.evict_beyond(count);
        if self.index.grows_at() >= 4 * count {
            self.rebuild_index(count);
        }
    }

    fn evict_beyond(&mut self, count: usize) {
        while self.digests.len() > count {
            Arc::make_mut(&mut self.index).remove(self.digests.at(0), self.oldest);
            self.digests.pop();
            self.oldest = self.ticket_at(1);
        }
    }

    const fn ticket_at(&self, place: usize) -> Ticket {
        (self.oldest + place as Ticket) & TICKETS
    }

    /// The digests, oldest first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &EnvelopeDigest> {
        (0..self.digests.len()).map(|place| self.digests.at(place))
    }

    /// An empty set whose first page of storage begins with these evicted digests, so that a restored state has the
    /// same pages as the original.
    pub(crate) fn after(evicted: &[EnvelopeDigest]) -> Self {
        Self { digests: Runs::after(evicted), ..Self::default() }
    }

    pub(crate) const fn runs(&self) -> &Runs {
        &self.digests
    }

    /// Drops the evicted digests, so that the first page of storage begins with the oldest live digest. A set that was
    /// restored from a snapshot format without pages has that layout.
    pub(crate) fn drop_evicted(&mut self) {
        if self.digests.stored() > self.digests.len() {
            let mut digests = Runs::default();
            self.iter().for_each(|digest| digests.push(*digest));
            self.digests = digests;
        }
    }

    /// Saves memory by sharing each page of digests that `other` has too.
    pub(crate) fn share_with(&mut self, other: &Self) {
        self.digests.share_with(&other.digests);
    }

    fn rebuild_index(&mut self, digests: usize) {
        let buckets = (2 * digests).div_ceil(BUCKET_ENTRIES).next_power_of_two().max(BUCKETS_MIN);
        let mut index = Index { buckets: vec![Bucket::default(); buckets], overflow: BTreeSet::new() };
        for (place, digest) in self.iter().enumerate() {
            index.insert(digest, self.ticket_at(place));
        }
        self.index = Arc::new(index);
    }
}

/// Compares the digests only; the layout of the pages and of the index does not matter.
impl PartialEq for OrderedDigests {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for OrderedDigests {}

/// A hash index from envelope digests to their running numbers. It is queried several times for every envelope, so a
/// lookup should cost one memory access: a cache line that holds sixteen entries, half of which are in use on average.
///
/// A malicious client can grind digests that collide. A digest whose bucket is full goes into a tree, so the worst case
/// is a tree lookup.
#[derive(Clone, Debug, Default)]
struct Index {
    /// The number of buckets is zero or a power of two.
    buckets: Vec<Bucket>,
    overflow: BTreeSet<EnvelopeDigest>,
}

/// One cache line of the index: the entries whose digests map to the same bucket number.
#[derive(Clone, Debug, Default)]
#[repr(align(64))]
struct Bucket([u32; BUCKET_ENTRIES]);

/// The running number of a digest, stored in the lower bits of an index entry. The upper bits are the entry's *tag*:
/// bits of the digest that do not choose the bucket, or [`FREE`].
type Ticket = u32;

impl Index {
    /// The number of digests at which the hash index is rebuilt with more buckets.
    fn grows_at(&self) -> usize {
        self.buckets.len() * BUCKET_ENTRIES / 2
    }

    fn bucket_of(&self, digest: &EnvelopeDigest) -> usize {
        u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]) as usize & self.buckets.len().wrapping_sub(1)
    }

    /// The running numbers of the stored digests that may equal this one, because their bucket and their tag bits
    /// match.
    fn candidates(&self, digest: &EnvelopeDigest) -> impl Iterator<Item = Ticket> {
        let (bucket, tag) = (self.buckets.get(self.bucket_of(digest)), tag_of(digest));
        bucket.into_iter().flat_map(move |bucket| bucket.entries(tag).map(|entry| bucket.0[entry] & TICKETS))
    }

    fn insert(&mut self, digest: &EnvelopeDigest, ticket: Ticket) {
        let bucket = self.bucket_of(digest);
        if let Some(bucket) = self.buckets.get_mut(bucket)
            && let Some(free) = bucket.entries(FREE).next()
        {
            bucket.0[free] = tag_of(digest) | ticket;
        } else {
            self.overflow.insert(*digest);
        }
    }

    fn remove(&mut self, digest: &EnvelopeDigest, ticket: Ticket) {
        let bucket = self.bucket_of(digest);
        if let Some(bucket) = self.buckets.get_mut(bucket)
            && let Some(entry) = bucket.entries(tag_of(digest)).find(|entry| bucket.0[*entry] & TICKETS == ticket)
        {
            bucket.0[entry] = FREE;
        } else {
            self.overflow.remove(digest);
        }
    }
}

impl Bucket {
    /// The positions in this bucket whose entries have these tag bits of a digest. All are compared at once, so that no
    /// branch waits for the cache line.
    fn entries(&self, tag: u32) -> impl Iterator<Item = usize> + use<> {
        let (mut found, mut at) = (0_u16, 0);
        // A `while` loop and not an iterator: the `dev` profile does not inline iterators, and indexing the digests of
        // a moved channel would take seconds.
        while at < BUCKET_ENTRIES {
            found |= u16::from(self.0[at] & !TICKETS == tag) << at;
            at += 1;
        }
        std::iter::from_fn(move || {
            let entry = (found != 0).then(|| found.trailing_zeros() as usize)?;
            found &= found - 1;
            Some(entry)
        })
    }
}

fn tag_of(digest: &EnvelopeDigest) -> u32 {
    (u32::from_be_bytes([digest[4], digest[5], 0, 0]) & !TICKETS).max(TICKETS + 1)
}

const BUCKET_ENTRIES: usize = 16;

/// The value of a hash index entry that is not in use. No digest has these tag bits.
const FREE: u32 = 0;

/// The mask of the bits in which an index entry holds a digest's running number. There are enough to number all
/// remembered digests.
const TICKETS: Ticket = REMEMBERED_DIGESTS_MAX as Ticket - 1;

const _: () = assert!(REMEMBERED_DIGESTS_MAX.is_power_of_two());

/// The initial number of buckets in the hash index, small so that a quiet channel uses little memory.
const BUCKETS_MIN: usize = 64;

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    fn digest(number: usize) -> EnvelopeDigest {
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&number.to_be_bytes());
        digest
    }

    #[test]
    fn the_oldest_is_forgotten_first() {
        let mut ordered = OrderedDigests::default();
        for number in 0..ORDERED_DIGESTS_MAX {
            assert!(ordered.insert(digest(number)));
        }
        assert!(!ordered.insert(digest(0)), "still remembered");
        assert!(ordered.insert(digest(ORDERED_DIGESTS_MAX)));
        assert!(!ordered.contains(&digest(0)), "a repeat does not make it younger");
        assert!(ordered.contains(&digest(1)));
        assert!(ordered.insert(digest(0)));
        assert_eq!(ordered.iter().len(), ORDERED_DIGESTS_MAX);
    }

    /// Pseudo-random digests.
    fn scattered(count: u64) -> impl Iterator<Item = EnvelopeDigest> {
        let mut state = 7_u64;
        (0..count).map(move |_| {
            let mut digest = [0; 32];
            for word in digest.as_chunks_mut::<8>().0 {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                *word = (state ^ (state >> 29)).to_be_bytes();
            }
            digest
        })
    }

    /// Compares the memory with a reference model made of a set and a queue.
    fn check(digests: impl Iterator<Item = EnvelopeDigest>) {
        let (mut ordered, mut expected, mut set) = (OrderedDigests::default(), VecDeque::new(), BTreeSet::new());
        for digest in digests {
            assert_eq!(ordered.contains(&digest), set.contains(&digest));
            assert_eq!(ordered.insert(digest), set.insert(digest));
            if expected.back() != Some(&digest) && set.len() > expected.len() {
                expected.push_back(digest);
            }
            if expected.len() > ORDERED_DIGESTS_MAX {
                set.remove(&expected.pop_front().unwrap_or_default());
            }
        }
        assert!(ordered.iter().eq(&expected));
        assert!(ordered.index.overflow.len() <= expected.len());
        let found = expected.iter().filter(|digest| ordered.contains(digest)).count();
        assert_eq!(found, expected.len());
    }

    #[test]
    fn it_remembers_what_a_set_and_a_queue_would() {
        let repeats = || scattered(5 * ORDERED_DIGESTS_MAX as u64 / 2);
        check(repeats());
        check(repeats().zip(repeats()).flat_map(|(one, other)| [one, other]));
        // Evicted digests are inserted again.
        check(repeats().chain(repeats()));
    }

    #[test]
    fn a_memory_grows_to_its_capacity_and_shrinks_again() {
        let (mut ordered, count) = (OrderedDigests::default(), REMEMBERED_DIGESTS_MAX + 5000);
        let digests = Vec::from_iter(scattered(count as u64));
        digests.iter().for_each(|digest| assert!(ordered.insert_keeping(*digest, REMEMBERED_DIGESTS_MAX)));
        let forgotten = |ordered: &OrderedDigests| digests.iter().take_while(|it| !ordered.contains(it)).count();
        assert!(forgotten(&ordered) == 5000 && digests[5000..].iter().all(|digest| ordered.contains(digest)));
        ordered.keep_newest(ORDERED_DIGESTS_MAX);
        assert_eq!(forgotten(&ordered), count - ORDERED_DIGESTS_MAX);
        assert!(ordered.iter().all(|digest| ordered.contains(digest)));
        assert_eq!(size_of_val(&ordered.index.buckets[..]), 512 << 10);
    }

    #[test]
    fn digests_that_begin_alike_are_found_and_forgotten_too() {
        check((0..2 * ORDERED_DIGESTS_MAX).map(|number| {
            let mut alike = [0xab; 32];
            alike[24..].copy_from_slice(&number.to_be_bytes());
            alike
        }));
    }

    #[test]
    fn few_are_crowded_out_of_their_bucket() {
        let mut ordered = OrderedDigests::default();
        scattered(2 * ORDERED_DIGESTS_MAX as u64).for_each(|digest| assert!(ordered.insert(digest)));
        assert_eq!(size_of_val(&ordered.index.buckets[..]), 512 << 10);
        assert!(ordered.index.overflow.len() < ORDERED_DIGESTS_MAX / 100, "{}", ordered.index.overflow.len());
    }

    #[test]
    fn a_copy_that_learns_the_same_digests_shares_their_pages() {
        let (mut decided, mut copy) = (OrderedDigests::default(), OrderedDigests::default());
        scattered(20_000).for_each(|digest| assert!(decided.insert(digest)));
        scattered(30_000).for_each(|digest| assert!(copy.insert(digest)));
        copy.share_with(&decided);
        let pairs = copy.runs().sealed().zip(decided.runs().sealed());
        assert_eq!(pairs.filter(|(ours, theirs)| ours.as_ptr() == theirs.as_ptr()).count(), 2);
        assert!(copy.iter().copied().eq(scattered(30_000)));
    }

    #[test]
    fn the_way_there_does_not_count_when_two_are_compared() {
        let (mut long, mut short) = (OrderedDigests::default(), OrderedDigests::default());
        let all = || scattered(ORDERED_DIGESTS_MAX as u64 + 1000);
        all().for_each(|digest| assert!(long.insert(digest)));
        all().skip(1000).for_each(|digest| assert!(short.insert(digest)));
        assert_eq!(long, short);
        assert!(short.insert([0; 32]));
        assert_ne!(long, short);
    }
}
