//! Notices a peer that has blocks which the channel's nodes have forgotten
//! (docs/backup-and-recovery.md#a-peer-is-ahead).
//!
//! If all consenters start from an old copy or an empty disk, none of them notices, and they fork the chain. But a peer
//! asks for the block after its last one, and so reveals its height. Such a request proves nothing. It only causes a
//! warning, which ends when the request is not repeated, and no verdict depends on it.

use std::fmt;
use std::time::Duration;

/// A peer's Deliver request for all blocks from `block` on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerRequest {
    /// The first block that the peer wants, which is the height that it claims.
    pub block: u64,
    /// The peer's identity, in one short line for the log.
    pub peer: String,
    /// The peer's network address.
    pub address: String,
    /// The peer's MSP ID.
    pub organisation: String,
    /// Whether the peer's organisation is the channel's only application organisation.
    pub is_only_organisation: bool,
    /// The node's first unpruned block, if it has refused the request because the wanted block is pruned.
    pub pruned_below: Option<u64>,
}

impl PeerRequest {
    pub(super) fn is_of_same_peer(&self, other: &Self) -> bool {
        self.organisation == other.organisation && self.peer == other.peer
    }
}

impl fmt::Display for PeerRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {} asked for the blocks from {} on", self.peer, self.address, self.block)
    }
}

/// Limits how often findings about peers are logged, so that readers cannot fill the log.
#[derive(Debug, Default)]
pub(super) struct LogThrottle {
    logged_at: Option<Duration>,
}

impl LogThrottle {
    /// May a finding be logged now? If so, the next one must wait.
    pub(super) fn try_log(&mut self, now: Duration) -> bool {
        let is_due = self.logged_at.is_none_or(|at| now >= at + LOG_INTERVAL);
        if is_due {
            self.logged_at = Some(now);
        }
        is_due
    }
}

/// The finding that a peer has asked for blocks beyond our chain, which no lag of this node explains. Its `Display` is
/// the warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAhead {
    first: Claim,
    of_another_organisation: Option<Claim>,
    is_grave: bool,
}

impl PeerAhead {
    /// Whether the finding is hard to dismiss: peers of two organisations, or of the channel's only one, are ahead, or
    /// our chain has only its genesis block.
    #[must_use]
    pub const fn is_grave(&self) -> bool {
        self.is_grave
    }
}

/// The node's part in the channel, which bounds how far it can lag behind a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServingRole {
    /// The node does not serve the channel, so it may be any distance behind a peer.
    NotServing,
    /// The node is one of several consenters, so a peer may get a block from another a little earlier.
    OneOfSeveral,
    /// The node is the only consenter, so no peer can have a block that was not cut here first.
    OnlyConsenter,
}

/// Watches for peers that claim more blocks than this node has. A few claims are kept for each organisation separately,
/// so that no other organisation can delay, hide or withdraw them.
#[derive(Debug, Default)]
pub(super) struct PeerWatch {
    serving_since: Option<Duration>,
    /// The peers' requests for blocks beyond our chain, oldest first.
    claims: Vec<Claim>,
    found: Option<PeerAhead>,
    log_throttle: LogThrottle,
}

/// A peer's Deliver request that starts beyond our next block, by which the peer claims to have more blocks than this
/// node.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Claim {
    request: PeerRequest,
    /// This node's height at the last check at which a lag could still explain the peer's request.
    height: u64,
    since: Duration,
    repeated_at: Duration,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The peer's greater height is not reported yet, because a lag of this node may still explain it.
    Watched,
    Found,
    /// The peer was confirmed to be ahead, and our chain has since grown past its height. This finding does not expire:
    /// a peer that gets a block of a second chain may stop for good, so its silence means nothing.
    Outgrown,
}

