//! Pulls the blocks that a consenter lacks, and that the members of its group have pruned, from an orderer that has
//! kept them.
//!
//! Under some policies one faulty orderer signs a block alone. So the headers come first, downwards from the tip in the
//! group's state, and a source without the true ones fails at the first range of headers that it is asked for.

use std::sync::Arc;

use anyhow::{Context as _, ensure};
use block_store::certificate::{CertificateVerifier, Verdict};
use block_store::group::OrderingGroup;
use block_store::ledger::{Ledger, Missing, Tip};
use block_store::verified_chain::VerifiedChain;
use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::common::Block;
use fabric_proto::metadata::parse_signatures_slot;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use prost::Message as _;
use tokio::time::timeout;

use super::queries::{ANSWER_TIMEOUT, FETCH_TIMEOUT};
use super::repair::{HEADER_TIME_MAX, hashes_of, verify};
use super::{Change, Ledgers};
use crate::client::Seek;
use crate::error_text::describe;
use crate::ledgers::sources::Source;
use crate::tasks::spawn_blocking;

impl Ledgers {
    /// Pulls the blocks that the ledger lacks, and returns whether a source has given them all. All sources are asked
    /// at once, so that a slow one causes no delay.
    pub(super) async fn pull_missing(
        &self,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        group: &Arc<OrderingGroup>,
        taken_up_at: u64,
        sources: &[&Source],
    ) -> bool {
        let Some(missing @ Missing { from, .. }) = ledger.missing() else { return false };
        let mut pulls = FuturesUnordered::new();
        for &source in sources {
            tracing::info!(channel = %id, from, source = source.name(), "asking an endpoint for the blocks that the consenters lack");
            pulls.push(self.pull_from(id, ledger, group, taken_up_at, missing, source).map(|end| (source.name(), end)));
        }
        while let Some((source, end)) = pulls.next().await {
            let Err(error) = end else {
                tracing::info!(channel = %id, from, source, "an endpoint has given the blocks that the consenters lack");
                return true;
            };
            tracing::warn!(channel = %id, from, source, error = describe(&error),
                "an endpoint does not give the blocks that the consenters lack");
        }
        false
    }

    async fn pull_from(
        &self,
        id: &ChannelId,
        ledger: &Arc<Ledger>,
        group: &Arc<OrderingGroup>,
        taken_up_at: u64,
        Missing { from, tip }: Missing,
        source: &Source,
    ) -> anyhow::Result<()> {
        let (mut lowest, mut tops, mut section) = (tip, vec![tip], SECTION_BLOCKS_MIN);
        while lowest.number >= from + section {
            let number = lowest.number - section;
            let (hash, _) = hashes_in_time(source, number + 1, lowest).await?;
            lowest = Tip { number, header_hash: hash[..].try_into()? };
            tops.push(lowest);
            section = SECTION_BLOCKS_MAX.min(2 * section);
        }
        let (channel, read, group) = (id.clone(), Arc::clone(ledger), Arc::clone(group));
        let beginning = move || {
            VerifiedChain::below(&read, from).map(|chain| PullVerifier {
                id: channel,
                ledger: read,
                group,
                taken_up_at,
                chain,
                verifier: None,
            })
        };
        let mut checks = spawn_blocking(beginning).await??;
        for top in tops.into_iter().rev() {
            let next = checks.chain.next();
            let (_, hashes) = hashes_in_time(source, next, top).await?;
            let mut blocks = source.open(Seek::range(next, top.number), ANSWER_TIMEOUT).await?;
            for (number, hash) in (next..).zip(hashes) {
                let block = timeout(FETCH_TIMEOUT, blocks.next()).await??.context("no block")?;
                let verifying = spawn_blocking(move || checks.verify(&block, hash).map(|it| (checks, it)));
                let (encoded, certificate);
                (checks, (encoded, certificate)) = verifying.await?.with_context(|| format!("block {number}"))?;
                let store = move |ledger: &Ledger| {
                    ledger.append(number, encoded)?;
                    Ok(ledger.certify(number, certificate)?)
                };
                self.change_ledger(id, ledger, Change::OldBlocks, store).await?;
            }
        }
        Ok(())
    }
}

/// Fetches the header hashes from block `from` to `top` under one overall timeout. Headers prove nothing until the last
/// has come, so a source could otherwise stall with a trickle of false ones.
async fn hashes_in_time(source: &Source, from: u64, top: Tip) -> anyhow::Result<(Bytes, Vec<[u8; 32]>)> {
    let time_max = ANSWER_TIMEOUT + HEADER_TIME_MAX * u32::try_from((top.number + 1).saturating_sub(from))?;
    timeout(time_max, hashes_of(source, from, top)).await.context("its headers come too slowly")?
}

/// The state needed to verify the next pulled block.
struct PullVerifier {
    id: ChannelId,
    ledger: Arc<Ledger>,
    group: Arc<OrderingGroup>,
    /// The last block from before the present group. Later blocks need the group's certificate; for earlier ones it is
    /// enough that a peer would accept them.
    taken_up_at: u64,
    chain: VerifiedChain,
    /// The verifier of block certificates, reused until the next config block.
    verifier: Option<CertificateVerifier>,
}

