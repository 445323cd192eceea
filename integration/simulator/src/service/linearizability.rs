//! Decides whether the history of one key is linearizable, from what the clients saw alone.
//!
//! It searches for an order of the operations that respects real time and explains every result, as Wing and Gong do,
//! and like Lowe never visits the same set of operations with the same value twice. Linearizability is local, so a map
//! has it if each key has.

use std::collections::BTreeSet;

use super::map::{ABSENT, Access, Value};

/// An operation as its client saw it. No two moments of a history are equal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub access: Access,
    pub invoked: u64,
    /// The moment and the result. Without them it may have taken effect at any later time, or never.
    pub returned: Option<(u64, Value)>,
}

/// Checks entries that are in the order of their invocations.
///
/// # Errors
/// The operation at which the longest attempt failed.
pub(super) fn check(history: &[Entry]) -> Result<(), Entry> {
    let mut open = vec![(vec![false; history.len()], ABSENT)];
    let (mut visited, mut farthest) = (BTreeSet::new(), None);
    while let Some((placed, value)) = open.pop() {
        let left = || history.iter().enumerate().filter(|(at, _)| !placed[*at]);
        // Nothing that was invoked after this one returned may come before it.
        let Some((limit, due)) = left().filter_map(|(at, entry)| Some((entry.returned?.0, at))).min() else {
            return Ok(());
        };
        farthest = farthest.max(Some((limit, due)));
        let candidates = left().take_while(|(_, entry)| entry.invoked < limit);
        let fitting = candidates.filter(|(_, entry)| entry.returned.is_none_or(|(_, found)| found == value));
        let mut steps: Vec<_> = fitting.map(|(at, entry)| (at, after(entry.access, value))).collect();
        // One that has found this value and left it changes nothing in any order, so it may as well come now.
        match steps.iter().find(|(at, next)| *next == value && history[*at].returned.is_some()) {
            Some(step) => steps = vec![*step],
            None => steps.retain(|(_, next)| *next != value),
        }
        for (at, next) in steps {
            let mut placed = placed.clone();
            placed[at] = true;
            if visited.insert((next, placed.clone())) {
                open.push((placed, next));
            }
        }
    }
    farthest.map_or(Ok(()), |(_, due)| Err(history[due]))
}

/// The sequential specification.
const fn after(access: Access, value: Value) -> Value {
    match access {
        Access::Put(new) => new,
        Access::Swap(expected, new) if expected == value => new,
        Access::Remove => ABSENT,
        Access::Get | Access::Swap(..) => value,
    }
}

#[cfg(test)]
mod tests {
    use super::Access::{Get, Put, Remove, Swap};
    use super::*;

    fn done(access: Access, invoked: u64, returned: u64, found: Value) -> Entry {
        Entry { access, invoked, returned: Some((returned, found)) }
    }

    fn lost(access: Access, invoked: u64) -> Entry {
        Entry { access, invoked, returned: None }
    }

    #[test]
    fn known_anomalies_are_rejected_at_the_operation_that_shows_them() {
        let anomalies = [
            ("a stale read", vec![done(Put(1), 1, 2, 0), done(Get, 3, 4, 0)]),
            ("a value that nobody wrote", vec![done(Get, 1, 2, 7)]),
            ("a new value, then the old", vec![done(Put(1), 1, 9, 0), done(Get, 2, 3, 1), done(Get, 4, 5, 0)]),
            ("the same with a lost write", vec![lost(Put(1), 1), done(Get, 2, 3, 1), done(Get, 4, 5, 0)]),
            ("two swaps that both win", vec![done(Swap(0, 1), 1, 3, 0), done(Swap(0, 2), 2, 4, 0)]),
            ("a write twice", vec![lost(Put(1), 1), done(Remove, 2, 3, 1), done(Get, 4, 5, 1)]),
        ];
        for (what, history) in anomalies {
            assert_eq!(check(&history).err().map(|at| at.invoked), history.last().map(|it| it.invoked), "{what}");
        }
        assert!(check(&[done(Get, 1, 2, 1), done(Put(1), 3, 4, 0)]).is_err(), "a read from the future");
    }

    #[test]
    fn overlapping_operations_take_any_order_and_lost_ones_may_never_happen() {
        assert!(check(&[done(Put(1), 1, 5, 2), done(Put(2), 2, 6, 0), done(Get, 3, 4, 0), done(Get, 7, 8, 1)]).is_ok());
        assert!(check(&[lost(Put(1), 1), done(Get, 2, 3, 0)]).is_ok());
        assert!(check(&[lost(Put(1), 1), done(Get, 2, 3, 0), done(Get, 4, 5, 1)]).is_ok());
    }

    /// Tries every order, without any shortcut.
    fn has_an_order(left: &[Entry], value: Value) -> bool {
        let may_be_first = |entry: &Entry| {
            entry.returned.is_none_or(|(_, found)| found == value)
                && left.iter().all(|other| other.returned.is_none_or(|(moment, _)| moment > entry.invoked))
        };
        let without = |at| [&left[..at], &left[at + 1..]].concat();
        left.iter().all(|entry| entry.returned.is_none())
            || (0..left.len())
                .any(|at| may_be_first(&left[at]) && has_an_order(&without(at), after(left[at].access, value)))
    }

    #[test]
    fn the_search_agrees_with_trying_every_order() {
        let (mut random, mut accepted) = (fastrand::Rng::with_seed(1), 0);
        for _ in 0..3000 {
            let entry = |at: u64| {
                let (one, other, found) = (random.u64(..3), random.u64(1..3), random.u64(..3));
                let access = [Get, Put(other), Remove, Swap(one, other)][random.usize(..4)];
                let returned = (random.u8(..4) > 0).then(|| (10 * (at + random.u64(..4)) + 1 + at, found));
                Entry { access, invoked: 10 * at, returned }
            };
            let history: Vec<Entry> = (0..5).map(entry).collect();
            assert_eq!(check(&history).is_ok(), has_an_order(&history, ABSENT), "{history:?}");
            accepted += u32::from(check(&history).is_ok());
        }
        assert!((100..2900).contains(&accepted), "{accepted}");
    }
}
