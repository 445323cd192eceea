//! Enumerates sets of statements by distinct replicas, or a random sample if there are too many.

use fastrand::Rng;

/// A statement of one replica.
pub(super) trait ReplicaStatement {
    fn speaker(&self) -> usize;
}

/// Shows every set of `size` things by as many speakers, or `max` of them that chance picks. Their order may change.
///
/// # Errors
/// The first that `look` finds.
pub(super) fn each_set<T: ReplicaStatement>(
    said: &mut [T],
    size: usize,
    max: u64,
    random: &mut Rng,
    look: &mut dyn FnMut(&[T]) -> Result<(), String>,
) -> Result<(), String> {
    if count(said, size) <= max {
        let end = said.len();
        return choose(said, 0, end, size, look);
    }
    (0..max).try_for_each(|_| {
        random.shuffle(said);
        // The first of each speaker come to the front.
        let mut chosen = 0;
        for at in 0..said.len() {
            if chosen < size && is_new(&said[at], &said[..chosen]) {
                said.swap(chosen, at);
                chosen += 1;
            }
        }
        look(&said[..chosen])
    })
}

/// How many sets there are: speaker by speaker, how often each size can be reached.
fn count<T: ReplicaStatement>(said: &[T], size: usize) -> u64 {
    let mut reached = vec![0_u64; size + 1];
    reached[0] = 1;
    for (at, one) in said.iter().enumerate().filter(|(at, one)| is_new(*one, &said[..*at])) {
        let choices = said[at..].iter().filter(|other| other.speaker() == one.speaker()).count() as u64;
        for more in (1..=size).rev() {
            reached[more] = reached[more].saturating_add(reached[more - 1].saturating_mul(choices));
        }
    }
    reached[size]
}

/// What stands before `chosen` is in the set, what stands from `end` on is not; all ways to go on from there.
fn choose<T: ReplicaStatement>(
    said: &mut [T],
    chosen: usize,
    end: usize,
    size: usize,
    look: &mut dyn FnMut(&[T]) -> Result<(), String>,
) -> Result<(), String> {
    if chosen == size {
        return look(&said[..size]);
    }
    if end - chosen < size - chosen {
        return Ok(());
    }
    choose(said, chosen, end - 1, size, look)?;
    if !is_new(&said[end - 1], &said[..chosen]) {
        return Ok(());
    }
    said.swap(chosen, end - 1);
    let found = choose(said, chosen + 1, end, size, look);
    said.swap(chosen, end - 1);
    found
}

fn is_new<T: ReplicaStatement>(one: &T, chosen: &[T]) -> bool {
    chosen.iter().all(|other| other.speaker() != one.speaker())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    impl ReplicaStatement for (usize, char) {
        fn speaker(&self) -> usize {
            self.0
        }
    }

    fn sets(said: &[(usize, char)], size: usize, max: u64) -> Vec<BTreeSet<(usize, char)>> {
        let (mut said, mut sets) = (said.to_vec(), Vec::new());
        let mut look = |set: &[(usize, char)]| {
            sets.push(set.iter().copied().collect());
            Ok(())
        };
        each_set(&mut said, size, max, &mut Rng::with_seed(1), &mut look).expect("nothing is wrong with a set");
        sets
    }

    const SAID: [(usize, char); 5] = [(0, 'a'), (1, 'a'), (1, 'b'), (2, 'a'), (3, 'a')];

    #[test]
    fn each_set_comes_once_and_has_one_thing_of_each_speaker() {
        let all = sets(&SAID, 3, 100);
        // Of four speakers any three, twice if the second is among them.
        assert_eq!(all.len(), 7);
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), 7);
        let speakers = |set: &BTreeSet<(usize, char)>| set.iter().map(|(speaker, _)| *speaker).collect::<BTreeSet<_>>();
        assert!(all.iter().all(|set| speakers(set).len() == 3));
        assert_eq!(sets(&SAID, 5, 100), []);
    }

    #[test]
    fn of_too_many_sets_as_many_as_asked_for_are_picked() {
        let some = sets(&SAID, 3, 5);
        assert_eq!(some.len(), 5);
        assert!(some.iter().all(|set| set.len() == 3));
        assert!(some.iter().collect::<BTreeSet<_>>().len() > 1);
    }
}
