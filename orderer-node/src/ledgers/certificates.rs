//! Takes the certificates that a consenter could not collect from the orderers that have them.
//!
//! Collecting one needs the signatures of a quorum. For an old block those may never come again: one member has pruned
//! it, and another is faulty.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use block_store::certificate::{CertificateVerifier, Verdict};
use block_store::consenter_history::last_config;
use block_store::group::OrderingGroup;
use block_store::ledger::Ledger;
use block_store::verified_chain::VerifiedChain;
use bytes::Bytes;
use channel_life::metadata_votes::names;
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use fabric_proto::metadata::{parse_signatures_slot, signatures_slot};
use futures::future::select_ok;
use prost::Message as _;
use tokio::time::timeout;

use super::{Change, Ledgers};
use crate::client::{Content, Seek};
use crate::ledgers::sources::Source;
use crate::tasks::spawn_blocking;

impl Ledgers {
    /// Fetches the certificates that the ledger's newest blocks lack. All orderers are asked at once, so that a slow
    /// one causes no delay. After a move, those of the `newest` configuration may have the certificates, or only those
    /// that made the blocks.
    pub(crate) async fn fetch_certificates(
        self: &Arc<Self>,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        group: &Arc<OrderingGroup>,
        newest: &ChannelConfig,
    ) -> anyhow::Result<()> {
        let read = Arc::clone(ledger);
        let known = spawn_blocking(move || VerifiedChain::below(&read, read.certified_height())).await??;
        let sources = known.config().into_iter().chain([newest]).flat_map(|config| self.others.all_addresses(config));
        let sources: BTreeMap<_, _> = sources.map(|source| (source.name().to_owned(), source)).collect();
        ensure!(!sources.is_empty(), "there is no other orderer");
        let asked = sources.values().map(|source| Box::pin(self.certificates_from(id, ledger, group, source)));
        timeout(FETCH_TIME_MAX, select_ok(asked)).await?.map(drop)
    }

    async fn certificates_from(
        self: &Arc<Self>,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        group: &Arc<OrderingGroup>,
        source: &Source,
    ) -> anyhow::Result<()> {
        let (next, last) = (ledger.certified_height(), ledger.height().saturating_sub(1));
        // The certificates may have come meanwhile, and the source would log an empty range as a bad request.
        if next > last {
            return Ok(());
        }
        let seek = Seek::range(next, last).with_content(Content::HeadersWithSignatures);
        let (mut blocks, mut verifier) = (source.open(seek, FETCH_TIME_MAX).await?, None);
        for number in next..=last {
            let given = blocks.next().await?.context("the blocks end early")?;
            let (channel, ours, group) = (id.clone(), Arc::clone(ledger), Arc::clone(group));
            let name = source.name().to_owned();
            let certificate;
            (certificate, verifier) =
                spawn_blocking(move || verify(&channel, &ours, number, &group, verifier, &name, given)).await??;
            let certify = move |ledger: &Ledger| Ok(ledger.certify(number, certificate)?);
            self.change_ledger(id, ledger, Change::OldBlocks, certify).await?;
        }
        Ok(())
    }
}

/// Returns the certificate of the block that `source` has given, if it certifies our own block of that number. Also
/// returns the verifier, unless the next block needs another one.
fn verify(
    id: &ChannelId,
    ledger: &Ledger,
    number: u64,
    group: &Arc<OrderingGroup>,
    verifier: Option<CertificateVerifier>,
    source: &str,
    given: Block,
) -> anyhow::Result<(Bytes, Option<CertificateVerifier>)> {
    let (header, metadata) =
        given.header.filter(|it| it.number == number).zip(given.metadata).context("no such block")?;
    ensure!(metadata.encoded_len() <= METADATA_BYTES_MAX, "the certificate of block {number} is padded");
    let slot0 = parse_signatures_slot(&metadata)?;
    let verifier = verifier.map_or_else(|| CertificateVerifier::after(ledger, number - 1, group), Ok)?;
    ensure!(verifier.verify(&header, &slot0) == Verdict::Certified, "block {number} comes without a certificate");
    let (ours, config_block) = (ledger.read(number)?.context("it is pruned")?, last_config(ledger, number)?);
    if header != ours.header {
        // Only log this sign of a fork, and keep serving. A faulty orderer could otherwise stop the channel by showing
        // a block of an earlier chain of the same name, even one with the same genesis block.
        tracing::error!(channel = %id, number, source,
            "another orderer has a certified block in the place of the one here, which has no certificate. If the channel \
             was recovered without this node, remove it here and join it with the newest config block. Otherwise, unless \
             that orderer has an earlier chain of this name, consenters have started from old copies or empty disks, and \
             the chain is forking: stop the clients, keep all ledgers, and see \
             docs/backup-and-recovery.md#a-quorum-has-lost-blocks");
        bail!("it has another block {number}");
    }
    ensure!(names(&slot0.value, config_block), "the certificate of block {number} names another config block");
    Ok((signatures_slot(slot0.value, slot0.signatures), (config_block != number).then_some(verifier)))
}

/// The largest metadata accepted with a fetched certificate: half of what other processes accept from this node. A
/// block keeps its first certificate, so a padded one would keep them from ever reading the block here.
const METADATA_BYTES_MAX: usize = 512 << 10;

/// How long fetching certificates may take. A source that lacks the certificate too keeps the request waiting, which
/// delays a fast-forward.
const FETCH_TIME_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel, entry};

    #[test]
    fn only_a_quorum_certifies_and_only_our_block_under_our_configuration() {
        let world = World::new();
        let ours = world.ledger();
        world.append(&ours, 0, vec![entry(1, 10)]);
        let theirs = |last_config, bytes, signers: &[usize]| {
            let theirs = world.ledger();
            world.append(&theirs, last_config, vec![entry(1, bytes)]);
            world.certify(&theirs, 1, signers);
            Block::decode(theirs.read(1).unwrap().unwrap().encoded()).unwrap()
        };
        let passes = |given| verify(&channel(), &ours, 1, &world.group, None, "another", given).is_ok();
        let mut padded = theirs(0, 10, &[1, 2, 3]);
        assert!(passes(padded.clone()));
        padded.metadata.as_mut().unwrap().metadata.push(vec![0; METADATA_BYTES_MAX].into());
        let false_ones = [theirs(0, 10, &[1, 2]), theirs(0, 20, &[1, 2, 3]), theirs(1, 10, &[1, 2, 3]), padded];
        assert_eq!(false_ones.map(passes), [false; 4]);
    }
}
