//! Opens a journal, and checks that it can be read, continued and truncated.

use std::sync::Arc;

use bytes::Bytes;
use mod_smart::{InstanceId, Record};
use replica_host::disk::{Disk as _, MemDisk};
use replica_host::journal::{Journal, JournalError, JournalOptions, Replay};

use crate::damage::Files;
use crate::fixtures::GROUP;
use crate::targets::protocol::records;

/// Opens a journal and reads all of it. What opens takes a further commit and opens again, with that added; what does
/// not is left as it was.
///
/// `are_places_ours` says that positions in decisions are part of the input, under checksums that make them believed.
pub fn open_and_go_on(disk: &MemDisk, after: u64, are_places_ours: bool) -> Result<Vec<Record>, JournalError> {
    let before = contents(disk);
    let (mut journal, replay) = match open(disk, after) {
        Ok(opened) => opened,
        Err(error) => {
            assert_eq!(contents(disk), before, "a journal that does not open was changed");
            return Err(error);
        }
    };
    // Frames are verified at the first reading. The places of bodies are believed, and looked at only now.
    let records: Vec<Record> = match replay.collect::<Result<_, _>>() {
        Err(error) if are_places_ours => return Err(error),
        records => records.expect("the first reading has verified it"),
    };
    let reader = journal.reader();
    let read = reader.read_decisions(InstanceId(1), 4, 1 << 20);
    let more = Record::decode(records_of(77)[2].clone()).expect("a vote");
    journal.append(&more).expect("an open journal takes records");
    journal.commit().expect("the disk works");
    drop((journal, reader, read));
    disk.crash();
    let (_, replay) = open(disk, after).expect("what was opened opens again");
    assert!(replay.summary().torn.is_none(), "torn although it was mended");
    let again: Vec<Record> = replay.collect::<Result<_, _>>().expect("the first reading has verified it");
    // A body is shown as long as it may be needed, so bodies may come first the second time; nothing is lost.
    assert!(records.iter().all(|record| again.contains(record)) && again.contains(&more), "records are lost");
    truncate(disk, after, &again);
    Ok(records)
}

pub fn open(disk: &MemDisk, after: u64) -> Result<(Journal, Replay), JournalError> {
    let options = JournalOptions { segment_bytes: SEGMENT_BYTES, ..JournalOptions::default() };
    Journal::open(Arc::new(disk.clone()), GROUP, options, InstanceId(after))
}

pub fn contents(disk: &MemDisk) -> Files {
    let names = disk.list().expect("a disk in memory has a list");
    names.into_iter().filter_map(|name| Some((name.clone(), disk.content(&name)?))).collect()
}

pub fn records_of(instance: u64) -> Vec<Bytes> {
    records(instance)
}

/// Bytes of the head of a segment.
pub const HEAD_BYTES: usize = 60;

/// Truncates a journal that opens with these records at its newest mark: it loses some of the first ones, and no
/// others.
fn truncate(disk: &MemDisk, after: u64, records: &[Record]) {
    let (journal, _) = open(disk, after).expect("it has opened with these records");
    if journal.truncator().truncate(InstanceId(u64::MAX)).expect("the disk works") == 0 {
        return;
    }
    drop(journal);
    disk.crash();
    let (_, replay) = open(disk, after).expect("a truncated journal opens");
    let kept: Vec<Record> = replay.collect::<Result<_, _>>().expect("the first reading has verified it");
    // Which bodies are shown depends on what stands before them.
    let steps = |records: &[Record]| -> Vec<Record> {
        records.iter().filter(|record| !matches!(record, Record::Body(_))).cloned().collect()
    };
    let (steps, steps_kept) = (steps(records), steps(&kept));
    assert!(steps.ends_with(&steps_kept), "a truncation left something out in the middle");
    let newest = records.iter().filter_map(|record| if let Record::Mark(at) = record { Some(*at) } else { None }).max();
    assert!(newest.is_some_and(|newest| steps_kept.contains(&Record::Mark(newest))), "the mark itself is lost");
}

const SEGMENT_BYTES: u32 = 1500;
