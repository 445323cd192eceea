//! Repair: damage costs what it has hit and no more, and a repaired ledger is one that never was damaged.

use std::assert_matches;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use replica_host::disk::{Disk as _, MemDisk};

use super::chain::{follow, make};
use super::pruning::{HEIGHT, OPTIONS, grow, open, whole};
use super::unreadable::Unreadable;
use crate::ledger::segment::{self, BASE_NAME, HEAD_BYTES, Kind, Position, segment_name};
use crate::ledger::{Ledger, LedgerError, LedgerOptions, Scrub};

/// Who meets the damage first.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Finder {
    Start,
    Reader,
    Scrub,
}

const FINDERS: [Finder; 3] = [Finder::Start, Finder::Reader, Finder::Scrub];

/// A copy of the disk, and a ledger on it that has met this damage.
fn damaged(sound: &MemDisk, finder: Finder, damage: impl FnOnce(&MemDisk)) -> (MemDisk, Ledger) {
    let disk = sound.duplicate();
    if finder == Finder::Start {
        damage(&disk);
        disk.list().unwrap().iter().filter(|name| name.ends_with(".idx")).for_each(|it| disk.remove(it).unwrap());
        let disk = disk.duplicate();
        let ledger = mending(&disk);
        return (disk, ledger);
    }
    let ledger = mending(&disk);
    damage(&disk);
    if finder == Finder::Reader {
        blocks(&ledger);
    } else {
        let mut scrub = Scrub::begin();
        while ledger.scrub(&mut scrub, 5_000).unwrap().is_some() {}
    }
    (disk, ledger)
}

fn mending(disk: &MemDisk) -> Ledger {
    Ledger::open_mending_on(Arc::new(disk.clone()), Path::new("ledger"), OPTIONS).unwrap()
}

fn blocks(ledger: &Ledger) -> Vec<Option<Bytes>> {
    (0..ledger.height()).map(|number| ledger.read_if_intact(number).unwrap().map(|it| it.encoded())).collect()
}

fn given(truth: &[Option<Bytes>], numbers: Range<u64>) -> Vec<Bytes> {
    numbers.map(|number| truth[number as usize].clone().unwrap()).collect()
}

fn place(ledger: &Ledger, number: u64) -> Position {
    ledger.state().index.find(number).unwrap().block
}

fn flip(disk: &MemDisk, name: &str, offset: u64, mask: u8) {
    let byte = disk.content(name).unwrap()[offset as usize];
    disk.open(name).unwrap().write_at(offset, &[byte ^ mask]).unwrap();
}

fn zero(disk: &MemDisk, name: &str, bytes: Range<u64>) {
    let file = disk.open(name).unwrap();
    file.write_at(bytes.start, &vec![0; (bytes.end.min(file.len().unwrap()) - bytes.start) as usize]).unwrap();
}

/// Destroys the head of a block's record, and with it the way to the next one.
fn destroy(disk: &MemDisk, place: Position) {
    zero(disk, &segment_name(place.segment), place.offset.into()..u64::from(place.offset) + 100);
}

/// Repairs the ledger, which the code without repair must then read whole.
fn must_heal(disk: &MemDisk, ledger: Ledger, truth: &[Option<Bytes>]) {
    ledger.lost().into_iter().for_each(|run| ledger.mend(&given(truth, run)).unwrap());
    ledger.mend_files().unwrap();
    assert_eq!((ledger.damage_report().damage, ledger.lost()), (None, Vec::new()));
    assert!(blocks(&ledger) == truth && ledger.certified_height() == HEIGHT);
    drop(ledger);
    disk.crash();
    assert!(blocks(&open(disk)) == truth);
    let thorough = Ledger::open_thoroughly(Arc::new(disk.clone()), Path::new("ledger")).unwrap();
    assert_eq!(thorough.damage_report(), Default::default());
}

