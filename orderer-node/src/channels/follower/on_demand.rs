//! Pulling by a process that serves a channel without a vote: it pulls only the blocks that are not pushed to it, and
//! only with a quorum's certificate.
//!
//! Its peers rely on that check, because their own may be weak: on a channel of type etcdraft, one orderer alone
//! satisfies BlockValidation.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use channel_life::serving::Sources;
use futures::future::join_all;
use replica_host::log::printable::bounded;

use super::Follower;
use crate::ledgers::queries::newest_of;
use crate::ledgers::sources::{Source, witnesses};

impl Follower {
    /// Waits until blocks are wanted and some sources claim to have the next block. Returns those sources, each with
    /// its newest block number. The others are left out, because they may be this process itself, or be equally far
    /// behind.
    pub(super) async fn offers(&self) -> Vec<(Source, Option<u64>)> {
        let (progress, mut pause) = (&self.progress, ASKED_AGAIN_MIN);
        loop {
            if !*progress.is_wanted.borrow() {
                progress.is_starved.store(false, Ordering::Relaxed);
                progress.fault.store(None);
                pause = ASKED_AGAIN_MIN;
                // The wait cannot fail, because `progress` owns the sender.
                _ = progress.is_wanted.subscribe().wait_for(|is_wanted| *is_wanted).await.is_ok();
            }
            let config = Arc::clone(&progress.config.borrow());
            let sources = self.puller.sources(&config);
            let (answers, next) = (join_all(sources.iter().map(newest_of)).await, self.ledger.certified_height());
            let fault = match answers.iter().find_map(|answer| answer.as_ref().err()) {
                Some(error) => format!("no orderer offers block {next} ({error})"),
                None => format!("no orderer offers block {next}"),
            };
            let newest =
                sources.iter().zip(&answers).filter_map(|(it, answer)| Some((it.name(), *answer.as_ref().ok()?)));
            let shown = Sources::of(newest.collect(), witnesses(&config).ok().as_ref());
            let offers = sources.into_iter().zip(answers.into_iter().map(Result::ok));
            let offers: Vec<_> = offers.filter(|(_, newest)| *newest >= Some(next)).collect();
            if !offers.is_empty() {
                progress.sources.send_replace(shown);
                return offers;
            }
            progress.fault.store(Some(Arc::new(bounded(&fault).into_owned())));
            tokio::time::sleep(pause).await;
            pause = (2 * pause).min(ASKED_AGAIN_MAX);
        }
    }
}

/// The least time between two polls for a source that has the next block. Each poll costs a connection to every
/// orderer.
const ASKED_AGAIN_MIN: Duration = Duration::from_secs(1);
const ASKED_AGAIN_MAX: Duration = Duration::from_secs(8);
