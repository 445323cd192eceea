//! Before a group takes a channel over from Fabric's orderers, fetches any later blocks that the other members have.
//!
//! Fabric's orderers do not all stop at the same block, and a block that one of them has may have reached peers. So a
//! node that replaces one asks every other member for the blocks after its own newest. No header hash is known in
//! advance: a block is accepted if a peer would accept it, by its signature set under the configuration in force.

use std::sync::Arc;

use block_store::body::read_body;
use block_store::certificate::{CertificateVerifier, Verdict};
use block_store::fetch::{BLOCKS_MAX, FetchRequest, FetchResponse, FetchedBlock};
use block_store::ledger::Ledger;
use block_store::verified_chain::{VerifiedBlock, VerifiedChain};
use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use fabric_proto::block::data_hash;
use fabric_proto::common::{Block, BlockHeader, Metadata, OrdererBlockMetadata};
use fabric_proto::metadata::block_metadata;
use frontend_client::misbehaviour::Misbehaviour;
use mod_smart::{ReplicaId, Voters};
use prost::Message as _;
use replica_host::tls::HANDSHAKE_TIMEOUT;
use tokio::sync::watch;
use tokio::time::timeout;

use super::BlockCatchUp;
use super::reading::{ReadingError, SourceConnection};
use super::source::BlockSource;
use crate::tasks::spawn_blocking;

/// The result of asking the other members whether they have blocks after this node's newest.
#[derive(Debug, Default)]
pub struct TipAnswers {
    /// The members that have no block after our newest.
    pub members: Voters,
    /// The members that did not answer, each with the reason.
    pub silent: Vec<String>,
    /// The configurations in the blocks that were fetched.
    pub configs: Vec<ChannelConfig>,
}

