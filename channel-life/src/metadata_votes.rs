//! Votes on the metadata value of a block that has no certificate yet.
//!
//! The value names the instance that completed the block. A node that was away must learn it from others, and a
//! malicious source could send a wrong one, so that our signature would never combine with the others'. The node
//! therefore signs the value that `f + 1` members report, at least one of which is correct.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use fabric_proto::common::{Metadata, OrdererBlockMetadata};
use fabric_proto::metadata::metadata_value;
use mod_smart::{ReplicaId, View, Voters};
use prost::Message as _;

/// The votes on the blocks that are fetched next.
#[derive(Debug)]
pub struct MetadataVotes {
    view: View,
    /// How many members can be asked.
    sources: usize,
    by_number: BTreeMap<u64, BlockVotes>,
}

#[derive(Debug, Default)]
struct BlockVotes {
    /// The reported values with their voters, in order of arrival.
    values: Vec<(Bytes, Voters)>,
    /// Has every reachable source been asked?
    is_settled: bool,
}

impl MetadataVotes {
    /// `sources` is the number of other members that can be asked.
    pub fn new(view: View, sources: usize) -> Self {
        Self { view, sources, by_number: BTreeMap::new() }
    }

    /// Records a member's signatures slot for a block. A value that no correct member would sign counts as a vote for
    /// the empty value.
    pub fn record(&mut self, number: u64, source: ReplicaId, slot0: &Bytes) {
        let value = Metadata::decode(slot0.clone()).map(|slot0| slot0.value).unwrap_or_default();
        let value = if value.len() > VALUE_BYTES_MAX { Bytes::new() } else { value };
        let values = &mut self.by_number.entry(number).or_default().values;
        if values.iter().any(|(_, members)| members.contains(source)) {
            return;
        }
        match values.iter_mut().find(|(known, _)| *known == value) {
            Some((_, members)) => {
                members.insert(source);
            }
            // Copy the value, so that it does not keep the whole network frame alive.
            None => values.push((Bytes::copy_from_slice(&value), Voters::from_iter([source]))),
        }
    }

    /// The value to sign, once it is known. A reported value that does not name `last_config` is replaced, because
    /// stored data depends on the config block that the value names.
    pub fn value_to_sign(&self, number: u64, last_config: u64) -> Option<Bytes> {
        let reported = self.value(number)?;
        Some(if names(&reported, last_config) { reported } else { metadata_value(last_config, Bytes::new()) })
    }

    /// The most frequent value, once a correct member has reported it or all sources have been asked. A block without a
    /// useful signature is better than no block.
    fn value(&self, number: u64) -> Option<Bytes> {
        let BlockVotes { values, is_settled } = self.by_number.get(&number)?;
        // The first value wins a tie.
        let (value, members) = values.iter().rev().max_by_key(|(_, members)| members.len())?;
        let voters: usize = values.iter().map(|(_, members)| members.len()).sum();
        let is_clear = *is_settled || voters >= self.sources || self.view.is_any_correct(*members);
        is_clear.then(|| value.clone())
    }

    /// The first of these blocks whose value is not known.
    pub fn first_unclear(&self, mut blocks: Range<u64>) -> Option<u64> {
        blocks.find(|number| self.value(*number).is_none())
    }

    /// Records that no further source can be asked about these blocks.
    pub fn settle(&mut self, blocks: Range<u64>) {
        blocks.for_each(|number| self.by_number.entry(number).or_default().is_settled = true);
    }

    /// Drops the votes on the blocks up to `number`, which are stored.
    pub fn forget(&mut self, number: u64) {
        self.by_number = self.by_number.split_off(&(number + 1));
    }
}

/// Does a metadata value name this block as the last config block?
pub fn names(value: &Bytes, last_config: u64) -> bool {
    let said = OrdererBlockMetadata::decode(value.clone()).ok().and_then(|said| said.last_config);
    said.is_some_and(|said| said.index == last_config)
}

/// Longest value that is remembered. Those of our blocks have some twenty bytes.
const VALUE_BYTES_MAX: usize = 1 << 10;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::metadata::signatures_slot;
    use mod_smart::GroupId;

    use super::*;

    #[test]
    fn a_value_is_signed_that_a_correct_member_gives() {
        let votes = &mut MetadataVotes::new(View::flat(GroupId([0; 32]), 4).unwrap(), 3);
        let (right, wrong) = (Bytes::from_static(b"instance 7"), Bytes::from_static(b"instance 9"));
        let record = |votes: &mut MetadataVotes, number, source, value: &Bytes| {
            votes.record(number, ReplicaId(source), &signatures_slot(value.clone(), Vec::new()));
            votes.value(number)
        };
        assert_eq!(record(votes, 1, 3, &wrong), None);
        assert_eq!(record(votes, 1, 3, &right), None, "its first word counts");
        assert_eq!(record(votes, 2, 0, &right), None, "that is another block");
        assert_eq!(record(votes, 1, 0, &right), None);
        assert_eq!(record(votes, 1, 1, &right), Some(right));
        assert_eq!(votes.first_unclear(1..4), Some(2));
        votes.forget(1);
        assert_eq!(record(votes, 3, 3, &wrong), None);
        votes.settle(3..4);
        assert_eq!(votes.value(3), Some(wrong), "nobody else can be reached");
        votes.record(4, ReplicaId(3), &Bytes::from_static(b"garbage"));
        assert_eq!(record(votes, 5, 3, &vec![7; VALUE_BYTES_MAX + 1].into()), None);
        votes.settle(4..6);
        assert_eq!((votes.value(4), votes.value(5)), (Some(Bytes::new()), Some(Bytes::new())));
    }
}
