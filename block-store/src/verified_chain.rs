//! Verifies a chain from outside block by block, as a peer does.
//!
//! It checks the number, previous hash, encoding and data hash of each block, and a signature set that satisfies
//! BlockValidation under the configuration in force (fabric-channel/CONTRACT.md#onboarding).

use bytes::Bytes;
use fabric_channel::{BlockVerifier, ChannelConfig};
use fabric_proto::ChannelId;
use fabric_proto::block::is_config;
use fabric_proto::common::{Block, BlockHeader, Metadata};
use fabric_proto::metadata::{parse_signatures_slot, signatures_slot};
use prost::Message as _;
use replica_host::log::printable::bounded;

use crate::consenter_history::{HistoryError, config_of, last_config};
use crate::ledger::{Ledger, LedgerError, Tip};

/// The state of a chain's verification: the number, previous hash and configuration that the next block must match.
#[derive(Debug, Default)]
pub struct VerifiedChain {
    next: u64,
    previous_hash: Option<[u8; 32]>,
    /// The configuration in force. `None` before block 0.
    rules: Option<Rules>,
}

#[derive(Debug)]
struct Rules {
    /// The number of the config block.
    number: u64,
    config: ChannelConfig,
    verifier: BlockVerifier,
}

/// A block that [`VerifiedChain`] has accepted.
#[derive(Debug)]
pub struct VerifiedBlock {
    number: u64,
    hash: [u8; 32],
    encoded: Bytes,
    slot0: Bytes,
    config: Option<ChannelConfig>,
}

impl VerifiedChain {
    /// Creates a verifier that expects block `next`, and trusts the blocks below it that `ledger` holds. Reads files.
    ///
    /// # Errors
    /// The ledger lacks block `next - 1` or its config block, or cannot be read.
    pub fn below(ledger: &Ledger, next: u64) -> Result<Self, HistoryError> {
        let Some(number) = next.checked_sub(1) else { return Ok(Self::default()) };
        let header_hash = ledger.read(number)?.ok_or(HistoryError::Missing(number))?.header.hash();
        let config_block = last_config(ledger, number)?;
        Ok(Self::after(Tip { number, header_hash }, config_block, config_of(ledger, config_block)?))
    }

    /// Creates a verifier that expects the block after the trusted block `tip`. `config`, from block `config_block`, is
    /// in force there.
    pub fn after(tip: Tip, config_block: u64, config: ChannelConfig) -> Self {
        Self {
            next: tip.number + 1,
            previous_hash: Some(tip.header_hash),
            rules: Some(Rules::new(config_block, config)),
        }
    }

    /// The number of the next block.
    pub const fn next(&self) -> u64 {
        self.next
    }

    /// The hash of the newest block's header.
    pub const fn previous_hash(&self) -> Option<[u8; 32]> {
        self.previous_hash
    }

    /// The configuration in force. None before block 0.
    pub fn config(&self) -> Option<&ChannelConfig> {
        self.rules.as_ref().map(|rules| &rules.config)
    }

    /// The number of the config block in force.
    pub fn config_block(&self) -> u64 {
        self.rules.as_ref().map_or(0, |rules| rules.number)
    }

    /// Verifies the next block. Block 0 has no signatures, so the caller must know that it is the right one.
    pub fn verify(&self, channel: &ChannelId, block: &Block) -> Result<VerifiedBlock, String> {
        if block.is_unhashed_genesis() {
            return Err("it has no data hash, and nothing else vouches for its data".to_owned());
        }
        self.verify_trusted(channel, block)
    }

    /// Verifies the next block, for a caller who knows that block 0 has the right data and not only the right header.
    /// Accepts a block 0 without a data hash.
    pub fn verify_trusted(&self, channel: &ChannelId, block: &Block) -> Result<VerifiedBlock, String> {
        let bytes = block.metadata.as_ref().map_or(0, |metadata| metadata.encoded_len());
        if bytes > SIGNATURES_BYTES_MAX {
            return Err(format!("its signatures take {bytes} bytes, and {SIGNATURES_BYTES_MAX} are allowed"));
        }
        let number = self.next;
        let hash = match &self.rules {
            Some(Rules { verifier, .. }) => {
                let previous = self.previous_hash.as_ref().map(|hash| &hash[..]);
                verifier.verify_block(block, number, previous).map_err(bounded_message)?;
                block.header.as_ref().map(BlockHeader::hash).ok_or("it has no header")?
            }
            None => check_first(block)?,
        };
        let mut block = block.clone();
        if let Some(rules) = &self.rules {
            rules.keep_good_signatures(&mut block);
        }
        let slot0 = block.metadata.as_ref().and_then(|metadata| metadata.metadata.first()).cloned().unwrap_or_default();
        let config = if is_config(block.entries()) {
            let has_consenters = self.config().is_some_and(|config| config.legacy_type().is_none());
            let read = if has_consenters { ChannelConfig::from_block } else { ChannelConfig::from_past_block };
            let config = read(&block).map_err(bounded_message)?;
            if config.channel_id() != channel {
                return Err(format!("it configures the channel {}", config.channel_id()));
            }
            Some(config)
        } else {
            None
        };
        Ok(VerifiedBlock { number, hash, encoded: block.encode_to_vec().into(), slot0, config })
    }

