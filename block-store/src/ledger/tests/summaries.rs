//! The summaries that spare a start the reading of full segments.

use std::assert_matches;
use std::fs;

use super::chain::{fill, grow};
use super::{dir, flip, forget_summaries, segment, small};
use crate::ledger::{Ledger, LedgerError, LedgerOptions};

/// What was read once is not read again, until a read finds damage in it.
#[test]
fn a_start_reads_the_segments_that_have_no_summary() {
    let dir = dir();
    let ledger = small(dir.path());
    fill(&ledger, 1);
    grow(&ledger, 30, 20_000);
    let (tip, first) = (ledger.tip(), ledger.read(0).unwrap().unwrap().encoded());
    drop(ledger);
    drop(small(dir.path()));
    flip(&segment(dir.path(), 0), 500);
    let ledger = small(dir.path());
    assert_eq!((ledger.height(), ledger.certified_height(), ledger.tip()), (30, 30, tip));
    assert_matches!(ledger.read(0), Err(LedgerError::Damaged { offset: 36, .. }));
    drop(ledger);
    assert_matches!(Ledger::open(dir.path()), Err(LedgerError::Damaged { offset: 36, .. }));
    flip(&segment(dir.path(), 0), 500);

    // A summary that is torn, or that of other bytes, is of no consequence.
    assert_eq!(small(dir.path()).read(0).unwrap().unwrap().encoded(), first);
    let summary = dir.path().join("blocks-000001.idx");
    let whole = fs::read(&summary).unwrap();
    let mut changed = whole.clone();
    changed[whole.len() / 2] ^= 1;
    let other = fs::read(dir.path().join("blocks-000002.idx")).unwrap();
    for wrong in [&[], &whole[..whole.len() - 1], &changed, &other] {
        fs::write(&summary, wrong).unwrap();
        let ledger = small(dir.path());
        assert_eq!((ledger.height(), ledger.certified_height(), ledger.tip()), (30, 30, tip));
        assert_eq!(fs::read(&summary).unwrap(), whole, "it was written again");
    }
}

#[test]
fn a_start_reads_no_block_after_the_last_segment_was_closed() {
    let dir = dir();
    let ledger = small(dir.path());
    fill(&ledger, 1);
    grow(&ledger, 30, 20_000);
    let (tip, last) = (ledger.tip(), ledger.state().files.tail().0);
    (0..2).for_each(|_| ledger.close_segment().unwrap());
    drop(ledger);
    assert!(segment(dir.path(), last + 1).exists() && !segment(dir.path(), last + 2).exists());
    (0..=last).for_each(|number| flip(&segment(dir.path(), number), 40));
    let ledger = small(dir.path());
    assert_eq!((ledger.height(), ledger.certified_height(), ledger.tip()), (30, 30, tip));
}

#[test]
fn the_summary_of_a_segment_that_was_filled_across_a_restart_is_the_one_that_reading_it_gives() {
    let dir = dir();
    fill(&small(dir.path()), 1);
    let ledger = small(dir.path());
    grow(&ledger, 8, 20_000);
    ledger.sync().unwrap();
    drop(ledger);
    let summary = || fs::read(dir.path().join("blocks-000000.idx")).unwrap();
    let grown = summary();
    forget_summaries(dir.path());
    drop(small(dir.path()));
    assert_eq!(summary(), grown);
}

#[test]
fn a_segment_in_which_a_read_has_found_damage_gets_no_summary_when_it_is_full() {
    let dir = dir();
    let ledger = Ledger::open_with(dir.path(), LedgerOptions { cache_bytes_max: 0, segment_bytes: 100_000 }).unwrap();
    fill(&ledger, 1);
    flip(&segment(dir.path(), 0), 500);
    assert!(ledger.read(0).is_err());
    grow(&ledger, 8, 20_000);
    ledger.sync().unwrap();
    drop(ledger);
    assert!(segment(dir.path(), 1).exists());
    assert_matches!(Ledger::open(dir.path()), Err(LedgerError::Damaged { offset: 36, .. }));
}
