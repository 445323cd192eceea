//! Signs blocks in parallel on their way to the ledger.
//!
//! Blocks of a channel leave the cutter in order, are signed by a pool in any order, and reach the ledger in order
//! again. What a signature covers is a function of the decided sequence and the signer's header alone
//! (fabric-channel/CONTRACT.md#block-signatures).
//!
//! While an HSM does not sign, blocks wait here. When the queue is full the group's execution waits too, as it does for
//! a slow disk, and the other members go on without this one.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use aws_lc_rs::rand;
use block_store::certificate::time::Reading;
use block_store::ledger::LedgerError;
use block_store::tentative_blocks::TentativeBlock;
use blockcutter::CutBlock;
use bytes::Bytes;
use fabric_channel::config_transaction::EnvelopeSigner as _;
use fabric_proto::common::{Block, BlockData, IdentifierHeader, MetadataSignature, SignatureHeader};
use fabric_proto::metadata::{SignerHeader, block_metadata, ordered_by, signature_preimage};
use frontend_client::finality::Finality;
use frontend_shim::identity::signing::SigningIdentity;
use frontend_shim::identity::token::TokenKey;
use futures::StreamExt as _;
use prost::Message as _;
use replica_host::stages::Stage;
use replica_host::work_pool::{PoolError, WorkPool};
use tokio::sync::{mpsc, watch};

use crate::execution::cut_times::{CutTimes, READINGS_MAX};
use crate::execution::joined::JoinedChannel;
pub use crate::execution::signature_style::SignatureStyle;
use crate::fault::{Fault, Faults};
use crate::tasks::spawn_blocking;

/// Blocks that may be waiting for their signature or for the ledger, for all channels of a group together.
pub const BLOCKS_SIGNING_MAX: usize = 64;

/// Signs blocks as this node.
#[derive(Clone, Debug)]
pub struct BlockSigner {
    identity: Arc<SigningIdentity>,
    /// When each block was cut, for the timestamp in the signature's nonce. If `None`, signatures carry no timestamp.
    cut_times: Option<CutTimes>,
}

/// A block on its way to its ledger.
#[derive(Debug)]
pub struct SigningJob {
    pub block: CutBlock,
    /// The channel that stores the block and sets the signature style.
    pub channel: Arc<JoinedChannel>,
    /// Whether the block is decided. A tentative block goes to frontends but not to the ledger.
    pub finality: Finality,
}

impl BlockSigner {
    #[must_use]
    pub const fn new(identity: Arc<SigningIdentity>) -> Self {
        Self { identity, cut_times: None }
    }

    /// Makes the signature of each [`SigningJob`] carry the time at which its block was cut, from `cut_times`.
    pub(crate) fn timed_by(self, cut_times: CutTimes) -> Self {
        Self { cut_times: Some(cut_times), ..self }
    }

    /// Starts the signing threads: one for each processor. With an HSM it is one for each PKCS#11 session, since those
    /// threads mostly wait.
    pub fn start_pool(&self, processors: usize) -> Result<WorkPool, PoolError> {
        let threads = self.identity.key().token().map_or(processors, TokenKey::sessions);
        WorkPool::start("sign", threads, BLOCKS_SIGNING_MAX)
    }

    /// Signals each renewal of the signing certificate.
    pub(crate) fn watch_renewals(&self) -> watch::Receiver<impl Send + Sync + use<>> {
        self.identity.watch_renewals()
    }

    pub(crate) fn is_in_token(&self) -> bool {
        self.identity.key().token().is_some()
    }

    /// Signs a block's header (as DER) together with the `value` of its SIGNATURES metadata. With an HSM this blocks
    /// the thread. The signature carries no timestamp, because the block may be old.
    ///
    /// # Errors
    /// The system gives no randomness, or the key cannot sign.
    pub fn sign(&self, style: SignatureStyle, value: &[u8], header_der: &[u8]) -> Result<MetadataSignature, Fault> {
        self.sign_at(None, style, value, header_der)
    }

    fn sign_at(
        &self,
        reading: Option<Reading>,
        style: SignatureStyle,
        value: &[u8],
        header_der: &[u8],
    ) -> Result<MetadataSignature, Fault> {
        let nonce = match reading {
            Some(reading) => reading.into_nonce(random()?),
            None => Bytes::copy_from_slice(&random::<NONCE_BYTES>()?),
        };
        let header = match style {
            SignatureStyle::Creator => SignerHeader::from_creator(self.identity.creator(), nonce),
            SignatureStyle::Identifier(id) => SignerHeader::from_identifier(id, nonce),
        };
        let preimage = signature_preimage(value, &header, header_der);
        let signature = self.identity.sign_block(&preimage)?;
        Ok(header.into_signature(signature.into()))
    }

    /// Finds this node's signature among `signatures`, by the signer that each one names.
    #[must_use]
    pub fn find_own(&self, style: SignatureStyle, signatures: Vec<MetadataSignature>) -> Option<MetadataSignature> {
        signatures.into_iter().find(|signature| match (SignerHeader::of(signature), style) {
            (SignerHeader::Signature(header), SignatureStyle::Creator) => {
                SignatureHeader::decode(header).is_ok_and(|header| header.creator == self.identity.creator())
            }
            (SignerHeader::Identifier(header), SignatureStyle::Identifier(id)) => {
                IdentifierHeader::decode(header).is_ok_and(|header| header.identifier == id)
            }
            _ => false,
        })
    }

    fn sign_block(&self, channel: &JoinedChannel, block: &CutBlock) -> Result<MetadataSignature, Fault> {
        let reading = self.cut_times.as_ref().and_then(|times| times.of(block));
        self.sign_at(reading, channel.style, &block.metadata_value, &block.header.der())
    }

