//! Finds out whether two nodes have different blocks under one number.
//!
//! Consensus excludes that, unless more than `f` members have lost their disks and gone on without the others. Heights
//! and instances do not show it, so nodes compare *samples* of their chains: numbers with header hashes. A sample is a
//! fact about its sender's own ledger, so a faulty member can contradict others only in its own name.

use fabric_proto::block::Tip;

/// A chain of blocks whose header hashes can be looked up, to compare it with another node's.
pub trait Chain {
    fn tip(&self) -> Option<Tip>;

    /// The header hash of a block below the tip, if it is available.
    fn earlier_hash(&self, number: u64) -> Option<[u8; 32]>;
}

/// The samples (block numbers with header hashes) that this member reports of its chain: its tip, and its own block
/// wherever another member's sample differs. So the member with the shorter chain learns of a fork too. `before` holds
/// the samples of its last report.
pub fn samples<'a>(chain: &impl Chain, before: &[Tip], members: impl Iterator<Item = &'a [Tip]>) -> Vec<Tip> {
    let Some(tip) = chain.tip() else { return Vec::new() };
    let answer = |theirs: &[Tip]| theirs.iter().filter_map(|it| differing(chain, *it)).min_by_key(|own| own.number);
    let mut answers: Vec<Tip> = members.filter_map(answer).collect();
    // Repeat the differing blocks of the last report. Reports cross in flight, so two members could otherwise keep
    // answering each other's block number, and never report the same one.
    if !answers.is_empty() {
        answers.extend(before.iter().skip(1).filter_map(|earlier| sample(chain, earlier.number)));
    }
    let mut samples = vec![tip];
    for own in answers {
        if samples.len() < SAMPLES_MAX && !samples.contains(&own) {
            samples.push(own);
        }
    }
    samples
}

/// Our block with the number of `theirs`, if its hash differs.
pub fn differing(chain: &impl Chain, theirs: Tip) -> Option<Tip> {
    sample(chain, theirs.number).filter(|own| *own != theirs)
}

fn sample(chain: &impl Chain, number: u64) -> Option<Tip> {
    let tip = chain.tip().filter(|tip| number <= tip.number)?;
    if number == tip.number { Some(tip) } else { Some(Tip { number, header_hash: chain.earlier_hash(number)? }) }
}

/// Whether the two lists have different hashes for one block number, and so cannot be samples of one chain.
#[must_use]
pub fn contradict(one: &[Tip], other: &[Tip]) -> bool {
    one.iter().any(|one| other.iter().any(|other| one.number == other.number && one != other))
}

/// The most block hashes per channel in a member's report: one for its tip, and one for each of a few diverging
/// branches.
pub(crate) const SAMPLES_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    /// A chain for tests, in which each byte stands for one block's hash.
    impl Chain for &[u8] {
        fn tip(&self) -> Option<Tip> {
            Some(Tip { number: self.len().checked_sub(1)? as u64, header_hash: [*self.last()?; 32] })
        }

        fn earlier_hash(&self, number: u64) -> Option<[u8; 32]> {
            Some([self[number as usize]; 32])
        }
    }

    /// Whether two members see a fork after some rounds of reports, while the first one's chain grows by a block a
    /// round.
    fn is_found(growing: &[u8], other: &[u8]) -> bool {
        let (mut first, mut second) = (Vec::new(), Vec::new());
        for height in 3..=growing.len() {
            let heard = [first, second];
            first = samples(&&growing[..height], &heard[0], [&heard[1][..]].into_iter());
            second = samples(&other, &heard[1], [&heard[0][..]].into_iter());
        }
        contradict(&first, &second)
    }

    #[test]
    fn a_fork_is_found_whichever_branch_is_longer_and_a_shorter_chain_is_none() {
        for other in [&b"aB"[..], b"aBCDE", b"aBCDEFGHIJ"] {
            assert!(is_found(b"abcde", other) && is_found(b"abcdef", other), "{other:?}");
            assert!(!is_found(b"abcde", &other.to_ascii_lowercase()), "{other:?}");
        }
    }

    #[test]
    fn false_samples_get_true_answers_within_the_bound() {
        let chain = &b"abcdefghijklmnop"[..];
        let lies: Vec<_> = (0..20).chain([u64::MAX]).map(|number| [Tip { number, header_hash: [0; 32] }]).collect();
        let answers = samples(&chain, &[], lies.iter().map(|lie| &lie[..]));
        assert_eq!(answers.len(), SAMPLES_MAX);
        assert!(answers.iter().all(|answer| differing(&chain, *answer).is_none()));
    }
}
