//! The data of a CONFIG payload: a whole configuration with the update that led to it.

use bytes::Bytes;
use fabric_proto::common::Envelope;
use fabric_proto::{canonical, wire};
use prost::Message as _;

use crate::config_tree::{ConfigTree, Decoder, Encoder, TreeError};

/// The message `ConfigEnvelope`, its configuration kept without loss.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ConfigContent {
    /// The configuration; absent only in invalid transactions.
    pub config: Option<ConfigTree>,
    /// The CONFIG_UPDATE envelope that led to it; absent in block 0.
    pub last_update: Option<Envelope>,
}

impl ConfigContent {
    /// Reads the data of a CONFIG payload.
    pub fn decode(bytes: &Bytes) -> Result<Self, TreeError> {
        Self::read(bytes, Decoder::new(bytes))
    }

    /// Reads only the sequence and the update from the data of a CONFIG payload; the root group has no members. Fails
    /// exactly when [`Self::decode`] does.
    pub fn outline(bytes: &Bytes) -> Result<Self, TreeError> {
        Self::read(bytes, Decoder::without_members(bytes))
    }

    fn read<'a>(bytes: &'a Bytes, mut decoder: Decoder<'a>) -> Result<Self, TreeError> {
        let mut content = Self::default();
        for field in wire::fields(bytes) {
            let field = field?;
            match (field.number, field.content()) {
                (1, Some(part)) => decoder.merge_tree(content.config.get_or_insert_default(), part)?,
                (2, Some(part)) => content
                    .last_update
                    .get_or_insert_default()
                    .merge(bytes.slice_ref(part))
                    .map_err(|_| TreeError::Malformed)?,
                _ => {}
            }
        }
        Ok(content)
    }

    /// The data of a CONFIG payload in canonical form, equal on every replica.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(self.config.as_ref(), self.last_update.as_ref())
    }
}

/// Encodes the data of a CONFIG payload, like [`ConfigContent::encode`], without having to own the configuration and
/// the update.
pub(crate) fn encode(config: Option<&ConfigTree>, last_update: Option<&Envelope>) -> Vec<u8> {
    let update = last_update.map(|update| canonical::encode(&update.payload, &update.signature));
    Encoder::run(&|out| {
        config.iter().for_each(|config| out.message(1, &|out| config.write(out)));
        update.iter().for_each(|update| out.message(2, &|out| out.raw(update)));
    })
}
