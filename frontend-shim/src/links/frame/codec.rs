//! The wire format of the messages between a frontend and a node, `ordering-frontend/1`.

use bytes::Bytes;
use frontend_client::finality::Finality;
use frontend_client::message::{Bodies, Push, RequestAnswer, decode_channel, encode_channel};
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{Answer, Digest, GroupId, Regency, ReplicaId, Sequence, SessionId};
use replica_host::keys::frontend::Credential;
use replica_host::log::printable::truncated;
use replica_host::net::framing::{Frame, REASON_BYTES_MAX, encode_frame, frame_head, small_bytes};
use replica_host::settings::handshake::HandshakeParameters;

use super::{CHANNELS_MAX, EnrolmentProof, Hello, Opened, Read, ToFrontend, ToNode, Welcome};

impl ToNode {
    /// The header of a [`Self::Submit`] frame that carries a signed request of this length.
    pub(crate) fn submit_head(request_bytes: usize) -> [u8; 5] {
        frame_head(kind::SUBMIT, request_bytes)
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        let kind = match self {
            Self::Submit(request) => return encode_frame(kind::SUBMIT, &[request]),
            Self::Hello(hello) => {
                if let Some(proof) = &hello.proof {
                    writer.bytes(&proof.identity);
                    writer.bytes(&proof.signature);
                }
                writer.u16(hello.version);
                writer.raw(&hello.group.0);
                hello.credential.encode(&mut writer);
                writer.u8(match hello.bodies {
                    Bodies::Pushed => 0,
                    Bodies::SharedLedger => 1,
                });
                hello.terms.encode(&mut writer);
                if hello.proof.is_some() { kind::HELLO_WITH_PROOF } else { kind::HELLO }
            }
            Self::Subscribe { channel, from, until } => {
                encode_channel(&mut writer, channel);
                writer.u64(*from);
                writer.u64(*until);
                kind::SUBSCRIBE
            }
            Self::Unsubscribe { channel } => {
                encode_channel(&mut writer, channel);
                kind::UNSUBSCRIBE
            }
            Self::FetchBlock { channel, number } => {
                encode_channel(&mut writer, channel);
                writer.u64(*number);
                kind::FETCH_BLOCK
            }
            Self::Ping(number) => {
                writer.u64(*number);
                kind::PING
            }
            Self::Read(read) => {
                writer.u16(read.version);
                writer.raw(&read.group.0);
                kind::READ
            }
        };
        encode_frame(kind, &[&writer.finish()])
    }

    /// Reads a message out of a frame.
    ///
    /// # Errors
    /// The frame holds no valid message, so its sender is faulty.
    pub fn decode(frame: Frame) -> Result<Self, CodecError> {
        let mut reader = Reader::new(frame.payload.clone());
        let message = match frame.kind {
            kind::SUBMIT => return Ok(Self::Submit(frame.payload)),
            kind::HELLO => Self::Hello(Hello::decode(&mut reader, None)?),
            kind::HELLO_WITH_PROOF => {
                let proof = EnrolmentProof { identity: reader.bytes()?, signature: reader.bytes()? };
                Self::Hello(Hello::decode(&mut reader, Some(proof))?)
            }
            kind::SUBSCRIBE => {
                Self::Subscribe { channel: decode_channel(&mut reader)?, from: reader.u64()?, until: reader.u64()? }
            }
            kind::UNSUBSCRIBE => Self::Unsubscribe { channel: decode_channel(&mut reader)? },
            kind::FETCH_BLOCK => Self::FetchBlock { channel: decode_channel(&mut reader)?, number: reader.u64()? },
            kind::PING => Self::Ping(reader.u64()?),
            kind::READ => Self::Read(Read { version: reader.u16()?, group: GroupId(reader.array()?) }),
            kind => return Err(CodecError::Tag(kind)),
        };
        reader.finish()?;
        Ok(message)
    }
}

impl Hello {
    fn decode(reader: &mut Reader, proof: Option<EnrolmentProof>) -> Result<Self, CodecError> {
        let (version, group) = (reader.u16()?, GroupId(reader.array()?));
        let credential = Credential::decode(reader)?;
        let bodies = match reader.u8()? {
            0 => Bodies::Pushed,
            1 => Bodies::SharedLedger,
            tag => return Err(CodecError::Tag(tag)),
        };
        let terms = HandshakeParameters::decode(reader, group)?.into();
        Ok(Self { version, group, credential, bodies, terms, proof })
    }
}