    /// Signs a block, usually on a thread of `pool`, and retries for as long as the HSM fails. `is_alone` says that no
    /// other block is waiting.
    async fn finish_in(self, pool: WorkPool, mut job: SigningJob, is_alone: bool) -> Result<Signed, Fault> {
        // Sign a small block on this thread if no other is waiting. The trip to another thread and back costs more than
        // the signature.
        let is_small = job.block.data.iter().map(Bytes::len).sum::<usize>() <= SIGNED_AT_ONCE_BYTES_MAX;
        if is_alone && is_small && !self.is_in_token() {
            match Stage::SignBlock.within(|| self.finish(job))? {
                Attempt::Signed(signed) => return Ok(signed),
                Attempt::Again(returned) => job = returned,
            }
        }
        loop {
            let signer = self.clone();
            match pool.run(move || Stage::SignBlock.within(|| signer.finish(job))).await {
                Some(Ok(Attempt::Signed(signed))) => return Ok(signed),
                Some(Ok(Attempt::Again(returned))) => job = returned,
                Some(Err(fault)) => return Err(fault),
                None => return Err(Fault::Signing("a signing thread panicked".to_owned())),
            }
            tokio::time::sleep(TOKEN_PAUSE).await;
        }
    }

    fn finish(&self, job: SigningJob) -> Result<Attempt, Fault> {
        let signature = match self.signature(&job) {
            Err(Fault::Token(_)) => return Ok(Attempt::Again(job)),
            signature => signature?,
        };
        let SigningJob { block, channel, finality } = job;
        Ok(Attempt::Signed(match finality {
            Finality::Decided => Signed::Decided(channel, block.header.number, assemble(block, signature)),
            Finality::Tentative(regency) => {
                let CutBlock { header, header_hash, metadata_value, data, .. } = block;
                let data = BlockData { data }.encode_to_vec().into();
                let block = TentativeBlock { regency, header, header_hash, metadata_value, signature, data };
                Signed::Tentative(channel, Box::new(block))
            }
        }))
    }

    /// Signs the job's block. A decided block reuses the signature that was made when it was tentative, if there is
    /// one.
    fn signature(&self, SigningJob { block, channel, finality }: &SigningJob) -> Result<MetadataSignature, Fault> {
        let made = match finality {
            Finality::Decided => {
                channel.served.tentative().signature(block.header.number, &block.header_hash, &block.metadata_value)
            }
            Finality::Tentative(_) => None,
        };
        made.map_or_else(|| self.sign_block(channel, block), Ok)
    }
}

fn random<const BYTES: usize>() -> Result<[u8; BYTES], Fault> {
    let mut bytes = [0; BYTES];
    rand::fill(&mut bytes).map_err(|_| Fault::Signing("the system gives no randomness".to_owned()))?;
    Ok(bytes)
}

/// The encoded block with this node's signature alone.
fn assemble(block: CutBlock, signature: MetadataSignature) -> Bytes {
    let metadata = block_metadata(block.last_config, ordered_by(block.ordered_by.0), vec![signature]);
    let data = BlockData { data: block.data };
    Block { header: Some(block.header), data: Some(data), metadata: Some(metadata) }.encode_to_vec().into()
}

/// Signs blocks and appends them to their ledgers, until `jobs` is closed. A block that cannot be signed or stored
/// stops the node, because its ledger must not have a hole.
pub async fn run(mut jobs: mpsc::Receiver<SigningJob>, signer: BlockSigner, pool: WorkPool, faults: Faults) {
    let signing = futures::stream::poll_fn(|cx| {
        let job = std::task::ready!(jobs.poll_recv(cx));
        Poll::Ready(job.map(|job| signer.clone().finish_in(pool.clone(), job, jobs.is_empty())))
    });
    let mut signed = signing.buffered(BLOCKS_SIGNING_MAX).ready_chunks(BLOCKS_KEPT_AT_ONCE_MAX);
    while let Some(signed) = signed.next().await {
        // Store the blocks on a blocking thread, because the ledger writes to files and syncs whenever one is full.
        let keep = || signed.into_iter().try_for_each(|signed| signed?.keep().map_err(Fault::Ledger));
        match spawn_blocking(keep).await {
            Ok(Ok(())) => {}
            Ok(Err(fault)) => return faults.report(fault),
            Err(_) => return faults.report(Fault::Ended("ledger")),
        }
    }
}

enum Attempt {
    Signed(Signed),
    /// The HSM has failed, so the job must be retried.
    Again(SigningJob),
}

/// A block with our signature.
enum Signed {
    Decided(Arc<JoinedChannel>, u64, Bytes),
    Tentative(Arc<JoinedChannel>, Box<TentativeBlock>),
}

impl Signed {
    fn keep(self) -> Result<(), LedgerError> {
        match self {
            Self::Decided(channel, number, encoded) => {
                channel.ledger.append(number, encoded)?;
                channel.served.tentative().decided(number);
            }
            Self::Tentative(channel, block) => channel.served.tentative().put(*block),
        }
        Ok(())
    }
}

const SIGNED_AT_ONCE_BYTES_MAX: usize = 256 << 10;

const BLOCKS_KEPT_AT_ONCE_MAX: usize = 16;

const NONCE_BYTES: usize = 24;

const _: () = assert!(READINGS_MAX > 2 * BLOCKS_SIGNING_MAX);

/// The pause between attempts to sign with a failing HSM token. Attempts are cheap, because a token that is known to
/// have failed is not called.
pub(crate) const TOKEN_PAUSE: Duration = Duration::from_millis(200);
