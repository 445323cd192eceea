//! Merges the envelopes that one decision orders for a channel that has already moved.
//!
//! These envelopes must be resubmitted, and may be spooled to disk. Each unmerged command may cost one synced file, and
//! a decision can hold thousands of commands. The result depends only on the decision, so after a restart the spool
//! recognises what it already holds.

use std::collections::BTreeMap;

use blockcutter::Output;
use blockcutter::limits::{BODY_BYTES_MAX, ENVELOPES_MAX};
use bytes::Bytes;
use fabric_proto::ChannelId;

/// Appends the envelopes of each [`Output::LeftOver`] to the previous such output of the same channel, as long as the
/// result still fits into one command, and so into one spool file.
pub(crate) fn merge_left_overs(outputs: Vec<Output>) -> Vec<Output> {
    // For each channel, the index in `merged` and the size in bytes of its newest output.
    let mut newest = BTreeMap::<ChannelId, (usize, usize)>::new();
    let mut merged: Vec<Output> = Vec::with_capacity(outputs.len());
    for output in outputs {
        if let Output::LeftOver { channel, sequence, envelopes } = &output {
            let added: usize = envelopes.iter().map(Bytes::len).sum();
            if let Some((place, bytes)) = newest.get_mut(channel)
                && let Some(Output::LeftOver { sequence: lowest, envelopes: earlier, .. }) = merged.get_mut(*place)
                && earlier.len() + envelopes.len() <= ENVELOPES_MAX
                && *bytes + added <= MERGED_BYTES_MAX
            {
                // The merged output names the lower of the two config sequences. That is harmless: the new group then
                // validates the envelopes again when it executes them.
                *lowest = u64::min(*lowest, *sequence);
                earlier.extend_from_slice(envelopes);
                *bytes += added;
                continue;
            }
            newest.insert(channel.clone(), (merged.len(), added));
        }
        merged.push(output);
    }
    merged
}

/// The most bytes of envelopes in one merged output. Small, because after a timeout the whole output is resubmitted
/// again.
const MERGED_BYTES_MAX: usize = 1 << 20;

const _: () = assert!(MERGED_BYTES_MAX < BODY_BYTES_MAX / 2);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Merges commands given as (channel, config sequence, number of envelopes, bytes per envelope).
    fn merged(commands: &[(&str, u64, usize, usize)]) -> Vec<String> {
        let outputs = commands.iter().map(|&(name, sequence, count, bytes)| Output::LeftOver {
            channel: ChannelId::new(name).unwrap(),
            sequence,
            envelopes: vec![Bytes::from(vec![0; bytes]); count],
        });
        let describe = |output: Output| match output {
            Output::LeftOver { channel, sequence, envelopes } => format!("{channel} {sequence} {}", envelopes.len()),
            other => panic!("{other:?}"),
        };
        merge_left_overs(outputs.collect()).into_iter().map(describe).collect()
    }

    #[test]
    fn the_commands_of_a_channel_become_one_under_their_lowest_sequence() {
        assert_eq!(merged(&[("a", 2, 1, 1), ("b", 0, 1, 1), ("a", 1, 2, 1), ("a", 3, 1, 1)]), ["a 1 4", "b 0 1"]);
    }

    #[test]
    fn what_is_merged_stays_within_the_limits_of_a_command() {
        assert_eq!(merged(&[("a", 0, ENVELOPES_MAX, 1), ("a", 0, 1, 1), ("a", 0, 1, 1)]), ["a 0 4096", "a 0 2"]);
        assert_eq!(merged(&[("a", 0, 1, 1), ("a", 0, 1, MERGED_BYTES_MAX)]), ["a 0 1", "a 0 1"]);
    }
}
