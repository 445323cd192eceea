//! An ordered map that keeps its entries in the pages of a [`State`].
//!
//! Each page holds a range of keys, and begins at its first key. A page that outgrows the size limit is split, and two
//! neighbours that together fill at most three quarters of the limit are merged. So whatever the keys are, no page is
//! large unless a single entry is, and there are many pages only if there is much data. Hashing would promise neither.
//!
//! Splits and merges depend only on the writes, and the pages alone determine all later splits and merges. When a page
//! was encoded must not matter, because members take their snapshots at different times.

mod page;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;

use std::cell::RefCell;
use std::fmt;
use std::ops::Range;

use bytes::Bytes;

use self::page::{PAGE_BYTES_MAX, Page};
use crate::service::{BadState, State};

/// A map from bytes to bytes, ordered by key, for a [`Service`](crate::service::Service) whose state is too large to
/// copy.
///
/// Its pages are the memory of the map itself. A snapshot encodes only the pages that were written since the last one,
/// and only those are hashed, stored and sent to a member that lags. The same writes give the same pages on every
/// member, with any snapshots and restores between them.
///
/// Pages hold up to 16 KiB in a small map, and up to 256 KiB from 32 MiB on. Whatever its keys, a map of up to 1 GiB
/// has few enough of them for a [`State`]. An entry takes 8 bytes besides its key and value.
///
/// ```
/// # use bytes::Bytes;
/// # use service_protocol::paged_map::PagedMap;
/// # use service_protocol::service::{At, BadState, Service, State};
/// /// Gives each name to the first caller that asks for it.
/// #[derive(Default)]
/// struct Names(PagedMap);
///
/// impl Service for Names {
///     fn execute(&mut self, name: Bytes, at: &At) -> Bytes {
///         if self.0.get(&name).is_none() {
///             self.0.insert(&name, at.caller().0);
///         }
///         self.query(name)
///     }
///
///     fn query(&self, name: Bytes) -> Bytes {
///         self.0.get(name).unwrap_or_default()
///     }
///
///     fn snapshot(&self) -> State {
///         self.0.snapshot()
///     }
///
///     fn restore(&mut self, state: State) -> Result<(), BadState> {
///         self.0.restore(state)
///     }
/// }
/// ```
#[derive(Clone, Default)]
pub struct PagedMap {
    /// The pages in the order of their keys; none is empty. A `RefCell`, because a snapshot encodes pages in place and
    /// has only `&self`.
    pages: RefCell<Vec<Page>>,
    len: usize,
    bytes: usize,
}

impl PagedMap {
    /// An empty map.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there is no entry.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The size of a snapshot. A service can refuse writes above some size.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The value of a key.
    #[must_use]
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<Bytes> {
        let (key, pages) = (key.as_ref(), self.pages.borrow());
        pages.get(position(&pages, key))?.get(key)
    }

    /// Sets the value of a key, and returns the previous value. Key and value are copied, so they keep no request in
    /// memory.
    ///
    /// ```
    /// # use service_protocol::paged_map::PagedMap;
    /// let mut map = PagedMap::new();
    /// assert_eq!(map.insert("colour", "red"), None);
    /// assert_eq!(map.insert("colour", "blue").unwrap(), "red");
    /// assert_eq!(map.remove("colour").unwrap(), "blue");
    /// assert!(map.is_empty());
    /// ```
    ///
    /// # Panics
    /// The entry has 4 GiB or more, which no state can hold.
    pub fn insert(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Option<Bytes> {
        self.write(key.as_ref(), Some(value.as_ref()))
    }

    /// Removes a key, and returns the value that it had.
    pub fn remove(&mut self, key: impl AsRef<[u8]>) -> Option<Bytes> {
        self.write(key.as_ref(), None)
    }

    /// The keys with their values, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.iter_from([])
    }

    /// The keys with their values in ascending order, from the first key that is not below `start`.
    ///
    /// ```
    /// # use service_protocol::paged_map::PagedMap;
    /// let mut map = PagedMap::new();
    /// for key in ["user/bob", "group/staff", "user/ann", "zone/1"] {
    ///     map.insert(key, "");
    /// }
    /// let users = map.iter_from("user/").map(|(key, _)| key).take_while(|key| key.starts_with(b"user/"));
    /// assert_eq!(users.collect::<Vec<_>>(), ["user/ann", "user/bob"]);
    /// ```
    pub fn iter_from(&self, start: impl AsRef<[u8]>) -> impl Iterator<Item = (Bytes, Bytes)> {
        let pages = position(&self.pages.borrow(), start.as_ref())..self.pages.borrow().len();
        pages.flat_map(move |index| self.pages.borrow()[index].entries_from(start.as_ref()))
    }

