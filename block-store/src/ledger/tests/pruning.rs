//! Pruning: what is kept, crashes at every step, damage, and what earlier releases find.

use std::assert_matches;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::common::{Block, MetadataSignature};
use fabric_proto::metadata::{metadata_value, signatures_slot};
use prost::Message as _;
use replica_host::disk::{Disk as _, MemDisk, Unsynced};

use super::chain::{follow, make, real};
use crate::consenter_history::consenter_spans;
use crate::ledger::segment::{self, BASE_NAME, HeadError};
use crate::ledger::{Ledger, LedgerError, LedgerOptions, PruneError};

pub(super) const OPTIONS: LedgerOptions = LedgerOptions { cache_bytes_max: 0, segment_bytes: 20_000 };
const CONFIGS: [u64; 4] = [0, 7, 8, 30];
pub(super) const HEIGHT: u64 = 40;

pub(super) fn open(disk: &MemDisk) -> Ledger {
    Ledger::open_on(Arc::new(disk.clone()), Path::new("ledger"), OPTIONS).unwrap()
}

/// Appends and certifies the blocks of one chain, whose config blocks are [`CONFIGS`].
pub(super) fn grow(ledger: &Ledger, height: u64) {
    for number in ledger.height()..height {
        let block = match ledger.tip() {
            None => real(0),
            Some(tip) if CONFIGS.contains(&number) => {
                make(number, &tip.header_hash, Block::decode(real(0)).unwrap().entries().to_vec())
            }
            Some(_) => follow(ledger, 4_000),
        };
        ledger.append(number, block).unwrap();
        let config = CONFIGS.into_iter().rfind(|config| *config <= number).unwrap();
        let slot0 = signatures_slot(metadata_value(config, Bytes::new()), vec![MetadataSignature::default()]);
        ledger.certify(number, slot0).unwrap();
    }
    ledger.sync().unwrap();
}

pub(super) fn whole() -> (MemDisk, Ledger) {
    let disk = MemDisk::default();
    let ledger = open(&disk);
    grow(&ledger, HEIGHT);
    (disk, ledger)
}

#[test]
fn a_ledger_knows_the_bytes_that_it_keeps_below_its_first_block() {
    let (disk, ledger) = whole();
    assert_eq!(ledger.kept_bytes(), 0);
    ledger.prune(HEIGHT - 1, b"").unwrap();
    let file = disk.content("pruned").unwrap().len() as u64;
    assert!((file - 100..file).contains(&ledger.kept_bytes()), "all but its head and its statement");
}

/// The numbers of the blocks that a ledger keeps when it is pruned below `first`.
fn kept(first: u64) -> Vec<u64> {
    let is_kept = |number: &u64| number + 1 == first || CONFIGS.contains(number) || CONFIGS.contains(&(number + 1));
    (0..first).filter(is_kept).collect()
}

fn kept_blocks(truth: &Ledger, first: u64) -> Vec<Bytes> {
    kept(first).into_iter().map(|number| truth.read(number).unwrap().unwrap().encoded()).collect()
}

/// The ledger has the blocks of `truth` that it must have, with their certificates, and no others.
fn check(ledger: &Ledger, truth: &Ledger, first: u64) {
    assert_eq!((ledger.first(), ledger.kept()), (first, kept(first)));
    assert_eq!((ledger.certified_height(), ledger.tip()), (HEIGHT, truth.tip()));
    for number in 0..HEIGHT {
        let is_held = number >= first || kept(first).contains(&number);
        let expected = truth.read(number).unwrap().filter(|_| is_held).map(|block| (block.encoded(), true));
        assert_eq!(ledger.read(number).unwrap().map(|block| (block.encoded(), block.certified)), expected, "{number}");
        assert_eq!(ledger.is_pruned(number), !is_held);
    }
}

fn segment_bytes(disk: &MemDisk) -> u64 {
    let names = disk.list().unwrap().into_iter().filter(|name| segment::segment_number(name).is_some());
    names.map(|name| disk.content(&name).unwrap().len() as u64).sum()
}

/// A release without pruning demands segments without a gap, and then reads the head of the first.
fn is_refused_by_earlier_releases(disk: &MemDisk) -> bool {
    let numbers: Vec<u32> = disk.list().unwrap().iter().filter_map(|name| segment::segment_number(name)).collect();
    assert!(numbers.iter().copied().eq(0..numbers.len() as u32), "they would take {numbers:?} for damage");
    let head = segment::read_head(&*disk.open(&segment::segment_name(0)).unwrap()).unwrap();
    head == Err(HeadError::Version(3))
}

