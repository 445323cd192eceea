//! The in-memory index, by channel, of the files in which envelopes wait for resubmission. It spares each lookup a scan
//! of all files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fabric_proto::ChannelId;
use tokio_util::sync::CancellationToken;

/// The index of one group's spool. Clones share it, and no method waits for the disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct SpoolIndex(Arc<Mutex<BTreeMap<ChannelId, Backlog>>>);

/// The spooled files of one channel. Never empty.
#[derive(Debug, Default)]
struct Backlog {
    files: BTreeMap<u64, File>,
    digests: BTreeSet<[u8; 32]>,
    bytes: usize,
}

#[derive(Debug)]
struct File {
    /// The SHA-256 of the whole file. It detects the duplicate when a restart replays the same envelopes.
    digest: [u8; 32],
    bytes: usize,
    /// Cancels a resubmission that has already read the file.
    discarded: CancellationToken,
    /// Why the last attempt could not read or delete the file.
    fault: Option<String>,
}

impl SpoolIndex {
    pub(crate) fn insert(&self, channel: ChannelId, number: u64, digest: [u8; 32], length: usize) {
        let bytes = length.next_multiple_of(DISK_BLOCK_BYTES);
        let mut backlogs = self.backlogs();
        let backlog = backlogs.entry(channel).or_default();
        backlog.files.insert(number, File { digest, bytes, discarded: CancellationToken::new(), fault: None });
        backlog.digests.insert(digest);
        backlog.bytes += bytes;
    }

    pub(super) fn remove(&self, channel: &ChannelId, number: u64) {
        let mut backlogs = self.backlogs();
        let Some(backlog) = backlogs.get_mut(channel) else { return };
        let Some(file) = backlog.files.remove(&number) else { return };
        backlog.digests.remove(&file.digest);
        backlog.bytes -= file.bytes;
        if backlog.files.is_empty() {
            backlogs.remove(channel);
        }
    }

    /// Cancels the resubmission of all files of a channel, and returns their numbers.
    pub(super) fn cancel(&self, channel: &ChannelId) -> Vec<u64> {
        let backlogs = self.backlogs();
        let Some(backlog) = backlogs.get(channel) else { return Vec::new() };
        backlog.files.values().for_each(|file| file.discarded.cancel());
        backlog.files.keys().copied().collect()
    }

    pub(super) fn note_fault(&self, channel: &ChannelId, number: u64, fault: Option<String>) {
        if let Some(file) = self.backlogs().get_mut(channel).and_then(|backlog| backlog.files.get_mut(&number)) {
            file.fault = fault;
        }
    }

    /// The channels whose oldest file cannot be read or deleted, with the error. That file holds up their later files.
    pub(crate) fn faults(&self) -> BTreeMap<ChannelId, String> {
        let of_oldest = |backlog: &Backlog| backlog.files.first_key_value()?.1.fault.clone();
        self.backlogs().iter().filter_map(|(channel, backlog)| Some((channel.clone(), of_oldest(backlog)?))).collect()
    }

    /// Whether this channel's spooled envelopes have reached `SPOOLED_BYTES_MAX`. The node must then stop acknowledging
    /// the channel's envelopes in this group.
    pub(crate) fn is_full(&self, channel: &ChannelId) -> bool {
        self.backlogs().get(channel).is_some_and(|backlog| backlog.bytes >= SPOOLED_BYTES_MAX)
    }

    pub(super) fn has(&self, channel: &ChannelId) -> bool {
        self.backlogs().contains_key(channel)
    }

    pub(super) fn has_copy(&self, channel: &ChannelId, digest: &[u8; 32]) -> bool {
        self.backlogs().get(channel).is_some_and(|backlog| backlog.digests.contains(digest))
    }

    /// The number of spooled files of each channel.
    pub(super) fn counts(&self) -> BTreeMap<ChannelId, usize> {
        self.backlogs().iter().map(|(channel, backlog)| (channel.clone(), backlog.files.len())).collect()
    }

    /// The number, channel and cancellation token of the oldest file whose channel is not in `but`.
    pub(super) fn oldest(&self, but: &BTreeSet<ChannelId>) -> Option<(u64, ChannelId, CancellationToken)> {
        let backlogs = self.backlogs();
        let others = backlogs.iter().filter(|(channel, _)| !but.contains(*channel));
        let firsts = others.filter_map(|(channel, backlog)| Some((backlog.files.first_key_value()?, channel)));
        let ((number, file), channel) = firsts.min_by_key(|((number, _), _)| **number)?;
        Some((*number, channel.clone(), file.discarded.clone()))
    }

    fn backlogs(&self) -> MutexGuard<'_, BTreeMap<ChannelId, Backlog>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Once a group's spool holds this many bytes of a channel, the node takes no more requests for the channel in that
/// group.
pub(crate) const SPOOLED_BYTES_MAX: usize = 256 << 20;

/// The index rounds the size of each spool file up to a multiple of this. So the limit on bytes also bounds the number
/// of files, and the size of the index.
const DISK_BLOCK_BYTES: usize = 4096;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn files_leave_in_their_order_unless_their_channel_is_stuck() {
        let (index, [a, b]) = (SpoolIndex::default(), ["a", "b"].map(|name| ChannelId::new(name).unwrap()));
        for (number, channel) in [(0, &b), (1, &a), (2, &b)] {
            index.insert(channel.clone(), number, [number as u8; 32], 1);
        }
        let oldest = |stuck: BTreeSet<ChannelId>| index.oldest(&stuck).map(|(number, ..)| number);
        assert_eq!((oldest(BTreeSet::new()), oldest([b.clone()].into())), (Some(0), Some(1)));
        index.remove(&b, 0);
        assert_eq!(oldest(BTreeSet::new()), Some(1));
        assert!(!index.has_copy(&b, &[0; 32]) && index.has_copy(&b, &[2; 32]));
        index.remove(&a, 1);
        assert_eq!(index.counts(), BTreeMap::from([(b, 1)]));
    }

    #[test]
    fn a_channel_is_full_by_its_own_blocks_on_the_disk_until_a_file_leaves() {
        let (index, [a, b]) = (SpoolIndex::default(), ["a", "b"].map(|name| ChannelId::new(name).unwrap()));
        index.insert(a.clone(), 0, [0; 32], SPOOLED_BYTES_MAX - DISK_BLOCK_BYTES);
        index.insert(b.clone(), 1, [1; 32], 1);
        assert!(!index.is_full(&a));
        index.insert(a.clone(), 2, [2; 32], 1);
        assert!(index.is_full(&a) && !index.is_full(&b));
        index.remove(&a, 0);
        assert!(!index.is_full(&a));
    }
}
