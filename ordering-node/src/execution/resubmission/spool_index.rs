//! What a spool holds of each channel. No question about one command goes through the files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fabric_proto::ChannelId;
use tokio_util::sync::CancellationToken;

/// The files of one group's spool. Clones share them, and never wait for the disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct SpoolIndex(Arc<Mutex<BTreeMap<ChannelId, Backlog>>>);

/// The files of one channel. It has at least one.
#[derive(Debug, Default)]
struct Backlog {
    files: BTreeMap<u64, File>,
    digests: BTreeSet<[u8; 32]>,
}

#[derive(Debug)]
struct File {
    /// Of the whole file, because a restart replays the same envelopes.
    digest: [u8; 32],
    /// Ends an attempt that has read the file already.
    discarded: CancellationToken,
}

impl SpoolIndex {
    pub(crate) fn insert(&self, channel: ChannelId, number: u64, digest: [u8; 32]) {
        let mut backlogs = self.backlogs();
        let backlog = backlogs.entry(channel).or_default();
        backlog.files.insert(number, File { digest, discarded: CancellationToken::new() });
        backlog.digests.insert(digest);
    }

    pub(super) fn remove(&self, channel: &ChannelId, number: u64) {
        let mut backlogs = self.backlogs();
        let Some(backlog) = backlogs.get_mut(channel) else { return };
        let Some(file) = backlog.files.remove(&number) else { return };
        backlog.digests.remove(&file.digest);
        if backlog.files.is_empty() {
            backlogs.remove(channel);
        }
    }

    /// Ends all attempts with the files of a channel, and gives their numbers.
    pub(super) fn cancel(&self, channel: &ChannelId) -> Vec<u64> {
        let backlogs = self.backlogs();
        let Some(backlog) = backlogs.get(channel) else { return Vec::new() };
        backlog.files.values().for_each(|file| file.discarded.cancel());
        backlog.files.keys().copied().collect()
    }

    pub(super) fn has(&self, channel: &ChannelId) -> bool {
        self.backlogs().contains_key(channel)
    }

    pub(super) fn has_copy(&self, channel: &ChannelId, digest: &[u8; 32]) -> bool {
        self.backlogs().get(channel).is_some_and(|backlog| backlog.digests.contains(digest))
    }

    /// The channels, with how many files each.
    pub(super) fn counts(&self) -> BTreeMap<ChannelId, usize> {
        self.backlogs().iter().map(|(channel, backlog)| (channel.clone(), backlog.files.len())).collect()
    }

    /// The oldest file of a channel outside these, with that channel.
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

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn files_leave_in_their_order_unless_their_channel_is_stuck() {
        let (index, [a, b]) = (SpoolIndex::default(), ["a", "b"].map(|name| ChannelId::new(name).unwrap()));
        for (number, channel) in [(0, &b), (1, &a), (2, &b)] {
            index.insert(channel.clone(), number, [number as u8; 32]);
        }
        let oldest = |stuck: BTreeSet<ChannelId>| index.oldest(&stuck).map(|(number, ..)| number);
        assert_eq!((oldest(BTreeSet::new()), oldest([b.clone()].into())), (Some(0), Some(1)));
        index.remove(&b, 0);
        assert_eq!(oldest(BTreeSet::new()), Some(1));
        assert!(!index.has_copy(&b, &[0; 32]) && index.has_copy(&b, &[2; 32]));
        index.remove(&a, 1);
        assert_eq!(index.counts(), BTreeMap::from([(b, 1)]));
    }
}
