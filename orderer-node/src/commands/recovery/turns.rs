//! Shares the time of a recovery among the sources that nobody has named
//! (docs/internals/disaster-recovery.md#sources-that-nobody-has-named).
//!
//! A source that answers just in time would keep the others waiting, so each is cut off at the end of its turn. The
//! turns grow, because a repair, or the proof of a genesis block, begins anew in each turn.

use std::time::Duration;

use tokio::time::timeout;

/// A ledger that takes blocks from sources.
pub(super) trait LedgerFiller {
    type Source;

    fn height(&self) -> u64;

    fn is_damaged(&self) -> bool;

    /// Takes all that the source gives. An error stops the recovery.
    async fn read(&self, source: &Self::Source) -> anyhow::Result<()>;

    fn on_cut_off(&self, source: &Self::Source, turn: Duration);
}

/// Reads the endpoints, and then the peers. Returns the sources that are too slow.
pub(super) async fn take_turns<F: LedgerFiller>(
    ledger: &F,
    endpoints: Vec<F::Source>,
    peers: impl Future<Output = anyhow::Result<Vec<F::Source>>>,
) -> anyhow::Result<Vec<F::Source>> {
    let mut slow = bounded_rounds(ledger, endpoints).await?;
    let peers = peers.await?;
    slow.extend(bounded_rounds(ledger, peers).await?);
    // Keep reading the slow sources, with ever longer turns, while the ledger is empty or damaged, or while they still
    // add blocks.
    let (mut height, mut turn) = (ledger.height(), LONG_TURN);
    while !slow.is_empty() && (height == 0 || height < ledger.height() || ledger.is_damaged()) {
        (height, turn) = (ledger.height(), turn.saturating_mul(2));
        slow = round(ledger, slow, turn).await?;
    }
    Ok(slow)
}

/// Reads the sources in rounds, with growing time limits, until all are finished or a round at the longest limit adds
/// no block. Returns the sources that were cut off in the last round.
async fn bounded_rounds<F: LedgerFiller>(ledger: &F, mut sources: Vec<F::Source>) -> anyhow::Result<Vec<F::Source>> {
    let mut turn = TURN_MIN;
    while !sources.is_empty() {
        let height = ledger.height();
        sources = round(ledger, sources, turn).await?;
        if turn == LONG_TURN && ledger.height() == height {
            break;
        }
        turn = LONG_TURN.min(turn * 2);
    }
    Ok(sources)
}

/// Reads each source for at most `turn`. Returns the sources that were cut off.
async fn round<F: LedgerFiller>(ledger: &F, sources: Vec<F::Source>, turn: Duration) -> anyhow::Result<Vec<F::Source>> {
    let mut unfinished = Vec::new();
    for source in sources {
        let read = timeout(turn, ledger.read(&source)).await;
        if let Ok(read) = read {
            read?;
        } else {
            ledger.on_cut_off(&source, turn);
            unfinished.push(source);
        }
    }
    Ok(unfinished)
}

/// How long a source is read at first.
const TURN_MIN: Duration = Duration::from_secs(5);

/// A source that gives no block in a turn of this length is left out.
const LONG_TURN: Duration = Duration::from_secs(600);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::cell::Cell;

    use tokio::time::{Instant, sleep};

    use super::*;

    /// It takes so many seconds for a repair, and for each block up to its height.
    #[derive(Clone, Copy, Debug, PartialEq)]
    struct Source {
        seconds: u64,
        height: u64,
    }

    const STALLING: Source = Source { seconds: 1 << 20, height: 100 };

    /// All turns from the shortest to the first long one.
    const ROUNDS_S: u64 = 5 + 10 + 20 + 40 + 80 + 160 + 320 + 600;

    #[derive(Default)]
    struct Ledger {
        height: Cell<u64>,
        is_damaged: Cell<bool>,
    }

    impl LedgerFiller for Ledger {
        type Source = Source;

        fn height(&self) -> u64 {
            self.height.get()
        }

        fn is_damaged(&self) -> bool {
            self.is_damaged.get()
        }

        async fn read(&self, source: &Source) -> anyhow::Result<()> {
            while self.is_damaged() || self.height() < source.height {
                sleep(Duration::from_secs(source.seconds)).await;
                if !self.is_damaged.replace(false) {
                    self.height.set(self.height() + 1);
                }
            }
            Ok(())
        }

        fn on_cut_off(&self, _: &Source, _: Duration) {}
    }

    impl Ledger {
        fn of_height(height: u64) -> Self {
            Self { height: Cell::new(height), ..Self::default() }
        }

        /// Who is left out, and after how many seconds.
        async fn fill(&self, endpoints: &[Source], peers: &[Source]) -> (Vec<Source>, u64) {
            let (start, peers) = (Instant::now(), std::future::ready(anyhow::Ok(peers.to_vec())));
            (take_turns(self, endpoints.to_vec(), peers).await.unwrap(), start.elapsed().as_secs())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_whole_ledger_leaves_out_a_source_that_gives_nothing_in_a_long_turn() {
        assert_eq!(Ledger::of_height(5).fill(&[STALLING], &[]).await, (vec![STALLING], ROUNDS_S));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_source_is_read_for_as_long_as_it_gives_blocks() {
        let ledger = Ledger::of_height(5);
        let (left_out, _) = ledger.fill(&[STALLING, Source { seconds: 400, height: 10 }], &[]).await;
        assert_eq!((left_out, ledger.height()), (vec![STALLING], 10));
    }

    #[tokio::test(start_paused = true)]
    async fn an_empty_or_damaged_ledger_waits_for_a_source_that_needs_more_than_a_long_turn() {
        for ledger in [Ledger::of_height(0), Ledger { is_damaged: Cell::new(true), ..Ledger::of_height(5) }] {
            let (left_out, _) = ledger.fill(&[STALLING, Source { seconds: 3000, height: 5 }], &[]).await;
            assert_eq!((left_out, ledger.height(), ledger.is_damaged()), (vec![STALLING], 5, false));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_empty_ledger_reads_the_peers_before_it_waits_for_a_slow_endpoint() {
        let (ledger, peer) = (Ledger::of_height(0), Source { seconds: 1, height: 3 });
        assert_eq!(ledger.fill(&[STALLING], &[peer]).await, (vec![STALLING], ROUNDS_S + 3));
        assert_eq!(ledger.height(), 3);
    }
}
