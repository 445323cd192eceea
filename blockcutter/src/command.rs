//! The format of request bodies: the commands that a client can submit.
//!
//! A body is a sequence of commands; an empty body is an empty list. Decoding shares the body's memory and checks every
//! count and length before it allocates. The encoding is canonical: a decoded body encodes to the same bytes. Envelopes
//! and genesis blocks are opaque here; [`crate::admission`] validates them.

use bytes::Bytes;
use fabric_proto::block::Tip;
use fabric_proto::{ChannelId, ChannelIdError};
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::quorum::REPLICAS_MAX;
use mod_smart::{Regency, ReplicaId};

use crate::level::Level;
use crate::limits::{BODY_BYTES_MAX, COMMANDS_MAX, CONFIG_BLOCK_BYTES_MAX, ENVELOPES_MAX, ORDERED_DIGESTS_MAX};
use crate::ordered::EnvelopeDigest;

/// One command of a request body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Order these envelopes, in this order.
    Envelopes {
        channel: ChannelId,
        /// The config sequence under which the envelopes were admitted.
        sequence: u64,
        /// Marshalled envelopes in canonical form.
        envelopes: Vec<Bytes>,
    },
    /// Put the next configuration in force.
    Config {
        channel: ChannelId,
        /// The config sequence that the envelope updates.
        sequence: u64,
        /// A marshalled CONFIG envelope.
        envelope: Bytes,
    },
    /// A vote to cut a block, because the sender's batch timer for it has fired. Replicas only.
    CutAfterTimeout {
        channel: ChannelId,
        /// The number of the block to cut.
        number: u64,
    },
    /// A vote to open a channel that the sender's administrator has joined. Replicas only.
    OpenChannel {
        channel: ChannelId,
        /// The marshalled genesis block, byte for byte as it will be served.
        genesis: Bytes,
    },
    /// A vote to continue a chain that other nodes ordered so far, and that the sender holds. Replicas only.
    TakeUpChannel {
        channel: ChannelId,
        /// The last config block, marshalled without signatures: see [`crate::config_block::without_signatures`].
        config_block: Bytes,
        /// The last block of the existing chain.
        tip: Tip,
        /// The digests of the last ordered envelopes, oldest first: the new group starts with them, to detect
        /// duplicates.
        ordered: Vec<EnvelopeDigest>,
    },
    /// The sender transfers leadership to another replica. Only the leader of the regency may send it.
    HandOver {
        /// The regency that the sender leads.
        regency: Regency,
        /// The replica that is to lead next.
        to: ReplicaId,
    },
    /// Raise the group's rule level (the version of its rules), with the consent of all members. Replicas only.
    RaiseLevel {
        level: Level,
        /// The members' signatures, in the order of the view: see [`Level::consent`].
        consents: Vec<Bytes>,
    },
    /// A member's vote on [closing](crate::closing) a chain that no member holds any more, so that its name can be
    /// reused. Replicas only, and the only command of its body.
    CloseChain {
        channel: ChannelId,
        /// The offset of the channel's config sequences when the vote was cast. It rises with each chain closed under
        /// this name, so a late vote does not count against a later chain.
        base: u64,
        /// `true` votes to close the chain, and `false` withdraws the member's vote.
        closes: bool,
    },
}

impl Command {
    /// The envelopes of a [`Command::Envelopes`]. Empty for every other command.
    #[must_use]
    pub fn ordinary_envelopes(&self) -> &[Bytes] {
        if let Self::Envelopes { envelopes, .. } = self { envelopes } else { &[] }
    }
}

/// Why bytes are not a list of commands.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The body is longer than [`BODY_BYTES_MAX`].
    #[error("a body of {bytes} bytes is longer than {BODY_BYTES_MAX}")]
    TooLong { bytes: usize },
    /// More commands than [`COMMANDS_MAX`].
    #[error("more than {COMMANDS_MAX} commands in one body")]
    TooManyCommands,
    /// The block in a vote to open a channel is longer than [`CONFIG_BLOCK_BYTES_MAX`].
    #[error("a config block of {bytes} bytes is longer than {CONFIG_BLOCK_BYTES_MAX}")]
    GenesisTooLong { bytes: usize },
    /// A CONFIG envelope above [`CONFIG_BLOCK_BYTES_MAX`].
    #[error("a configuration of {bytes} bytes is longer than {CONFIG_BLOCK_BYTES_MAX}")]
    ConfigTooLong { bytes: usize },
    /// The bytes do not follow the format, or there are more envelopes than [`ENVELOPES_MAX`].
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// A channel name is invalid.
    #[error(transparent)]
    Channel(#[from] ChannelIdError),
}