impl ToFrontend {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        let kind = match self {
            Self::Push(push) => return encode_push(push),
            Self::Welcome(welcome) => {
                writer.u16(welcome.version);
                writer.u16(welcome.replica.0);
                writer.count(welcome.channels.len());
                for opened in &welcome.channels {
                    opened.encode(&mut writer);
                }
                kind::WELCOME
            }
            Self::Refused(reason) => {
                writer.bytes(truncated(reason, REASON_BYTES_MAX).as_bytes());
                kind::REFUSED
            }
            Self::Answer(answer) => {
                encode_answer(answer, &mut writer);
                kind::ANSWER
            }
            Self::Opened(opened) => {
                opened.encode(&mut writer);
                kind::OPENED
            }
            Self::Pong(number) => {
                writer.u64(*number);
                kind::PONG
            }
        };
        encode_frame(kind, &[&writer.finish()])
    }

    /// Reads a message out of a frame.
    ///
    /// # Errors
    /// The frame holds no valid message, so its sender is faulty.
    pub fn decode(frame: Frame) -> Result<Self, CodecError> {
        let mut reader = Reader::new(frame.payload);
        let message = match frame.kind {
            kind::WELCOME => Self::Welcome(Welcome {
                version: reader.u16()?,
                replica: ReplicaId(reader.u16()?),
                channels: reader.list(CHANNELS_MAX, OPENED_BYTES_MIN, Opened::decode)?,
            }),
            kind::REFUSED => {
                let reason = reader.bytes()?;
                if reason.len() > REASON_BYTES_MAX {
                    return Err(CodecError::Count(reason.len() as u64));
                }
                Self::Refused(String::from_utf8_lossy(&reason).into_owned())
            }
            kind::ANSWER => Self::Answer(decode_answer(&mut reader)?),
            kind::PUSH => Self::Push(decode_push(&mut reader)?),
            kind::OPENED => Self::Opened(Opened::decode(&mut reader)?),
            kind::PONG => Self::Pong(reader.u64()?),
            kind => return Err(CodecError::Tag(kind)),
        };
        reader.finish()?;
        Ok(message)
    }
}

/// Encodes the frame in which a node pushes a signed block. The block's body is written last, so that it is copied only
/// once, straight into the frame.
fn encode_push(push: &Push) -> Bytes {
    let mut writer = Writer::with_capacity(200 + push.metadata_value.len() + push.signature.len());
    encode_channel(&mut writer, &push.channel);
    writer.u64(push.number);
    match push.finality {
        Finality::Decided => writer.u8(0),
        Finality::Tentative(regency) => {
            writer.u8(1);
            writer.u64(regency.0);
        }
    }
    writer.raw(&push.previous_hash);
    writer.raw(&push.data_hash);
    writer.bytes(&push.metadata_value);
    writer.bytes(&push.signature);
    let Some(body) = &push.body else {
        writer.u8(0);
        return encode_frame(kind::PUSH, &[&writer.finish()]);
    };
    writer.u8(1);
    writer.count(body.len());
    encode_frame(kind::PUSH, &[&writer.finish(), body])
}

fn decode_push(reader: &mut Reader) -> Result<Push, CodecError> {
    let channel = decode_channel(reader)?;
    let number = reader.u64()?;
    let finality = match reader.u8()? {
        0 => Finality::Decided,
        1 => Finality::Tentative(Regency(reader.u64()?)),
        tag => return Err(CodecError::Tag(tag)),
    };
    let (previous_hash, data_hash) = (reader.array()?, reader.array()?);
    let metadata_value = small_bytes(reader, METADATA_BYTES_MAX)?;
    let signature = small_bytes(reader, METADATA_BYTES_MAX)?;
    let body = match reader.u8()? {
        0 => None,
        1 => Some(reader.bytes()?),
        tag => return Err(CodecError::Tag(tag)),
    };
    Ok(Push { channel, number, finality, previous_hash, data_hash, metadata_value, signature, body })
}

impl Opened {
    fn encode(&self, writer: &mut Writer) {
        encode_channel(writer, &self.channel);
        writer.raw(&self.genesis);
        writer.u64(self.height);
    }

    fn decode(reader: &mut Reader) -> Result<Self, CodecError> {
        Ok(Self { channel: decode_channel(reader)?, genesis: reader.array()?, height: reader.u64()? })
    }
}

fn encode_answer(answer: &RequestAnswer, writer: &mut Writer) {
    writer.u64(answer.session.0);
    writer.u64(answer.sequence.0);
    writer.raw(&answer.digest.0);
    writer.u8(match answer.answer {
        Answer::Held => 0,
        Answer::Overloaded => 1,
        Answer::Window => 2,
        Answer::Stale => 3,
    });
}

fn decode_answer(reader: &mut Reader) -> Result<RequestAnswer, CodecError> {
    let (session, sequence) = (SessionId(reader.u64()?), Sequence(reader.u64()?));
    let digest = Digest(reader.array()?);
    let answer = match reader.u8()? {
        0 => Answer::Held,
        1 => Answer::Overloaded,
        2 => Answer::Window,
        3 => Answer::Stale,
        tag => return Err(CodecError::Tag(tag)),
    };
    Ok(RequestAnswer { session, sequence, digest, answer })
}

/// The kind bytes of frames. The two directions share no numbers, so a frame that is echoed back is refused.
mod kind {
    pub(super) const HELLO: u8 = 1;
    pub(super) const SUBMIT: u8 = 2;
    pub(super) const SUBSCRIBE: u8 = 3;
    pub(super) const FETCH_BLOCK: u8 = 4;
    pub(super) const PING: u8 = 5;
    pub(super) const READ: u8 = 6;
    pub(super) const UNSUBSCRIBE: u8 = 7;
    pub(super) const HELLO_WITH_PROOF: u8 = 8;
    pub(super) const WELCOME: u8 = 65;
    pub(super) const REFUSED: u8 = 66;
    pub(super) const ANSWER: u8 = 67;
    pub(super) const PUSH: u8 = 68;
    pub(super) const OPENED: u8 = 69;
    pub(super) const PONG: u8 = 70;
}

const OPENED_BYTES_MIN: usize = 4 + 1 + 32 + 8;
const METADATA_BYTES_MAX: usize = 16 << 10;

#[cfg(test)]
mod tests;
