//! Refuses input whose cost is out of proportion to its size, before any of it is decoded.
//!
//! Fabric's formats let a count multiply a size. Each signature of an update covers the whole update, and an entry of
//! two bytes becomes a structure of a hundred. Peers accept such input, and earlier releases may have ordered it, so
//! the parsers have to read it. These checks run before the parsers, wherever something new comes in: at admission, at
//! a join, and for ordered commands from the level that has the checks. Stored blocks are not checked.
//!
//! Malformed input passes if its legible part does, because the parser then refuses it with a better reason. See
//! docs/reference/limits.md#memory-and-hashing-for-one-input.

mod estimate;

use bytes::Bytes;
use fabric_proto::{Envelope, canonical, wire};
use thiserror::Error;

use self::estimate::Estimate;
use crate::config::bundle::Bundle;
use crate::limits::{
    BLOCK_SIGNATURES_MAX, ESTIMATED_BYTES_BASE, ESTIMATED_PER_BYTE, HASHED_BYTES_BASE, HASHED_PER_BYTE,
    UPDATE_SIGNATURES_MAX,
};
use crate::msp::manager::Msps;
use crate::update::config_change::update_in;
use crate::update::most_signatures_count;
use crate::wire_fields::{contents, last_content as last};

/// Why an input is too costly to be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Excess {
    /// Too many signatures. Each one costs a hash of all signed bytes.
    #[error(
        "it has {count} signatures, more than {count_max}, which is the limit over {signed} signed bytes: leave out \
         those that no policy needs, or sign less at a time"
    )]
    Signatures {
        count: usize,
        count_max: usize,
        /// The number of bytes that each signature covers.
        signed: usize,
    },
    /// The input has so many small parts that decoding it would take too much memory.
    #[error(
        "its {bytes} bytes would take about {memory} bytes of memory, more than {memory_max}: remove empty or repeated \
         entries from its lists, and groups that nothing uses"
    )]
    Memory {
        /// The size of the input.
        bytes: usize,
        /// The estimated memory, in bytes.
        memory: u64,
        /// The limit for an input of this size.
        memory_max: u64,
    },
    /// Validating the input's certificates would hash too many bytes, because there are many, and their CAs'
    /// certificates are long.
    #[error(
        "checking its certificates would hash about {hashed} bytes, more than {hashed_max}: list fewer certificates in \
         MSPs and policies, or use shorter authority certificates and revocation lists"
    )]
    Hashing {
        /// The estimated number of hashed bytes.
        hashed: u64,
        /// The limit for an input of this size.
        hashed_max: u64,
    },
}

/// Checks that the data of a CONFIG_UPDATE envelope is not too costly to evaluate. Its read set and write set may each
/// repeat the structure of the present configuration, so twice the cost of that configuration is allowed on top.
pub fn check_update(present: &Bundle, data: &[u8]) -> Result<(), Excess> {
    let update = last(data, 1);
    check_signatures(present, data)?;
    let present = Estimate::of_tree(present.tree());
    let sets = Estimate::of_roots(contents(update, 2).chain(contents(update, 3)));
    check(&sets, data.len(), &present)
}

/// How many signatures the data of a CONFIG_UPDATE envelope may have. Every organization may sign an update of any
/// size, or a large channel could be unable to change.
#[must_use]
pub fn update_signatures_max(present: &Msps, data: &[u8]) -> usize {
    signatures_max(last(data, 1).len(), data.len()).max(present.iter().count()).min(UPDATE_SIGNATURES_MAX)
}

/// Checks that a CONFIG envelope, with the update in it, is not too costly to evaluate after the configuration
/// `present`. If it passes, its block passes [`check_block`].
pub fn check_transaction(present: &Bundle, envelope: &Envelope) -> Result<(), Excess> {
    check_config(envelope.data())?;
    // Find the payload of `last_update`. Protobuf merges a message that occurs twice, so the last payload counts.
    let payload = contents(envelope.data(), 2).flat_map(|update| contents(update, 1)).last().unwrap_or_default();
    Envelope::decode(canonical::encode(payload, &[])).map_or(Ok(()), |update| check_update(present, update.data()))
}

/// A lenient limit on the signatures in a CONFIG envelope. The envelope may come from a correct frontend of an earlier
/// release, which would resend it for ever if it were refused. Fails only if the update has too many signatures and
/// more than a few of them are invalid or repeated. So to cause much hashing, a sender needs as many valid identities.
pub fn check_useless_signatures(present: &Bundle, envelope: &Envelope) -> Result<(), Excess> {
    let Ok(update) = update_in(envelope.data()) else { return Ok(()) };
    let count = check_signatures(present, update.data());
    count.or_else(|excess| if most_signatures_count(present, &update) { Ok(()) } else { Err(excess) })
}