#[test]
fn one_changed_bit_is_set_back_wherever_it_is_and_whoever_finds_it() {
    let (sound, ledger) = whole();
    ledger.prune(20, b"statement").unwrap();
    let (truth, last) = (blocks(&ledger), place(&ledger, HEIGHT - 1));
    let (middle, certificate) = (place(&ledger, 25), ledger.state().index.find(25).unwrap().certificate.unwrap());
    let mut bits = Vec::new();
    for record in [middle, certificate, last] {
        let (name, bytes) = (segment_name(record.segment), record.range());
        bits.extend([0, 1, 2, 3, 4, 7, 8, 16, 20].map(|at| (name.clone(), bytes.start + at)));
        bits.push((name, bytes.end - 1));
    }
    bits.extend([0, 11, 15, 20, 35].map(|at| (segment_name(middle.segment), at)));
    let base_bytes = sound.content(BASE_NAME).unwrap().len() as u64;
    bits.extend([15, 500, base_bytes - 1].map(|at| (BASE_NAME.to_owned(), at)));
    for (at, (name, offset)) in bits.iter().enumerate() {
        for finder in FINDERS {
            let (disk, ledger) = damaged(&sound, finder, |disk| flip(disk, name, *offset, 1 << (at % 8)));
            assert!(blocks(&ledger) == truth, "{name} {offset} {finder:?}");
            let report = ledger.damage_report();
            let is_unread = finder == Finder::Reader && (*offset < HEAD_BYTES as u64 || *offset == base_bytes - 1);
            assert_eq!((report.damage, report.repairs), (None, u64::from(!is_unread)), "{name} {offset} {finder:?}");
            assert!(is_unread || disk.content(name) == sound.content(name));
        }
    }
}

#[test]
fn wider_damage_costs_the_blocks_that_it_hits_until_they_are_given_back() {
    let (sound, ledger) = whole();
    let truth = blocks(&ledger);
    for hit in [&[3][..], &[0], &[30], &[3, 4], &[12, 14, 22], &[HEIGHT - 2]] {
        for finder in FINDERS {
            let (disk, found) =
                damaged(&sound, finder, |disk| hit.iter().for_each(|it| destroy(disk, place(&ledger, *it))));
            assert_eq!(found.lost().into_iter().flatten().collect::<Vec<_>>(), hit, "{finder:?}");
            assert_eq!((found.certified_height(), found.tip()), (HEIGHT, ledger.tip()));
            let rest = (0..).zip(&truth).map(|(number, block)| block.clone().filter(|_| !hit.contains(&number)));
            assert!(blocks(&found) == rest.collect::<Vec<_>>(), "{hit:?} {finder:?}");
            must_heal(&disk, found, &truth);
        }
    }
}

#[test]
fn the_error_for_a_lost_block_names_the_offset_of_its_damage() {
    let sound = MemDisk::default();
    let ledger = Ledger::open_on(Arc::new(sound.clone()), Path::new("ledger"), LedgerOptions::default()).unwrap();
    grow(&ledger, HEIGHT);
    let hit = [12, 20].map(|number| (number, place(&ledger, number)));
    for finder in FINDERS {
        let (_, found) = damaged(&sound, finder, |disk| hit.iter().for_each(|(_, it)| destroy(disk, *it)));
        for (number, Position { offset, .. }) in hit {
            let said = found.read(number).unwrap_err().to_string();
            assert!(said.contains(&format!("is damaged at offset {offset}:")), "{finder:?} {offset}: {said}");
        }
    }
}

#[test]
fn a_zeroed_sector_a_short_file_and_missing_files_cost_no_block_of_another_file() {
    let (sound, ledger) = whole();
    let (truth, segment) = (blocks(&ledger), place(&ledger, 12).segment);
    let (name, boundary) = (segment_name(segment), place(&ledger, 12).range().end);
    let harms: [&dyn Fn(&MemDisk); 7] = [
        &|disk| zero(disk, &name, 0..4096),
        &|disk| zero(disk, &name, boundary..boundary + 30),
        &|disk| zero(disk, &name, boundary - 256..boundary + 256),
        &|disk| disk.open(&name).unwrap().truncate(boundary).unwrap(),
        &|disk| disk.open(&name).unwrap().truncate(5_000).unwrap(),
        &|disk| disk.remove(&name).unwrap(),
        &|disk| [segment, segment + 1].iter().for_each(|it| disk.remove(&segment_name(*it)).unwrap()),
    ];
    for (at, harm) in harms.into_iter().enumerate() {
        for finder in FINDERS {
            let (disk, found) = damaged(&sound, finder, harm);
            assert!(found.damage_report().damage.is_some(), "{at} {finder:?}");
            let is_near = |number| (segment..=segment + u32::from(at == 6)).contains(&place(&ledger, number).segment);
            assert!(found.lost().into_iter().flatten().all(|it| is_near(it) || is_near(it + 1)), "{at} {finder:?}");
            assert_eq!(found.certified_height(), HEIGHT, "{at} {finder:?}");
            must_heal(&disk, found, &truth);
        }
    }
}

