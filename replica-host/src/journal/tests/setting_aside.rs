//! A damaged journal is moved aside whole, unless a lone replica can set its bits back.

use std::io;

use mod_smart::InstanceId;

use super::fixture::*;
use super::truncating::{replayed, segments, served, write, written};
use crate::disk::{Disk as _, MemDisk};
use crate::journal::limits::DAMAGED_KEPT_MAX;
use crate::journal::{correct_flipped_bits, segment, set_aside};

fn asides(disk: &MemDisk) -> Vec<String> {
    disk.list().unwrap().into_iter().filter(|name| name.starts_with("damaged-")).collect()
}

#[test]
fn a_damaged_journal_is_moved_aside_whole_and_only_the_newest_of_these_are_kept() {
    let (disk, journal) = written(10);
    journal.truncator().truncate(InstanceId(6)).unwrap();
    let (numbers, contents): (Vec<u32>, Vec<Vec<u8>>) =
        segments(&disk).into_iter().map(|number| (number, content(&disk, number))).unzip();
    let prefix = set_aside(&disk, GROUP).unwrap();
    disk.crash();
    assert_eq!(segments(&disk), [0_u32; 0]);
    for (number, bytes) in numbers.iter().zip(&contents) {
        assert_eq!(disk.content(&format!("{prefix}{}", segment::name(*number))).as_ref(), Some(bytes));
    }
    let mut next = numbers.last().unwrap() + 1;
    for round in 0..5 {
        assert_eq!(replayed(&disk), [], "round {round}");
        let (mut journal, _) = try_open(&disk, small_segments(900), 0).unwrap();
        assert_eq!(segments(&disk), [next], "numbers never repeat");
        write(&mut journal, 20..=25);
        assert_eq!(served(&journal, 20).len(), 6);
        next = segments(&disk).last().unwrap() + 1;
        set_aside(&disk, GROUP).unwrap();
        let mut incidents: Vec<String> = asides(&disk).iter().map(|name| name[..14].to_owned()).collect();
        incidents.dedup();
        assert_eq!(incidents.len(), DAMAGED_KEPT_MAX.min(round + 2));
        assert_eq!(incidents.last().unwrap(), &format!("damaged-{next:06}"));
    }
}

#[test]
fn files_of_the_operator_are_not_taken_for_journals_that_were_moved_aside() {
    let (disk, _journal) = written(4);
    let archives = ["damaged-2026-10-01.tar", "damaged-2027-01-02.tar", "damaged-2028-notes"];
    archives.iter().for_each(|name| disk.plant(name, b"kept"));
    let prefix = set_aside(&disk, GROUP).unwrap();
    assert!(disk.content(&format!("{prefix}{}", segment::name(0))).is_some());
    assert!(archives.iter().all(|name| disk.content(name).is_some()));
}

/// A journal of which only a part was moved must never be taken for a journal: votes would be forgotten.
#[test]
fn moving_aside_that_is_interrupted_leaves_the_damaged_journal_or_an_empty_one() {
    let (base, _) = written(8);
    let all = replayed(&base);
    let (mut old, mut new) = (0, 0);
    for changes in 0..16 {
        for survivors in 0..64_u32 {
            let disk = base.duplicate();
            disk.fail_after(changes, io::ErrorKind::Other);
            let result = set_aside(&disk, GROUP);
            let mut asked = 0;
            disk.crash_torn(&mut |_| {
                asked += 1;
                survivors >> (asked % 6) & 1 == 1
            });
            let records = replayed(&disk);
            if records.is_empty() {
                let begun = segments(&base).last().unwrap() + 1;
                assert_eq!(segments(&disk), [begun], "the moving is finished at the next opening");
                // A name that is given to another file may be lost altogether on this disk.
                assert!(asides(&disk).len() <= segments(&base).len());
                new += 1;
            } else {
                assert!(result.is_err() && records == all);
                old += 1;
            }
        }
    }
    assert!(old > 0 && new > 0, "{old} {new}");
}

#[test]
fn any_single_bit_is_set_back_and_two_are_left_alone() {
    let (disk, journal) = written(10);
    journal.truncator().truncate(InstanceId(6)).unwrap();
    assert!(correct_flipped_bits(&disk).unwrap().is_empty());
    for name in ["journal.start".to_owned(), segment::name(segments(&disk)[0])] {
        let whole = disk.content(&name).unwrap();
        for at in 0..whole.len() {
            for (mask, is_set_back) in [(1 << (at % 8), true), (0x11, false)] {
                let mut changed = whole.clone();
                changed[at] ^= mask;
                disk.plant(&name, &changed);
                assert_eq!(correct_flipped_bits(&disk).unwrap().len(), usize::from(is_set_back), "{name} {at}");
                assert_eq!(disk.content(&name).as_ref(), Some(if is_set_back { &whole } else { &changed }));
            }
        }
        disk.plant(&name, &whole);
    }
}

#[test]
fn a_record_that_may_be_a_torn_write_is_not_corrected() {
    let (disk, _journal) = written(10);
    let name = segment::name(*segments(&disk).last().unwrap());
    let mut changed = disk.content(&name).unwrap();
    let last = changed.iter().rposition(|byte| *byte != 0).unwrap();
    changed[last] ^= 1;
    disk.plant(&name, &changed);
    assert_eq!((correct_flipped_bits(&disk).unwrap(), disk.content(&name)), (Vec::new(), Some(changed)));
}