fn check_signatures(present: &Bundle, data: &[u8]) -> Result<(), Excess> {
    check_count(contents(data, 2).count(), update_signatures_max(present.msps(), data), last(data, 1).len())
}

/// Checks that a marshalled block is not too costly to decode, including the configuration in it. For a block with
/// which a node starts on a channel, such as a join block.
pub fn check_block(block: &Bytes) -> Result<(), Excess> {
    check_lists(block)?;
    // Only the first envelope matters: a block with several is no config block, and its envelopes are not parsed.
    let envelope = list(block, 2).next().and_then(|entry| Envelope::decode(block.slice_ref(entry)).ok());
    envelope.filter(Envelope::is_config).map_or(Ok(()), |envelope| check_config(envelope.data()))
}

/// Checks that the block in a marshalled `DeliverResponse` is not too costly to decode. The cost of a configuration is
/// checked only in block 0. A later config block has its signatures verified before it is read, and refusing one that
/// was ordered would end the chain there.
pub fn check_delivered(response: &Bytes) -> Result<(), Excess> {
    // If the field `block` occurs several times, protobuf merges them into one block, so check their concatenation.
    let blocks = contents(response, 2);
    let block = match contents(response, 2).nth(1) {
        Some(_) => Bytes::from(blocks.flatten().copied().collect::<Vec<u8>>()),
        None => response.slice_ref(last(response, 2)),
    };
    let numbers = contents(&block, 1).flat_map(wire::fields).flatten().filter(|field| field.number == 1);
    match numbers.filter_map(|field| field.varint()).last() {
        None | Some(0) => check_block(&block),
        Some(_) => check_lists(&block),
    }
}

/// Checks that a marshalled block has not too many envelopes, metadata slots or signatures for its size. Every block
/// that an orderer has made passes, whatever its configuration costs.
pub fn check_lists(block: &[u8]) -> Result<(), Excess> {
    let entries = list(block, 2).count() + list(block, 3).count();
    check(&Estimate::of_byte_strings(entries), block.len(), &Estimate::default())?;
    // Check the first two metadata slots: LAST_CONFIG can hold signatures just as SIGNATURES does.
    list(block, 3).take(2).try_for_each(check_block_signatures)
}

/// The items of a marshalled block's list: its envelopes if `number` is 2, and its metadata slots if it is 3.
fn list(block: &[u8], number: u64) -> impl Iterator<Item = &[u8]> {
    contents(block, number).flat_map(|list| contents(list, 1))
}

/// Checks that a block's metadata slot SIGNATURES has not too many signatures for its size.
pub fn check_block_signatures(slot: &[u8]) -> Result<(), Excess> {
    let value = last(slot, 1).len();
    check_count(contents(slot, 2).count(), signatures_max(value, slot.len()).min(BLOCK_SIGNATURES_MAX), value)
}

/// Checks that the configuration in a CONFIG envelope's data is not too costly to decode. The limit depends only on its
/// own size and not on the previous configuration, which a node that joins with this one does not have.
fn check_config(content: &[u8]) -> Result<(), Excess> {
    let estimate = Estimate::of_roots(contents(content, 1).flat_map(|config| contents(config, 2)));
    check(&estimate, contents(content, 1).map(<[u8]>::len).sum(), &Estimate::default())
}

fn check(estimate: &Estimate, bytes: usize, present: &Estimate) -> Result<(), Excess> {
    let memory = estimate.memory();
    let memory_max = ESTIMATED_BYTES_BASE + ESTIMATED_PER_BYTE * bytes as u64 + 2 * present.memory();
    if memory > memory_max {
        return Err(Excess::Memory { bytes, memory, memory_max });
    }
    let (hashed, hashed_max) = (estimate.hashed(present), hashed_max(bytes) + 2 * present.hashed(present));
    if hashed > hashed_max { Err(Excess::Hashing { hashed, hashed_max }) } else { Ok(()) }
}

fn check_count(count: usize, count_max: usize, signed: usize) -> Result<(), Excess> {
    if count > count_max { Err(Excess::Signatures { count, count_max, signed }) } else { Ok(()) }
}

fn signatures_max(signed: usize, bytes: usize) -> usize {
    usize::try_from(hashed_max(bytes) / signed.max(1) as u64).unwrap_or(usize::MAX)
}

const fn hashed_max(bytes: usize) -> u64 {
    HASHED_BYTES_BASE + HASHED_PER_BYTE * bytes as u64
}