#[test]
fn a_block_that_nobody_gives_back_stays_lost_across_other_repairs_and_starts_until_it_is_pruned() {
    let (sound, ledger) = whole();
    let (truth, places) = (blocks(&ledger), [11, 13].map(|number| place(&ledger, number)));
    assert_eq!(places[0].segment, places[1].segment);
    let (disk, found) = damaged(&sound, Finder::Reader, |disk| places.iter().for_each(|it| destroy(disk, *it)));
    found.mend(&given(&truth, 13..14)).unwrap();
    found.mend_files().unwrap();
    grow(&found, HEIGHT + 5);
    drop(found);
    let found = mending(&disk);
    assert!(found.damage_report().damage.unwrap().starts_with("block 11 cannot be read: ledger/blocks-"));
    assert_eq!(blocks(&found).iter().flatten().count() as u64, HEIGHT + 4);
    assert_eq!(found.header_hash(11).unwrap(), ledger.header_hash(11).unwrap());
    found.prune(13, b"").unwrap();
    found.mend_files().unwrap();
    assert_eq!(found.damage_report().damage, None);
    drop(found);
    assert!(blocks(&open(&disk))[12..HEIGHT as usize] == truth[12..]);
}

#[test]
fn damage_at_the_end_is_reported_until_the_chain_goes_on() {
    let (sound, ledger) = whole();
    // The `Synced` record that covers the last block must lie in that block's own file.
    grow(&ledger, HEIGHT + 1);
    let (truth, last) = (blocks(&ledger), place(&ledger, HEIGHT));
    let (disk, found) = damaged(&sound, Finder::Start, |disk| destroy(disk, last));
    found.mend_files().unwrap();
    assert!(found.damage_report().damage.unwrap().starts_with("blocks from 40 on may be lost"));
    grow(&found, HEIGHT + 1);
    drop(found);
    let found = mending(&disk);
    found.mend_files().unwrap();
    assert!(found.damage_report().damage.is_none() && blocks(&open(&disk)) == truth);
}

/// A ledger whose last segment holds its last three blocks, with their places.
fn three_in_the_last_file() -> (MemDisk, Vec<Option<Bytes>>, [Position; 3]) {
    let (sound, ledger) = whole();
    ledger.state().files.close_tail().unwrap();
    (1..=3).for_each(|more| grow(&ledger, HEIGHT + more));
    (sound, blocks(&ledger), [0, 1, 2].map(|at| place(&ledger, HEIGHT + at)))
}

#[test]
fn the_remains_of_a_damaged_end_outlast_the_repair_of_another_block_in_their_file() {
    let (sound, truth, [first, _, last]) = three_in_the_last_file();
    let (disk, found) = damaged(&sound, Finder::Start, |disk| [first, last].iter().for_each(|it| destroy(disk, *it)));
    let name = segment_name(last.segment);
    let remains = disk.content(&name).unwrap()[last.offset as usize + 100..last.range().end as usize].to_vec();
    found.mend(&given(&truth, HEIGHT..HEIGHT + 1)).unwrap();
    for found in [found, mending(&disk.duplicate())] {
        found.mend_files().unwrap();
        assert!(found.damage_report().damage.unwrap().starts_with("blocks from 42 on may be lost"));
        assert!(blocks(&found) == truth[..truth.len() - 1]);
    }
    assert!(disk.content(&name).unwrap().windows(remains.len()).any(|window| window == remains));
}

