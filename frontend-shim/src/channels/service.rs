//! Keeps the verdict on whether this process serves a channel, and some of the facts from which
//! [`channel_life::serving`] computes that verdict.

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use block_store::ledger::LedgerError;
use bytes::Bytes;
use channel_life::serving::{Heights, PeerRequest, Verdict};
use fabric_channel::{ConsensusType, Consenter, go_duration};

use super::channel::{Channel, ChannelState};

impl Channel {
    /// The verdict on whether this process serves the channel.
    #[must_use]
    pub fn verdict(&self) -> Option<Arc<Verdict>> {
        self.serving.verdict.load_full()
    }

    /// Sets the verdict on whether this process serves the channel. From the first call on, only a verdict opens the
    /// channel for envelopes, and the nodes' reports that it is open do not. A change wakes the subscribers of
    /// [`Channel::watch_state`].
    pub fn set_verdict(&self, verdict: &Verdict) {
        if self.serving.verdict.load().as_deref() != Some(verdict) {
            self.serving.verdict.store(Some(Arc::new(verdict.clone())));
            self.state.send_modify(|_| {});
        }
        if verdict.takes_updates() {
            self.open();
        }
    }

    /// Whether enough nodes have ever told this frontend that the channel is open.
    #[must_use]
    pub fn is_reported_open(&self) -> bool {
        self.serving.is_reported_open.load(Ordering::Relaxed)
    }

    /// Records the height from which this node's replica goes on cutting the channel's blocks, as after it has restored
    /// a checkpoint. The ledger can get the blocks below that height only from other nodes.
    pub fn note_taken_up(&self, height: u64) {
        self.serving.taken_up.fetch_max(height, Ordering::Relaxed);
        self.note_cut(height);
    }

    /// Records that the ordering group has cut the channel's blocks up to this height.
    pub fn note_cut(&self, height: u64) {
        self.serving.cut.fetch_max(height, Ordering::Relaxed);
    }

    /// The header hash of block 0, if that is stored. The hash is cached, so it stays available if the disk fails
    /// later.
    pub fn genesis_hash(&self) -> Result<Option<[u8; 32]>, LedgerError> {
        let known = &self.serving.genesis_hash;
        if let Some(hash) = known.get() {
            return Ok(Some(*hash));
        }
        Ok(self.ledger.header_hash(0)?.map(|hash| *known.get_or_init(|| hash)))
    }

    /// The heights up to which blocks are cut, stored and certified. Does not wait for the ledger, whose disk may hang.
    #[must_use]
    pub fn heights(&self) -> Heights {
        let heights = *self.ledger.watch().borrow();
        let (taken_up, cut) = (self.serving.taken_up.load(Ordering::Relaxed), self.serving.cut.load(Ordering::Relaxed));
        Heights { taken_up, cut, stored: heights.height, certified: heights.certified }
    }

    /// Records the identity with which a consenter says that it signs blocks. `identity` is empty if it reports none.
    /// On a BFT channel this may be a renewal of the configured identity.
    pub fn note_reported_signer(&self, consenter: &Consenter, identity: &Bytes) {
        if !identity.is_empty() {
            self.note_signer(consenter, identity);
        } else if !self.signers().has_met(consenter) {
            self.change_signers(|signers| signers.meet(consenter));
        }
    }

    /// The channel's Raft election timeout: the least time that one of Fabric's Raft orderers waits without hearing
    /// from a leader before it starts an election. Never below `ELECTION_TIMEOUT_MIN`. `None` on a BFT channel.
    #[must_use]
    pub fn election_timeout(&self) -> Option<Duration> {
        let config = self.config.load();
        let ConsensusType::EtcdRaft { metadata } = config.consensus() else { return None };
        let configured = metadata.options.as_ref().and_then(|options| {
            go_duration::parse_positive(&options.tick_interval).ok()?.checked_mul(options.election_tick)
        });
        let timeout = configured.filter(|timeout| !timeout.is_zero()).unwrap_or(ELECTION_TIMEOUT_DEFAULT);
        Some(timeout.max(ELECTION_TIMEOUT_MIN))
    }

    /// Takes the Deliver requests that peers have made since the last call. For each organisation these are the one
    /// that starts at the highest block, and the highest one that was refused as pruned.
    #[must_use]
    pub fn take_peer_requests(&self) -> Vec<PeerRequest> {
        let mut requests = self.serving.peer_requests.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut *requests).into_values().collect()
    }

    pub(crate) fn on_peer_request(&self, request: PeerRequest) {
        let mut requests = self.serving.peer_requests.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (request.organisation.clone(), request.pruned_below.is_some());
        if requests.get(&key).is_none_or(|known| known.block < request.block) {
            requests.insert(key, request);
        }
    }

    /// The verdict that this process does not serve the channel, if that verdict refuses a config update (with
    /// `is_update`) or an ordinary envelope (without).
    pub(crate) fn refusal(&self, is_update: bool) -> Option<Verdict> {
        let verdict = self.serving.verdict.load();
        let takes = |verdict: &Verdict| if is_update { verdict.takes_updates() } else { verdict.takes_envelopes() };
        verdict.as_deref().filter(|verdict| !takes(verdict) && !verdict.takes_probes()).cloned()
    }

    pub(crate) fn on_reported_open(&self) {
        self.serving.is_reported_open.store(true, Ordering::Relaxed);
        if self.serving.verdict.load().is_none() {
            self.open();
        }
    }

    fn open(&self) {
        let is_news = self.state.send_if_modified(|state| {
            let is_opening = *state == ChannelState::Opening;
            if is_opening {
                *state = ChannelState::Open;
            }
            is_opening
        });
        if is_news {
            tracing::info!("channel {} is open", self.id);
        }
    }
}

/// The default election timeout of `configtxgen`: ten ticks of 500 ms.
const ELECTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// The shortest election timeout: long enough for TCP to retransmit a lost heartbeat several times.
const ELECTION_TIMEOUT_MIN: Duration = Duration::from_secs(2);