    /// Does `block` prove a fork? It does if it has the next number and valid signatures, but a previous hash other
    /// than ours.
    pub fn is_contradicted_by(&self, block: &Block) -> bool {
        let (Some(rules), Some(ours), Some(header)) = (&self.rules, self.previous_hash, &block.header) else {
            return false;
        };
        header.previous_hash != ours[..] && rules.verifier.verify_block(block, self.next, None).is_ok()
    }

    /// Skips ahead to block `number` under the same configuration. That block's previous hash is not checked, only its
    /// signatures.
    pub fn skip_to(&mut self, number: u64) {
        if number > self.next {
            (self.next, self.previous_hash) = (number, None);
        }
    }

    /// Makes `block`, which the caller has stored, the newest block of the chain.
    pub fn advance(&mut self, block: VerifiedBlock) {
        self.next = block.number + 1;
        self.previous_hash = Some(block.hash);
        if let Some(config) = block.config {
            self.rules = Some(Rules::new(block.number, config));
        }
    }
}

impl VerifiedBlock {
    /// The hash of the block's header.
    pub const fn hash(&self) -> [u8; 32] {
        self.hash
    }

    /// The encoded block, without invalid or repeated signatures.
    pub fn encoded(&self) -> Bytes {
        self.encoded.clone()
    }

    /// The block's configuration, if it is a config block.
    pub const fn config(&self) -> Option<&ChannelConfig> {
        self.config.as_ref()
    }

    /// Appends the block to `ledger` and certifies it. Writes files.
    pub fn store(&self, ledger: &Ledger) -> Result<(), LedgerError> {
        ledger.append(self.number, self.encoded.clone())?;
        ledger.certify(self.number, self.slot0.clone())
    }
}

impl Rules {
    fn new(number: u64, config: ChannelConfig) -> Self {
        Self { number, verifier: BlockVerifier::new(&config), config }
    }

    fn keep_good_signatures(&self, block: &mut Block) {
        let (Some(header), Some(metadata)) = (&block.header, &mut block.metadata) else { return };
        let Ok(slot0) = parse_signatures_slot(metadata) else { return };
        let Metadata { value, signatures } = good_signatures(&self.verifier, header, slot0);
        metadata.metadata[0] = signatures_slot(value, signatures);
    }
}

/// Drops the invalid and repeated signatures of a fetched block. Peers ignore those, so the sender can add some
/// unnoticed. But other members would report this node as misbehaving if it forwarded them.
pub fn good_signatures(verifier: &BlockVerifier, header: &BlockHeader, mut slot0: Metadata) -> Metadata {
    let (der, mut signers) = (header.der(), Vec::new());
    slot0.signatures.retain(|signature| {
        let signer = verifier.verify_signature(&der, &slot0.value, signature).ok();
        signer.filter(|signer| !signers.contains(signer)).map(|signer| signers.push(signer)).is_some()
    });
    slot0
}

/// The size limit of a fetched block's metadata. The sender could otherwise pad it until the ledger's record has no
/// space for the certificate. The signatures of a hundred consenters, with their identities, take a fifth of this.
const SIGNATURES_BYTES_MAX: usize = 1 << 20;

/// Truncates an error message, which may quote whole fields of an unverified block and which callers keep.
fn bounded_message(why: impl std::fmt::Display) -> String {
    bounded(&why.to_string()).into_owned()
}

fn check_first(block: &Block) -> Result<[u8; 32], String> {
    let header = block.header.as_ref().ok_or("it has no header")?;
    if header.number != 0 || !header.previous_hash.is_empty() {
        return Err("it is not the first block of a chain".to_owned());
    }
    if !header.fits_trusted(block.entries()) {
        return Err("its data hash is not that of its data".to_owned());
    }
    if !is_config(block.entries()) {
        return Err("it configures no channel".to_owned());
    }
    Ok(header.hash())
}