#[test]
fn an_end_that_the_disk_cannot_read_is_neither_cut_off_nor_rewritten() {
    let (disk, truth, [first, _, last]) = three_in_the_last_file();
    let name = segment_name(last.segment);
    let from = u64::from(last.offset).next_multiple_of(4096);
    let failing = Arc::new(Unreadable { disk: disk.clone(), name: name.clone(), from });
    for is_hit_before in [false, true] {
        if is_hit_before {
            destroy(&disk, first);
        }
        let before = disk.content(&name);
        let found = Ledger::open_mending_on(failing.clone(), Path::new("ledger"), OPTIONS).unwrap();
        assert!(found.height() == HEIGHT + 2 && found.damage_report().damage.is_some());
        found.mend_files().unwrap();
        assert!(!is_hit_before || found.mend(&given(&truth, HEIGHT..HEIGHT + 1)).is_err());
        assert!(disk.content(&name) == before);
    }
    assert!(blocks(&mending(&disk)).last() == truth.last(), "the disk reads it again");
}

#[test]
fn a_zeroed_sector_anywhere_in_a_pruned_ledger_costs_no_block_that_it_spares() {
    let (sound, ledger) = whole();
    let truth = blocks(&ledger);
    ledger.prune(20, b"statement").unwrap();
    let records = |number| {
        let entry = ledger.state().index.find(number).unwrap();
        [entry.block, entry.certificate.unwrap()]
    };
    for name in sound.list().unwrap().iter().filter(|name| !name.ends_with(".idx")) {
        let len = sound.content(name).unwrap().len() as u64;
        let starts = (0..len).step_by(7 * 512).chain([len.saturating_sub(512)]).filter(|start| *start < len);
        for (start, finder) in starts.flat_map(|start| [(start, Finder::Start), (start, Finder::Scrub)]) {
            let (disk, found) = damaged(&sound, finder, |disk| zero(disk, name, start..start + 512));
            let is_hit = |it: &Position| {
                segment_name(it.segment) == *name && it.range().start < start + 512 && start < it.range().end
            };
            for number in (20..HEIGHT).filter(|number| !records(*number).iter().any(is_hit)) {
                let block = found.read_if_intact(number).unwrap().map(|it| it.encoded());
                assert!(block == truth[number as usize], "{name} {start} {finder:?}: block {number}");
            }
            found.lost().into_iter().for_each(|run| found.mend(&given(&truth, run)).unwrap());
            if let Some(first) = found.first_after_repair() {
                found.begin_after(&given(&truth, 0..first), b"").unwrap();
            }
            (found.certified_height()..found.height()).for_each(|it| found.mend(&given(&truth, it..it + 1)).unwrap());
            grow(&found, HEIGHT + 1);
            found.mend_files().unwrap();
            assert_eq!(found.damage_report().damage, None, "{name} {start} {finder:?}");
            drop(found);
            let thorough = Ledger::open_thoroughly(Arc::new(disk), Path::new("ledger")).unwrap();
            assert_eq!(thorough.damage_report(), Default::default(), "{name} {start} {finder:?}");
            assert!(blocks(&thorough)[20..HEIGHT as usize] == truth[20..], "{name} {start} {finder:?}");
        }
    }
}

#[test]
fn another_block_replaces_none() {
    let (sound, ledger) = whole();
    let (_, found) = damaged(&sound, Finder::Start, |disk| destroy(disk, place(&ledger, 3)));
    let other = make(3, &ledger.header_hash(2).unwrap().unwrap(), vec![Bytes::from_static(b"other")]);
    let mut other_data = ledger.read(3).unwrap().unwrap().encoded().to_vec();
    other_data[1_000] ^= 1;
    for wrong in [other, other_data.into()] {
        assert_matches!(found.mend(&[wrong]), Err(LedgerError::Fork { number: 3 }));
    }
    assert_eq!(found.damage_report().lost, 1);
}

