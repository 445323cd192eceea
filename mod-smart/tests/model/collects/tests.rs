//! The selection rule over every set of collects: what is decided stays selected.
//!
//! The inductive step of the safety argument, checked case by case. Let `X` be decided in epoch `e`: a quorum, the
//! adversaries counted, holds its certificate. Certificates of later epochs are for `X` (that is the induction), those
//! of earlier ones for anything. Then the collects of every quorum, the adversaries showing any valid certificate or
//! none, select `X` and nothing else.

use mod_smart::quorum::{View, Voters};
use mod_smart::{GroupId, ReplicaId};

use super::{Certificate, Collect, Value, Values, WindowCollect, select, select_in_window, subsets};
use crate::model::rules::Rules;

const X: Value = Value::X;

/// What a correct replica may report, given whether it is one of those that decided `X` in this epoch (of 0 and 1).
fn reports(decided_in: u8, has_decided: bool) -> Vec<Collect> {
    let certificate = |epoch, value| Some(Certificate { epoch, value });
    match (decided_in, has_decided) {
        (0, true) => vec![certificate(0, X), certificate(1, X)],
        (0, false) => vec![None, certificate(1, X)],
        (_, true) => vec![certificate(1, X)],
        (_, false) => vec![None, certificate(0, X), certificate(0, X.other())],
    }
}

/// What an adversary may show: nothing, or any certificate that can exist.
fn shows(decided_in: u8) -> Vec<Collect> {
    let mut all = reports(decided_in, true);
    all.extend(reports(decided_in, false));
    all
}

/// The Cartesian product of `options`.
fn product<C: Copy>(options: &[Vec<C>]) -> Vec<Vec<C>> {
    options.iter().fold(vec![Vec::new()], |rows, column| {
        rows.iter().flat_map(|row| column.iter().map(move |&cell| [row.as_slice(), &[cell]].concat())).collect()
    })
}

/// Who reports.
enum Who {
    Adversary,
    /// One of those that decided.
    Decider,
    Other,
}

/// What each may report where one instance is open at a time.
fn says(decided_in: u8, who: &Who) -> Vec<Collect> {
    match who {
        Who::Adversary => shows(decided_in),
        Who::Decider => reports(decided_in, true),
        Who::Other => reports(decided_in, false),
    }
}

/// What a replica may report when several instances are open: anything that `says` allows, or that it has delivered a
/// later instance.
fn says_in_window(decided_in: u8, who: &Who) -> Vec<WindowCollect> {
    says(decided_in, who).into_iter().map(WindowCollect::Open).chain([WindowCollect::Passed]).collect()
}

/// Counts the sets of collects that satisfy a predicate, and all sets of collects.
fn count<C: Copy>(
    view: &View,
    says: impl Fn(u8, &Who) -> Vec<C>,
    is_so: impl Fn(&[(ReplicaId, C)]) -> bool,
) -> (usize, usize) {
    let all: Vec<ReplicaId> = view.replicas().collect();
    let (mut found, mut cases) = (0, 0);
    for adversaries in subsets(&all, view.f()) {
        for deciders in (0..1_u128 << view.n()).map(Voters::from_bits) {
            // Adversaries count as deciders wherever they are needed, so that only sets with all of them need a look.
            if !view.is_quorum(deciders) || !adversaries.iter().all(|&adversary| deciders.contains(adversary)) {
                continue;
            }
            let who = |member: &ReplicaId| match (adversaries.contains(member), deciders.contains(*member)) {
                (true, _) => Who::Adversary,
                (false, true) => Who::Decider,
                (false, false) => Who::Other,
            };
            for decided_in in 0..2 {
                let sets = (1..=view.n() - view.f()).flat_map(|size| subsets(&all, size));
                for members in sets.filter(|members| view.is_quorum(members.iter().copied().collect())) {
                    let options: Vec<Vec<C>> = members.iter().map(|member| says(decided_in, &who(member))).collect();
                    for row in product(&options) {
                        let collects: Vec<(ReplicaId, C)> = members.iter().copied().zip(row).collect();
                        cases += 1;
                        found += usize::from(is_so(&collects));
                    }
                }
            }
        }
    }
    (found, cases)
}

/// Cases in which a decided value is forgotten, and all cases.
fn forgotten(rules: &Rules, view: &View) -> (usize, usize) {
    count(view, says, |collects| select(rules, view, collects) != Values::NONE.with(X))
}

/// Cases in which another value than the decided one may be proposed, with several instances open, and all cases.
fn forgotten_in_window(rules: &Rules, view: &View) -> (usize, usize) {
    count(view, says_in_window, |collects| select_in_window(rules, view, collects).has(X.other()))
}

fn wheat(delta: usize) -> View {
    super::view(4 + delta, super::Weights::Wheat)
}

fn views() -> Vec<View> {
    let flat = (4..=6).map(|n| View::flat(GroupId([1; 32]), n).unwrap());
    (0..=2).map(wheat).chain(flat).collect()
}

#[test]
fn every_set_of_collects_selects_what_is_decided() {
    for view in views() {
        let (lost, cases) = forgotten(&Rules::ALL, &view);
        println!("HOLDS  selection, n = {}, {:?} to decide: {cases} sets of collects", view.n(), view.quorum_weight());
        assert_eq!(lost, 0, "{view:?}");
        assert!(cases > 1000);
    }
}

/// Whoever leads, and whichever SYNC it shows to whom: so several SYNCs of one regency do no harm here either.
#[test]
fn no_set_of_collects_lets_another_value_be_proposed_for_what_was_decided_below_a_later_delivery() {
    for view in views() {
        let (lost, cases) = forgotten_in_window(&Rules::ALL, &view);
        println!("HOLDS  in a window, n = {}, {:?} to decide: {cases} sets", view.n(), view.quorum_weight());
        assert_eq!(lost, 0, "{view:?}");
    }
}

#[test]
fn the_proof_of_a_later_delivery_alone_lets_an_older_certificate_undo_what_was_decided_below_it() {
    let rules = Rules { deliveries_are_proven_beside_each_other: false, ..Rules::ALL };
    for view in views() {
        let (lost, cases) = forgotten_in_window(&rules, &view);
        println!("BREAKS without 'deliveries are proven beside each other', n = {}: {lost} of {cases} sets", view.n());
        assert!(lost > 0, "{view:?}");
    }
}

#[test]
fn a_quorum_of_heads_that_report_nothing_forgets_a_decided_value_from_two_spares_on() {
    let rules = Rules { one_certificate_binds: false, ..Rules::ALL };
    let lost: Vec<usize> = (0..=2).map(|delta| forgotten(&rules, &wheat(delta)).0).collect();
    println!("BREAKS without 'one certificate binds': sets that forget, for 0, 1 and 2 spares: {lost:?}");
    assert!(lost[0] == 0 && lost[1] == 0 && lost[2] > 0, "{lost:?}");
}

#[test]
fn nothing_encoded_as_epoch_zero_forgets_a_decided_value() {
    let rules = Rules { nothing_is_not_epoch_zero: false, ..Rules::ALL };
    let (lost, cases) = forgotten(&rules, &wheat(0));
    println!("BREAKS without 'nothing is not epoch 0': {lost} of {cases} sets forget");
    assert!(lost > 0);
}
