//! Notices a peer that has blocks which the channel's nodes have forgotten
//! (docs/backup-and-recovery.md#a-peer-is-ahead).
//!
//! If all consenters begin from an old copy or an empty disk, none knows better, and they fork the chain. But a peer
//! asks for the block after its last one, and so tells its height. That is one reader's word, without proof. So it
//! gives a warning, and no verdict depends on it.

use std::fmt;
use std::time::Duration;

/// A peer's request for all blocks from one that lay beyond the next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerRequest {
    /// The first block that it wants, which is the height that it claims.
    pub block: u64,
    /// Who asked, in one short line.
    pub peer: String,
}

/// A request that no lag of this node explains. It is displayed as the warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAhead {
    request: PeerRequest,
    /// How many blocks the node had then.
    height: u64,
}

/// What a node does for the channel, as far as that bounds its lag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// It may be any distance behind.
    NotServing,
    /// Others may have a block a little earlier.
    OneOfSeveral,
    /// Every block is cut here first.
    OnlyConsenter,
}

/// Watches one request at a time, so later ones cannot put the warning off.
#[derive(Debug, Default)]
pub(super) struct PeerWatch {
    serving_since: Option<Duration>,
    /// With the time at which the watch began.
    watched: Option<(Duration, PeerRequest)>,
    /// It stays, because a second chain is no better for having outgrown the first.
    found: Option<PeerAhead>,
}

impl PeerWatch {
    /// Looks at the `furthest` request so far while the node has `height` blocks. Returns a finding once.
    pub(super) fn look(
        &mut self,
        now: Duration,
        (part, height): (Part, u64),
        furthest: Option<&PeerRequest>,
    ) -> Option<&PeerAhead> {
        if self.found.is_some() {
            return None;
        }
        self.serving_since = self.serving_since.or(Some(now)).filter(|_| part != Part::NotServing);
        let unmet = self.watched.take().filter(|(_, request)| request.block > height);
        self.watched = unmet.or_else(|| furthest.filter(|it| it.block > height).map(|it| (now, it.clone())));
        let (serving_since, (watched_since, request)) = (self.serving_since?, self.watched.as_ref()?);
        let due = if part == Part::OnlyConsenter {
            serving_since + SETTLED
        } else {
            serving_since.max(*watched_since) + PATIENCE
        };
        self.found = (now >= due).then(|| PeerAhead { request: request.clone(), height });
        self.found.as_ref()
    }

    pub(super) const fn found(&self) -> Option<&PeerAhead> {
        self.found.as_ref()
    }
}

impl fmt::Display for PeerAhead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { request: PeerRequest { block, peer }, height } = self;
        write!(
            f,
            "a peer is ahead: {peer} asked for the blocks from {block} on, while the height here was {height}. If its \
             ledger is of this chain, the consenters have lost blocks, as after a start from an old copy or an empty \
             disk, and each new block forks the chain. Ask for that peer's height. If it is true, stop the consenters \
             and recover the channel. Only a restart ends this warning (docs/backup-and-recovery.md#a-peer-is-ahead)"
        )
    }
}

/// After a power failure a node decides its last batches again, and peers may have their blocks already.
const SETTLED: Duration = Duration::from_secs(2);

/// Longer than a node or frontend can lag or be cut off, or both in turn, while it still counts as serving.
const PATIENCE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::Part::{NotServing, OneOfSeveral, OnlyConsenter};
    use super::*;

    /// Each look has its second, the node's part and height, and the furthest block asked for. Gives the seconds of
    /// the findings, with the block and the height that they name.
    fn findings(watch: &mut PeerWatch, looks: &[(u64, Part, u64, Option<u64>)]) -> Vec<(u64, u64, u64)> {
        let look = |&(second, part, height, block): &(u64, Part, u64, Option<u64>)| {
            let request = block.map(|block| PeerRequest { block, peer: "peer0".to_owned() });
            let found = watch.look(Duration::from_secs(second), (part, height), request.as_ref())?;
            Some((second, found.request.block, found.height))
        };
        looks.iter().filter_map(look).collect()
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
        assert!(warning.contains("peer0 asked for the blocks from 4 on, while the height here was 3"), "{warning}");
    }

    #[test]
    fn a_request_from_before_the_service_counts_only_if_the_start_does_not_bring_its_blocks() {
        let start = |height| {
            let looks = [
                (0, NotServing, 3, Some(9)),
                (100, NotServing, 7, Some(9)),
                (101, OnlyConsenter, 8, Some(9)),
                (103, OnlyConsenter, height, Some(9)),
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
            (2, OneOfSeveral, 4, Some(50)),
            (61, OneOfSeveral, 4, Some(50)),
            (62, OneOfSeveral, 4, Some(50)),
        ];
        assert_eq!(findings(&mut PeerWatch::default(), &looks), [(62, 50, 4)]);
    }
}