#[test]
fn an_envelope_that_looks_like_a_record_is_not_taken_for_one() {
    let (sound, ledger) = whole();
    let (tip, scratch) = (ledger.tip().unwrap(), MemDisk::default());
    let forged = make(HEIGHT, &tip.header_hash, vec![Bytes::from_static(b"forged")]);
    segment::write_record(&*scratch.create("it").unwrap(), 0, Kind::Block as u8, HEIGHT, &forged).unwrap();
    let envelope = [vec![1; 200], scratch.content("it").unwrap()].concat();
    ledger.append(HEIGHT, make(HEIGHT, &tip.header_hash, vec![envelope.into()])).unwrap();
    ledger.append(HEIGHT + 1, follow(&ledger, 10)).unwrap();
    ledger.sync().unwrap();
    let (_, found) = damaged(&sound, Finder::Start, |disk| destroy(disk, place(&ledger, HEIGHT)));
    assert_eq!((found.damage_report().lost, found.tip()), (1, ledger.tip()));
    assert!(found.read(HEIGHT).is_err());
}

#[test]
fn a_crash_at_any_step_of_a_repair_loses_nothing_more() {
    let (sound, ledger) = whole();
    let truth = blocks(&ledger);
    for hit in [12, HEIGHT - 2] {
        for steps in 0.. {
            let (disk, found) = damaged(&sound, Finder::Start, |disk| destroy(disk, place(&ledger, hit)));
            disk.fail_after(steps, ErrorKind::StorageFull);
            let is_done = found.mend(&given(&truth, hit..hit + 1)).is_ok();
            assert!(blocks(&found).iter().flatten().count() as u64 >= HEIGHT - 1);
            drop(found);
            let mut is_kept = steps & 1 == 0;
            disk.crash_torn(&mut |_| {
                is_kept = !is_kept;
                is_kept
            });
            disk.heal();
            let found = mending(&disk);
            assert!(blocks(&found).iter().flatten().count() as u64 >= HEIGHT - u64::from(!is_done), "{hit} {steps}");
            must_heal(&disk, found, &truth);
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn a_damaged_or_missing_base_costs_no_later_block() {
    let (sound, ledger) = whole();
    let truth = blocks(&ledger);
    ledger.prune(20, b"").unwrap();
    let harms: [&dyn Fn(&MemDisk); 3] = [
        &|disk| zero(disk, BASE_NAME, 0..4096),
        &|disk| disk.open(BASE_NAME).unwrap().truncate(30_000).unwrap(),
        &|disk| disk.remove(BASE_NAME).unwrap(),
    ];
    for (at, harm) in harms.into_iter().enumerate() {
        for finder in [Finder::Start, Finder::Scrub] {
            let (disk, found) = damaged(&sound, finder, harm);
            assert!(blocks(&found)[20..] == truth[20..], "{at} {finder:?}");
            let first = found.first_after_repair().unwrap();
            found.begin_after(&given(&truth, 0..first), b"").unwrap();
            assert_eq!(found.damage_report().damage, None);
            drop(found);
            assert!(blocks(&open(&disk))[19..] == truth[19..] && open(&disk).kept().starts_with(&[0, 6, 7, 8]));
        }
    }
}

#[test]
fn the_base_of_a_node_that_numbers_its_segments_otherwise_costs_no_later_block() {
    let (other, options) = (MemDisk::default(), LedgerOptions { segment_bytes: 5_000, ..OPTIONS });
    let theirs = Ledger::open_on(Arc::new(other.clone()), Path::new("other"), options).unwrap();
    grow(&theirs, HEIGHT);
    theirs.prune(20, b"").unwrap();
    for first in [0_usize, 10] {
        let (disk, ledger) = whole();
        let truth = blocks(&ledger);
        if first > 0 {
            ledger.prune(first as u64, b"").unwrap();
        }
        drop(ledger);
        disk.plant(BASE_NAME, &other.content(BASE_NAME).unwrap());
        let found = mending(&disk);
        assert_eq!(found.height(), HEIGHT, "{first}");
        assert!(blocks(&found)[first..] == truth[first..], "{first}");
        assert_ne!(found.damage_report(), Default::default(), "{first}");
    }
}

#[test]
fn blocks_that_an_earlier_release_has_set_aside_are_named_and_taken_back() {
    let (disk, ledger) = whole();
    let (truth, hit) = (blocks(&ledger), place(&ledger, 12));
    drop(ledger);
    flip(&disk, &segment_name(hit.segment), hit.range().end - 500, 1);
    crate::ledger::summary::forget(&disk, hit.segment).unwrap();
    drop(Ledger::open_front_on(Arc::new(disk.clone()), Path::new("ledger"), OPTIONS).unwrap());
    let ledger = mending(&disk);
    assert!(ledger.survey_set_aside().unwrap());
    assert!(ledger.damage_report().damage.unwrap().contains("blocks 12 to 39, which it lacks"));
    let source = mending(&disk.duplicate());
    let before = source.bytes();
    source.read_set_aside_in_place().unwrap();
    assert!(blocks(&source) == truth && source.certified_height() == HEIGHT);
    assert!(source.bytes() < before + 2 * u64::from(hit.len), "only the block with the changed bit is copied");
    ledger.take_back_set_aside().unwrap();
    assert!(blocks(&ledger) == truth && ledger.certified_height() == HEIGHT);
    assert_eq!(ledger.damage_report().damage, None);
}

#[test]
fn files_that_were_set_aside_are_reported_while_they_hold_blocks_that_the_ledger_lacks() {
    let (disk, ledger) = whole();
    let (truth, hit) = (blocks(&ledger), place(&ledger, 12));
    drop(ledger);
    destroy(&disk, hit);
    crate::ledger::summary::forget(&disk, hit.segment).unwrap();
    let (ledger, _) = Ledger::open_front_on(Arc::new(disk.clone()), Path::new("ledger"), OPTIONS).unwrap();
    ledger.begin_after(&given(&truth, 0..20), b"").unwrap();
    drop(ledger);
    let (disk, ledger) = damaged(&disk, Finder::Scrub, |_| ());
    let said = || ledger.damage_report().damage.unwrap_or_default();
    assert!(said().contains("13 to 18, 20 to 39, which it lacks"), "{}", said());
    grow(&ledger, HEIGHT);
    assert!(said().contains("13 to 18, which it lacks"), "{}", said());
    disk.list().unwrap().iter().filter(|name| name.starts_with("damaged-")).for_each(|it| disk.remove(it).unwrap());
    assert_eq!(said(), "");
}

#[test]
fn a_repair_discards_no_record_whose_damage_it_is_the_first_to_see() {
    let (sound, ledger) = whole();
    let truth = blocks(&ledger);
    // Not the next block, which is read for the hash of the lost one.
    let shares_file = |number: &u64| place(&ledger, *number).segment == place(&ledger, number + 2).segment;
    let known = (10..HEIGHT - 2).find(shares_file).unwrap();
    let (first, second) = (place(&ledger, known), place(&ledger, known + 2));
    let name = segment_name(second.segment);
    for (mask, is_mended) in [(1, true), (0x11, false)] {
        let (disk, ledger) = damaged(&sound, Finder::Start, |disk| destroy(disk, first));
        flip(&disk, &name, second.range().end - 1, mask);
        let before = disk.content(&name);
        ledger.mend(&given(&truth, known..known + 1)).unwrap();
        assert_eq!((ledger.lost().is_empty(), disk.content(&name) != before), (is_mended, is_mended));
        must_heal(&disk, ledger, &truth);
    }
}

#[test]
fn a_ledger_that_a_join_has_begun_has_lost_nothing_of_an_earlier_one() {
    let [resumed, joined] = [(); 2].map(|()| mending(&MemDisk::default()));
    joined.note_created_by_join();
    for (ledger, repairs) in [(resumed, 1), (joined, 0)] {
        ledger.note_former_height(5);
        assert_eq!(ledger.damage_report().repairs, repairs);
    }
}

#[test]
fn a_round_of_the_scrub_passes_over_no_file_of_a_ledger_that_grows() {
    let (sound, _) = whole();
    for number in 1..HEIGHT {
        let disk = sound.duplicate();
        let ledger = mending(&disk);
        let hit = place(&ledger, number);
        zero(&disk, &segment_name(hit.segment), hit.range());
        let (mut scrub, mut steps) = (Scrub::begin(), 0);
        while ledger.scrub(&mut scrub, u64::MAX).unwrap().is_some() {
            ledger.append(ledger.height(), follow(&ledger, 10)).unwrap();
            ledger.close_segment().unwrap();
            steps += 1;
            assert!(steps < 10 * HEIGHT, "the round has no end");
        }
        assert!(ledger.lost().iter().any(|run| run.contains(&number)), "{number}");
    }
}