/// Why a member did not answer.
#[derive(Debug, thiserror::Error)]
enum NoAnswer {
    #[error(transparent)]
    Reading(#[from] ReadingError),
    #[error("no answer in time")]
    Late,
    #[error("an answer to something else")]
    OutOfPlace,
    #[error(transparent)]
    Ours(#[from] anyhow::Error),
}

impl BlockCatchUp {
    /// Asks every other member for the blocks after the ledger's newest, and stores those that a peer would accept.
    pub async fn sync_tips(&self, channel: &ChannelId, ledger: &Arc<Ledger>) -> TipAnswers {
        let mut heard = TipAnswers::default();
        for source in &self.shared.sources {
            match self.sync_with(source, channel, ledger, &mut heard.configs).await {
                Ok(()) => drop(heard.members.insert(source.replica())),
                Err(silent) => heard.silent.push(format!("{}: {silent}", source.record().name())),
            }
        }
        heard
    }

    /// Like [`Self::sync_tips`], but gives up with `None` once the group has opened the channel. From then on, a
    /// further block of Fabric's orderers would contradict the group's first block.
    pub(crate) async fn sync_tips_until_open(
        &self,
        channel: &ChannelId,
        ledger: &Arc<Ledger>,
        mut open: watch::Receiver<bool>,
    ) -> Option<TipAnswers> {
        tokio::select! {
            biased;
            _ = open.wait_for(|open| *open) => None,
            heard = self.sync_tips(channel, ledger) => Some(heard),
        }
    }

    /// Fetches one member's later blocks. On success, that member has no further block that a peer would accept.
    async fn sync_with(
        &self,
        source: &BlockSource,
        channel: &ChannelId,
        ledger: &Arc<Ledger>,
        configs: &mut Vec<ChannelConfig>,
    ) -> Result<(), NoAnswer> {
        let answer_timeout = self.shared.limits.answer_timeout_min;
        let beginning = async {
            let io = source.dial().await.map_err(ReadingError::from)?;
            Ok::<_, NoAnswer>(SourceConnection::begin(io, self.shared.group.id()).await?)
        };
        // Allow for two handshakes, because the dial may first try an address that the member has left.
        let mut reading =
            timeout(2 * HANDSHAKE_TIMEOUT + answer_timeout, beginning).await.map_err(|_| NoAnswer::Late)??;
        let mut chain = on_blocking_thread(ledger, |ledger| Ok(VerifiedChain::below(ledger, ledger.height())?)).await?;
        loop {
            let from = chain.next();
            reading.ask(&FetchRequest::Blocks { channel: channel.clone(), from, count: BLOCKS_MAX as u16 }).await?;
            loop {
                // Keep waiting as long as bytes arrive. If a slow member were taken for absent, the others could open
                // the channel without a block that it holds and that peers already have.
                let told = reading.next_within(answer_timeout, self.shared.limits.answer_timeout_max).await;
                match told.ok_or(NoAnswer::Late)?? {
                    FetchResponse::Block(given) if given.number == chain.next() => {
                        let block = match self.verify_later(channel, &chain, &given) {
                            Ok(Some(block)) => block,
                            Ok(None) => return Ok(()),
                            Err(what) => {
                                let detail = format!("channel {channel}, block {}: {what}", given.number);
                                source.record().complain(Misbehaviour::WrongSignature, &detail);
                                return Ok(());
                            }
                        };
                        let stored =
                            on_blocking_thread(ledger, move |ledger| Ok(block.store(ledger).map(|()| block)?)).await?;
                        configs.extend(stored.config().cloned());
                        chain.advance(stored);
                    }
                    FetchResponse::End(_) if chain.next() == from => {
                        reading.close().await;
                        return Ok(());
                    }
                    FetchResponse::End(_) => break,
                    _ => return Err(NoAnswer::OutOfPlace),
                }
            }
        }
    }

    /// Verifies a fetched block that follows the newest block of `chain`. `None` if the other member has cut the block
    /// but has too few signatures for it yet.
    fn verify_later(
        &self,
        channel: &ChannelId,
        chain: &VerifiedChain,
        given: &FetchedBlock,
    ) -> Result<Option<VerifiedBlock>, String> {
        let block = whole_block(chain, given)?;
        let verdict = || {
            let verifier = CertificateVerifier::new(chain.config()?, Arc::clone(&self.shared.group));
            Some(verifier.verify(block.header.as_ref()?, &Metadata::decode(given.signatures.clone()).ok()?))
        };
        match chain.verify(channel, &block) {
            Err(_) if verdict() == Some(Verdict::TooFew) => Ok(None),
            verified => verified.map(Some),
        }
    }
}

impl BlockSource {
    fn replica(&self) -> ReplicaId {
        ReplicaId(self.record().snapshot().replica)
    }
}

/// Assembles a fetched block, with the header that it must have in order to continue `chain`.
fn whole_block(chain: &VerifiedChain, given: &FetchedBlock) -> Result<Block, String> {
    let data = read_body(&given.body)?;
    let previous_hash = chain.previous_hash().ok_or("nothing is known before it")?;
    let header = BlockHeader {
        number: given.number,
        previous_hash: previous_hash.to_vec().into(),
        data_hash: data_hash(&data.data).to_vec().into(),
    };
    let slot0 = Metadata::decode(given.signatures.clone()).map_err(|error| error.to_string())?;
    let said = OrdererBlockMetadata::decode(slot0.value).map_err(|error| error.to_string())?;
    let last_config = said.last_config.ok_or("it does not name its configuration")?.index;
    let mut metadata = block_metadata(last_config, said.consenter_metadata, Vec::new());
    metadata.metadata[0] = given.signatures.clone();
    Ok(Block { header: Some(header), data: Some(data), metadata: Some(metadata) })
}

/// Runs file I/O on a blocking thread.
async fn on_blocking_thread<T: Send + 'static>(
    ledger: &Arc<Ledger>,
    work: impl FnOnce(&Ledger) -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let ledger = Arc::clone(ledger);
    spawn_blocking(move || work(&ledger)).await?
}