    /// The map's pages as a snapshot. A page that was not written since the last snapshot or restore keeps the same
    /// memory.
    #[must_use]
    pub fn snapshot(&self) -> State {
        State::from_pages(self.pages.borrow_mut().iter_mut().map(Page::encoded).collect())
    }

    /// Replaces all entries by those of a snapshot, and keeps its pages without a copy.
    ///
    /// # Errors
    /// The state is not the snapshot of a `PagedMap`. The map is then unchanged.
    pub fn restore(&mut self, state: State) -> Result<(), BadState> {
        let (mut pages, mut last, mut len) = (Vec::new(), None, 0);
        for (number, encoded) in state.into_pages().into_iter().enumerate().filter(|(_, page)| !page.is_empty()) {
            let Some((page, count)) = Page::decode(encoded, &mut last) else {
                let why = format!("page {number} is not from a PagedMap: restore the pages that its snapshot gave");
                return Err(BadState::new(why));
            };
            len += count;
            pages.push(page);
        }
        *self = Self { len, bytes: pages.iter().map(Page::bytes).sum(), pages: RefCell::new(pages) };
        Ok(())
    }

    fn write(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<Bytes> {
        let pages = self.pages.get_mut();
        let mut index = position(pages, key);
        let old = pages.get(index).and_then(|page| page.get(key));
        if old.as_deref() == value {
            return old;
        }
        // Start a new page instead of adding a key to the page of a huge entry. Otherwise each small write beside the
        // entry would copy it.
        if old.is_none() && pages.get(index).is_none_or(|page| page.bytes() > PAGE_BYTES_MAX) {
            index += usize::from(pages.get(index).is_some_and(|page| page.first() < key));
            pages.insert(index, Page::default());
        }
        let before = pages[index].bytes();
        pages[index].write(key, old.as_deref(), value);
        self.bytes = self.bytes - before + pages[index].bytes();
        self.len = self.len + usize::from(value.is_some()) - usize::from(old.is_some());

        let limit = (self.bytes / PAGES_WHILE_GROWING).clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX);
        let written = split(pages, index, limit);
        merge(pages, written, limit / 4 * 3);
        old
    }
}

impl fmt::Debug for PagedMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pages = self.pages.borrow().len();
        f.debug_struct("PagedMap").field("len", &self.len).field("bytes", &self.bytes).field("pages", &pages).finish()
    }
}

/// The index of the page whose range has this key. The first page also takes the keys below its own.
fn position(pages: &[Page], key: &[u8]) -> usize {
    pages.partition_point(|page| page.first() <= key).saturating_sub(1)
}

/// Splits the page at `index` if it is above the limit, or drops it if it is empty. Returns the indices of the
/// resulting pages.
fn split(pages: &mut Vec<Page>, index: usize, limit: usize) -> Range<usize> {
    if (1..=limit).contains(&pages[index].bytes()) {
        return index..index + 1;
    }
    let parts = std::mem::take(&mut pages[index]).split(limit);
    let end = index + parts.len();
    pages.splice(index..=index, parts);
    index..end
}

/// Merges the written pages with each other and with their neighbours, while two together have at most `bytes_max`
/// bytes.
fn merge(pages: &mut Vec<Page>, written: Range<usize>, bytes_max: usize) {
    let mut left = written.start.saturating_sub(1);
    for _ in written.start.saturating_sub(1)..written.end {
        let Some([page, next]) = pages.get(left..left + 2) else { return };
        if page.bytes() + next.bytes() <= bytes_max {
            pages[left] = page.join(next);
            pages.remove(left + 1);
        } else {
            left += 1;
        }
    }
}

/// The size limit of a page is the map's size divided by this, within `PAGE_BYTES_MIN..=PAGE_BYTES_MAX`. Small pages
/// make a write cheap to store and to transfer, and large pages keep their number within a state's limit of chunks.
/// Members must agree on all three numbers.
const PAGES_WHILE_GROWING: usize = 128;
const PAGE_BYTES_MIN: usize = 16 << 10;
