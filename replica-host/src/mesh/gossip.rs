//! Sends a peer the members' vote keys that it has not received on this connection.
//!
//! A link remembers which vote keys it has sent, and sends the others from the keyring at its start and after each
//! change. So nothing is queued, nothing is lost with a connection, and nothing is sent twice on one.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use mod_smart::ReplicaId;
use tokio::sync::watch;

use super::frame::MeshFrame;
use crate::keys::VoteKeys;

/// The vote keys that one connection has sent.
#[derive(Debug)]
pub(super) struct SentVoteKeys {
    keyring: Arc<VoteKeys>,
    changes: watch::Receiver<u64>,
    ends: [ReplicaId; 2],
    vote_keys: BTreeSet<(ReplicaId, [u8; 32])>,
}

impl SentVoteKeys {
    /// The state of a new connection, on which no vote key is sent yet. The keys of `ends`, the two replicas that it
    /// connects, are never sent: they know each other's from the Hellos.
    pub(super) fn new(keyring: Arc<VoteKeys>, ends: [ReplicaId; 2]) -> Self {
        let mut changes = keyring.changes();
        changes.mark_changed();
        Self { keyring, changes, ends, vote_keys: BTreeSet::new() }
    }

    /// Waits until the keyring may have a vote key that is not sent yet. The first call returns at once. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        // This error cannot occur: the channel's sender lives in the keyring, which `self` keeps alive.
        if self.changes.changed().await.is_err() {
            std::future::pending().await
        }
    }

    /// The frames of the vote keys that have not been sent. Cheap if there are none.
    pub(super) fn new_vote_keys(&mut self) -> Vec<Bytes> {
        if self.vote_keys.len() == self.keyring.binding_count() {
            return Vec::new();
        }
        let mut new = self.keyring.bindings();
        new.retain(|it| self.vote_keys.insert((it.replica, it.vote_key.0)) && !self.ends.contains(&it.replica));
        new.into_iter().map(|binding| MeshFrame::Binding(binding).encode()).collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::GroupId;

    use super::*;
    use crate::keys::{PinnedKey, VoteBinding, VoteKey};
    use crate::net::framing::{FIRST_NOTICE, Frame};

    const GROUP: GroupId = GroupId([7; 32]);

    #[test]
    fn a_long_binding_is_passed_on_as_a_control_message() {
        let keyring = Arc::new(VoteKeys::new(GROUP, vec![PinnedKey::new(|_, _| true); 4]));
        let bind = |replica, bytes| {
            let sign = |_: &[u8]| Ok::<_, ()>(vec![7; bytes]);
            let binding = VoteBinding::try_sign(GROUP, ReplicaId(replica), &VoteKey::from_secret([1; 32]), sign);
            binding.inspect(|binding| keyring.bind(binding).unwrap()).unwrap()
        };
        let (short, long) = (bind(2, 160), bind(3, 1024));
        let gossip = || SentVoteKeys::new(keyring.clone(), [ReplicaId(0), ReplicaId(1)]);
        let read = |bytes: Bytes| {
            let frame = Frame { kind: bytes[4], payload: bytes.slice(5..) };
            (frame.kind >= FIRST_NOTICE, MeshFrame::decode(frame).unwrap())
        };
        let told = |mut gossip: SentVoteKeys| gossip.new_vote_keys().into_iter().map(read).collect::<Vec<_>>();
        let both = [(false, MeshFrame::Binding(short)), (true, MeshFrame::Binding(long))];
        assert_eq!(told(gossip()), both);
    }
}
