//! Guards the allocations on the path of an envelope: a measure of cost that needs no quiet machine.
//!
//! The inputs are fixed, there is one thread, and nothing of the paths measured depends on time or chance, so the
//! figures are the same on every run. A figure that has doubled fails; so does a limit that would let one double.
//!
//! Allocations are counted instead of instructions, because the counts are exact on every machine and need no valgrind.
#![forbid(unsafe_code)]
#![allow(clippy::unwrap_used)]

mod group;
mod input;
mod rows;
mod table;

use std::sync::{Mutex, PoisonError};

use allocation_counter::AllocationInfo;
use fabric_channel::Arithmetic;

use table::{Figures, Row, TABLE};

/// What is remembered about signatures belongs to the process, so measurements must not overlap.
static ALONE: Mutex<()> = Mutex::new(());

/// What `work` allocates in this thread, for each `items` hundreds of envelopes, rounded up.
fn measure(items: u64, work: impl FnOnce()) -> Figures {
    let AllocationInfo { count_total, bytes_total, .. } = allocation_counter::measure(work);
    Figures { allocations: count_total.div_ceil(items), bytes: bytes_total.div_ceil(items) }
}

#[test]
fn no_path_of_an_envelope_allocates_much_more_than_it_did() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let mut complaints = Vec::new();
    for (row, measure) in TABLE.iter().zip(rows::ALL) {
        let measured = measure();
        println!("{}", row.line(measured));
        complaints.extend(row.complaints(measured));
    }
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

/// Not in the table, because new signatures and the spot checks among them make the figures vary by a few.
///
/// Each arithmetic has its own figures. The portable one lists the 63 summands of each signature, 4 KiB, so that a
/// batch shares its inversions; the lanes keep them on the stack.
#[test]
fn verifying_signatures_allocates_not_much_more_than_it_did() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let mut complaints = Vec::new();
    for (arithmetic, name, allocations, bytes) in [
        (Arithmetic::Portable, "judged, new signatures, portable", 565, 743_504),
        (Arithmetic::Lanes, "judged, new signatures, in lanes", 469, 310_262),
    ] {
        if !arithmetic.select() {
            skips::excused("signatures in lanes: this processor has no AVX-512 IFMA");
            continue;
        }
        let (row, measured) = (Row { name, known: Figures { allocations, bytes } }, rows::judged_with_new_signatures());
        println!("{}", row.line(measured));
        complaints.extend(row.complaints(measured));
    }
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

#[test]
fn a_line_that_is_printed_fits_into_the_table() {
    let row = Row { name: "a path", known: Figures { allocations: 400, bytes: 900 } };
    let line = row.line(Figures { allocations: 150, bytes: 1_000 });
    assert_eq!(line, "row(\"a path\", 150, 1000), // 1.50 allocations and 10 bytes an envelope; before 4.00 and 9");
}

#[test]
fn the_figures_are_the_same_on_every_run() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    for (row, measure) in TABLE.iter().zip(rows::ALL) {
        assert_eq!(measure(), measure(), "{}", row.name);
    }
}

#[test]
fn every_row_is_measured_and_has_a_name_of_its_own() {
    assert_eq!(TABLE.len(), rows::ALL.len());
    for (index, row) in TABLE.iter().enumerate() {
        assert!(TABLE[..index].iter().all(|other| other.name != row.name), "{} twice", row.name);
    }
}

#[test]
fn a_figure_that_has_doubled_fails_and_says_how_to_move_it() {
    let row = Row { name: "a path", known: Figures { allocations: 100, bytes: 5_000 } };
    assert!(row.complaints(row.known).is_empty());
    let twice = row.complaints(Figures { allocations: 200, bytes: 5_000 });
    assert_eq!(twice.len(), 1);
    for part in ["a path", "200 allocations", "limit of 150", "1.5 times the 100", "costs/table.rs"] {
        assert!(twice[0].contains(part), "{part}: {}", twice[0]);
    }
    let twice = row.complaints(Figures { allocations: 100, bytes: 10_000 });
    assert!(twice.len() == 1 && twice[0].contains("10000 bytes"), "{twice:?}");
    assert_eq!(TABLE.iter().filter(|row| row.complaints(row.known.times(2)).is_empty()).count(), 0);
}

#[test]
fn a_figure_may_grow_by_half_and_not_more() {
    let row = Row { name: "a path", known: Figures { allocations: 100, bytes: 1_000 } };
    assert!(row.complaints(Figures { allocations: 150, bytes: 1_500 }).is_empty());
    assert_eq!(row.complaints(Figures { allocations: 151, bytes: 1_501 }).len(), 2);
    let free = Row { name: "no allocation", known: Figures { allocations: 0, bytes: 0 } };
    assert_eq!(free.complaints(Figures { allocations: 1, bytes: 8 }).len(), 2, "what was free stays free");
}

#[test]
fn a_limit_that_would_let_a_figure_double_is_to_be_lowered() {
    let row = Row { name: "a path", known: Figures { allocations: 100, bytes: 1_000 } };
    assert!(row.complaints(Figures { allocations: 75, bytes: 750 }).is_empty());
    let complaints = row.complaints(Figures { allocations: 74, bytes: 1_000 });
    assert!(complaints.len() == 1 && complaints[0].contains("only 74 allocations; the limit of 150"), "{complaints:?}");
}
