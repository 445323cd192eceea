//! Gives the `Life` what the node finds at its start.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use bytes::Bytes;
use channel_life::life::{Found, Input, Survey};
use fabric_proto::ChannelId;

use super::survey::Material;
use super::{Performer, ends_start, failure};
use crate::channels::registrar::store::StoredJoins;
use crate::channels::registrar::{Inner, empty_removed};
use crate::tasks::spawn_blocking;

type Surveyed = (ChannelId, anyhow::Result<(Survey, Material)>);

impl Performer<'_> {
    /// Finishes removals, takes over what Fabric's orderer has left, and resumes the channels that are joined.
    pub(in crate::channels::registrar) async fn start(mut self, mut joins: StoredJoins) -> anyhow::Result<()> {
        empty_removed(&self.inner.data_dir);
        for id in &joins.removing {
            self.run(Input::ResumeRemoval(id.clone())).await?;
        }
        let inner = Arc::clone(self.inner);
        let reading = spawn_blocking(move || {
            let failed = inner.take_over(&mut joins)?;
            anyhow::Ok((failed, inner.survey_all(&joins.joined)))
        });
        let (failed, surveyed) = reading.await.context("reading the ledgers")??;
        let mut all: Vec<_> = failed.into_iter().map(|(id, why)| (id, Found::NotTakenOver(why))).collect();
        for (id, surveyed) in surveyed {
            let found = match surveyed {
                Ok((survey, material)) => {
                    self.materials.insert(id.clone(), material);
                    Found::Joined(survey)
                }
                Err(error) if ends_start(&error) => return Err(error),
                Err(error) => Found::Unreadable(failure(&error)),
            };
            all.push((id, found));
        }
        self.run(Input::Start(all)).await
    }
}

impl Inner {
    /// Surveys these channels in parallel, and returns them in the same order. Blocks the thread.
    fn survey_all(&self, joined: &[(ChannelId, Bytes)]) -> Vec<Surveyed> {
        let (next, surveyed) = (AtomicUsize::new(0), Mutex::new(Vec::with_capacity(joined.len())));
        let survey_some = || {
            while let Some((at, (id, block))) = joined.iter().enumerate().nth(next.fetch_add(1, Ordering::Relaxed)) {
                let opened = self.open_joined(id, block.clone());
                let channel = opened.and_then(|(join, ledger)| self.survey_checked(join, ledger));
                surveyed.lock().unwrap_or_else(PoisonError::into_inner).push((at, (id.clone(), channel)));
            }
        };
        let threads = SURVEYED_AT_ONCE.min(joined.len());
        std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(survey_some))));
        let mut surveyed = surveyed.into_inner().unwrap_or_else(PoisonError::into_inner);
        surveyed.sort_unstable_by_key(|(at, _)| *at);
        surveyed.into_iter().map(|(_, channel)| channel).collect()
    }
}

/// Much of a survey is waiting for the disk.
const SURVEYED_AT_ONCE: usize = 16;
