//! Parsing of the update in a CONFIG_UPDATE envelope.

use bytes::Bytes;
use fabric_proto::common::{ConfigSignature, ConfigUpdateEnvelope, HeaderType, SignatureHeader};
use fabric_proto::wire::{self, Field};
use fabric_proto::{Envelope, go};

use super::error::UpdateError;
use super::preimages::Preimages;
use crate::config_tree::{Decoder, Group, TreeError, read_text};
use crate::limits::UPDATE_SIGNATURES_MAX;
use crate::msp::identity::Identity;
use crate::msp::manager::{Msps, SignedData};
use crate::msp::verdict::{SignatureVerdict, SignatureVerdicts};
use crate::wire_fields::contents;

/// A parsed update with its signatures, not yet validated.
#[derive(Debug)]
pub(super) struct Update {
    pub(super) channel_id: String,
    pub(super) read_set: Option<Group>,
    pub(super) write_set: Option<Group>,
    signed: ConfigUpdateEnvelope,
}

/// The signatures over an update, with their headers read.
pub(super) struct Signatures<'a> {
    update: &'a [u8],
    /// Each signature with the creator from its header.
    entries: Vec<(Bytes, &'a ConfigSignature)>,
}

impl Update {
    pub(super) fn read(envelope: &Envelope) -> Result<Self, UpdateError> {
        let header_type = envelope.header_type();
        if header_type != i32::from(HeaderType::ConfigUpdate) {
            return Err(UpdateError::NotAnUpdate { header_type });
        }
        // Count the signatures before decoding: an empty one has two bytes, and takes 64 once it is decoded.
        let count = contents(envelope.data(), 2).count();
        if count > UPDATE_SIGNATURES_MAX {
            return Err(UpdateError::TooManySignatures(count));
        }
        let signed =
            go::decode::<ConfigUpdateEnvelope>(envelope.data().clone()).map_err(|_| UpdateError::MalformedData)?;
        let bytes = signed.config_update.clone();
        let mut update = Self { channel_id: String::new(), read_set: None, write_set: None, signed };
        let mut decoder = Decoder::new(&bytes);
        for field in wire::fields(&bytes) {
            let field = field.map_err(TreeError::from)?;
            match (field.number, field.content()) {
                (1, Some(text)) => update.channel_id = read_text(text)?,
                (2, Some(group)) => decoder.merge_root(update.read_set.get_or_insert_default(), group)?,
                (3, Some(group)) => decoder.merge_root(update.write_set.get_or_insert_default(), group)?,
                (5, Some(entry)) => check_isolated_data(entry)?,
                _ => {}
            }
        }
        Ok(update)
    }

    pub(super) fn signatures(&self) -> Result<Signatures<'_>, UpdateError> {
        let entries = self.signed.signatures.iter().enumerate().map(|(index, entry)| {
            let header = go::decode::<SignatureHeader>(entry.signature_header.clone());
            header.map(|header| (header.creator, entry)).map_err(|_| UpdateError::MalformedSignatureHeader { index })
        });
        Ok(Signatures { update: &self.signed.config_update, entries: entries.collect::<Result<_, _>>()? })
    }
}

impl Signatures<'_> {
    /// The serialised identity that each signature claims.
    pub(super) fn creators(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.entries.iter().map(|(creator, _)| creator)
    }

    /// The identities with a valid signature over the update, each once; see [`Msps::distinct_signers`].
    pub(super) fn distinct_signers(&self, msps: &Msps) -> Vec<Identity> {
        let mut preimages = Preimages::new(self.update);
        msps.distinct_verified(self.entries.iter().map(|(creator, entry)| (&creator[..], entry)), |signer, entry| {
            signer.verify(preimages.of(&entry.signature_header), &entry.signature).is_ok()
        })
    }

    /// The verdict on each signature, in order, computed lazily.
    pub(super) fn verdicts(&self, msps: &Msps) -> impl Iterator<Item = SignatureVerdict> {
        let (mut preimages, mut verdicts) = (Preimages::new(self.update), SignatureVerdicts::new(msps));
        self.entries.iter().map(move |(identity, entry)| {
            let data = preimages.of(&entry.signature_header);
            verdicts.examine(&SignedData { data, identity, signature: &entry.signature })
        })
    }
}

/// Checks that an entry of an update's map `isolated_data` parses. Its content is not used.
fn check_isolated_data(entry: &[u8]) -> Result<(), TreeError> {
    for field in wire::fields(entry) {
        let field: Field<'_> = field?;
        if let (1, Some(key)) = (field.number, field.content()) {
            read_text(key)?;
        }
    }
    Ok(())
}