/// Encodes commands as a request body.
///
/// The caller must stay within [`crate::limits`]; every decoder rejects a body that exceeds them.
#[must_use]
pub fn encode(commands: &[Command]) -> Bytes {
    encode_behind(&[], commands)
}

/// Encodes commands as a request body, in one buffer that begins with `head`.
#[must_use]
pub fn encode_behind(head: &[u8], commands: &[Command]) -> Bytes {
    let mut writer = Writer::with_capacity(head.len() + commands.iter().map(encoded_bytes).sum::<usize>());
    writer.raw(head);
    for command in commands {
        match command {
            Command::Envelopes { channel, sequence, envelopes } => {
                write_envelopes(&mut writer, channel, *sequence, envelopes);
            }
            Command::Config { channel, sequence, envelope } => {
                write_config(&mut writer, channel, *sequence, envelope);
            }
            Command::CutAfterTimeout { channel, number } => {
                writer.u8(CUT_AFTER_TIMEOUT);
                write_channel(&mut writer, channel);
                writer.u64(*number);
            }
            Command::OpenChannel { channel, genesis } => {
                writer.u8(OPEN_CHANNEL);
                write_channel(&mut writer, channel);
                writer.bytes(genesis);
            }
            Command::TakeUpChannel { channel, config_block, tip, ordered } => {
                writer.u8(TAKE_UP_CHANNEL);
                write_channel(&mut writer, channel);
                writer.bytes(config_block);
                writer.u64(tip.number);
                writer.raw(&tip.header_hash);
                writer.count(ordered.len());
                for digest in ordered {
                    writer.raw(digest);
                }
            }
            Command::HandOver { regency, to } => {
                writer.u8(HAND_OVER);
                writer.u64(regency.0);
                writer.u16(to.0);
            }
            Command::RaiseLevel { level, consents } => {
                writer.u8(RAISE_LEVEL);
                writer.u16(level.0);
                writer.count(consents.len());
                consents.iter().for_each(|consent| writer.bytes(consent));
            }
            Command::CloseChain { channel, base, closes } => {
                writer.u8(CLOSE_CHAIN);
                write_channel(&mut writer, channel);
                writer.u64(*base);
                writer.bool(*closes);
            }
        }
    }
    writer.finish()
}

/// The commands of a body. Envelopes and genesis blocks share its memory.
///
/// # Errors
/// The body is not a list of commands, or exceeds a bound of [`crate::limits`].
pub fn decode(body: Bytes) -> Result<Vec<Command>, CommandError> {
    if body.len() > BODY_BYTES_MAX {
        return Err(CommandError::TooLong { bytes: body.len() });
    }
    if is_closing_vote(&body) {
        return read_closing_vote(Reader::new(body.slice(1..))).map(|vote| vec![vote]);
    }
    let mut reader = Reader::new(body);
    let mut envelopes_left = ENVELOPES_MAX;
    let mut commands = Vec::new();
    while reader.left() > 0 {
        if commands.len() == COMMANDS_MAX {
            return Err(CommandError::TooManyCommands);
        }
        commands.push(read_command(&mut reader, &mut envelopes_left)?);
    }
    Ok(commands)
}

/// Whether a body begins with the tag of [`Command::CloseChain`].
#[must_use]
pub fn is_closing_vote(body: &[u8]) -> bool {
    body.first() == Some(&CLOSE_CHAIN)
}

/// Reads the rest of a body as one vote to close a chain. Every release skips a body that has such a vote beside
/// another command, so accepting such a body would change the replicated rules and need a new level.
fn read_closing_vote(mut reader: Reader) -> Result<Command, CommandError> {
    let vote = Command::CloseChain { channel: read_channel(&mut reader)?, base: reader.u64()?, closes: reader.bool()? };
    reader.finish()?;
    Ok(vote)
}

