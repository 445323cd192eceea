//! Notices that files of a running journal were deleted, for example by a log cleaner, and restores its segments.
//!
//! The writer would go on into a file without a name and meet no error, and the next start would take the rest for a
//! whole journal. So the open segment comes first: it is copied back from its descriptor, and the writer goes on in the
//! copy. If copying fails, the segment is closed and a new one begun, because every start notices a missing segment
//! that another follows.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Instant;

use crate::disk::DiskError;
use crate::journal::error::JournalError;
use crate::journal::limits::{RESTORE_PAUSE_MAX, SCAN_BYTES, WATCH_INTERVAL};
use crate::journal::segment::{self, Segment};
use crate::journal::start::START_NAME;
use crate::journal::writer::{COPY_NAME, Journal};
use crate::log::pace::paced;

impl Journal {
    /// Whether the writer has begun a new segment since the last [`Self::watch_files`]. If so, call that now: the next
    /// new segment would close a descriptor that may be the last trace of a deleted file.
    pub(crate) const fn has_rolled(&self) -> bool {
        self.watch.closed.is_some()
    }

    /// Checks the journal's files, and restores deleted segments where possible. Records any other loss that the next
    /// start would meet, so that readers can report it. Call it between commits.
    ///
    /// # Errors
    /// The disk failed while a segment was begun, and the journal has stopped.
    pub(crate) fn watch_files(&mut self, now: Instant) -> Result<(), JournalError> {
        debug_assert_eq!(self.commit.records, 0);
        self.hold_closed();
        let mut missing = self.watch_open_segment(now)?;
        self.hold_closed();
        for (segment, len) in self.watch.held.clone().into_values() {
            if self.check_segment(&segment, len).is_ok() {
                continue;
            }
            if let Some(copy) = self.try_to_restore(&segment, len, now) {
                self.watch.held.insert(segment.number, (copy, len));
            } else if let Err(error) = self.check_segment(&segment, len)
                // A truncation writes `journal.start`, then raises the index's first segment, then deletes files. So
                // reading the first segment after the failed check never mistakes a truncation for a loss.
                && segment.number >= self.shared.index().first()
            {
                missing = missing.or_else(|| loss(&error));
            }
        }
        self.reader().verify_outdated_findings();
        match self.check_names() {
            Err(error) if missing.is_none() && loss(&error).is_none() => return Ok(()),
            checked => missing = missing.or_else(|| loss(&checked.err()?)),
        }
        let before = std::mem::replace(&mut self.shared.flaws().missing, missing.clone());
        if let (None, Some(what)) = (before, missing) {
            tracing::error!(group = %self.group, "this replica would lose its vote at a restart: {what}");
        }
        Ok(())
    }

    /// Checks that the segment being written is still on the disk. If not, restores it, or else begins a new segment so
    /// that a start notices the gap. Returns a description of the loss if neither was done.
    fn watch_open_segment(&mut self, now: Instant) -> Result<Option<String>, JournalError> {
        let Err(cause) = self.check_segment(&self.segment, self.committed) else { return Ok(None) };
        let Some(flaw) = loss(&cause) else { return Ok(None) };
        if let Some(copy) = self.try_to_restore(&Arc::clone(&self.segment), self.committed, now) {
            self.segment = copy;
            return Ok(None);
        }
        // If somebody has replaced the journal's folder, begin a new segment there only if it holds segments, which a
        // start could mistake for this journal. The gap before the new segment prevents that.
        if !self.disk.is_in_place() && segment::numbers(&*self.disk).unwrap_or_default().is_empty() {
            return Ok(Some(flaw));
        }
        let number = self.segment.number.checked_add(1).ok_or(JournalError::Full)?;
        match self.disk.create(&segment::name(number)) {
            Ok(file) => self.guarded(|journal| journal.roll_into(file, number)).map(|()| None),
            // Access is denied: a start would fail too, and the journal is whole again once access is restored.
            Err(_) if matches!(cause, JournalError::Disk(error) if error.is_denial()) => Ok(Some(flaw)),
            Err(error) => Ok(Some(format!(
                "{flaw}. A start might not notice that ({error}), so move the journal's folder away before one"
            ))),
        }
    }