#[test]
fn an_absent_block_is_accepted_only_if_it_is_pruned() {
    let (_, ledger) = whole();
    ledger.prune(20, b"").unwrap();
    let read = |number| ledger.read_unless_pruned(number).map(|block| block.map(|block| block.number));
    assert_eq!([7, 18, 19, 20].map(|number| read(number).unwrap()), [Some(7), None, Some(19), Some(20)]);
    assert_matches!(read(HEIGHT), Err(LedgerError::NotStored { number: HEIGHT, .. }));
}

#[test]
fn a_ledger_keeps_its_configurations_wherever_it_is_pruned() {
    let ((disk, ledger), (_, truth)) = (whole(), whole());
    assert!(!disk.list().unwrap().iter().any(|name| name.starts_with(BASE_NAME)));
    drop(ledger);
    for first in 1..HEIGHT {
        let ledger = open(&disk);
        check(&ledger, &truth, first - 1);
        ledger.prune(first, &first.to_be_bytes()).unwrap();
        check(&ledger, &truth, first);
        assert_eq!(ledger.statement().unwrap(), first.to_be_bytes()[..]);
    }
    let ledger = open(&disk);
    assert_eq!(ledger.statement().unwrap(), (HEIGHT - 1).to_be_bytes()[..]);
    assert_eq!(consenter_spans(&ledger).unwrap().len(), 1);
    assert!(segment_bytes(&disk) < 2 * OPTIONS.segment_bytes && is_refused_by_earlier_releases(&disk));
}

#[test]
fn what_cannot_be_the_first_block_is_refused() {
    let (_, ledger) = whole();
    ledger.append(HEIGHT, follow(&ledger, 10)).unwrap();
    assert_matches!(ledger.prune(HEIGHT, b""), Err(PruneError::Uncertified(HEIGHT)));
    assert_matches!(ledger.prune(0, b""), Err(PruneError::Already(0)));
    ledger.prune(20, b"").unwrap();
    assert_matches!(ledger.prune(12, b""), Err(PruneError::Already(20)));
}

#[test]
fn a_replay_of_pruned_blocks_is_no_fork_and_one_of_kept_blocks_is_still_compared() {
    let ((_, ledger), (_, truth)) = (whole(), whole());
    ledger.prune(20, b"").unwrap();
    let old = truth.read(12).unwrap().unwrap();
    ledger.append(12, old.encoded()).unwrap();
    ledger.certify(12, Bytes::new()).unwrap();
    assert!(!ledger.expect(crate::ledger::Tip { number: 12, header_hash: old.header.hash() }).unwrap());
    assert_matches!(ledger.append(19, make(19, &[0; 32], Vec::new())), Err(LedgerError::Fork { number: 19 }));
    assert_eq!(ledger.links(22, 10).unwrap().len(), 4, "down to the block before the first");
    check(&ledger, &truth, 20);
}

#[test]
fn a_bound_in_bytes_names_the_block_that_keeps_it() {
    let (disk, ledger) = whole();
    assert_eq!((ledger.bytes(), ledger.first_within(ledger.bytes())), (segment_bytes(&disk), 0));
    ledger.prune(ledger.first_within(90_000), b"").unwrap();
    assert!((40_000..=90_000).contains(&ledger.bytes()), "{}", ledger.bytes());
    assert_eq!(ledger.bytes() + segment::HEAD_BYTES as u64, segment_bytes(&disk));
    assert_eq!(ledger.first_within(90_000), ledger.first());
}