pub(crate) fn write_envelopes(writer: &mut Writer, channel: &ChannelId, sequence: u64, envelopes: &[Bytes]) {
    writer.u8(ENVELOPES);
    write_channel(writer, channel);
    writer.u64(sequence);
    writer.count(envelopes.len());
    for envelope in envelopes {
        writer.bytes(envelope);
    }
}

pub(crate) fn write_config(writer: &mut Writer, channel: &ChannelId, sequence: u64, envelope: &Bytes) {
    writer.u8(CONFIG);
    write_channel(writer, channel);
    writer.u64(sequence);
    writer.bytes(envelope);
}

pub(crate) fn write_channel(writer: &mut Writer, channel: &ChannelId) {
    writer.bytes(channel.as_str().as_bytes());
}

pub(crate) fn read_channel(reader: &mut Reader) -> Result<ChannelId, CommandError> {
    // Invalid UTF-8 becomes replacement characters, which no channel name may contain.
    Ok(ChannelId::new(&String::from_utf8_lossy(&reader.bytes()?))?)
}

fn read_command(reader: &mut Reader, envelopes_left: &mut usize) -> Result<Command, CommandError> {
    let tag = reader.u8()?;
    if tag == HAND_OVER {
        return Ok(Command::HandOver { regency: Regency(reader.u64()?), to: ReplicaId(reader.u16()?) });
    }
    if tag == RAISE_LEVEL {
        let level = Level(reader.u16()?);
        return Ok(Command::RaiseLevel { level, consents: reader.list(REPLICAS_MAX, LENGTH_BYTES, Reader::bytes)? });
    }
    if !(ENVELOPES..=TAKE_UP_CHANNEL).contains(&tag) {
        return Err(CodecError::Tag(tag).into());
    }
    let channel = read_channel(reader)?;
    match tag {
        ENVELOPES => {
            let sequence = reader.u64()?;
            let envelopes = reader.list(*envelopes_left, LENGTH_BYTES, Reader::bytes)?;
            *envelopes_left -= envelopes.len();
            Ok(Command::Envelopes { channel, sequence, envelopes })
        }
        CONFIG => {
            let (sequence, envelope) = (reader.u64()?, reader.bytes()?);
            if envelope.len() > CONFIG_BLOCK_BYTES_MAX {
                return Err(CommandError::ConfigTooLong { bytes: envelope.len() });
            }
            Ok(Command::Config { channel, sequence, envelope })
        }
        CUT_AFTER_TIMEOUT => Ok(Command::CutAfterTimeout { channel, number: reader.u64()? }),
        TAKE_UP_CHANNEL => {
            let config_block = read_config_block(reader)?;
            let tip = Tip { number: reader.u64()?, header_hash: reader.array()? };
            let ordered = reader.list(ORDERED_DIGESTS_MAX, DIGEST_BYTES, Reader::array)?;
            Ok(Command::TakeUpChannel { channel, config_block, tip, ordered })
        }
        _ => Ok(Command::OpenChannel { channel, genesis: read_config_block(reader)? }),
    }
}

fn read_config_block(reader: &mut Reader) -> Result<Bytes, CommandError> {
    let block = reader.bytes()?;
    if block.len() > CONFIG_BLOCK_BYTES_MAX {
        return Err(CommandError::GenesisTooLong { bytes: block.len() });
    }
    Ok(block)
}

fn encoded_bytes(command: &Command) -> usize {
    match command {
        Command::Envelopes { channel, envelopes, .. } => {
            group_bytes(channel) + envelopes.iter().map(envelope_bytes).sum::<usize>()
        }
        Command::Config { channel, envelope, .. } => config_bytes(channel, envelope),
        Command::CutAfterTimeout { channel, .. } => 1 + LENGTH_BYTES + channel.as_str().len() + 8,
        Command::OpenChannel { channel, genesis } => {
            1 + LENGTH_BYTES + channel.as_str().len() + envelope_bytes(genesis)
        }
        Command::TakeUpChannel { channel, config_block, ordered, .. } => {
            let digests = LENGTH_BYTES + ordered.len() * DIGEST_BYTES;
            1 + LENGTH_BYTES + channel.as_str().len() + envelope_bytes(config_block) + TIP_BYTES + digests
        }
        Command::HandOver { .. } => 1 + 8 + 2,
        Command::RaiseLevel { consents, .. } => {
            1 + 2 + LENGTH_BYTES + consents.iter().map(envelope_bytes).sum::<usize>()
        }
        Command::CloseChain { channel, .. } => 1 + LENGTH_BYTES + channel.as_str().len() + SEQUENCE_BYTES + 1,
    }
}

