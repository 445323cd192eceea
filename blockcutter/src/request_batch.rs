//! Builds a request batch: several envelopes in the body of one request.
//!
//! Envelopes that were admitted to one channel under one configuration keep their order; channels are written in the
//! order of their names, new configurations last. The size is known at any time without encoding anything.

use std::collections::BTreeMap;

use bytes::Bytes;
use fabric_proto::ChannelId;
use mod_smart::codec::Writer;

use crate::command::{config_bytes, envelope_bytes, group_bytes, write_config, write_envelopes};
use crate::limits::{BODY_BYTES_MAX, COMMANDS_MAX, ENVELOPES_MAX};
use crate::ordered::EnvelopeDigest;

/// Collects envelopes into the body of one request.
#[derive(Debug, Default)]
pub struct RequestBatchBuilder {
    /// The ordinary envelopes, by channel and by the config sequence that they were admitted under.
    groups: BTreeMap<(ChannelId, u64), Group>,
    configs: Vec<(ChannelId, u64, Bytes)>,
    envelopes: usize,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Group {
    envelopes: Vec<Bytes>,
    /// The digests of those envelopes that were pushed with one.
    digests: Vec<EnvelopeDigest>,
}

impl RequestBatchBuilder {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether the body would stay within [`crate::limits`] with this envelope.
    #[must_use]
    pub fn has_room_for(&self, channel: &ChannelId, sequence: u64, envelope: &Bytes) -> bool {
        let is_known = self.groups.contains_key(&(channel.clone(), sequence));
        let header = if is_known { 0 } else { group_bytes(channel) };
        self.envelopes < ENVELOPES_MAX
            && (is_known || self.has_space_for_command())
            && self.bytes + header + envelope_bytes(envelope) <= BODY_BYTES_MAX
    }

    /// Whether the body would stay within [`crate::limits`] with this CONFIG envelope.
    #[must_use]
    pub fn has_room_for_config(&self, channel: &ChannelId, envelope: &Bytes) -> bool {
        self.has_space_for_command() && self.bytes + config_bytes(channel, envelope) <= BODY_BYTES_MAX
    }

    fn has_space_for_command(&self) -> bool {
        self.groups.len() + self.configs.len() < COMMANDS_MAX
    }

    /// Appends an ordinary envelope, admitted under this config sequence, to those of its channel.
    pub fn push(&mut self, channel: &ChannelId, sequence: u64, envelope: Bytes) {
        self.push_digested(channel, sequence, envelope, None);
    }

    /// Appends an ordinary envelope like [`Self::push`], with its digest if the caller has it.
    pub fn push_digested(
        &mut self,
        channel: &ChannelId,
        sequence: u64,
        envelope: Bytes,
        digest: Option<EnvelopeDigest>,
    ) {
        self.envelopes += 1;
        self.bytes += envelope_bytes(&envelope);
        let group = self.groups.entry((channel.clone(), sequence)).or_insert_with(|| {
            self.bytes += group_bytes(channel);
            Group::default()
        });
        group.envelopes.push(envelope);
        group.digests.extend(digest);
    }

    /// The digests of the ordinary envelopes, in the order of the body. `None` if any was pushed without its digest.
    #[must_use]
    pub fn digests(&self) -> Option<Vec<EnvelopeDigest>> {
        let digests: Vec<_> = self.groups.values().flat_map(|group| &group.digests).copied().collect();
        (digests.len() == self.envelopes).then_some(digests)
    }

    /// Adds a CONFIG envelope that updates this config sequence. It is encoded after all ordinary envelopes.
    pub fn push_config(&mut self, channel: &ChannelId, sequence: u64, envelope: Bytes) {
        self.bytes += config_bytes(channel, &envelope);
        self.configs.push((channel.clone(), sequence, envelope));
    }

    /// The number of envelopes, CONFIG envelopes included.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.envelopes + self.configs.len()
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Length of the body so far, in bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Encodes the batch as a request body.
    #[must_use]
    pub fn finish(self) -> Bytes {
        let mut writer = Writer::with_capacity(self.bytes);
        self.write(&mut writer);
        let body = writer.finish();
        assert_eq!(body.len(), self.bytes, "the size kept is not the size written");
        body
    }

