//! A cache of values under envelope digests, of fixed size.
//!
//! The cache is set-associative, and a full set evicts its oldest entry. So any entry may be lost, and a client that
//! grinds digests can force that. A lost entry costs the cache's users only time.

use super::envelope::EnvelopeDigest;

#[derive(Debug)]
pub(super) struct Recent<V> {
    /// Empty until the first entry, so that an unused cache takes no memory.
    sets: Vec<Set<V>>,
    set_count: usize,
}

#[derive(Clone, Debug)]
struct Set<V> {
    /// Sixteen bits of each entry's digest, so that a miss reads only one cache line.
    tags: [u16; WAYS],
    oldest: u8,
    entries: [Option<(EnvelopeDigest, V)>; WAYS],
}

impl<V: Copy> Recent<V> {
    pub(super) const fn new(entries: usize) -> Self {
        Self { sets: Vec::new(), set_count: entries.div_ceil(WAYS) }
    }

    pub(super) fn get(&self, digest: &EnvelopeDigest) -> Option<V> {
        let set = self.sets.get(self.set_of(digest))?;
        set.entries[set.find(digest)?].map(|(_, value)| value)
    }

    pub(super) fn insert(&mut self, digest: EnvelopeDigest, value: V) {
        if self.sets.is_empty() {
            self.sets = vec![Set { tags: [0; WAYS], oldest: 0, entries: [None; WAYS] }; self.set_count];
        }
        let at = self.set_of(&digest);
        let set = &mut self.sets[at];
        if let Some(way) = set.find(&digest) {
            set.entries[way] = Some((digest, value));
            return;
        }
        let way = usize::from(set.oldest);
        set.oldest = ((way + 1) % WAYS) as u8;
        (set.tags[way], set.entries[way]) = (tag(&digest), Some((digest, value)));
    }

    fn set_of(&self, digest: &EnvelopeDigest) -> usize {
        usize::from(u16::from_le_bytes([digest[0], digest[1]])) % self.set_count
    }
}

impl<V> Set<V> {
    fn find(&self, digest: &EnvelopeDigest) -> Option<usize> {
        let mut candidates = (0..WAYS).filter(|way| self.tags[*way] == tag(digest));
        candidates.find(|way| self.entries[*way].as_ref().is_some_and(|(known, _)| known == digest))
    }
}

const fn tag(digest: &EnvelopeDigest) -> u16 {
    u16::from_le_bytes([digest[2], digest[3]])
}

const WAYS: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_set_forgets_its_oldest_entry_and_never_confuses_two_digests() {
        let alike = |number: usize| std::array::from_fn(|at| if at == 31 { number as u8 } else { 0 });
        let mut recent = Recent::new(64);
        assert_eq!(recent.get(&alike(0)), None);
        for number in 0..=WAYS {
            recent.insert(alike(number), number);
        }
        assert_eq!(recent.get(&alike(0)), None);
        assert!((1..=WAYS).all(|number| recent.get(&alike(number)) == Some(number)));
        recent.insert(alike(1), 70);
        assert_eq!((recent.get(&alike(1)), recent.get(&alike(2))), (Some(70), Some(2)));
    }
}
