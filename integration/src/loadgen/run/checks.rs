//! The final checks of a load: no envelope is lost or ordered twice, no two chains differ.

use crate::loadgen::limits::RECEIVERS_TIMEOUT;
use crate::loadgen::report::Counts;
use crate::loadgen::streams::receiver::Receiver;

/// What no load may end with.
pub(crate) fn check_counts(counts: &Counts) -> Vec<String> {
    let findings = [
        (counts.lost, format!("{} acknowledged envelopes were never delivered", counts.lost)),
        (counts.repeated, format!("envelopes were delivered again {} times", counts.repeated)),
        (u64::from(counts.delivered == 0), "no envelope was delivered".to_owned()),
    ];
    findings.into_iter().filter(|(count, _)| *count > 0).map(|(_, what)| what).collect()
}

/// All must have come as far as the first one, along the same chain.
pub(crate) async fn check_receivers(receivers: &mut [Receiver]) -> Vec<String> {
    let mut failures: Vec<String> = receivers.iter().filter_map(|receiver| receiver.position().broken).collect();
    let [first, others @ ..] = receivers else { return failures };
    let first = first.position();
    for (index, other) in others.iter_mut().enumerate() {
        let reached = tokio::time::timeout(RECEIVERS_TIMEOUT, other.reach(first.next)).await;
        let position = reached.unwrap_or_else(|_| other.position());
        let name = format!("receiver {}", index + 2);
        if position.next < first.next {
            failures.push(format!("{name} has come to height {}, the first one to {}", position.next, first.next));
        } else if position.next == first.next && position.tip != first.tip {
            failures.push(format!("{name} has seen another chain than the first one"));
        }
    }
    failures
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_must_not_be_is_a_failure() {
        let fine = Counts { delivered: 5, refused: 2, unanswered: 1, left_out: 9, foreign: 3, ..Counts::default() };
        assert_eq!(check_counts(&fine), Vec::<String>::new());
        assert_eq!(check_counts(&Counts { lost: 2, ..fine }), ["2 acknowledged envelopes were never delivered"]);
        assert_eq!(check_counts(&Counts { repeated: 1, ..fine }), ["envelopes were delivered again 1 times"]);
        assert_eq!(check_counts(&Counts::default()), ["no envelope was delivered"]);
    }
}