    /// Must this segment be restored from its descriptor? True if its name is gone, or belongs to an empty file, a
    /// stale copy or another user's file. Any other file is left alone, and so is a folder that was replaced.
    fn needs_copy(&self, segment: &Segment, len: u32) -> bool {
        let is_lost = match Segment::open(&*self.disk, segment.number, self.group) {
            Ok(named) => named.stamp.mark == segment.stamp.mark && self.is_stale(&named, len).unwrap_or(false),
            Err(JournalError::Disk(error)) => error.source.kind() == ErrorKind::NotFound || error.is_denial(),
            Err(_) => self.disk.open(&segment::name(segment.number)).and_then(|it| it.len()).is_ok_and(|it| it == 0),
        };
        let is_kept = segment.number >= self.shared.index().first();
        is_lost && is_kept && segment.len().is_ok_and(|it| it >= len) && self.disk.is_in_place()
    }

    /// Restores a deleted or replaced segment from its open descriptor, unless the pause after a failed attempt still
    /// lasts. Returns the copy once it is durable under the segment's name.
    fn try_to_restore(&mut self, segment: &Segment, len: u32, now: Instant) -> Option<Arc<Segment>> {
        if self.watch.failed.is_some_and(|(at, pause)| now < at + pause) || !self.needs_copy(segment, len) {
            return None;
        }
        let name = segment::name(segment.number);
        if let Err(error) = self.restore(segment, len as usize) {
            paced!(warn!(%error, "a segment of the journal cannot be restored"));
            drop(self.disk.remove(COPY_NAME));
            let pause = self.watch.failed.map_or(WATCH_INTERVAL, |(_, pause)| pause);
            self.watch.failed = Some((now, RESTORE_PAUSE_MAX.min(2 * pause)));
            return None;
        }
        self.watch.failed = None;
        let named = Segment::open(&*self.disk, segment.number, self.group).ok();
        let copy = named.filter(|it| it.stamp.mark == segment.stamp.mark && it.len().is_ok_and(|it| it == len))?;
        tracing::warn!(group = %self.group,
            "{name} was deleted or replaced while in use, and is restored: keep cleaners of logs out of the journal's folder");
        Some(Arc::new(copy))
    }

    fn restore(&self, segment: &Segment, len: usize) -> Result<(), DiskError> {
        self.disk.remove(COPY_NAME)?;
        let copy = self.disk.create(COPY_NAME)?;
        let mut buffer = vec![0; SCAN_BYTES];
        for offset in (0..len).step_by(SCAN_BYTES) {
            let part = &mut buffer[..SCAN_BYTES.min(len - offset)];
            segment.file.read_at(offset as u64, part)?;
            copy.write_at(offset as u64, part)?;
        }
        copy.sync()?;
        let _no_truncation = self.shared.hold_off_truncation();
        if segment.number < self.shared.index().first() {
            return self.disk.remove(COPY_NAME);
        }
        self.disk.rename(COPY_NAME, &segment::name(segment.number))?;
        self.shared.on_restored(segment.number);
        self.disk.sync_names()
    }

    /// Checks that a restart would find this segment, with at least `len` bytes, under its file name.
    fn check_segment(&self, segment: &Segment, len: u32) -> Result<(), JournalError> {
        let named = Segment::open(&*self.disk, segment.number, self.group)?;
        if named.stamp.mark != segment.stamp.mark || self.is_stale(&named, len)? {
            return Err(named.damaged(0, "it is cut short, or another file"));
        }
        Ok(())
    }

    /// Whether the file under a segment's name is shorter than `len`, or is only a copy of the segment being written.
    /// Even a complete copy of that segment would lack the next commit.
    fn is_stale(&self, named: &Segment, len: u32) -> Result<bool, JournalError> {
        let is_displaced = named.number == self.segment.number
            && named.file.identity().zip(self.segment.file.identity()).is_some_and(|(named, open)| named != open)
            && self.disk.is_in_place();
        Ok(is_displaced || named.len()? < len)
    }

    fn check_names(&self) -> Result<(), JournalError> {
        // List the files before reading the number of the first segment, so that a concurrent truncation never looks
        // like a loss.
        let present = segment::numbers(&*self.disk)?;
        let first = self.shared.index().first();
        if first > 0 {
            self.disk.open(START_NAME)?;
        }
        let missing = (first..self.segment.number).find(|number| present.binary_search(number).is_err());
        missing.map_or(Ok(()), |segment| Err(JournalError::SegmentMissing { segment }))
    }
}

