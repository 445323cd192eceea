//! Undamaged journals, which the targets damage.

use std::sync::LazyLock;

use mod_smart::{InstanceId, Record};
use replica_host::disk::MemDisk;

use super::opening::{HEAD_BYTES, contents, open, records_of};
use crate::damage::Files;

/// A journal of several segments, and how much of it is durable beyond doubt: the last commit could be a torn one.
pub struct Pristine {
    pub files: Files,
    /// Which of the files is the last segment.
    pub last: usize,
    pub records: Vec<Record>,
    pub durable_bytes: usize,
    pub durable_records: usize,
}

pub static PRISTINE: LazyLock<Pristine> = LazyLock::new(|| Pristine::write(None));

pub static PRISTINE_TRUNCATED: LazyLock<Pristine> = LazyLock::new(|| Pristine::write(Some(InstanceId(INSTANCES / 2))));

impl Pristine {
    /// Writes a journal, and truncates it at a mark.
    fn write(mark: Option<InstanceId>) -> Self {
        let disk = MemDisk::default();
        let (mut journal, _) = open(&disk, 0).expect("an empty disk");
        let (mut records, mut durable_bytes, mut durable_records) = (Vec::new(), 0, 0);
        for instance in 1..=INSTANCES {
            let before = contents(&disk);
            durable_records = records.len();
            for record in records_of(instance).into_iter().map(|bytes| Record::decode(bytes).expect("a record")) {
                journal.append(&record).expect("a disk in memory takes it");
                records.push(record);
            }
            journal.commit().expect("a disk in memory takes it");
            // A new segment is durable with its head before it takes a commit.
            let is_new = before.len() < contents(&disk).len();
            durable_bytes = if is_new { HEAD_BYTES } else { before.last().map_or(0, |(_, file)| file.len()) };
        }
        if let Some(mark) = mark {
            let removed = journal.truncator().truncate(mark).expect("a disk in memory takes it");
            assert!(removed > 0, "segments before the mark");
        }
        drop(journal);
        let files = contents(&disk);
        let (_, replay) = open(&disk, 0).expect("it was written");
        let kept: Vec<Record> = replay.collect::<Result<_, _>>().expect("it was written");
        assert!(
            records.ends_with(&kept) && (kept.len() < records.len()) == mark.is_some(),
            "all, or all behind a place"
        );
        let last = files.iter().rposition(|(name, _)| name.starts_with("journal-")).expect("a segment");
        assert!(last >= 2 && durable_bytes > HEAD_BYTES, "several segments, the last of two commits");
        let durable_records = durable_records - (records.len() - kept.len());
        Self { files, last, records: kept, durable_bytes, durable_records }
    }
}

const INSTANCES: u64 = 8;
