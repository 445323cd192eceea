//! Takes the certificates that a consenter could not collect from the orderers that have them.
//!
//! Collecting one needs the signatures of a quorum. For an old block those may never come again: one member has pruned it,
//! and another is faulty.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use block_store::certificate::{CertificateVerifier, Verdict};
use block_store::consenter_history::last_config;
use block_store::group::OrderingGroup;
use block_store::ledger::Ledger;
use channel_life::metadata_votes::names;
use fabric_proto::ChannelId;
use fabric_proto::common::Metadata;
use fabric_proto::metadata::{parse_signatures_slot, signatures_slot};
use futures::future::select_ok;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::Change;
use crate::channels::registrar::Inner;
use crate::channels::registrar::sources::Source;
use crate::client::{Content, Seek};

impl Inner {
    /// Asks all sources at once, so that a slow one delays nothing that another has.
    pub(super) async fn fetch_certificates(
        self: &Arc<Self>,
        channel @ (id, _): (&ChannelId, &Arc<Ledger>),
        group: &Arc<OrderingGroup>,
        sources: &[Source],
    ) {
        if sources.is_empty() {
            return;
        }
        let asked = sources.iter().map(|source| Box::pin(self.certificates_from(channel, group, source)));
        if let Ok(Err(error)) = timeout(TURN, select_ok(asked)).await {
            tracing::debug!(channel = %id, error = format!("{error:#}"), "no orderer gives the missing certificates");
        }
    }

    async fn certificates_from(
        self: &Arc<Self>,
        channel @ (_, ledger): (&ChannelId, &Arc<Ledger>),
        group: &Arc<OrderingGroup>,
        source: &Source,
    ) -> anyhow::Result<()> {
        let (next, last) = (ledger.certified_height(), ledger.height().saturating_sub(1));
        let seek = Seek::range(next, last).with_content(Content::HeadersWithSignatures);
        let (mut blocks, mut verifier) = (source.open(seek, TURN).await?, None);
        for number in next..=last {
            let metadata = blocks.next().await?.and_then(|block| block.metadata).context("the blocks end early")?;
            let (slot0, ledger, group) = (parse_signatures_slot(&metadata)?, Arc::clone(ledger), Arc::clone(group));
            let certificate = signatures_slot(slot0.value.clone(), slot0.signatures.clone());
            verifier = spawn_blocking(move || verify((&ledger, number), &group, verifier, &slot0)).await??;
            self.change_ledger(channel, Change::OldBlocks, move |it| Ok(it.certify(number, certificate)?)).await?;
        }
        Ok(())
    }
}

/// Verifies a certificate against our own block. Gives the verifier back if it does for the next block too.
fn verify(
    (ledger, number): (&Ledger, u64),
    group: &Arc<OrderingGroup>,
    verifier: Option<CertificateVerifier>,
    slot0: &Metadata,
) -> anyhow::Result<Option<CertificateVerifier>> {
    let verifier = verifier.map_or_else(|| CertificateVerifier::after(ledger, number - 1, group), Ok)?;
    let (block, config_block) = (ledger.read(number)?.context("it is pruned")?, last_config(ledger, number)?);
    ensure!(verifier.verify(&block.header, slot0) == Verdict::Certified, "block {number} comes without a certificate");
    ensure!(names(&slot0.value, config_block), "the certificate of block {number} names another config block");
    Ok((config_block != number).then_some(verifier))
}

/// A source that lacks the certificate too keeps the request waiting, and a late start waits for that.
const TURN: Duration = Duration::from_secs(10);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::BlockMetadata;
    use prost::Message as _;

    use super::*;
    use crate::channels::catch_up::tests::world::{World, entry};

    #[test]
    fn only_a_quorum_certifies_and_only_our_block_under_our_configuration() {
        let world = World::new();
        let ours = world.ledger();
        world.append(&ours, 0, vec![entry(1, 10)]);
        let passes = |last_config, bytes, signers: &[usize]| {
            let theirs = world.ledger();
            world.append(&theirs, last_config, vec![entry(1, bytes)]);
            world.certify(&theirs, 1, signers);
            let metadata = BlockMetadata::decode(theirs.read(1).unwrap().unwrap().metadata()).unwrap();
            verify((&ours, 1), &world.group, None, &parse_signatures_slot(&metadata).unwrap()).is_ok()
        };
        assert!(passes(0, 10, &[1, 2, 3]));
        assert_eq!([passes(0, 10, &[1, 2]), passes(0, 20, &[1, 2, 3]), passes(1, 10, &[1, 2, 3])], [false; 3]);
    }
}
