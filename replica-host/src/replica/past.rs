//! Determines what recovery can use of a replica's stored state.
//!
//! A journal is either complete, or so incomplete that the replica may have lost votes that it signed. The
//! simulator runs these functions too.

use std::sync::Arc;

use mod_smart::{GroupId, InstanceId, Record, Restored};

use crate::checkpoint::{CheckpointStore, Found, StateSource};
use crate::disk::Disk;
use crate::fault::StartError;
use crate::journal::{self, Journal, JournalError, JournalOptions, Replay};

/// Why a journal cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unusable {
    /// The journal holds no record: the replica is new, or its disk was lost.
    Empty,
    /// The journal is damaged, or a part of it is lost.
    Damaged(String),
}

impl Unusable {
    /// The reason for a journal that lacks votes which other replicas have shown this replica to have cast.
    #[must_use]
    pub fn lost_votes() -> Self {
        Self::Damaged("the journal does not hold all votes of this replica".to_owned())
    }
}

/// The instance after which the newest checkpoint was taken, or 0 without one.
#[must_use]
pub fn instance_of(newest: Option<&Found>) -> InstanceId {
    newest.map_or(InstanceId(0), |found| found.checkpoint.instance)
}

/// Extracts from a stored checkpoint what the consensus needs, without the application's state, for
/// [`mod_smart::Recovered::new`].
#[must_use]
pub fn restored(found: &Found) -> Restored {
    Restored {
        instance: found.checkpoint.instance,
        sessions: found.checkpoint.sessions.clone(),
        manifest: found.manifest.clone(),
        stable: found.stable.clone(),
        older: found.older.clone(),
    }
}

/// Opens the journal for a replay on top of the checkpoint `newest`. The inner error says that the journal is empty or
/// damaged.
///
/// # Errors
/// The disk fails, or the journal is another group's or version's.
pub fn open(
    disk: &Arc<dyn Disk>,
    group: GroupId,
    options: JournalOptions,
    newest: Option<&Found>,
) -> Result<Result<(Journal, Replay), Unusable>, JournalError> {
    let after = instance_of(newest);
    let (journal, replay) = match Journal::open(Arc::clone(disk), group, options, after) {
        Ok(opened) => opened,
        Err(error) if error.is_damage() => return Ok(Err(Unusable::Damaged(error.to_string()))),
        Err(error) => return Err(error),
    };
    let summary = replay.summary();
    if let Some(torn) = summary.torn {
        let (segment, offset, bytes) = (torn.segment, torn.offset, torn.bytes);
        tracing::warn!(segment, offset, bytes, "the journal ended in a torn write, which was cut off");
    }
    if summary.records == 0 {
        return Ok(Err(Unusable::Empty));
    }
    // A replica writes a `Record::Mark` durably before it takes a checkpoint. If the journal lacks that record for our
    // own checkpoint, its end was lost.
    if newest.is_some_and(|found| found.origin == StateSource::Ours) && !journal.reader().has_mark(after) {
        return Ok(Err(Unusable::Damaged(format!(
            "the journal does not hold the mark of the checkpoint after instance {after}: its end was lost"
        ))));
    }
    tracing::debug!(segments = summary.segments, records = summary.records, bytes = summary.bytes, "the journal");
    Ok(Ok((journal, replay)))
}

/// Replaces an unusable journal by an empty one. A damaged journal is moved aside, and `on_set_aside` gets its defect
/// and the prefix of its files. The checkpoint stays, but is relabelled so that [`open`] does not expect a record of it
/// in the new journal.
pub(super) fn replace<E>(
    disk: &Arc<dyn Disk>,
    group: GroupId,
    options: JournalOptions,
    checkpoints: &CheckpointStore,
    newest: Option<&Found>,
    unusable: &Unusable,
    on_set_aside: impl FnOnce(&str, &str),
) -> Result<Journal, StartError<E>> {
    if let Unusable::Damaged(what) = unusable {
        on_set_aside(what, &journal::set_aside(&**disk, group)?);
    }
    if let Some(found) = newest {
        checkpoints.disown(found)?;
    }
    Ok(Journal::open(Arc::clone(disk), group, options, instance_of(newest))?.0)
}

/// Replaces an unusable journal by an empty one, for the simulator. See [`replace`].
pub fn begin_anew(
    disk: &Arc<dyn Disk>,
    group: GroupId,
    options: JournalOptions,
    checkpoints: &CheckpointStore,
    newest: Option<&Found>,
    unusable: &Unusable,
    on_set_aside: impl FnOnce(&str, &str),
) -> anyhow::Result<Journal> {
    replace(disk, group, options, checkpoints, newest, unusable, on_set_aside).map_err(StartError::into_cause)
}

/// Writes the first journal of a replica that has never run in this group, so that it votes from its first start. The
/// caller must be sure that the replica is new: one that has lost its disk could contradict its earlier votes. A
/// journal that is not empty is left as it is.
///
/// # Errors
/// The disk fails, or the journal is another group's or version's.
pub fn begin_as_new(disk: &Arc<dyn Disk>, group: GroupId, options: JournalOptions) -> Result<(), JournalError> {
    if let Err(Unusable::Empty) = open(disk, group, options, None)? {
        let (mut journal, _) = Journal::open(Arc::clone(disk), group, options, InstanceId(0))?;
        journal.append(&Record::Readmitted)?;
        journal.commit()?;
    }
    Ok(())
}

