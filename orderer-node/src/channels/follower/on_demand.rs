//! How a process that serves a channel pulls: only what is not pushed to it, and only with a certificate.
//!
//! Its peers rely on it for more than their own policy checks: on a channel of type etcdraft, one orderer alone satisfies that.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use block_store::certificate::{CertificateVerifier, Seats};
use block_store::group::ordering_group_after;
use channel_life::serving::Sources;
use fabric_channel::ChannelConfig;
use fabric_proto::common::Block;
use fabric_proto::metadata::parse_signatures_slot;
use futures::future::join_all;
use replica_host::log::printable::bounded;
use replica_host::settings::GroupSettings;

use super::{Follower, newest_of};
use crate::ledgers::sources::{Source, witnesses};

/// Verifies the certificates of pulled blocks.
#[derive(Debug)]
pub(crate) struct Certificates {
    settings: GroupSettings,
    /// For the config sequence that was needed last.
    verifier: Mutex<Option<(u64, CertificateVerifier, Seats)>>,
}

impl Certificates {
    /// With the shared settings of a channel that names none.
    pub(crate) fn new(settings: GroupSettings) -> Self {
        Self { settings, verifier: Mutex::default() }
    }

    pub(super) fn check(&self, config: &ChannelConfig, block: &Block) -> Result<(), String> {
        let mut last = self.verifier.lock().unwrap_or_else(PoisonError::into_inner);
        let known = match last.take().filter(|(sequence, ..)| *sequence == config.sequence()) {
            Some(known) => known,
            None => {
                let group = ordering_group_after(config, 0, &self.settings).map_err(|error| error.to_string())?;
                (config.sequence(), CertificateVerifier::new(config, Arc::new(group)), Seats::of(config))
            }
        };
        let (_, verifier, seats) = last.insert(known);
        let slot0 = block.metadata.as_ref().and_then(|metadata| parse_signatures_slot(metadata).ok());
        match block.header.as_ref().zip(slot0) {
            Some((header, slot0)) if verifier.certifies_alone(header, &slot0, seats) => Ok(()),
            _ => Err("too few consenters have signed it".to_owned()),
        }
    }
}

impl Follower {
    /// Waits until blocks are wanted and some sources claim to have the next one. Returns those, each with its newest.
    /// This process may be among the sources, and others may be as far behind, so none is waited for without a claim.
    pub(super) async fn offers(&self) -> Vec<(Source, Option<u64>)> {
        let (progress, mut pause) = (&self.progress, ASKED_AGAIN_MIN);
        loop {
            if !*progress.is_wanted.borrow() {
                progress.is_starved.store(false, Ordering::Relaxed);
                progress.fault.store(None);
                pause = ASKED_AGAIN_MIN;
                // The sender is ours.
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

/// Each question costs a connection to every orderer.
const ASKED_AGAIN_MIN: Duration = Duration::from_secs(1);
const ASKED_AGAIN_MAX: Duration = Duration::from_secs(8);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::execution::catch_up::tests::world::{World, entry};

    #[test]
    fn a_pulled_block_needs_the_signatures_of_a_quorum() {
        let (world, certificates) = (World::new(), Certificates::new(GroupSettings::default()));
        let passes = |signers: &[usize]| {
            let theirs = world.ledger();
            world.append(&theirs, 0, vec![entry(1, 10)]);
            world.certify(&theirs, 1, signers);
            certificates
                .check(&world.config, &Block::decode(theirs.read(1).unwrap().unwrap().encoded()).unwrap())
                .is_ok()
        };
        assert_eq!([&[1, 2, 3][..], &[1, 2], &[1, 1, 1]].map(passes), [true, false, false]);
    }
}