/// The error's message if it means that data is lost. A process that is only out of descriptors, for example, has lost
/// nothing.
fn loss(error: &JournalError) -> Option<String> {
    match error {
        JournalError::Disk(error) if !error.outlasts_a_restart() => None,
        _ => Some(error.to_string()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use mod_smart::{InstanceId, Record};

    use super::*;
    use crate::disk::{DirDisk, Disk as _, MemDisk};
    use crate::journal::JournalOptions;
    use crate::journal::limits::SEGMENTS_HELD_MAX;
    use crate::journal::tests::fixture::{GROUP, commit, content, instance, open, plant, small_segments, try_open};
    use crate::journal::writer::Watch;

    fn flaw(journal: &mut Journal) -> Option<String> {
        journal.watch_files(Instant::now()).unwrap();
        journal.reader().flaw()
    }

    /// A journal of two segments, each with the records of one instance.
    fn two_segments() -> (MemDisk, Journal) {
        let disk = MemDisk::default();
        let (mut journal, _) = try_open(&disk, small_segments(100), 0).unwrap();
        commit(&mut journal, &instance(1));
        commit(&mut journal, &instance(2));
        assert_eq!((flaw(&mut journal), journal.segment.number), (None, 1));
        (disk, journal)
    }

    fn delete_all(disk: &MemDisk) {
        segment::numbers(disk).unwrap().into_iter().for_each(|it| disk.remove(&segment::name(it)).unwrap());
    }

    fn is_damaged(disk: &MemDisk) -> bool {
        try_open(disk, JournalOptions::default(), 0).is_err_and(|error| error.is_damage())
    }

    #[test]
    fn an_open_segment_that_was_deleted_or_replaced_by_an_old_copy_is_restored() {
        let disk = MemDisk::default();
        let (mut journal, ..) = open(&disk);
        let reader = journal.reader();
        for number in 1..=4 {
            let last = journal.segment.number;
            let old = content(&disk, last);
            commit(&mut journal, &instance(number));
            match number {
                3 => plant(&disk, last, &old),
                _ => disk.remove(&segment::name(last)).unwrap(),
            }
            assert_eq!(flaw(&mut journal), None);
            assert_eq!(reader.read_decisions(InstanceId(1), usize::MAX, 9).unwrap().len() as u64, number);
        }
        disk.crash();
        assert_eq!(open(&disk).1, (1..=4).flat_map(instance).collect::<Vec<_>>());
    }

    #[test]
    fn a_journal_outlasts_the_deletion_of_all_its_segments_again_and_again_also_after_a_start() {
        let (disk, journal) = two_segments();
        drop(journal);
        let (mut journal, ..) = open(&disk);
        assert_eq!(flaw(&mut journal), None);
        for number in 3..=5 {
            commit(&mut journal, &instance(number));
            delete_all(&disk);
            assert_eq!(flaw(&mut journal), None);
        }
        disk.crash();
        assert_eq!(open(&disk).1, (1..=5).flat_map(instance).collect::<Vec<_>>());
    }

    #[test]
    fn deletions_make_no_segments_that_would_push_older_ones_out_of_reach() {
        let disk = MemDisk::default();
        let (mut journal, ..) = open(&disk);
        let count = 2 * u64::from(SEGMENTS_HELD_MAX);
        for number in 1..=count {
            commit(&mut journal, &instance(number));
            delete_all(&disk);
            assert_eq!(flaw(&mut journal), None, "{number}");
        }
        assert_eq!(segment::numbers(&disk).unwrap(), [0]);
        disk.crash();
        assert_eq!(open(&disk).1, (1..=count).flat_map(instance).collect::<Vec<_>>());
    }

    #[test]
    fn segments_that_are_deleted_before_the_first_look_are_restored() {
        let (disk, journal) = two_segments();
        drop(journal);
        let (mut journal, ..) = open(&disk);
        delete_all(&disk);
        assert_eq!(flaw(&mut journal), None);
    }

    #[test]
    fn segments_that_a_rotation_has_replaced_with_empty_files_are_restored() {
        let (disk, mut journal) = two_segments();
        for name in [0, 1].map(segment::name) {
            disk.rename(&name, &format!("{name}.1")).unwrap();
            disk.create(&name).unwrap();
        }
        assert_eq!(flaw(&mut journal), None);
        disk.crash();
        assert_eq!(open(&disk).1, [instance(1), instance(2)].concat());
    }

    #[test]
    fn segments_that_a_rotation_has_replaced_with_files_of_another_user_are_restored() {
        let (disk, mut journal) = two_segments();
        for number in [0, 1] {
            plant(&disk, number, &[]);
            disk.deny(&segment::name(number));
        }
        assert_eq!(flaw(&mut journal), None);
        disk.crash();
        assert_eq!(open(&disk).1, [instance(1), instance(2)].concat());
    }

    #[test]
    fn a_journal_that_was_given_to_another_user_is_reported_without_the_advice_to_move_it_away() {
        let (disk, mut journal) = two_segments();
        disk.deny(&segment::name(1));
        disk.fail_after(0, ErrorKind::PermissionDenied);
        assert_eq!(flaw(&mut journal).unwrap(), format!("cannot open {}: permission denied", segment::name(1)));
    }

    #[test]
    fn what_is_committed_after_the_open_segment_was_replaced_by_an_equal_copy_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let (path, copy) = (dir.path().join(segment::name(0)), dir.path().join("copy"));
        let start = || {
            let disk = Arc::new(DirDisk::open(dir.path()).unwrap());
            Journal::open(disk, GROUP, JournalOptions::default(), InstanceId(0)).unwrap().0
        };
        let mut journal = start();
        commit(&mut journal, &instance(1));
        std::fs::copy(&path, &copy).unwrap();
        std::fs::rename(&copy, &path).unwrap();
        assert_eq!(flaw(&mut journal), None);
        commit(&mut journal, &instance(2));
        drop(journal);
        assert_eq!(start().reader().read_decisions(InstanceId(1), usize::MAX, 9).unwrap().len(), 2);
    }

    #[test]
    fn a_start_removes_a_copy_that_was_cut_off() {
        let (disk, journal) = two_segments();
        drop(journal);
        disk.plant(COPY_NAME, b"half");
        open(&disk);
        assert_eq!(disk.content(COPY_NAME), None);
    }

    #[test]
    fn what_a_scrub_has_found_before_a_restoration_is_reported_only_if_it_still_holds() {
        let (disk, mut journal) = two_segments();
        let reader = journal.reader();
        let delete_and_scrub = || {
            delete_all(&disk);
            assert!((0..2).all(|nth| reader.verify(nth).unwrap().is_err()));
        };
        delete_and_scrub();
        assert_eq!(flaw(&mut journal), None);
        let at = segment::SEGMENT_HEAD_BYTES + 40;
        disk.open(&segment::name(0)).unwrap().write_at(at as u64, &[!content(&disk, 0)[at]]).unwrap();
        delete_and_scrub();
        assert!(flaw(&mut journal).unwrap().contains("checksum"));
    }

    #[test]
    fn no_deleted_file_keeps_its_space_after_the_restoration() {
        let (disk, mut journal) = two_segments();
        let originals = [&journal.watch.held[&0].0, &journal.segment].map(Arc::downgrade);
        delete_all(&disk);
        assert_eq!(flaw(&mut journal), None);
        assert!(originals.iter().all(|segment| segment.upgrade().is_none()));
    }

    #[test]
    fn a_restoration_that_fails_anywhere_leaves_no_journal_that_lacks_a_commit() {
        for changes in 0..12 {
            let (disk, mut journal) = two_segments();
            disk.remove(&segment::name(1)).unwrap();
            disk.sync_names().unwrap();
            disk.fail_once_after(changes, ErrorKind::StorageFull);
            let is_flawed = flaw(&mut journal).is_some();
            disk.heal();
            commit(&mut journal, &instance(3));
            disk.crash();
            if is_flawed {
                assert!(is_damaged(&disk), "{changes}");
            } else {
                assert_eq!(open(&disk).1, (1..=3).flat_map(instance).collect::<Vec<_>>(), "{changes}");
            }
        }
    }

    #[test]
    fn a_deleted_open_segment_that_can_be_neither_copied_nor_closed_is_reported_as_one_that_a_start_might_miss() {
        let ((disk, mut journal), now) = (two_segments(), Instant::now());
        disk.remove(&segment::name(1)).unwrap();
        disk.fail_after(0, ErrorKind::StorageFull);
        journal.watch_files(now).unwrap();
        assert!(journal.reader().flaw().unwrap().contains("A start might not notice"));
        disk.heal();
        journal.watch_files(now + RESTORE_PAUSE_MAX).unwrap();
        assert_eq!(journal.reader().flaw(), None);
    }

    #[test]
    fn an_open_segment_that_was_shortened_in_place_is_reported_and_no_start_uses_the_journal() {
        for len in [0, segment::SEGMENT_HEAD_BYTES as u64] {
            let (disk, mut journal) = two_segments();
            disk.open(&segment::name(1)).unwrap().truncate(len).unwrap();
            assert!(flaw(&mut journal).unwrap().contains(&segment::name(1)));
            assert!(is_damaged(&disk.duplicate()));
        }
    }

    #[test]
    fn a_segment_that_was_deleted_just_before_a_roll_is_restored() {
        let (disk, mut journal) = two_segments();
        disk.remove(&segment::name(1)).unwrap();
        commit(&mut journal, &instance(3));
        assert!(journal.has_rolled());
        assert_eq!(flaw(&mut journal), None);
        disk.crash();
        assert_eq!(open(&disk).1, (1..=3).flat_map(instance).collect::<Vec<_>>());
    }

    #[test]
    fn the_pause_after_a_failed_copy_doubles_up_to_a_minute() {
        let ((disk, mut journal), mut now) = (two_segments(), Instant::now());
        disk.remove(&segment::name(1)).unwrap();
        commit(&mut journal, &instance(3));
        for seconds in [4, 8, 16, 32, 60, 60] {
            disk.fail_after(0, ErrorKind::StorageFull);
            journal.watch_files(now).unwrap();
            disk.heal();
            journal.watch_files(now + Duration::from_secs(seconds - 1)).unwrap();
            assert!(journal.reader().flaw().is_some());
            now += Duration::from_secs(seconds);
        }
        journal.watch_files(now).unwrap();
        assert_eq!(journal.reader().flaw(), None);
    }

    #[test]
    fn nothing_is_restored_into_another_folder_and_an_old_copy_there_is_not_taken_for_the_journal() {
        let dir = tempfile::tempdir().unwrap();
        let (path, name) = (dir.path().join("journal"), segment::name(0));
        let start =
            || Journal::open(Arc::new(DirDisk::open(&path).unwrap()), GROUP, JournalOptions::default(), InstanceId(0));
        let (mut journal, _) = start().unwrap();
        commit(&mut journal, &instance(1));
        let old = std::fs::read(path.join(&name)).unwrap();
        commit(&mut journal, &instance(2));
        std::fs::rename(&path, dir.path().join("away")).unwrap();
        std::fs::create_dir(&path).unwrap();
        assert!(flaw(&mut journal).is_some());
        assert_eq!(std::fs::read_dir(&path).unwrap().count(), 0);
        std::fs::write(path.join(&name), old).unwrap();
        assert!(flaw(&mut journal).is_some());
        assert!(start().is_err_and(|error| error.is_damage()));
    }

    #[test]
    fn a_missing_closed_segment_is_reported_until_a_truncation_passes_it() {
        let disk = MemDisk::default();
        let (mut journal, _) = try_open(&disk, small_segments(100), 0).unwrap();
        commit(&mut journal, &instance(1));
        commit(&mut journal, &[Record::Mark(InstanceId(1))]);
        // Forget the descriptors, as if the closed segment were older than those that are held.
        journal.watch = Watch::default();
        disk.run_out_of_descriptors();
        assert_eq!(flaw(&mut journal), None);
        disk.heal();
        disk.remove(&segment::name(0)).unwrap();
        assert!(flaw(&mut journal).unwrap().contains(&segment::name(0)));
        assert_eq!(journal.truncator().truncate(InstanceId(1)).unwrap(), 1);
        assert_eq!(flaw(&mut journal), None);
        disk.remove(START_NAME).unwrap();
        assert!(flaw(&mut journal).unwrap().contains(START_NAME));
    }
}
