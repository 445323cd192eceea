//! Takes the [samples](channel_life::forks) of block hashes that members compare to detect a fork. That may read files,
//! so it runs apart from the health checks.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use block_store::ledger::{Ledger, Tip};
use channel_life::forks;
use channel_life::forks::Chain;
use channel_life::serving::Presence;
use fabric_proto::ChannelId;
use fabric_proto::block::header_hash;
use mod_smart::GroupId;

use super::Health;
use super::verdicts::LedgerSamples;
use crate::groups::hosting::HostedGroup;
use crate::health::serving::IDLE_SHARE;
use crate::tasks::spawn_blocking;

/// Gives fork detection access to a ledger. It reads headers only, so a faulty member gains little by asking for old
/// blocks.
pub(crate) struct Headers<'a>(pub &'a Ledger);

impl Chain for Headers<'_> {
    fn tip(&self) -> Option<Tip> {
        self.0.tip()
    }

    /// The header hash of an earlier block, if the next block confirms it. Headers are read without their checksum, so
    /// a damaged one would otherwise pass for a fork.
    fn earlier_hash(&self, number: u64) -> Option<[u8; 32]> {
        let [next, own] = self.0.links(number + 1, 2).ok()?.try_into().ok()?;
        Some(header_hash(number, &own.previous_hash, &own.data_hash)).filter(|hash| *hash == next.previous_hash)
    }
}

/// Periodically samples the block hashes of all ledgers for fork detection, for as long as the `Health` exists.
pub(crate) async fn sample_chains(weak: Weak<Health>) {
    while let Some(health) = weak.upgrade() {
        let began = Instant::now();
        let jobs: Vec<_> = health.hosting.list().iter().flat_map(|hosted| jobs_of(hosted)).collect();
        drop(health);
        let taking = spawn_blocking(|| jobs.into_iter().filter_map(Job::run).collect());
        let (Ok(taken), Some(health)) = (taking.await, weak.upgrade()) else { return };
        health.verdicts.samples.0.store(Arc::new(taken));
        drop(health);
        // Pause in proportion to the work done, because a faulty member can ask for old headers of every channel again
        // and again.
        tokio::time::sleep((began.elapsed() * IDLE_SHARE).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// One ledger to sample, with the block hashes that this node and the other members have last reported for it.
struct Job {
    key: (GroupId, ChannelId),
    ledger: Weak<Ledger>,
    own: Vec<Tip>,
    theirs: Vec<Vec<Tip>>,
}

fn jobs_of(hosted: &HostedGroup) -> Vec<Job> {
    let of_other = |(member, presence)| match presence {
        Presence::Reporting(report) if member != hosted.me => Some(report),
        _ => None,
    };
    let reports: Vec<_> = hosted.presences().into_iter().filter_map(of_other).collect();
    let own = hosted.group.sessions.keyring.reports().own();
    let job = |id: &ChannelId, ledger| Job {
        key: (hosted.id(), id.clone()),
        ledger: Arc::downgrade(ledger),
        own: own.samples_of(id).to_vec(),
        theirs: reports.iter().map(|report| report.samples_of(id).to_vec()).collect(),
    };
    hosted.group.sessions.channels.list().iter().map(|(id, channel)| job(id, &channel.ledger)).collect()
}

impl Job {
    fn run(self) -> Option<((GroupId, ChannelId), LedgerSamples)> {
        let samples =
            forks::samples(&Headers(&*self.ledger.upgrade()?), &self.own, self.theirs.iter().map(Vec::as_slice));
        Some((self.key, LedgerSamples { from: self.ledger, samples }))
    }
}

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;

    use super::*;
    use crate::execution::catch_up::tests::world::World;

    #[test]
    fn a_damaged_header_gives_no_sample() {
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let (truth, ledger) = (world.ledger(), Ledger::open(folder.path()).unwrap());
        world.grow(&truth, 7, 7);
        (0..7).for_each(|number| ledger.append(number, truth.read(number).unwrap().unwrap().encoded()).unwrap());
        ledger.close_segment().unwrap();
        drop(ledger);
        let (hash, file) = (|number| truth.header_hash(number).unwrap(), folder.path().join("blocks-000000.seg"));
        let mut bytes = fs::read(&file).unwrap();
        let in_block_4 = bytes.windows(32).position(|it| it == hash(3).unwrap()).unwrap();
        bytes[in_block_4] ^= 1;
        fs::write(&file, bytes).unwrap();
        let ledger = Ledger::open(folder.path()).unwrap();
        assert_eq!([2, 3, 4, 5].map(|number| Headers(&ledger).earlier_hash(number)), [hash(2), None, None, hash(5)]);
    }
}