impl PeerWatch {
    /// Processes the peers' Deliver `requests` since the last call. Our `height` must have been read after they were
    /// made. Returns a peer that is ahead only when the finding is new, and at a limited rate.
    pub(super) fn look(
        &mut self,
        now: Duration,
        part: ServingRole,
        height: u64,
        requests: Vec<PeerRequest>,
    ) -> Option<&PeerAhead> {
        self.serving_since = self.serving_since.or(Some(now)).filter(|_| part != ServingRole::NotServing);
        self.claims.retain(|claim| claim.is_current(now, height));
        for request in requests {
            self.on_request(now, height, request);
        }
        let named_before = self.peers_named();
        self.watch(now, part, height);
        self.conclude(height);
        if self.peers_named() <= named_before || !self.log_throttle.try_log(now) {
            return None;
        }
        self.found.as_ref()
    }

    pub(super) const fn found(&self) -> Option<&PeerAhead> {
        self.found.as_ref()
    }

    fn peers_named(&self) -> usize {
        self.found.as_ref().map_or(0, |it| 1 + usize::from(it.of_another_organisation.is_some()))
    }

    fn on_request(&mut self, now: Duration, height: u64, request: PeerRequest) {
        self.claims.retain(|claim| !claim.is_withdrawn_by(&request));
        let mut own: Vec<_> = self.claims.iter_mut().filter(|it| it.is_of(&request.organisation)).collect();
        // A repeated request keeps the finding alive even once our chain has that block: a peer that rejects a block
        // asks for it again.
        if let Some(same) = own.iter_mut().find(|it| it.request.block == request.block) {
            same.repeated_at = now;
            return;
        }
        if request.block <= height {
            return;
        }
        let claim = Claim { request, height, since: now, repeated_at: now, stage: Stage::Watched };
        if own.len() < CLAIMS_PER_ORGANISATION_MAX {
            self.claims.push(claim);
        } else if let Some(newest) = own.pop()
            && newest.stage == Stage::Watched
            && newest.request.block < claim.request.block
        {
            *newest = claim;
        }
    }

    fn watch(&mut self, now: Duration, part: ServingRole, height: u64) {
        let Some(serving_since) = self.serving_since else { return };
        for claim in self.claims.iter_mut().filter(|it| it.stage == Stage::Watched) {
            let due = if part == ServingRole::OnlyConsenter {
                serving_since + LONE_CONSENTER_GRACE
            } else {
                serving_since.max(claim.since) + CLAIM_GRACE
            };
            claim.height = height;
            if now >= due {
                claim.stage = Stage::Found;
            }
        }
    }

    fn conclude(&mut self, height: u64) {
        let found = || self.claims.iter().filter(|it| it.stage != Stage::Watched);
        let Some(first) = found().next().cloned() else {
            self.found = None;
            return;
        };
        let of_another_organisation = found().find(|it| !it.is_of(&first.request.organisation)).cloned();
        let is_confirmed = of_another_organisation.is_some()
            || found().any(|it| it.request.is_only_organisation || it.stage == Stage::Outgrown);
        for claim in &mut self.claims {
            if is_confirmed && claim.stage == Stage::Found && claim.request.block <= height {
                claim.stage = Stage::Outgrown;
            }
        }
        self.found = Some(PeerAhead { first, of_another_organisation, is_grave: is_confirmed || height <= 1 });
    }
}

impl Claim {
    fn is_current(&self, now: Duration, height: u64) -> bool {
        let is_recent = now < self.repeated_at + REQUEST_EXPIRY;
        match self.stage {
            Stage::Watched => is_recent && self.request.block > height,
            Stage::Found => is_recent,
            Stage::Outgrown => true,
        }
    }

    fn is_of(&self, organisation: &str) -> bool {
        self.request.organisation == organisation
    }

    /// Whether `request` withdraws this claim: the same peer asks for a block that the node had all along, as after a
    /// reset.
    fn is_withdrawn_by(&self, request: &PeerRequest) -> bool {
        self.request.is_of_same_peer(request) && request.block <= self.height
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, while the height here was {}", self.request, self.height)
    }
}

impl fmt::Display for PeerAhead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a peer is ahead: {}. ", self.first)?;
        if let Some(second) = &self.of_another_organisation {
            write!(f, "Also {second}. ")?;
        }
        f.write_str(
            "If such a ledger is of this chain, the consenters have lost blocks, as after a start from an old copy or \
             an empty disk, and each new block forks the chain. Ask for that peer's height. If it is true, stop the \
             consenters and recover the channel (docs/backup-and-recovery.md#a-peer-is-ahead)",
        )
    }
}

