//! Blocks that wait behind missing ones are as safe as stored ones.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use replica_host::disk::{Disk as _, MemDisk};

use super::chain::make;
use super::pruning::{HEIGHT, OPTIONS, grow, open, whole};
use super::unreadable::Unreadable;
use crate::ledger::{Ledger, Missing, Tip};

fn tip(truth: &Ledger, number: u64) -> Tip {
    Tip { number, header_hash: truth.header_hash(number).unwrap().unwrap() }
}

fn give(truth: &Ledger, to: &Ledger, numbers: std::ops::Range<u64>) {
    numbers.for_each(|number| to.append(number, truth.read(number).unwrap().unwrap().encoded()).unwrap());
}

/// Blocks 3 to 9 are missing, and the later ones waited when the power failed.
fn stuck(truth: &Ledger) -> MemDisk {
    let disk = MemDisk::default();
    let ledger = open(&disk);
    grow(&ledger, 3);
    ledger.expect(tip(truth, 9)).unwrap();
    give(truth, &ledger, 10..HEIGHT);
    ledger.sync().unwrap();
    disk.crash();
    disk.duplicate()
}

#[test]
fn blocks_that_waited_at_a_sync_outlast_a_crash_however_the_gap_is_closed() {
    let (_, truth) = whole();
    for is_closed_before in [false, true] {
        let disk = stuck(&truth);
        let ledger = open(&disk);
        give(&truth, &ledger, 3..if is_closed_before { 10 } else { 3 });
        assert_eq!(ledger.expect(tip(&truth, HEIGHT - 1)).unwrap(), !is_closed_before);
        assert_eq!(ledger.missing(), (!is_closed_before).then(|| Missing { from: 3, tip: tip(&truth, 9) }));
        give(&truth, &ledger, 3..10);
        assert_eq!((ledger.tip(), ledger.missing()), (truth.tip(), None));
        ledger.sync().unwrap();
        assert!(disk.list().unwrap().iter().all(|name| name.starts_with("blocks-")));
        disk.crash();
        assert_eq!(open(&disk.duplicate()).tip(), truth.tip());
    }
}

#[test]
fn a_waiting_block_that_is_damaged_is_fetched() {
    let (_, truth) = whole();
    let disk = stuck(&truth);
    let ledger = open(&disk);
    ledger.expect(tip(&truth, HEIGHT - 1)).unwrap();
    disk.open("backlog").unwrap().write_at(1_000, &[0xff; 8]).unwrap();
    give(&truth, &ledger, 3..10);
    assert_eq!(ledger.missing(), Some(Missing { from: 10, tip: tip(&truth, 10) }));
    drop(ledger);
    let ledger = open(&disk);
    ledger.expect(tip(&truth, HEIGHT - 1)).unwrap();
    give(&truth, &ledger, 10..11);
    assert_eq!(ledger.tip(), truth.tip());
}

#[test]
fn a_destroyed_length_costs_no_waiting_block_behind_it() {
    let (_, truth) = whole();
    let disk = stuck(&truth);
    disk.open("backlog").unwrap().write_at(0, &[0; 512]).unwrap();
    open(&disk).sync().unwrap();
    let ledger = open(&disk);
    ledger.expect(tip(&truth, HEIGHT - 1)).unwrap();
    assert_eq!(ledger.missing(), Some(Missing { from: 3, tip: tip(&truth, 10) }));
    give(&truth, &ledger, 3..11);
    assert_eq!(ledger.tip(), truth.tip());
}

#[test]
fn blocks_that_waited_count_for_nothing_in_a_chain_that_goes_on_otherwise() {
    let (_, truth) = whole();
    let ledger = open(&stuck(&truth));
    give(&truth, &ledger, 3..10);
    let other = make(10, &tip(&truth, 9).header_hash, vec![Bytes::from_static(b"recovery")]);
    ledger.append(10, other).unwrap();
    let later = Tip { number: 20, header_hash: [1; 32] };
    ledger.expect(later).unwrap();
    assert_eq!(ledger.missing(), Some(Missing { from: 11, tip: later }));
}

#[test]
fn waiting_blocks_that_one_start_cannot_read_are_reported_and_there_for_the_next() {
    let (_, truth) = whole();
    for from in [0, 10 * 4096] {
        let disk = stuck(&truth);
        let failing = Arc::new(Unreadable { disk: disk.clone(), name: "backlog".to_owned(), from });
        let ledger = Ledger::open_mending_on(failing, Path::new("ledger"), OPTIONS).unwrap();
        let repairs = ledger.damage_report().repairs;
        ledger.expect(tip(&truth, HEIGHT - 1)).unwrap();
        give(&truth, &ledger, 3..25);
        let later = make(HEIGHT, &tip(&truth, HEIGHT - 1).header_hash, vec![Bytes::from(vec![7; 100_000])]);
        // With nothing readable the file would be deleted, and otherwise its end would be overwritten.
        if from > 0 {
            ledger.append(HEIGHT, later).unwrap();
        }
        ledger.sync().unwrap();
        drop(ledger);
        let ledger = open(&disk);
        ledger.expect(tip(&truth, HEIGHT - 1)).unwrap();
        assert_eq!((ledger.tip(), repairs), (truth.tip(), 1), "{from}");
    }
}
