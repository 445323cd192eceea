//! Notices a peer whose next block this node has pruned (docs/pruning.md).
//!
//! Such a peer asks again for ever, unless another orderer has kept the block. The node cannot know that, so it gives a
//! warning that ends when the request is not repeated, and no verdict depends on it.

use std::fmt;
use std::time::Duration;

use super::peer_ahead::{CLAIMS_PER_ORGANISATION_MAX, LogThrottle, PeerRequest, REQUEST_EXPIRY};

/// A peer's last request, which was refused because the block is pruned. Its `Display` is the warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerBehind {
    request: PeerRequest,
    first_here: u64,
    repeated_at: Duration,
    is_logged: bool,
}

/// Watches for peers that need pruned blocks. A few are kept for each organisation separately, so that no other
/// organisation can crowd them out.
#[derive(Debug, Default)]
pub(super) struct BehindWatch {
    /// The peers that have asked for a pruned block, oldest first, with one entry each.
    found: Vec<PeerBehind>,
    log_throttle: LogThrottle,
}

impl BehindWatch {
    /// Processes the peers' Deliver `requests` since the last call. Returns each peer that needs a pruned block once,
    /// and at a limited rate.
    pub(super) fn look(&mut self, now: Duration, requests: &[PeerRequest]) -> Option<&PeerBehind> {
        self.found.retain(|it| now < it.repeated_at + REQUEST_EXPIRY);
        for request in requests {
            if let Some(first_here) = request.pruned_below {
                self.on_refusal(PeerBehind {
                    request: request.clone(),
                    first_here,
                    repeated_at: now,
                    is_logged: false,
                });
            }
        }
        self.found.retain(|it| !requests.iter().any(|request| it.is_withdrawn_by(request)));
        let news = self.found.iter_mut().find(|it| !it.is_logged)?;
        news.is_logged = self.log_throttle.try_log(now);
        if news.is_logged { Some(&*news) } else { None }
    }

    pub(super) fn found(&self) -> &[PeerBehind] {
        &self.found
    }

    fn on_refusal(&mut self, new: PeerBehind) {
        let taken = self.found.iter().filter(|it| it.request.organisation == new.request.organisation).count();
        if let Some(known) = self.found.iter_mut().find(|it| it.request.is_of_same_peer(&new.request)) {
            *known = PeerBehind { is_logged: known.is_logged, ..new };
        } else if taken < CLAIMS_PER_ORGANISATION_MAX {
            self.found.push(new);
        }
    }
}

impl PeerBehind {
    /// Whether the same peer asks for a later block, and so has got the pruned one elsewhere.
    fn is_withdrawn_by(&self, request: &PeerRequest) -> bool {
        self.request.is_of_same_peer(request) && request.block > self.request.block
    }
}

impl fmt::Display for PeerBehind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "a peer needs pruned blocks: {}, while the first block here is {}. Unless another orderer gives it those \
             blocks, it gets no further. Let it reach an orderer that keeps the whole chain, or join it again from a \
             snapshot (docs/pruning.md)",
            self.request, self.first_here
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(organisation: &str, peer: usize, block: u64) -> PeerRequest {
        let (peer, address, organisation) = (format!("peer{peer}"), "host".to_owned(), organisation.to_owned());
        PeerRequest { block, peer, address, organisation, is_only_organisation: false, pruned_below: None }
    }

    fn refused(organisation: &str, peer: usize, block: u64) -> PeerRequest {
        PeerRequest { pruned_below: Some(50), ..asked(organisation, peer, block) }
    }

    /// Runs one check. Returns the block that it logs, and how many warnings remain after it.
    fn look(watch: &mut BehindWatch, second: u64, requests: &[PeerRequest]) -> (Option<u64>, usize) {
        let told = watch.look(Duration::from_secs(second), requests).map(|it| it.request.block);
        (told, watch.found().len())
    }

    #[test]
    fn a_peer_that_loops_is_logged_once_and_its_warning_ends_when_it_falls_silent() {
        let (mut watch, again) = (BehindWatch::default(), [asked("a", 0, 7), refused("a", 0, 7)]);
        assert_eq!(look(&mut watch, 0, &again), (Some(7), 1));
        assert_eq!(look(&mut watch, 3600, &again), (None, 1));
        assert_eq!(look(&mut watch, 3599 + REQUEST_EXPIRY.as_secs(), &[]), (None, 1));
        assert_eq!(look(&mut watch, 3600 + REQUEST_EXPIRY.as_secs(), &[]), (None, 0));
    }

    #[test]
    fn only_the_refused_peer_ends_its_warning_by_asking_for_a_later_block() {
        let mut watch = BehindWatch::default();
        assert_eq!(look(&mut watch, 0, &[refused("a", 0, 7)]), (Some(7), 1));
        assert_eq!(look(&mut watch, 1, &[asked("a", 1, 60), asked("b", 0, 60)]), (None, 1));
        assert_eq!(look(&mut watch, 2, &[asked("a", 0, 9), refused("a", 0, 9)]), (None, 1));
        assert_eq!(look(&mut watch, 3, &[asked("a", 0, 60)]), (None, 0));
    }

    #[test]
    fn many_refused_peers_are_logged_one_a_minute_and_hide_no_other_organisation() {
        let mut watch = BehindWatch::default();
        let flood: Vec<_> = (0..100).map(|peer| refused("a", peer, 7)).collect();
        assert_eq!(look(&mut watch, 0, &flood), (Some(7), CLAIMS_PER_ORGANISATION_MAX));
        assert_eq!(look(&mut watch, 1, &[refused("b", 0, 8)]), (None, CLAIMS_PER_ORGANISATION_MAX + 1));
        let told: Vec<_> = (2..600).filter_map(|second| Some((second, look(&mut watch, second, &[]).0?))).collect();
        assert_eq!(told, [(60, 7), (120, 7), (180, 7), (240, 8)]);
    }
}