    /// Appends the encoded body to `writer`. Its length is [`Self::bytes`].
    pub fn write(&self, writer: &mut Writer) {
        for ((channel, sequence), Group { envelopes, .. }) in &self.groups {
            write_envelopes(writer, channel, *sequence, envelopes);
        }
        for (channel, sequence, envelope) in &self.configs {
            write_config(writer, channel, *sequence, envelope);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::command::{Command, decode};

    #[test]
    fn digests_have_the_order_of_the_body_or_are_absent() {
        let mut batch = RequestBatchBuilder::new();
        for (number, name, sequence) in [(1, "b", 0), (2, "a", 1), (3, "b", 0), (4, "a", 0)] {
            batch.push_digested(&channel(name), sequence, vec![number].into(), Some([number; 32]));
        }
        batch.push_config(&channel("a"), 1, Bytes::new());
        let digests = batch.digests().unwrap();
        let commands = decode(batch.finish()).unwrap();
        assert!(commands.iter().flat_map(Command::ordinary_envelopes).map(|it| [it[0]; 32]).eq(digests));
        let mut partial = RequestBatchBuilder::new();
        partial.push(&channel("a"), 0, Bytes::new());
        partial.push_digested(&channel("a"), 0, Bytes::new(), Some([0; 32]));
        assert_eq!(partial.digests(), None);
    }

    fn channel(name: &str) -> ChannelId {
        ChannelId::new(name).unwrap()
    }

    #[test]
    fn envelopes_are_grouped_by_channel_in_their_order() {
        let (a, b) = (channel("a"), channel("b"));
        let mut batch = RequestBatchBuilder::new();
        assert!(batch.is_empty());
        batch.push_config(&a, 1, Bytes::from("config"));
        for (channel, sequence, envelope) in [(&b, 0, "b1"), (&a, 1, "a1"), (&b, 0, "b2"), (&a, 1, ""), (&a, 0, "a0")] {
            batch.push(channel, sequence, Bytes::from(envelope));
        }
        let (len, bytes) = (batch.len(), batch.bytes());
        let body = batch.finish();
        assert_eq!((len, bytes), (6, body.len()));
        let expected = vec![
            Command::Envelopes { channel: a.clone(), sequence: 0, envelopes: vec![Bytes::from("a0")] },
            Command::Envelopes { channel: a.clone(), sequence: 1, envelopes: vec![Bytes::from("a1"), Bytes::new()] },
            Command::Envelopes { channel: b, sequence: 0, envelopes: vec![Bytes::from("b1"), Bytes::from("b2")] },
            Command::Config { channel: a, sequence: 1, envelope: Bytes::from("config") },
        ];
        assert_eq!(decode(body), Ok(expected));
    }

    #[test]
    fn a_bundle_knows_when_it_is_full() {
        let ch = channel("ch");
        let mut batch = RequestBatchBuilder::new();
        for _ in 0..ENVELOPES_MAX {
            assert!(batch.has_room_for(&ch, 0, &Bytes::new()));
            batch.push(&ch, 0, Bytes::new());
        }
        assert!(!batch.has_room_for(&ch, 0, &Bytes::new()));
        assert!(decode(batch.finish()).is_ok());

        let exact = BODY_BYTES_MAX - group_bytes(&ch) - envelope_bytes(&Bytes::new());
        let envelope = Bytes::from(vec![0; exact + 1]);
        let mut batch = RequestBatchBuilder::new();
        assert!(!batch.has_room_for(&ch, 0, &envelope));
        assert!(batch.has_room_for(&ch, 0, &envelope.slice(1..)));
        batch.push(&ch, 0, envelope.slice(1..));
        assert!(!batch.has_room_for(&ch, 0, &Bytes::new()));
        assert!(decode(batch.finish()).is_ok());
    }
}
