//! The journal on a disk that returns damaged data.

mod opening;
mod packed;
mod pristine;
mod start;

use std::collections::BTreeSet;

use bytes::Bytes;
use mod_smart::Record;
use replica_host::disk::MemDisk;
use replica_host::journal::{Format, JournalError, set_aside};

use self::opening::{contents, open, open_and_go_on, records_of};
use self::pristine::{PRISTINE, PRISTINE_TRUNCATED, Pristine};
use crate::damage::{Damage, Files, scripts};
use crate::fixtures::GROUP;
use crate::outcome::{Outcome, size};
use crate::sealed;
use crate::target::{Heap, Seed, Target};

pub use start::START;

pub const FILE: Target = Target {
    name: "journal_file",
    about: "any bytes as the only segment: opens and goes on, or is named as damaged and left alone",
    run: file,
    seeds: || {
        vec![
            Seed::new("two-instances", sealed::journal(Format::Plain, &parts_of(&payloads()))),
            Seed::new("packed", sealed::journal(Format::Packed, &parts_of(&packed::payloads()))),
        ]
    },
    heap: Heap::LARGE,
    test_runs: 10_000,
};

pub const PAYLOADS: Target = Target {
    name: "journal_payloads",
    about: "frames with right checksums around any payloads: what is shown was written",
    run: payloads_in_frames,
    seeds: || {
        vec![
            Seed::new("two-instances", sealed::join(&parts_of(&payloads()))),
            Seed::new("packed", sealed::join(&parts_of(&packed::payloads()))),
        ]
    },
    heap: Heap { base: 8 << 20, per_byte: 96 },
    test_runs: 10_000,
};

pub const DAMAGE: Target = Target {
    name: "journal_damage",
    about: "a script of damage to a written journal: never a record that was not written, never one that was durable lost \
            silently; what is damaged can be set aside whole",
    run: |script| damage(script, &PRISTINE),
    seeds: scripts,
    heap: Heap { base: 8 << 20, per_byte: 96 },
    test_runs: 6_000,
};

pub const TRUNCATED: Target = Target {
    name: "journal_truncated",
    about: "the same for a journal that was truncated, and says in a file where it begins",
    run: |script| damage(script, &PRISTINE_TRUNCATED),
    seeds: scripts,
    heap: Heap { base: 8 << 20, per_byte: 96 },
    test_runs: 6_000,
};

fn file(input: &[u8]) -> Outcome {
    let disk = MemDisk::default();
    disk.plant("journal-000000.log", input);
    Outcome::from(open_and_go_on(&disk, 0, false).map(|records| size(records.len())))
}

fn payloads_in_frames(input: &[u8]) -> Outcome {
    let payloads = sealed::parts(input);
    let disk = MemDisk::default();
    let file = sealed::journal(packed::format_for(&payloads), &payloads);
    disk.plant("journal-000000.log", &file);
    let unpacked = packed::records(&file, &payloads);
    // Every payload ends with its record, behind positions of twelve bytes each.
    let is_written = |record: &Record| {
        let encoded = record.encode();
        payloads.iter().any(|payload| payload.ends_with(&encoded)) || unpacked.iter().any(|it| *it == encoded)
    };
    Outcome::from(open_and_go_on(&disk, 1, true).map(|records| {
        assert!(records.iter().all(is_written), "a record that nobody wrote");
        size(records.len())
    }))
}

fn damage(input: &[u8], pristine: &Pristine) -> Outcome {
    let damage = Damage::run(input, &pristine.files);
    let disk = MemDisk::default();
    damage.files.iter().for_each(|(name, content)| disk.plant(name, content));
    let changed = damage.changed(&pristine.files);
    let (last, durable) = (pristine.last, pristine.durable_bytes);
    let opened = open_and_go_on(&disk, 0, false);
    if let Ok(records) = &opened {
        assert!(pristine.records.starts_with(records), "a record that was not written, or not in this order");
    }
    if damage.is_in_place {
        let hits_durable = changed.iter().any(|&(file, range)| file != last || range.0 < durable);
        let spares_witness = changed.iter().all(|&(file, range)| file != last || range.1 < durable);
        if hits_durable && spares_witness {
            assert!(opened.is_err(), "what was durable was cut off silently");
        }
        if !hits_durable {
            let records = opened.as_ref().expect("only the last commit is damaged");
            assert!(records.len() >= pristine.durable_records, "durable records are lost");
        }
    }
    if opened.as_ref().is_err_and(JournalError::is_damage) {
        begin_anew(&disk);
    }
    // From a checkpoint in the middle another part is shown, but nothing else either.
    let disk = MemDisk::default();
    damage.files.iter().for_each(|(name, content)| disk.plant(name, content));
    if let Ok((_, replay)) = open(&disk, 3) {
        let written: BTreeSet<Bytes> = pristine.records.iter().map(Record::encode).collect();
        assert!(replay.flatten().all(|record| written.contains(&record.encode())), "a record that was not written");
    }
    Outcome::from(opened.map(|records| size(records.len())))
}

/// Sets a damaged journal aside: all of it stays there, and an empty one begins.
fn begin_anew(disk: &MemDisk) {
    let segments = |files: Files, prefix: &str| -> Files {
        let ours = |(name, content): (String, Vec<u8>)| Some((name.strip_prefix(prefix)?.to_owned(), content));
        files.into_iter().filter_map(ours).collect()
    };
    let before = segments(contents(disk), "journal-");
    let prefix = set_aside(disk, GROUP).expect("the disk works");
    assert_eq!(segments(contents(disk), &format!("{prefix}journal-")), before, "not all of it was set aside");
    let (_, replay) = open(disk, 0).expect("an empty journal");
    assert_eq!(replay.count(), 0, "something of the damaged journal is left");
}

/// The payloads of two instances: positions of bodies, then the record. The second decision has forgotten its position.
fn payloads() -> Vec<Vec<u8>> {
    let mut payloads: Vec<Vec<u8>> = Vec::new();
    for (instance, position) in [(1, [0, 60, 0]), (2, [u32::MAX; 3])] {
        for (at, record) in records_of(instance).iter().enumerate() {
            let mut payload = vec![0; 4];
            if at == 4 {
                // The first decision says where its body stands: right behind the head.
                let length = if instance == 1 { payloads[0].len() as u32 } else { u32::MAX };
                payload = 1_u32.to_be_bytes().to_vec();
                payload.extend([position[0], position[1], length].map(u32::to_be_bytes).as_flattened());
            }
            payload.extend_from_slice(record);
            payloads.push(payload);
        }
    }
    payloads
}

fn parts_of(payloads: &[Vec<u8>]) -> Vec<&[u8]> {
    payloads.iter().map(Vec::as_slice).collect()
}