impl PullVerifier {
    /// Verifies the next block, and returns it encoded, with its certificate. A block keeps its first certificate, so
    /// one that frontends refuse would keep them from ever reading the block here.
    fn verify(&mut self, block: &Block, hash: [u8; 32]) -> anyhow::Result<(Bytes, Bytes)> {
        let number = self.chain.next();
        let encoded = verify(&mut self.chain, &self.id, block, hash)?;
        let Block { header, metadata, .. } = Block::decode(encoded.clone())?;
        let (header, metadata) = header.zip(metadata).context("no such block")?;
        if number > self.taken_up_at {
            let after = || CertificateVerifier::after(&self.ledger, number - 1, &self.group);
            let verifier = self.verifier.take().map_or_else(after, Ok)?;
            let verdict = verifier.verify(&header, &parse_signatures_slot(&metadata)?);
            ensure!(verdict == Verdict::Certified, "it comes without a certificate");
            self.verifier = (self.chain.config_block() != number).then_some(verifier);
        }
        Ok((encoded, metadata.metadata.into_iter().next().unwrap_or_default()))
    }
}

/// The size of the first range of headers that a source is asked for. The ranges double, so that a source can waste
/// time on only about as many false headers as it has given true ones.
const SECTION_BLOCKS_MIN: u64 = 8;

/// The largest range of headers that is fetched at once, which bounds the hashes in memory.
const SECTION_BLOCKS_MAX: u64 = 65_536;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use fabric_proto::orderer::DeliverResponse;
    use fabric_proto::orderer::deliver_response::Type;
    use futures::stream;
    use http_body_util::StreamBody;
    use hyper::body::{Frame, Incoming};
    use hyper::server::conn::http2;
    use hyper::service::service_fn;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::net::UnixListener;
    use tokio::time::sleep;

    use super::*;
    use crate::client::Endpoint;
    use crate::execution::catch_up::tests::world::{World, channel, entry};

    #[test]
    fn only_the_block_of_the_header_passes_and_only_with_a_certificate() {
        let world = World::new();
        let theirs = |bytes, signers: &[usize]| {
            let theirs = world.ledger();
            world.append(&theirs, 0, vec![entry(1, bytes)]);
            world.certify(&theirs, 1, signers);
            Block::decode(theirs.read(1).unwrap().unwrap().encoded()).unwrap()
        };
        let (ledger, hash) = (world.ledger(), theirs(10, &[1]).header.unwrap().hash());
        let passes = |block: Block| {
            let (chain, group) = (VerifiedChain::below(&ledger, 1).unwrap(), Arc::clone(&world.group));
            let ledger = Arc::clone(&ledger);
            PullVerifier { id: channel(), ledger, group, taken_up_at: 0, chain, verifier: None }
                .verify(&block, hash)
                .is_ok()
        };
        assert_eq!(
            [theirs(10, &[1, 2, 3]), theirs(10, &[1]), theirs(20, &[1, 2, 3])].map(passes),
            [true, false, false]
        );
    }

    /// Answers one caller with these blocks, each after a pause.
    async fn deliver(listener: UnixListener, blocks: Vec<Block>, pause: Duration) {
        let answer = service_fn(move |_: hyper::Request<Incoming>| {
            let frames = stream::iter(blocks.clone()).then(move |block| async move {
                sleep(pause).await;
                let message = DeliverResponse { r#type: Some(Type::Block(block)) }.encode_to_vec();
                let framed = [vec![0_u8], (message.len() as u32).to_be_bytes().to_vec(), message].concat();
                Ok::<_, Infallible>(Frame::data(Bytes::from(framed)))
            });
            let body = StreamBody::new(frames.chain(stream::pending()));
            std::future::ready(Ok::<_, Infallible>(hyper::Response::new(body)))
        });
        let (connection, _) = listener.accept().await.unwrap();
        let server = http2::Builder::new(TokioExecutor::new());
        let _ = server.serve_connection(TokioIo::new(connection), answer).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_that_gives_each_header_just_in_time_is_given_up() {
        // A paused clock leaps to the next timer while bytes are in a socket. This keeps the leaps short.
        tokio::spawn(async {
            loop {
                sleep(Duration::from_millis(10)).await;
            }
        });
        let (world, folder) = (World::new(), tempfile::tempdir().unwrap());
        let theirs = world.ledger();
        world.grow(&theirs, 9, 9);
        let block = |number: u64| Block::decode(theirs.read(number).unwrap().unwrap().encoded()).unwrap();
        for (pause, failure) in [(HEADER_TIME_MAX, None), (ANSWER_TIMEOUT / 2, Some("its headers come too slowly"))] {
            let socket = folder.path().join(pause.as_millis().to_string());
            tokio::spawn(deliver(UnixListener::bind(&socket).unwrap(), (1..9).map(block).collect(), pause));
            let source = Source::at(Endpoint::unix(&socket), world.writer());
            let error = hashes_in_time(&source, 1, theirs.tip().unwrap()).await.err();
            assert_eq!(error.map(|error| error.to_string()).as_deref(), failure);
        }
    }
}
