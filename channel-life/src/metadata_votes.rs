//! Determines the value in the SIGNATURES metadata slot that a node signs for a fetched block without a certificate.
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

/// The metadata values that other members report for the blocks being fetched. This node signs the most frequent one.
#[derive(Debug)]
pub struct MetadataVotes {
    view: View,
    /// How many other members can be asked for a block's metadata value.
    sources: usize,
    by_number: BTreeMap<u64, BlockVotes>,
}

#[derive(Debug, Default)]
struct BlockVotes {
    /// The metadata values reported for one block, each with the members that reported it, in order of arrival.
    values: Vec<(Bytes, Voters)>,
    /// Whether every reachable member has been asked for this block's metadata value.
    is_settled: bool,
}

impl MetadataVotes {
    /// `sources` is the number of other members that can be asked.
    pub fn new(view: View, sources: usize) -> Self {
        Self { view, sources, by_number: BTreeMap::new() }
    }

    /// Records the metadata value in the SIGNATURES slot that member `source` has sent for a block. A malformed or
    /// oversized value counts as a vote for the empty value.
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
            // Copy the metadata value, so that it does not keep the whole network frame alive.
            None => values.push((Bytes::copy_from_slice(&value), Voters::from_iter([source]))),
        }
    }

    /// The metadata value to sign for block `number`, once enough members have reported one. A value that does not name
    /// `last_config` as the last config block is replaced, because stored data depends on that index.
    pub fn value_to_sign(&self, number: u64, last_config: u64) -> Option<Bytes> {
        let reported = self.value(number)?;
        Some(if names(&reported, last_config) { reported } else { metadata_value(last_config, Bytes::new()) })
    }

    /// The most often reported metadata value of a block, once a correct member has reported it or all members have
    /// been asked. A wrong value makes our signature useless, which is better than not storing the block.
    fn value(&self, number: u64) -> Option<Bytes> {
        let BlockVotes { values, is_settled } = self.by_number.get(&number)?;
        // Search in reverse, so that among equally frequent metadata values the one reported first wins.
        let (value, members) = values.iter().rev().max_by_key(|(_, members)| members.len())?;
        let voters: usize = values.iter().map(|(_, members)| members.len()).sum();
        let is_clear = *is_settled || voters >= self.sources || self.view.is_any_correct(*members);
        is_clear.then(|| value.clone())
    }

    /// The first of these blocks for which too few members have reported a metadata value.
    pub fn first_unclear(&self, mut blocks: Range<u64>) -> Option<u64> {
        blocks.find(|number| self.value(*number).is_none())
    }

    /// Records that no further member can be asked about these blocks, so the most frequent metadata value so far is
    /// used.
    pub fn settle(&mut self, blocks: Range<u64>) {
        blocks.for_each(|number| self.by_number.entry(number).or_default().is_settled = true);
    }

    /// Drops the votes on the blocks up to `number`, which are stored.
    pub fn forget(&mut self, number: u64) {
        self.by_number = self.by_number.split_off(&(number + 1));
    }
}

/// Whether the encoded `OrdererBlockMetadata` in `value` names block `last_config` as the last config block.
pub fn names(value: &Bytes, last_config: u64) -> bool {
    let said = OrdererBlockMetadata::decode(value.clone()).ok().and_then(|said| said.last_config);
    said.is_some_and(|said| said.index == last_config)
}

/// The size limit of a metadata value that another member reports. Those of our blocks have some twenty bytes.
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
