//! Takes the [samples](channel_life::forks) of this node's chains. That may read files, so no verdict waits for it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use block_store::ledger::{Ledger, Tip};
use channel_life::forks::{self, Chain};
use fabric_proto::ChannelId;
use mod_smart::GroupId;

use crate::channels::registrar::{HostedGroup, Inner};

/// The latest samples of each channel in each group.
#[derive(Debug, Default)]
pub(super) struct Samples(ArcSwap<BTreeMap<(GroupId, ChannelId), Taken>>);

#[derive(Debug)]
struct Taken {
    from: Weak<Ledger>,
    samples: Vec<Tip>,
}

impl Samples {
    /// None if they are of an earlier ledger of that name.
    pub(super) fn of(&self, group: GroupId, id: &ChannelId, ledger: &Arc<Ledger>) -> Option<Vec<Tip>> {
        let all = self.0.load();
        let taken = all.get(&(group, id.clone())).filter(|it| it.from.as_ptr() == Arc::as_ptr(ledger))?;
        Some(taken.samples.clone())
    }
}

/// A ledger as a chain. It reads headers only, so a faulty member gains little by asking for old blocks.
pub(in crate::channels::registrar) struct Headers<'a>(pub &'a Ledger);

impl Chain for Headers<'_> {
    fn tip(&self) -> Option<Tip> {
        self.0.tip()
    }

    fn earlier_hash(&self, number: u64) -> Option<[u8; 32]> {
        Some(self.0.links(number + 1, 1).ok()?.first()?.previous_hash)
    }
}

/// Takes them again and again, for as long as there is the registrar.
pub(in crate::channels::registrar) async fn sample_chains(registrar: Weak<Inner>) {
    while let Some(inner) = registrar.upgrade() {
        let jobs: Vec<_> = inner.hosting.list().iter().flat_map(|hosted| jobs_of(hosted)).collect();
        drop(inner);
        let taking = tokio::task::spawn_blocking(|| jobs.into_iter().filter_map(Job::run).collect());
        let (Ok(taken), Some(inner)) = (taking.await, registrar.upgrade()) else { return };
        inner.judges.samples.0.store(Arc::new(taken));
        drop(inner);
        tokio::time::sleep(PAUSE).await;
    }
}

/// One ledger, with the samples that the other members have reported.
struct Job {
    key: (GroupId, ChannelId),
    ledger: Weak<Ledger>,
    theirs: Vec<Vec<Tip>>,
}

fn jobs_of(hosted: &HostedGroup) -> Vec<Job> {
    let host = &hosted.group.sessions;
    let mut reports = host.keyring.reports().all(hosted.me);
    reports.retain(|(member, _)| *member != hosted.me);
    let job = |id: &ChannelId, ledger| Job {
        key: (hosted.id(), id.clone()),
        ledger: Arc::downgrade(ledger),
        theirs: reports.iter().map(|(_, report)| report.samples_of(id).to_vec()).collect(),
    };
    host.channels.list().iter().map(|(id, channel)| job(id, &channel.ledger)).collect()
}

impl Job {
    fn run(self) -> Option<((GroupId, ChannelId), Taken)> {
        let samples = forks::samples(&Headers(&*self.ledger.upgrade()?), self.theirs.iter().map(Vec::as_slice));
        Some((self.key, Taken { from: self.ledger, samples }))
    }
}

const PAUSE: Duration = Duration::from_secs(1);
