//! The packed format: the tests of crashes and damage once more, on bodies with certificates, and what is new in it.
#![allow(clippy::duplicate_mod)]

#[path = "damage.rs"]
mod damage;
#[path = "faults.rs"]
mod faults;
#[path = "fixture.rs"]
mod fixture;
#[path = "replaying.rs"]
mod replaying;
#[path = "truncating.rs"]
mod truncating;

use std::sync::Arc;

use bytes::Bytes;
use mod_smart::{InstanceId, Record};

use self::fixture::*;
use crate::disk::{Disk as _, MemDisk};
use crate::journal::{Format, Journal, JournalError, JournalOptions, segment};

/// The segment format that the fixture writes.
const FORMAT: Format = Format::Packed;

fn formats(disk: &MemDisk) -> Vec<u8> {
    segment::numbers(disk).unwrap().into_iter().map(|number| content(disk, number)[11]).collect()
}

fn served(journal: &Journal, from: u64, bytes_max: usize) -> Result<Vec<Record>, JournalError> {
    let batches = journal.reader().read_decisions(InstanceId(from), bytes_max, usize::MAX)?;
    Ok(batches.into_iter().flat_map(|batch| batch.requests).map(Record::Body).collect())
}

#[test]
fn a_certificate_is_written_once_in_a_segment_and_a_body_is_read_without_those_before_it() {
    let disk = MemDisk::default();
    let (mut journal, ..) = open(&disk);
    (1..=20).for_each(|number| commit(&mut journal, &instance(number)));
    assert_eq!(memchr::memmem::find_iter(&content(&disk, 0), "BEGIN").count(), 2);
    for from in [20, 7, 1] {
        assert_eq!(served(&journal, from, usize::MAX).unwrap(), (from..=20).map(body).collect::<Vec<_>>());
    }
}

#[test]
fn plain_segments_stay_as_they_are_beside_packed_ones() {
    let disk = MemDisk::default();
    let plain = || Journal::open(Arc::new(disk.clone()), GROUP, JournalOptions::default(), InstanceId(0)).unwrap().0;
    let mut journal = plain();
    commit(&mut journal, &[body(1), body(2), body(3), decided(1, &[1])]);
    let before = content(&disk, 0);
    assert_eq!(memchr::memmem::find_iter(&before, "BEGIN").count(), 3);
    (journal, ..) = open(&disk);
    assert_eq!(formats(&disk), [1], "opening alone changes no format");
    commit(&mut journal, &[body(4), body(6), decided(2, &[2, 6])]);
    disk.crash();
    journal = plain();
    commit(&mut journal, &[body(8), body(10), decided(3, &[3, 4, 10])]);
    assert_eq!((formats(&disk), content(&disk, 0)), (vec![1, 2], before));
    assert_eq!(served(&journal, 1, usize::MAX).unwrap(), [1, 2, 6, 3, 4, 10].map(body));
}

#[test]
fn the_bounds_of_a_reading_and_of_a_segment_hold_for_the_full_length() {
    let disk = MemDisk::default();
    let full = request(1, 100).bytes().len();
    let options = small_segments(20 * full as u32);
    for number in 1..=3 {
        let (mut journal, _) = try_open(&disk, options, 0).unwrap();
        let numbers: Vec<u64> = (10 * number..10 * number + 10).collect();
        append(&mut journal, &numbers.iter().copied().map(body).collect::<Vec<_>>());
        commit(&mut journal, &[decided(number, &numbers)]);
    }
    assert!(formats(&disk) == [2, 2] && content(&disk, 0).len() < 20 * full);
    let (journal, ..) = open(&disk);
    assert_eq!([20, 25].map(|bodies| served(&journal, 1, bodies * full).unwrap().len()), [10, 20]);
}

#[test]
fn a_body_whose_certificate_is_damaged_in_an_earlier_record_is_never_served() {
    let disk = MemDisk::default();
    let (mut journal, ..) = open(&disk);
    (1..=3).for_each(|number| commit(&mut journal, &instance(number)));
    let at = memchr::memmem::find(&content(&disk, 0), b"BEGIN").unwrap() + 100;
    disk.open(&segment::name(0)).unwrap().write_at(at as u64, b"?").unwrap();
    let error = served(&journal, 3, usize::MAX).unwrap_err();
    assert!(error.is_damage() && error.to_string().contains("certificate"), "{error}");
}

#[test]
fn the_bound_of_a_commit_holds_for_the_full_length() {
    let (mut packed, ..) = open(&MemDisk::default());
    let (mut plain, _) =
        Journal::open(Arc::new(MemDisk::default()), GROUP, JournalOptions::default(), InstanceId(0)).unwrap();
    for number in 1..=10 {
        packed.append(&body(number)).unwrap();
        plain.append(&body(number)).unwrap();
    }
    let full = plain.commit().unwrap().bytes;
    assert_eq!(packed.uncommitted_bytes(), full);
    assert!(packed.commit().unwrap().bytes < full);
    assert_eq!(packed.uncommitted_bytes(), 0);
}

#[test]
fn a_stored_segment_of_version_2_opens() {
    let disk = MemDisk::default();
    let stored_body = |number: u64| {
        let text = (number % 2).to_string().repeat(400);
        let body = format!("{number}-----BEGIN CERTIFICATE-----{text}-----END CERTIFICATE-----{number}");
        Bytes::from(body)
    };
    plant(&disk, 0, &std::fs::read("tests/data/journal-2/journal-000000.log").unwrap());
    assert_eq!((formats(&disk), memchr::memmem::find_iter(&content(&disk, 0), "BEGIN").count()), (vec![2], 2));
    let (journal, records, summary) = open(&disk);
    assert_eq!((records.len(), summary.torn), (8, None));
    for from in [4, 1] {
        let batches = journal.reader().read_decisions(InstanceId(from), usize::MAX, usize::MAX).unwrap();
        let bodies = batches.iter().flat_map(|batch| &batch.requests).map(|request| request.value().body.clone());
        assert_eq!(bodies.collect::<Vec<_>>(), (from..=4).map(stored_body).collect::<Vec<_>>());
    }
}
