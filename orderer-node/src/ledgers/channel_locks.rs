//! Locks that let work on one channel wait for other work on the same one only.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use fabric_proto::ChannelId;
use tokio::sync::RwLock;

/// A lock for each channel.
#[derive(Debug, Default)]
pub(crate) struct ChannelLocks(Mutex<BTreeMap<ChannelId, Weak<RwLock<()>>>>);

impl ChannelLocks {
    pub(crate) fn of(&self, id: &ChannelId) -> Arc<RwLock<()>> {
        let mut locks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(id).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(id.clone(), Arc::downgrade(&lock));
        lock
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn pruning_holds_up_the_deletion_of_its_own_channel_only() {
        let (locks, [one, other]) = (ChannelLocks::default(), ["one", "other"].map(|id| ChannelId::new(id).unwrap()));
        let pruning = locks.of(&one).try_read_owned().unwrap();
        assert!(locks.of(&other).try_write().is_ok() && locks.of(&one).try_write().is_err());
        drop(pruning);
        assert!(locks.of(&one).try_write().is_ok());
    }
}
