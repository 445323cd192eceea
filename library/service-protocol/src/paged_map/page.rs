//! A page of a [`super::PagedMap`]: immutable encoded entries, and the writes since they were encoded.
//!
//! ```text
//! in ascending order of keys: key length u32 | value length u32 | key | value
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use mod_smart::limits::STATE_CHUNK_BYTES;

/// The size limit of a page with more than one entry: one chunk of a checkpoint. Members must agree on it.
pub(super) const PAGE_BYTES_MAX: usize = STATE_CHUNK_BYTES;

#[derive(Clone, Default)]
pub(super) struct Page {
    encoded: Bytes,
    /// Where each entry of `encoded` begins.
    offsets: Vec<u32>,
    /// The writes since the page was encoded, which take precedence over the encoded entries. `None` is a removal.
    writes: BTreeMap<Bytes, Option<Bytes>>,
    /// The memory that the writes since the last encoding take, plus that of the entries that they replace.
    waste: usize,
    /// The size that the page has once it is encoded with its pending writes.
    bytes: usize,
    /// The page's lowest key, taking its pending writes into account.
    first: Bytes,
}

/// A key and its value.
type Entry<'a> = (&'a [u8], &'a [u8]);

impl Page {
    /// Decodes a page whose keys must all be above `last`, and sets `last` to the page's last key. Also returns the
    /// number of entries.
    pub(super) fn decode(encoded: Bytes, last: &mut Option<Bytes>) -> Option<(Self, usize)> {
        let (mut offsets, mut offset, mut previous) = (Vec::new(), 0, last.as_deref());
        while offset < encoded.len() {
            let entry = read(&encoded[offset..]).filter(|(key, _)| previous < Some(*key))?;
            offsets.push(u32::try_from(offset).ok()?);
            (offset, previous) = (offset + size(entry), Some(entry.0));
        }
        let count = offsets.len();
        *last = Some(encoded.slice_ref(previous?));
        (count == 1 || encoded.len() <= PAGE_BYTES_MAX).then(|| (Self::new(encoded, offsets), count))
    }

