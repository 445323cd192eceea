//! A disk in memory that loses what was not synced, to simulate crashes.
//!
//! Every file has two contents: what a reader sees, and what would survive a loss of power. So has the list of names. A
//! crash puts the second in place of the first, except for the parts that the caller picks to survive, sector by
//! sector, because disks write back in any order. The bytes of a failed sync are never written later, although readers
//! see them until the next crash.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::error::DiskError;
use super::interface::{Disk, DiskFile};

/// Files in memory. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct MemDisk {
    state: Arc<Mutex<State>>,
}

/// Something that was not synced when the power failed, and may have reached the disk all the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsynced<'a> {
    /// An unsynced change of this file name: its creation, its removal, or a rename onto it.
    Name(&'a str),
    /// The unsynced 512-byte sector at this offset of this file.
    Sector(&'a str, u64),
}

impl MemDisk {
    /// Simulates a loss of power, in which only what was synced survives. Files that were opened before become
    /// unusable, and simulated failures end.
    pub fn crash(&self) {
        self.crash_torn(&mut |_| false);
    }

    /// Simulates a loss of power in which `survives` picks which unsynced changes reach the disk all the same. It is
    /// asked about names first, then about sectors, file by file and in order.
    pub fn crash_torn(&self, survives: &mut dyn FnMut(Unsynced<'_>) -> bool) {
        let mut state = self.state();
        state.generation += 1;
        (state.failure, state.lacks_descriptors) = (None, false);
        state.crash_names(survives);
        let names: Vec<(String, u64)> = state.names.iter().map(|(name, id)| (name.clone(), *id)).collect();
        state.files.retain(|id, _| names.iter().any(|(_, named)| named == id));
        for (name, id) in names {
            if let Some(content) = state.files.get_mut(&id) {
                content.crash(&mut |offset| survives(Unsynced::Sector(&name, offset)));
            }
        }
    }

    /// Lets `changes` changes (creations, writes, truncations, syncs, renames, removals) succeed and fails all after
    /// them, until [`MemDisk::heal`] or a crash. A write that fails leaves half of its bytes behind.
    pub fn fail_after(&self, changes: u64, kind: io::ErrorKind) {
        self.state().failure = Some(Failure { changes_left: changes, kind, lasts: true });
    }

    /// Lets `changes` changes succeed, fails the next one, and lets all later ones succeed.
    pub fn fail_once_after(&self, changes: u64, kind: io::ErrorKind) {
        self.state().failure = Some(Failure { changes_left: changes, kind, lasts: false });
    }

    /// Simulates a failed background write-back of everything unsynced. Readers still see the bytes. Each open handle
    /// gets the error once, at its next sync; a handle opened after the error was reported gets none.
    pub fn fail_to_write_later(&self) {
        for content in self.state().files.values_mut() {
            if !content.dirty.is_empty() {
                content.fail_to_sync();
                content.later_failures += 1;
                content.was_reported = false;
            }
        }
    }

    /// Makes opening and creating files fail, as when a process has too many open. Files that are open keep working.
    pub fn run_out_of_descriptors(&self) {
        self.state().lacks_descriptors = true;
    }

    /// Makes opening this file fail with `PermissionDenied`, as if it were another user's.
    #[cfg(test)]
    pub(crate) fn deny(&self, name: &str) {
        let mut state = self.state();
        let id = state.names[name];
        state.denied.push(id);
    }

    /// Ends the simulated failures.
    pub fn heal(&self) {
        let mut state = self.state();
        (state.failure, state.lacks_descriptors) = (None, false);
    }

    /// How many syncs, of files and of names, have succeeded.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.state().syncs
    }

    /// The bytes that a reader of this file sees, synced or not. `None` if there is no such file.
    #[must_use]
    pub fn content(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.state();
        state.files.get(state.names.get(name)?).map(|content| content.live.clone())
    }

    /// Writes and syncs this content under this name, to simulate damage or to build a disk by hand.
    pub fn plant(&self, name: &str, bytes: &[u8]) {
        let mut state = self.state();
        let id = state.next_id();
        state.files.insert(id, Content::of(bytes));
        state.names.insert(name.to_owned(), id);
        state.names_synced.insert(name.to_owned(), id);
    }

    /// A second disk with the same content, in which everything counts as synced.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        let copy = Self::default();
        let state = self.state();
        for (name, id) in &state.names {
            copy.plant(name, &state.files[id].live);
        }
        drop(state);
        copy
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn file(&self, name: &str, id: u64, state: &State) -> Arc<dyn DiskFile> {
        let (generation, content) = (state.generation, &state.files[&id]);
        let reported = content.later_failures - u64::from(!content.was_reported && content.later_failures > 0);
        Arc::new(MemFile {
            disk: self.clone(),
            name: name.to_owned(),
            id,
            generation,
            reported: AtomicU64::new(reported),
        })
    }
}

impl Disk for MemDisk {
    fn list(&self) -> Result<Vec<String>, DiskError> {
        Ok(self.state().names.keys().cloned().collect())
    }

    fn create(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        let mut state = self.state();
        if state.names.contains_key(name) {
            return Err(fault("create", name, io::ErrorKind::AlreadyExists));
        }
        state.open("create", name)?;
        state.change("create", name)?;
        let id = state.next_id();
        state.files.insert(id, Content::default());
        state.names.insert(name.to_owned(), id);
        Ok(self.file(name, id, &state))
    }

    fn open(&self, name: &str) -> Result<Arc<dyn DiskFile>, DiskError> {
        let state = self.state();
        state.open("open", name)?;
        let id = state.names.get(name).ok_or_else(|| fault("open", name, io::ErrorKind::NotFound))?;
        if state.denied.contains(id) {
            return Err(fault("open", name, io::ErrorKind::PermissionDenied));
        }
        Ok(self.file(name, *id, &state))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        let mut state = self.state();
        state.change("rename", from)?;
        let id = state.names.remove(from).ok_or_else(|| fault("rename", from, io::ErrorKind::NotFound))?;
        state.names.insert(to.to_owned(), id);
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        let mut state = self.state();
        state.change("remove", name)?;
        state.names.remove(name);
        Ok(())
    }

    fn sync_names(&self) -> Result<(), DiskError> {
        let mut state = self.state();
        state.change("sync", ".")?;
        state.syncs += 1;
        state.names_synced = state.names.clone();
        Ok(())
    }
}

#[derive(Debug, Default)]
struct State {
    names: BTreeMap<String, u64>,
    names_synced: BTreeMap<String, u64>,
    files: BTreeMap<u64, Content>,
    files_made: u64,
    /// How many crashes there have been. A file handle that was opened before the latest crash fails all operations.
    generation: u64,
    failure: Option<Failure>,
    lacks_descriptors: bool,
    denied: Vec<u64>,
    syncs: u64,
}

#[derive(Debug)]
struct Failure {
    changes_left: u64,
    kind: io::ErrorKind,
    lasts: bool,
}

impl State {
    fn next_id(&mut self) -> u64 {
        self.files_made += 1;
        self.files_made
    }

    fn open(&self, operation: &'static str, name: &str) -> Result<(), DiskError> {
        if self.lacks_descriptors { Err(fault(operation, name, io::ErrorKind::Other)) } else { Ok(()) }
    }

    fn change(&mut self, operation: &'static str, name: &str) -> Result<(), DiskError> {
        let Some(failure) = &mut self.failure else { return Ok(()) };
        if failure.changes_left > 0 {
            failure.changes_left -= 1;
            return Ok(());
        }
        let error = fault(operation, name, failure.kind);
        if !failure.lasts {
            self.failure = None;
        }
        Err(error)
    }

    fn crash_names(&mut self, survives: &mut dyn FnMut(Unsynced<'_>) -> bool) {
        let both: Vec<String> = self.names.keys().chain(self.names_synced.keys()).cloned().collect();
        for name in both {
            let (live, synced) = (self.names.get(&name).copied(), self.names_synced.get(&name).copied());
            if live == synced || !survives(Unsynced::Name(&name)) {
                continue;
            }
            match live {
                Some(id) => self.names_synced.insert(name, id),
                None => self.names_synced.remove(&name),
            };
        }
        self.names = self.names_synced.clone();
    }
}

/// A file's bytes as a reader sees them, and as they would survive a crash.
#[derive(Debug, Default)]
struct Content {
    live: Vec<u8>,
    synced: Vec<u8>,
    /// The sorted, disjoint ranges that the next sync writes. A failed sync clears them: the system treats the bytes as
    /// written and keeps showing them.
    dirty: Vec<Range<usize>>,
    /// How often a background write-back failed, and whether the last failure was reported.
    later_failures: u64,
    was_reported: bool,
}

impl Content {
    fn of(bytes: &[u8]) -> Self {
        Self { live: bytes.to_vec(), synced: bytes.to_vec(), ..Self::default() }
    }

    fn write(&mut self, offset: usize, bytes: &[u8]) {
        let (begin, end) = (offset.min(self.live.len()), offset + bytes.len());
        write_into(&mut self.live, offset, bytes);
        self.mark_dirty(begin..end);
    }

    fn truncate(&mut self, bytes: usize) {
        let old = self.live.len();
        self.live.resize(bytes, 0);
        self.dirty.retain_mut(|range| {
            range.end = range.end.min(bytes);
            range.start < range.end
        });
        self.mark_dirty(old..bytes);
    }

    fn mark_dirty(&mut self, mut new: Range<usize>) {
        if new.is_empty() {
            return;
        }
        // Merge the new range with the dirty ranges that it touches. Most writes append, so few ranges have to move.
        let first = self.dirty.partition_point(|range| range.end < new.start);
        let last = first + self.dirty[first..].partition_point(|range| range.start <= new.end);
        for range in self.dirty.drain(first..last) {
            new = new.start.min(range.start)..new.end.max(range.end);
        }
        self.dirty.insert(first, new);
    }

    fn sync(&mut self) {
        for range in self.dirty.drain(..) {
            write_into(&mut self.synced, range.start, &self.live[range]);
        }
        self.synced.resize(self.live.len(), 0);
    }

    fn fail_to_sync(&mut self) {
        self.dirty.clear();
    }

    fn crash(&mut self, survives: &mut dyn FnMut(u64) -> bool) {
        let mut next = 0;
        for range in std::mem::take(&mut self.dirty) {
            let first = (range.start / SECTOR_BYTES * SECTOR_BYTES).max(next);
            for start in (first..range.end).step_by(SECTOR_BYTES) {
                let end = self.live.len().min(start + SECTOR_BYTES);
                next = start + SECTOR_BYTES;
                let same = self.synced.get(start..end) == Some(&self.live[start..end]);
                if same || !survives(start as u64) {
                    continue;
                }
                if self.synced.len() < end {
                    self.synced.resize(end, 0);
                }
                self.synced[start..end].copy_from_slice(&self.live[start..end]);
            }
        }
        self.live.clone_from(&self.synced);
    }
}

/// Writes `bytes` at `offset`. Zero-fills only a hole before `offset`, not the range that is then overwritten.
fn write_into(file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    file.resize(file.len().max(offset), 0);
    let (over, beyond) = bytes.split_at(bytes.len().min(file.len() - offset));
    file[offset..][..over.len()].copy_from_slice(over);
    file.extend_from_slice(beyond);
}

/// A file of a [`MemDisk`], valid until the next crash.
#[derive(Debug)]
struct MemFile {
    disk: MemDisk,
    name: String,
    id: u64,
    generation: u64,
    /// How many background write-back failures have been reported to this handle.
    reported: AtomicU64,
}

impl MemFile {
    fn with<T>(
        &self,
        operation: &'static str,
        run: impl FnOnce(&mut State, &Self) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        let mut state = self.disk.state();
        if state.generation != self.generation {
            return Err(fault(operation, &self.name, io::ErrorKind::BrokenPipe));
        }
        run(&mut state, self)
    }
}

impl DiskFile for MemFile {
    fn identity(&self) -> Option<(u64, u64)> {
        Some((0, self.id))
    }

    fn len(&self) -> Result<u64, DiskError> {
        self.with("examine", |state, file| Ok(state.files[&file.id].live.len() as u64))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError> {
        self.with("read", |state, file| {
            let start = offset as usize;
            let bytes = state.files[&file.id].live.get(start..start + buffer.len());
            buffer.copy_from_slice(bytes.ok_or_else(|| fault("read", &file.name, io::ErrorKind::UnexpectedEof))?);
            Ok(())
        })
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.with("write", |state, file| {
            let result = state.change("write", &file.name);
            let written = if result.is_ok() { bytes } else { &bytes[..bytes.len() / 2] };
            if let Some(content) = state.files.get_mut(&file.id) {
                content.write(offset as usize, written);
            }
            result
        })
    }

    fn truncate(&self, bytes: u64) -> Result<(), DiskError> {
        self.with("truncate", |state, file| {
            state.change("truncate", &file.name)?;
            if let Some(content) = state.files.get_mut(&file.id) {
                content.truncate(bytes as usize);
            }
            Ok(())
        })
    }

    fn sync(&self) -> Result<(), DiskError> {
        self.with("sync", |state, file| {
            let content = state.files.get_mut(&file.id);
            let failures = content.as_ref().map_or(0, |content| content.later_failures);
            if file.reported.swap(failures, Ordering::Relaxed) < failures {
                content.into_iter().for_each(|content| content.was_reported = true);
                return Err(fault("sync", &file.name, io::ErrorKind::Other));
            }
            let result = state.change("sync", &file.name);
            state.syncs += u64::from(result.is_ok());
            match (state.files.get_mut(&file.id), &result) {
                (Some(content), Ok(())) => content.sync(),
                (Some(content), Err(_)) => content.fail_to_sync(),
                (None, _) => {}
            }
            result
        })
    }
}

fn fault(operation: &'static str, name: &str, kind: io::ErrorKind) -> DiskError {
    DiskError { operation, path: PathBuf::from(name), source: kind.into() }
}

const SECTOR_BYTES: usize = 512;