/// Runs `change` with a failure at each of its steps. Then the power fails, at once or after more blocks, and any of
/// the unsynced names and sectors may survive.
fn crash_at_every_step(start: &MemDisk, firsts: [u64; 2], change: impl Fn(&Ledger) -> Result<(), PruneError>) {
    let (_, truth) = whole();
    let survivors: [fn(Unsynced<'_>) -> bool; 4] = [
        |_| false,
        |_| true,
        |it| matches!(it, Unsynced::Name(_)),
        |it| matches!(it, Unsynced::Name(name) if name.ends_with(".seg")),
    ];
    for step in 0.. {
        let mut is_done = false;
        for (mut survives, goes_on) in survivors.into_iter().flat_map(|it| [(it, false), (it, true)]) {
            let disk = start.duplicate();
            let ledger = open(&disk);
            disk.fail_after(step, ErrorKind::StorageFull);
            is_done = change(&ledger).is_ok();
            disk.heal();
            if goes_on && ledger.sync().is_ok() {
                grow(&ledger, HEIGHT);
                check(&ledger, &truth, ledger.first());
            }
            disk.crash_torn(&mut survives);
            drop(ledger);
            let is_refused = is_refused_by_earlier_releases(&disk);
            let ledger = open(&disk);
            assert!(ledger.first() == firsts[1] || !is_done && ledger.first() == firsts[0], "step {step}");
            assert!(is_refused || !is_done, "step {step}");
            grow(&ledger, HEIGHT);
            check(&ledger, &truth, ledger.first());
            let marker = if ledger.first() > 0 { segment::HEAD_BYTES as u64 } else { 0 };
            assert_eq!(segment_bytes(&disk), ledger.bytes() + marker, "step {step}: the dropped segments are empty");
        }
        if is_done {
            assert!(step > 15, "only {step} steps");
            return;
        }
    }
}

#[test]
fn a_crash_at_any_step_leaves_the_ledger_as_it_was_or_pruned() {
    let (disk, ledger) = whole();
    crash_at_every_step(&disk, [0, 20], |ledger| ledger.prune(20, b"first"));
    ledger.prune(20, b"first").unwrap();
    crash_at_every_step(&disk, [20, 35], |ledger| ledger.prune(35, b"second"));
}

#[test]
fn a_crash_at_any_step_leaves_the_ledger_as_it_was_or_at_the_start_of_another() {
    let blocks = kept_blocks(&whole().1, 35);
    for height in [0, 12] {
        let disk = MemDisk::default();
        grow(&open(&disk), height);
        crash_at_every_step(&disk, [0, 35], |ledger| ledger.begin_after(&blocks, b"late"));
    }
}

#[test]
fn blocks_that_waited_follow_the_start_of_another_ledger() {
    let (_, truth) = whole();
    let block = |number| truth.read(number).unwrap().unwrap();
    for (first, height) in [(20, 20), (34, 36), (35, 36), (38, 38)] {
        let ledger = open(&MemDisk::default());
        grow(&ledger, 3);
        ledger.expect(crate::ledger::Tip { number: 33, header_hash: block(33).header.hash() }).unwrap();
        (34..36).for_each(|number| ledger.append(number, block(number).encoded()).unwrap());
        ledger.begin_after(&kept_blocks(&truth, first), b"").unwrap();
        assert_eq!((ledger.height(), ledger.certified_height()), (height, first));
        assert_eq!(ledger.missing().map(|missing| missing.from), (first == 20).then_some(20));
    }
}

#[test]
fn a_start_that_lacks_a_configuration_or_contradicts_the_ledger_is_refused() {
    let (_, truth) = whole();
    let ledger = open(&MemDisk::default());
    grow(&ledger, 3);
    let mut blocks = kept_blocks(&truth, 20);
    blocks.remove(2);
    assert!(ledger.begin_after(&blocks, b"").is_err());
    let other = [real(0), make(2, &[0; 32], Vec::new())];
    assert_matches!(ledger.begin_after(&other, b""), Err(PruneError::Ledger(LedgerError::Fork { number: 2 })));
    assert_eq!((ledger.first(), ledger.height()), (0, 3));
}

#[test]
fn damage_to_a_pruned_ledger_is_set_aside() {
    let (pruned, ledger) = whole();
    ledger.prune(20, b"").unwrap();
    let names = pruned.list().unwrap();
    let holds_blocks = |name: &&String| name.ends_with(".seg") && pruned.content(name).unwrap().len() > 1_000;
    let first_segment = names.iter().find(holds_blocks).unwrap().as_str();
    for (name, is_removed, height) in [(BASE_NAME, false, 0), (BASE_NAME, true, 0), (first_segment, true, 20)] {
        let disk = pruned.duplicate();
        let mut content = disk.content(name).unwrap();
        content[500] ^= 1;
        disk.plant(name, &content);
        if is_removed {
            disk.remove(name).unwrap();
        }
        let (ledger, damage) = Ledger::open_front_on(Arc::new(disk), Path::new("ledger"), OPTIONS).unwrap();
        assert!(damage.is_some(), "{name}");
        assert_eq!((ledger.first(), ledger.height()), (height, height), "{name}");
        grow(&ledger, HEIGHT);
    }
}

#[test]
fn readers_of_blocks_that_are_being_pruned_find_no_damage() {
    let (_, ledger) = whole();
    std::thread::scope(|scope| {
        let pruning = scope.spawn(|| (1..HEIGHT).for_each(|first| ledger.prune(first, b"").unwrap()));
        while !pruning.is_finished() {
            assert!(ledger.read(7).unwrap().is_some());
            ledger.read(ledger.first()).unwrap();
        }
    });
    assert_eq!(ledger.damage(), None);
}