    fn encode<'a>(entries: impl Iterator<Item = Entry<'a>>, bytes: usize) -> Self {
        assert!(u32::try_from(bytes).is_ok(), "an entry of a PagedMap has less than 4 GiB");
        let (mut encoded, mut offsets) = (Vec::with_capacity(bytes), Vec::new());
        for (key, value) in entries {
            offsets.push(encoded.len() as u32);
            encoded.extend_from_slice(&(key.len() as u32).to_be_bytes());
            encoded.extend_from_slice(&(value.len() as u32).to_be_bytes());
            encoded.extend_from_slice(key);
            encoded.extend_from_slice(value);
        }
        assert_eq!(encoded.len(), bytes, "a page knows its size");
        Self::new(encoded.into(), offsets)
    }

    fn new(encoded: Bytes, mut offsets: Vec<u32>) -> Self {
        offsets.shrink_to_fit();
        let first = read(&encoded).map(|(key, _)| encoded.slice_ref(key)).unwrap_or_default();
        Self { bytes: encoded.len(), encoded, offsets, writes: BTreeMap::new(), waste: 0, first }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn first(&self) -> &[u8] {
        &self.first
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Bytes> {
        if let Some(written) = self.writes.get(key) {
            return written.clone();
        }
        let found = self.offsets.binary_search_by(|offset| self.entry(*offset).0.cmp(key)).ok()?;
        Some(self.detach(self.entry(self.offsets[found]).1))
    }

    pub(super) fn entries_from(&self, start: &[u8]) -> Vec<(Bytes, Bytes)> {
        let entries = self.entries().skip_while(|(key, _)| *key < start);
        entries.map(|(key, value)| (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))).collect()
    }

    /// Replaces the `old` value of a key. The page is encoded again only when the writes waste half its size, so the
    /// cost of encoding stays in proportion to the bytes written.
    pub(super) fn write(&mut self, key: &[u8], old: Option<&[u8]>, value: Option<&[u8]>) {
        let [removed, added] = [old, value].map(|value| value.map_or(0, |value| size((key, value))));
        let (key, was_empty) = (Bytes::copy_from_slice(key), self.bytes == 0);
        self.writes.insert(key.clone(), value.map(Bytes::copy_from_slice));
        self.bytes = self.bytes - removed + added;
        self.waste += removed + added + WRITE_BYTES;
        if was_empty || key < self.first {
            self.first = key;
        } else if value.is_none() && key == self.first {
            let first = self.entries().next().map(|(key, _)| Bytes::copy_from_slice(key));
            self.first = first.unwrap_or_default();
        }
        if self.waste > WASTE_BYTES_FREE.max(self.bytes / 2) {
            self.apply_writes();
        }
    }

    /// Encodes the page's pending writes, and returns the page's bytes.
    pub(super) fn encoded(&mut self) -> Bytes {
        self.apply_writes();
        self.encoded.clone()
    }

    /// Halves the page until each part is within `limit` bytes or a single entry. An empty page has no parts.
    pub(super) fn split(self, limit: usize) -> Vec<Self> {
        let (entries, mut parts): (Vec<_>, _) = (self.entries().collect(), Vec::new());
        match entries.len() {
            0 => {}
            1 => return vec![self],
            _ => Self::halve(&entries, limit, &mut parts),
        }
        parts
    }

    fn halve(entries: &[Entry], limit: usize, parts: &mut Vec<Self>) {
        let bytes: usize = entries.iter().copied().map(size).sum();
        if bytes <= limit || entries.len() == 1 {
            return parts.push(Self::encode(entries.iter().copied(), bytes));
        }
        let mut left = 0;
        let fitting = entries.iter().take_while(|entry| {
            left += size(**entry);
            left <= bytes / 2
        });
        let (lower, upper) = entries.split_at(fitting.count().max(1));
        Self::halve(lower, limit, parts);
        Self::halve(upper, limit, parts);
    }

    /// A page with the entries of both this page and `next`.
    pub(super) fn join(&self, next: &Self) -> Self {
        Self::encode(self.entries().chain(next.entries()), self.bytes + next.bytes)
    }

    fn apply_writes(&mut self) {
        if !self.writes.is_empty() {
            *self = Self::encode(self.entries(), self.bytes);
        }
    }

    /// The page's entries in the order of their keys, taking its pending writes into account.
    fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let mut encoded = self.offsets.iter().map(|offset| self.entry(*offset)).peekable();
        let mut writes = self.writes.iter().map(|(key, value)| (&key[..], value.as_deref())).peekable();
        std::iter::from_fn(move || {
            while let Some((key, value)) = writes.next_if(|(key, _)| encoded.peek().is_none_or(|next| *key <= next.0)) {
                encoded.next_if(|replaced| replaced.0 == key);
                if let Some(value) = value {
                    return Some((key, value));
                }
            }
            encoded.next()
        })
    }

    fn entry(&self, offset: u32) -> Entry<'_> {
        read(&self.encoded[offset as usize..]).expect("the offsets are those of whole entries")
    }

    /// Turns a slice of the encoded page into an owned value. A small value is copied, because a result that is kept
    /// must not keep its page in memory.
    fn detach(&self, value: &[u8]) -> Bytes {
        if value.len() < self.encoded.len() / 2 { Bytes::copy_from_slice(value) } else { self.encoded.slice_ref(value) }
    }
}

/// The entry at the start of these bytes, if it is whole.
fn read(bytes: &[u8]) -> Option<Entry<'_>> {
    let (key_bytes, rest) = bytes.split_first_chunk()?;
    let (value_bytes, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_at_checked(u32::from_be_bytes(*key_bytes) as usize)?;
    Some((key, rest.get(..u32::from_be_bytes(*value_bytes) as usize)?))
}

const fn size((key, value): Entry) -> usize {
    4 + 4 + key.len() + value.len()
}

/// Roughly the memory of a write besides its key and value.
const WRITE_BYTES: usize = 128;

/// A page is not encoded again while its pending writes, and the entries that they replace, take at most this much
/// memory.
const WASTE_BYTES_FREE: usize = 4 << 10;