/// The encoded size of the header of [`Command::Envelopes`]: tag, channel, sequence and count.
pub(crate) fn group_bytes(channel: &ChannelId) -> usize {
    1 + LENGTH_BYTES + channel.as_str().len() + SEQUENCE_BYTES + LENGTH_BYTES
}

/// The encoded size of [`Command::Config`].
pub(crate) fn config_bytes(channel: &ChannelId, envelope: &Bytes) -> usize {
    1 + LENGTH_BYTES + channel.as_str().len() + SEQUENCE_BYTES + envelope_bytes(envelope)
}

/// The encoded size of one envelope inside its command.
pub(crate) const fn envelope_bytes(envelope: &Bytes) -> usize {
    LENGTH_BYTES + envelope.len()
}

const ENVELOPES: u8 = 1;
const CUT_AFTER_TIMEOUT: u8 = 2;
const OPEN_CHANNEL: u8 = 3;
const CONFIG: u8 = 4;
const TAKE_UP_CHANNEL: u8 = 5;
const HAND_OVER: u8 = 6;
const RAISE_LEVEL: u8 = 7;
const CLOSE_CHAIN: u8 = 8;
const DIGEST_BYTES: usize = 32;
/// The encoded size of a tip: a block number and a header hash.
const TIP_BYTES: usize = 8 + 32;
const SEQUENCE_BYTES: usize = 8;
/// The encoded size of a length or a count.
const LENGTH_BYTES: usize = 4;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use proptest::prelude::*;

    use super::*;

    fn channel(name: &str) -> ChannelId {
        ChannelId::new(name).unwrap()
    }

    fn any_bytes(len_max: usize) -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(any::<u8>(), 0..=len_max).prop_map(Bytes::from)
    }

    fn any_command() -> impl Strategy<Value = Command> {
        let channels = || "[a-z][a-z0-9.-]{0,8}".prop_map(|name| ChannelId::new(&name).unwrap());
        prop_oneof![
            (channels(), any::<u64>(), proptest::collection::vec(any_bytes(40), 0..5))
                .prop_map(|(channel, sequence, envelopes)| Command::Envelopes { channel, sequence, envelopes }),
            (channels(), any::<u64>(), any_bytes(40)).prop_map(|(channel, sequence, envelope)| Command::Config {
                channel,
                sequence,
                envelope
            }),
            (channels(), any::<u64>()).prop_map(|(channel, number)| Command::CutAfterTimeout { channel, number }),
            (channels(), any_bytes(60)).prop_map(|(channel, genesis)| Command::OpenChannel { channel, genesis }),
            (channels(), any_bytes(60), any::<(u64, [u8; 32])>(), proptest::collection::vec(any::<[u8; 32]>(), 0..4))
                .prop_map(|(channel, config_block, (number, header_hash), ordered)| {
                    Command::TakeUpChannel { channel, config_block, tip: Tip { number, header_hash }, ordered }
                }),
            any::<(u64, u16)>()
                .prop_map(|(regency, to)| Command::HandOver { regency: Regency(regency), to: ReplicaId(to) }),
            (any::<u16>(), proptest::collection::vec(any::<Vec<u8>>().prop_map(Bytes::from), 0..4))
                .prop_map(|(level, consents)| Command::RaiseLevel { level: Level(level), consents }),
        ]
    }

    proptest! {
        #[test]
        fn what_is_encoded_is_decoded(commands in proptest::collection::vec(any_command(), 0..6)) {
            let body = encode(&commands);
            prop_assert_eq!(body.len(), commands.iter().map(encoded_bytes).sum::<usize>());
            prop_assert_eq!(decode(body), Ok(commands));
        }

        #[test]
        fn one_list_has_one_spelling(
            commands in proptest::collection::vec(any_command(), 0..4),
            at in any::<proptest::sample::Index>(),
            byte in any::<u8>(),
        ) {
            let mut body = encode(&commands).to_vec();
            if !body.is_empty() {
                let at = at.index(body.len());
                body[at] = byte;
            }
            if let Ok(decoded) = decode(Bytes::from(body.clone())) {
                prop_assert_eq!(encode(&decoded), body);
            }
        }

        #[test]
        fn any_bytes_are_decoded_or_refused(body in any_bytes(200)) {
            let _ = decode(body);
        }
    }

    #[test]
    fn an_empty_body_asks_for_nothing() {
        assert_eq!(decode(Bytes::new()), Ok(Vec::new()));
    }

    #[test]
    fn a_closing_vote_has_its_released_bytes_and_stands_alone_in_its_body() {
        let vote = || Command::CloseChain { channel: channel("ch"), base: 3, closes: true };
        let body = encode(&[vote()]);
        assert_eq!(body, b"\x08\0\0\0\x02ch\0\0\0\0\0\0\0\x03\x01"[..]);
        assert_eq!((body.len(), decode(body)), (encoded_bytes(&vote()), Ok(vec![vote()])));
        let cut = || Command::CutAfterTimeout { channel: channel("ch"), number: 1 };
        for commands in [[vote(), cut()], [cut(), vote()], [vote(), vote()]] {
            assert_matches!(decode(encode(&commands)), Err(CommandError::Codec(_)), "{commands:?}");
        }
    }

    #[test]
    fn envelopes_share_the_memory_of_the_body() {
        let body = encode(&[Command::Envelopes {
            channel: channel("ch"),
            sequence: 0,
            envelopes: vec![Bytes::from_static(b"e")],
        }]);
        let Command::Envelopes { envelopes, .. } = decode(body.clone()).unwrap().remove(0) else { panic!("tag") };
        assert!(body.as_ptr_range().contains(&envelopes[0].as_ptr()));
    }

    #[test]
    fn bounds_hold_over_all_commands_of_a_body() {
        let group =
            |count| Command::Envelopes { channel: channel("ch"), sequence: 0, envelopes: vec![Bytes::new(); count] };
        assert!(decode(encode(&[group(ENVELOPES_MAX - 1), group(1)])).is_ok());
        let beyond = decode(encode(&[group(ENVELOPES_MAX - 1), group(2)]));
        assert_eq!(beyond, Err(CommandError::Codec(CodecError::Count(2))));

        let cut = Command::CutAfterTimeout { channel: channel("ch"), number: 1 };
        assert!(decode(encode(&vec![cut.clone(); COMMANDS_MAX])).is_ok());
        assert_eq!(decode(encode(&vec![cut; COMMANDS_MAX + 1])), Err(CommandError::TooManyCommands));

        let open = |len| Command::OpenChannel { channel: channel("ch"), genesis: vec![0; len].into() };
        assert!(decode(encode(&[open(CONFIG_BLOCK_BYTES_MAX)])).is_ok());
        let bytes = CONFIG_BLOCK_BYTES_MAX + 1;
        assert_eq!(decode(encode(&[open(bytes)])), Err(CommandError::GenesisTooLong { bytes }));

        let config = |len| Command::Config { channel: channel("ch"), sequence: 0, envelope: vec![0; len].into() };
        assert!(decode(encode(&[config(CONFIG_BLOCK_BYTES_MAX)])).is_ok());
        assert_eq!(decode(encode(&[config(bytes)])), Err(CommandError::ConfigTooLong { bytes }));

        let bytes = BODY_BYTES_MAX + 1;
        assert_eq!(decode(vec![0; bytes].into()), Err(CommandError::TooLong { bytes }));
    }

    #[test]
    fn what_names_no_channel_and_no_command_is_refused() {
        assert_eq!(decode(Bytes::from_static(&[9])), Err(CommandError::Codec(CodecError::Tag(9))));
        assert_eq!(decode(Bytes::from_static(&[2, 0, 0, 0, 0])), Err(CommandError::Channel(ChannelIdError::Empty)));
        let not_text = decode(Bytes::from_static(&[2, 0, 0, 0, 1, 0xff, 0, 0, 0, 0, 0, 0, 0, 1]));
        assert_matches!(not_text, Err(CommandError::Channel(ChannelIdError::IllegalCharacter { .. })));
        assert_eq!(decode(Bytes::from_static(&[2, 0, 0, 0, 1, b'a', 1])), Err(CodecError::Truncated.into()));
        assert_eq!(decode(Bytes::from_static(&[6, 0, 0, 0, 0, 0, 0, 0, 1, 0])), Err(CodecError::Truncated.into()));
    }
}