/// How long a lone consenter must have served before a peer with more blocks is reported. After a power failure it
/// decides its last batches again, and peers may have their blocks already.
const LONE_CONSENTER_GRACE: Duration = Duration::from_secs(2);

/// How long a peer must stay ahead of this node before that is reported. This is longer than a node or frontend can lag
/// or be cut off, or both in turn, while it still counts as serving.
const CLAIM_GRACE: Duration = Duration::from_secs(60);
/// The least time between two log lines about peers that are ahead, or about peers that need pruned blocks.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// How long a peer's request is remembered without a repeat. By default, a refused peer waits at most an hour before it
/// asks some orderer again.
pub(super) const REQUEST_EXPIRY: Duration = Duration::from_secs(90 * 60);

pub(super) const CLAIMS_PER_ORGANISATION_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use super::ServingRole::{NotServing, OneOfSeveral, OnlyConsenter};
    use super::*;

    const MEMORY_S: u64 = REQUEST_EXPIRY.as_secs();

    fn request(organisation: &str, block: u64) -> PeerRequest {
        let (peer, address) = (format!("peer0.{organisation}"), "host".to_owned());
        let organisation = organisation.to_owned();
        PeerRequest { block, peer, address, organisation, is_only_organisation: false, pruned_below: None }
    }

    /// Runs checks, each given as: the second, the node's part, its height, and the block that a peer has asked for.
    /// Returns the second of each finding, with the block and the height that it names.
    fn findings(watch: &mut PeerWatch, looks: &[(u64, ServingRole, u64, Option<u64>)]) -> Vec<(u64, u64, u64)> {
        let look = |&(second, part, height, block): &(u64, ServingRole, u64, Option<u64>)| {
            let requests = Vec::from_iter(block.map(|block| request("a", block)));
            let found = watch.look(Duration::from_secs(second), part, height, requests)?;
            Some((second, found.first.request.block, found.first.height))
        };
        looks.iter().filter_map(look).collect()
    }

    /// The watch of a lone consenter that has served since second 0.
    fn settled() -> PeerWatch {
        PeerWatch { serving_since: Some(Duration::ZERO), ..PeerWatch::default() }
    }

    /// Runs one check, and returns whether the warning after it is grave, if there is one.
    fn gravity(watch: &mut PeerWatch, second: u64, height: u64, requests: &[PeerRequest]) -> Option<bool> {
        watch.look(Duration::from_secs(second), OnlyConsenter, height, requests.to_vec());
        watch.found().map(PeerAhead::is_grave)
    }

    #[test]
    fn an_only_consenter_warns_at_once_and_once_and_its_growing_chain_takes_nothing_back() {
        let mut watch = PeerWatch::default();
        let looks = [
            (0, OnlyConsenter, 3, None),
            (5, OnlyConsenter, 3, Some(4)),
            (6, OnlyConsenter, 9, Some(4)),
            (7, NotServing, 9, Some(4)),
            (99, OnlyConsenter, 9, Some(u64::MAX)),
        ];
        assert_eq!(findings(&mut watch, &looks), [(5, 4, 3)]);
        let warning = watch.found().map(ToString::to_string).unwrap_or_default();
        assert!(warning.contains("peer0.a at host asked for the blocks from 4 on, while the height here was 3."));
    }

    #[test]
    fn the_word_of_one_organisation_is_not_grave_and_ends_when_it_is_not_repeated() {
        for block in [4, u64::MAX] {
            let (mut watch, asked) = (settled(), [request("a", block)]);
            assert_eq!(gravity(&mut watch, 10, 3, &asked), Some(false));
            assert_eq!(gravity(&mut watch, 3610, 9, &asked), Some(false));
            assert_eq!(gravity(&mut watch, 3609 + MEMORY_S, 9, &[]), Some(false));
            assert_eq!(gravity(&mut watch, 3610 + MEMORY_S, 9, &[]), None);
        }
    }

    #[test]
    fn any_peer_is_believed_while_the_chain_has_only_its_genesis_block() {
        assert_eq!(gravity(&mut settled(), 10, 1, &[request("a", 7)]), Some(true));
    }

    #[test]
    fn a_confirmed_warning_ends_with_the_requests_unless_the_chain_has_outgrown_them() {
        let of_only = vec![PeerRequest { is_only_organisation: true, ..request("a", 7) }];
        for requests in [of_only, vec![request("a", 7), request("b", 8)]] {
            for (height, left) in [(6, None), (7, Some(true))] {
                let mut watch = settled();
                assert_eq!(gravity(&mut watch, 10, 3, &requests), Some(true));
                assert_eq!(gravity(&mut watch, 11, height, &[]), Some(true));
                assert_eq!(gravity(&mut watch, 9 * MEMORY_S, height, &[]), left);
            }
        }
    }

    #[test]
    fn only_the_peer_that_made_a_claim_takes_it_back() {
        let mut watch = settled();
        assert_eq!(gravity(&mut watch, 10, 3, &[request("a", 7), request("b", 7)]), Some(true));
        let neighbour = PeerRequest { peer: "peer1.a".to_owned(), ..request("a", 1) };
        let namesake = PeerRequest { organisation: "c".to_owned(), ..request("a", 1) };
        assert_eq!(gravity(&mut watch, 11, 3, &[neighbour, namesake]), Some(true));
        assert_eq!(gravity(&mut watch, 12, 3, &[request("a", 1)]), Some(false));
        assert_eq!(gravity(&mut watch, 13, 3, &[request("b", 3)]), None);
    }

    #[test]
    fn an_organisation_that_floods_takes_few_places_and_hides_no_other() {
        let mut watch = settled();
        let flood: Vec<_> = (100..200).map(|block| request("a", block)).collect();
        assert_eq!(gravity(&mut watch, 10, 3, &flood), Some(false));
        assert_eq!(watch.claims.len(), CLAIMS_PER_ORGANISATION_MAX);
        assert_eq!(gravity(&mut watch, 11, 3, &[request("b", 7)]), Some(true));
        assert!(watch.found().is_some_and(|it| it.to_string().contains("Also peer0.b")));
    }

    #[test]
    fn a_request_from_before_the_service_counts_only_if_the_start_does_not_bring_its_blocks() {
        let start = |height| {
            let looks = [
                (0, NotServing, 3, Some(9)),
                (100, NotServing, 7, None),
                (101, OnlyConsenter, 8, None),
                (103, OnlyConsenter, height, None),
            ];
            findings(&mut PeerWatch::default(), &looks)
        };
        assert!(start(9).is_empty());
        assert_eq!(start(8), [(103, 9, 8)]);
    }

    #[test]
    fn a_node_that_always_lags_a_little_never_warns() {
        let looks: Vec<_> = (0..300).map(|second| (second, OneOfSeveral, second, Some(second + 14))).collect();
        assert!(findings(&mut PeerWatch::default(), &looks).is_empty());
    }

    #[test]
    fn one_of_several_warns_after_a_minute_of_unbroken_service_whatever_is_asked_meanwhile() {
        let part = |second| if second == 40 { NotServing } else { OneOfSeveral };
        let looks: Vec<_> = (0..300).map(|second| (second, part(second), 3, Some(second + 9))).collect();
        assert_eq!(findings(&mut PeerWatch::default(), &looks), [(101, 9, 3)]);
    }

    #[test]
    fn a_request_that_is_met_hides_no_further_one() {
        let looks = [
            (0, OneOfSeveral, 3, Some(4)),
            (1, OneOfSeveral, 3, Some(50)),
            (2, OneOfSeveral, 4, None),
            (60, OneOfSeveral, 4, None),
            (61, OneOfSeveral, 4, None),
        ];
        assert_eq!(findings(&mut PeerWatch::default(), &looks), [(61, 50, 4)]);
    }
}
