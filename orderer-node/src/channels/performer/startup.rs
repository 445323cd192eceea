//! At the node's start, reads the joined channels from the disk and gives them to the channels' state machine, `Life`.

use std::sync::Arc;

use anyhow::Context as _;
use bytes::Bytes;
use channel_life::life::{Found, Input, Survey};
use fabric_proto::ChannelId;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use super::{Performer, SurveyedLedger, ends_start, failure};
use crate::data_folder::store::StoredJoins;
use crate::ledgers::empty_removed;
use crate::life_lock::Work;
use crate::tasks::{spawn, spawn_blocking};

type Surveyed = (ChannelId, anyhow::Result<(Survey, SurveyedLedger)>);

impl Performer<'_> {
    /// Finishes removals, takes over what Fabric's orderer has left, and resumes the channels that are joined.
    pub(crate) async fn start(mut self, mut joins: StoredJoins) -> anyhow::Result<()> {
        empty_removed(&self.registrar.data_dir);
        for id in &joins.removing {
            self.run(Input::ResumeRemoval(id.clone())).await?;
        }
        let registrar = Arc::clone(self.registrar);
        self.life.begin(Work::Node("taking over the chains of the orderer that was here before"));
        let taking = spawn_blocking(move || registrar.take_over(&mut joins).map(|failed| (failed, joins.joined)));
        let (failed, joined) = taking.await.context("reading the ledgers")??;
        let surveyed = self.survey_all(joined).await?;
        let mut all: Vec<_> = failed.into_iter().map(|(id, why)| (id, Found::NotTakenOver(why))).collect();
        for (id, surveyed) in surveyed {
            let found = match surveyed {
                Ok((survey, source)) => {
                    self.surveyed_ledgers.insert(id.clone(), source);
                    Found::Joined(survey)
                }
                Err(error) if ends_start(&error) => return Err(error),
                Err(error) => Found::Unreadable(failure(&error)),
            };
            all.push((id, found));
        }
        self.run(Input::Start(all)).await
    }

    /// Reads the ledgers of these channels in parallel, to determine this node's role in each. The results keep the
    /// order.
    async fn survey_all(&mut self, joined: Vec<(ChannelId, Bytes)>) -> anyhow::Result<Vec<Surveyed>> {
        let (turns, mut surveys) = (Arc::new(Semaphore::new(SURVEYED_AT_ONCE)), Vec::new());
        for (id, block) in joined {
            let (registrar, turns, channel) = (Arc::clone(self.registrar), Arc::clone(&turns), id.clone());
            let read = move || {
                registrar
                    .ledgers
                    .open_joined(&channel, block)
                    .and_then(|(join, ledger)| registrar.survey_checked(join, ledger))
            };
            let survey = spawn(async move {
                let _turn = turns.acquire().await;
                spawn_blocking(read).await
            });
            surveys.push((id, AbortOnDropHandle::new(survey)));
        }
        let mut surveyed = Vec::new();
        for (id, survey) in surveys {
            self.life.begin(Work::Channel(id.clone(), "reading its ledger"));
            surveyed.push((id, survey.await?.context("reading the ledgers")?));
        }
        Ok(surveyed)
    }
}

/// How many ledgers are read at once when the node starts. The reading mostly waits for the disk.
const SURVEYED_AT_ONCE: usize = 16;
