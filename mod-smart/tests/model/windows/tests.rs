//! Model 2 explored: with all rules nothing breaks or gets stuck; without each of them, the shortest run that does.

use mod_smart::GroupId;
use mod_smart::quorum::View;

use super::{Pace, State, Step, Windows};
use crate::model::collects::{Weights, view};
use crate::model::explorer::{CounterExample, Coverage, Model, always_possible, explore};
use crate::model::rules::Rules;
use crate::model::verdict::{breaks, holds};

/// Two regencies, two instances open at once, this many requests.
fn pair(rules: Rules, requests: u8) -> Windows {
    let view = view(4, Weights::Flat);
    Windows { rules, view, alpha: 2, instances: 2, regencies: 2, requests, pace: Pace::Free }
}

/// Two instances open at once over three regencies: a batch can be written, passed over, and come back.
fn triple(rules: Rules, view: View) -> Windows {
    Windows { view, regencies: 3, pace: Pace::Together, ..pair(rules, 2) }
}

/// A view of three replicas, none of which lies. Two are a quorum, and a leader waits for two.
fn three() -> View {
    View::flat(GroupId([1; 32]), 3).unwrap()
}

fn three_that_only_crash() -> View {
    View::crash_only(GroupId([1; 32]), 3).unwrap()
}

const ONE_PROOF_IS_ENOUGH: Rules = Rules { deliveries_are_proven_beside_each_other: false, ..Rules::ALL };

/// One open instance at a time, two instances, three regencies, blocks of two requests and one of another channel.
fn chain(rules: Rules) -> Windows {
    let view = view(4, Weights::Flat);
    Windows { rules, view, alpha: 1, instances: 2, regencies: 3, requests: 3, pace: Pace::Together }
}

fn finishes(model: &Windows) -> Result<Coverage, CounterExample> {
    always_possible(model, |state| model.is_finished(state))
}

#[test]
fn two_open_instances_agree_and_finish() {
    holds("alpha = 2, 2 instances", finishes(&pair(Rules::ALL, 2)), 90_000);
}

#[test]
fn a_window_that_slides_agrees_and_finishes() {
    let model = Windows { instances: 3, pace: Pace::Together, ..pair(Rules::ALL, 2) };
    holds("alpha = 2, 3 instances", finishes(&model), 45_000);
}

#[test]
fn three_open_instances_agree_and_finish() {
    let model = Windows { alpha: 3, instances: 3, pace: Pace::Together, ..pair(Rules::ALL, 1) };
    holds("alpha = 3, 3 instances", finishes(&model), 350_000);
}

#[test]
fn no_block_that_satisfies_a_peer_is_contradicted_over_three_regencies() {
    holds("alpha = 1, 2 instances, blocks", explore(&chain(Rules::ALL)), 350_000);
}

#[test]
fn collects_of_the_first_open_instance_alone_forget_the_second() {
    let rules = Rules { window_is_reported: false, ..Rules::ALL };
    breaks("collects cover the window", explore(&pair(rules, 2)), 10);
}

#[test]
fn a_certificate_of_another_instance_wins() {
    let rules = Rules { instance_is_signed: false, ..Rules::ALL };
    breaks("the instance is signed", explore(&pair(rules, 2)), 9);
}

/// Instance 1 decides `[a]`, instance 2 is bound to `[a]`: who has delivered instance 1 would refuse instance 2 for
/// ever.
#[test]
fn a_bound_batch_refused_as_stale_can_never_finish() {
    let rules = Rules { bound_is_exempt: false, ..Rules::ALL };
    breaks("a bound batch is exempt", finishes(&pair(rules, 1)), 6);
}

/// Instance 2 is bound to the only request there is, and nothing is left for instance 1.
#[test]
fn a_gap_that_nothing_fills_can_never_finish() {
    let rules = Rules { gaps_are_filled: false, ..Rules::ALL };
    breaks("gaps are filled", finishes(&pair(rules, 1)), 2);
}

#[test]
fn a_repeat_that_is_not_skipped_is_delivered_twice() {
    let rules = Rules { repeats_are_skipped: false, ..Rules::ALL };
    breaks("repeats are skipped", explore(&pair(rules, 1)), 8);
}

/// Equal headers can come of different instances: the same request, tentatively in instance 1 of regency 0 and in
/// instance 2 of regency 1, is the same block to a peer, and neither instance decided it.
#[test]
fn tentative_signatures_of_several_instances_satisfy_a_peer_too_early() {
    let rules = Rules { block_names_its_instance: false, ..Rules::ALL };
    breaks("the signed value names its instance", explore(&chain(rules)), 16);
}

#[test]
#[ignore = "long tier: slow"]
fn what_was_passed_over_in_one_regency_stays_decided_over_three() {
    let views = [view(4, Weights::Flat), three(), three_that_only_crash()];
    let names = ["n = 4", "n = 3, nobody lies", "n = 3, crashes only"];
    for (name, view) in names.into_iter().zip(views) {
        holds(&format!("alpha = 2, 3 regencies, {name}"), finishes(&triple(Rules::ALL, view)), 130_000);
    }
}

/// The shortest fork that there is. Instance 2 is carried over and decided, instance 1 filled with nothing and decided;
/// who delivered both proves the second alone, and the certificate of another batch for the first comes back.
#[test]
fn the_proof_of_the_last_delivery_alone_divides_correct_replicas() {
    let forks = [(view(4, Weights::Flat), 15), (three(), 16), (three_that_only_crash(), 16)];
    for (view, depth) in forks {
        let found =
            breaks("deliveries are proven beside each other", explore(&triple(ONE_PROOF_IS_ENOUGH, view)), depth);
        assert!(found.broken.starts_with("AGREEMENT"));
    }
}

/// The adversary shows the proof of instance 2 as its last delivery, and nothing may be proposed for instance 1.
#[test]
fn the_proof_of_the_last_delivery_alone_lets_an_adversary_stop_the_group() {
    breaks("deliveries are proven beside each other", finishes(&pair(ONE_PROOF_IS_ENOUGH, 1)), 6);
}

/// Who has delivered instance 1 votes in instance 2, restarts, and does not report the certificate of instance 2 any
/// more.
#[test]
fn a_forgotten_delivery_hides_what_was_written_a_window_above_it() {
    let rules = Rules { delivery_is_durable: false, ..Rules::ALL };
    breaks("a delivery is durable", explore(&Windows { alpha: 1, pace: Pace::Together, ..pair(rules, 3) }), 15);
}

#[test]
fn leaving_out_what_no_longer_matters_changes_no_verdict() {
    let rules = Rules { window_is_reported: false, ..Rules::ALL };
    let model = || Windows { pace: Pace::Together, ..pair(rules, 2) };
    breaks("collects cover the window", explore(&model()), 9);
    breaks("collects cover the window (whole states)", explore(&Whole(model())), 9);
    let one_request = Windows { requests: 1, ..triple(Rules::ALL, three()) };
    holds("alpha = 2, 3 regencies, n = 3, 1 request, whole states", explore(&Whole(one_request)), 20_000);
}

/// The same model with whole states for keys.
struct Whole(Windows);

impl Model for Whole {
    type State = State;
    type Step = Step;
    type Key = State;

    fn start(&self) -> State {
        self.0.start()
    }

    fn steps(&self, state: &State, each: &mut dyn FnMut(Step, State)) {
        self.0.steps(state, each);
    }

    fn broken(&self, state: &State) -> Option<String> {
        self.0.broken(state)
    }

    fn key(&self, state: &State) -> State {
        *state
    }

    fn is_honest(&self, step: Step) -> bool {
        self.0.is_honest(step)
    }
}