/// Whether the checkpoint after `instance`, which the replay has reached, may be saved now. That needs its
/// `Record::Mark` in the journal. A crash may have lost that record, which is then still being written again, and
/// [`open`] would take a checkpoint without it for a sign of damage.
#[must_use]
pub fn may_save(journal: &Journal, instance: InstanceId) -> bool {
    journal.reader().has_mark(instance)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use bytes::Bytes;
    use mod_smart::Regency;

    use super::*;
    use crate::checkpoint::Checkpoint;
    use crate::disk::MemDisk;
    use crate::journal::set_aside;

    const GROUP: GroupId = GroupId([4; 32]);

    /// A journal with a mark after instance 10 and a record after the mark.
    fn written() -> MemDisk {
        let disk = MemDisk::default();
        let (mut journal, _) =
            Journal::open(Arc::new(disk.clone()), GROUP, JournalOptions::default(), InstanceId(0)).unwrap();
        for record in [Record::Stopped(Regency(1)), Record::Mark(InstanceId(10)), Record::Entered(Regency(1))] {
            journal.append(&record).unwrap();
            journal.commit().unwrap();
        }
        disk
    }

    fn found(instance: u64, is_ours: bool) -> Found {
        let disk = MemDisk::default();
        let (store, _) = CheckpointStore::open(Arc::new(disk.clone()), GROUP).unwrap();
        let (sessions, application) = (Bytes::from_static(b"sessions"), Bytes::from_static(b"application"));
        store.save(&Checkpoint { instance: InstanceId(instance), sessions, application }).unwrap();
        let newest = || CheckpointStore::open(Arc::new(disk.clone()), GROUP).unwrap().1.newest.unwrap();
        if !is_ours {
            store.disown(&newest()).unwrap();
        }
        newest()
    }

    fn use_of(disk: &MemDisk, newest: Option<&Found>) -> Result<usize, Unusable> {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        open(&disk, GROUP, JournalOptions::default(), newest).unwrap().map(|(_, replay)| replay.count())
    }

    #[test]
    fn a_whole_journal_is_used_with_the_checkpoint_whose_mark_it_holds() {
        let disk = written();
        assert_eq!(use_of(&disk, None), Ok(3));
        assert_eq!(use_of(&disk, Some(&found(10, true))), Ok(3));
        let later = use_of(&disk, Some(&found(20, true))).unwrap_err();
        assert_matches!(later, Unusable::Damaged(why) if why.contains("after instance 20"));
        assert_eq!(use_of(&disk, Some(&found(20, false))), Ok(3), "a state that was taken over has no mark");
    }

    #[test]
    fn a_journal_that_is_begun_anew_is_not_asked_for_the_mark_of_the_old_one() {
        let (disk, states): (Arc<dyn Disk>, _) = (Arc::new(written()), MemDisk::default());
        let stored = || CheckpointStore::open(Arc::new(states.clone()), GROUP).unwrap();
        stored().0.save(&found(20, true).checkpoint).unwrap();
        let ((store, opened), options) = (stored(), JournalOptions::default());
        let unusable = open(&disk, GROUP, options, opened.newest.as_ref()).unwrap().err().unwrap();
        let mut aside = String::new();
        let note = |_: &str, prefix: &str| aside.push_str(prefix);
        let mut journal = begin_anew(&disk, GROUP, options, &store, opened.newest.as_ref(), &unusable, note).unwrap();
        assert!(aside.starts_with("damaged-") && !may_save(&journal, InstanceId(10)), "{aside}");
        journal.append(&Record::Readmitted).unwrap();
        journal.commit().unwrap();
        drop(journal);
        assert!(open(&disk, GROUP, options, stored().1.newest.as_ref()).unwrap().is_ok());
    }

    #[test]
    fn only_an_empty_journal_is_begun_as_new() {
        let (empty, whole, damaged) = (MemDisk::default(), written(), written());
        let mut bytes = damaged.content("journal-000000.log").unwrap();
        bytes[90] ^= 1;
        damaged.plant("journal-000000.log", &bytes);
        for disk in [&empty, &empty, &whole, &damaged] {
            begin_as_new(&(Arc::new(disk.clone()) as Arc<dyn Disk>), GROUP, JournalOptions::default()).unwrap();
        }
        assert_eq!((use_of(&empty, None), use_of(&whole, None)), (Ok(1), Ok(3)));
        assert_matches!(use_of(&damaged, None), Err(Unusable::Damaged(_)));
    }

    #[test]
    fn a_journal_that_holds_nothing_is_like_none() {
        let disk = MemDisk::default();
        assert_eq!(use_of(&disk, None), Err(Unusable::Empty));
        assert_eq!(use_of(&disk, Some(&found(10, true))), Err(Unusable::Empty), "begun at the first opening");
    }

    #[test]
    fn a_damaged_journal_is_named_and_once_it_is_set_aside_there_is_none() {
        let disk = written();
        let mut bytes = disk.content("journal-000000.log").unwrap();
        bytes[90] ^= 1;
        disk.plant("journal-000000.log", &bytes);
        let Err(Unusable::Damaged(what)) = use_of(&disk, None) else { panic!("it was used") };
        assert!(what.starts_with("journal-000000.log is damaged at byte 60: "), "{what}");
        set_aside(&disk, GROUP).unwrap();
        assert_eq!(use_of(&disk, None), Err(Unusable::Empty));
        let held = |name: &str| disk.content(name).is_some();
        assert!(held("damaged-000001-journal-000000.log") && held("journal-000001.log"));
    }
}
