//! The messages between a client and a member. Their link is authenticated, so only requests are signed.

use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::limits::STATE_CHUNKS_MAX;
use mod_smart::{Digest, Manifest, SessionId};

use crate::command::read_operation;
use crate::folder::FolderId;
use crate::identity::Caller;
use crate::membership::Membership;

/// A message to a member from a client, or from a node that acts as one. Each `membership` field is the number of the
/// membership that the sender uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToMember {
    /// Begins a connection.
    Hello { caller: Caller },
    /// Asks for a [`Status`], and for the reply to the client's call (batch of operations) with the number `awaited` if
    /// it was executed.
    Ping { membership: u64, awaited: Option<u64> },
    /// A signed request to be ordered, whose body is a [`crate::command::Call`].
    Request { membership: u64, request: Bytes },
    /// A read that is not ordered.
    Query { membership: u64, id: u64, operation: Bytes },
    /// A question that this member answers alone, without ordering or a quorum.
    Ask { id: u64, question: Bytes },
    /// Asks for the manifest (size and chunk digests) of the state with which a membership begins.
    FetchManifest { membership: u64 },
    /// Asks for a chunk of the state with which a membership begins.
    FetchChunk { membership: u64, index: u32 },
    /// Asks the member to send replies on this connection only when they are asked for.
    Unsubscribe,
    /// Asks the member to resume sending every reply, beginning with the reply to the call (batch of operations) with
    /// the number `awaited`, which may have been executed already.
    Subscribe { awaited: u64 },
}

/// A message from a member to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToClient {
    /// Answers a ping. The member also sends its status unasked when the status changes.
    Status(Status),
    /// The results of the client's batch of operations with this number, as an encoded [`crate::outcome::Outcome`].
    Reply { number: u64, outcome: Bytes },
    /// The client's session has ended in this membership, and its next session must have at least the number `lowest`.
    SessionEnded { membership: u64, lowest: SessionId },
    /// Answers a query or a question. Without a `result` the member declines.
    Answer { id: u64, result: Option<Bytes> },
    /// The size and chunk digests of the state with which a membership begins, if the member has that state.
    Manifest(Option<Manifest>),
    /// The requested chunk of the state with which a membership begins, if the member has it.
    Chunk(Option<Bytes>),
}

/// A member's status under the membership that a client has named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The number of the membership that the client asked about.
    pub membership: u64,
    /// Whether the member takes requests and queries under that membership.
    pub is_serving: bool,
    /// How many calls (batches of operations, of all clients) the member has executed.
    pub calls: u64,
    /// The random id of the member's data folder, which changes when the folder is lost.
    pub folder: FolderId,
    /// The membership that has replaced the one asked about. See also [`Self::NEWEST`].
    pub next: Option<Membership>,
}

impl Status {
    /// A number that no membership has. A node that is asked about this number names its newest membership as `next`,
    /// even one that it only knows from the membership file with which it was started. A node of release 0.2.0 names
    /// none.
    pub const NEWEST: u64 = u64::MAX;
}

impl ToMember {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(64);
        let mut begin = |tag, number: &u64| {
            writer.u8(tag);
            writer.u64(*number);
        };
        match self {
            Self::Hello { caller } => {
                begin(1, &VERSION);
                writer.raw(&caller.0);
            }
            Self::Ping { membership, awaited } => {
                begin(2, membership);
                write_option(&mut writer, awaited.as_ref(), |number, writer| writer.u64(*number));
            }
            Self::Request { membership, request } => {
                begin(3, membership);
                writer.bytes(request);
            }
            Self::Query { membership, id, operation } => {
                begin(4, membership);
                writer.u64(*id);
                writer.bytes(operation);
            }
            Self::Ask { id, question } => {
                begin(5, id);
                writer.bytes(question);
            }
            Self::FetchManifest { membership } => begin(6, membership),
            Self::FetchChunk { membership, index } => {
                begin(7, membership);
                writer.u32(*index);
            }
            Self::Unsubscribe => begin(8, &0),
            Self::Subscribe { awaited } => begin(9, awaited),
        }
        writer.finish()
    }

    /// Decodes a client's message.
    ///
    /// # Errors
    /// The bytes are no such message, or of another version of the protocol.
    pub fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let reader = &mut Reader::new(bytes);
        let message = match (reader.u8()?, reader.u64()?) {
            (1, VERSION) => Self::Hello { caller: Caller(reader.array()?) },
            (2, membership) => Self::Ping { membership, awaited: read_option(reader, Reader::u64)? },
            (3, membership) => Self::Request { membership, request: reader.bytes()? },
            (4, membership) => Self::Query { membership, id: reader.u64()?, operation: read_operation(reader)? },
            (5, id) => Self::Ask { id, question: read_operation(reader)? },
            (6, membership) => Self::FetchManifest { membership },
            (7, membership) => Self::FetchChunk { membership, index: reader.u32()? },
            (8, 0) => Self::Unsubscribe,
            (9, awaited) => Self::Subscribe { awaited },
            (tag, _) => return Err(CodecError::Tag(tag)),
        };
        finish(reader, message)
    }
}

impl ToClient {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(64);
        let bytes = |bytes: &Bytes, writer: &mut Writer| writer.bytes(bytes);
        match self {
            Self::Status(Status { membership, is_serving, calls, folder, next }) => {
                writer.u8(1);
                writer.u64(*membership);
                writer.bool(*is_serving);
                writer.u64(*calls);
                writer.raw(&folder.0);
                write_option(&mut writer, next.as_ref(), Membership::write);
            }
            Self::Reply { number, outcome } => {
                writer.u8(2);
                writer.u64(*number);
                writer.bytes(outcome);
            }
            Self::SessionEnded { membership, lowest } => {
                writer.u8(3);
                writer.u64(*membership);
                writer.u64(lowest.0);
            }
            Self::Answer { id, result } => {
                writer.u8(4);
                writer.u64(*id);
                write_option(&mut writer, result.as_ref(), bytes);
            }
            Self::Manifest(manifest) => {
                writer.u8(5);
                write_option(&mut writer, manifest.as_ref(), |manifest, writer| {
                    writer.u64(manifest.bytes());
                    writer.count(manifest.chunks());
                    manifest.digests().iter().for_each(|digest| writer.raw(&digest.0));
                });
            }
            Self::Chunk(chunk) => {
                writer.u8(6);
                write_option(&mut writer, chunk.as_ref(), bytes);
            }
        }
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let reader = &mut Reader::new(bytes);
        let manifest = |reader: &mut Reader| {
            Manifest::new(reader.u64()?, reader.list(STATE_CHUNKS_MAX, 32, |reader| reader.array().map(Digest))?)
        };
        let message = match reader.u8()? {
            1 => Self::Status(Status {
                membership: reader.u64()?,
                is_serving: reader.bool()?,
                calls: reader.u64()?,
                folder: FolderId(reader.array()?),
                next: read_option(reader, Membership::read)?,
            }),
            2 => Self::Reply { number: reader.u64()?, outcome: reader.bytes()? },
            3 => Self::SessionEnded { membership: reader.u64()?, lowest: SessionId(reader.u64()?) },
            4 => Self::Answer { id: reader.u64()?, result: read_option(reader, read_operation)? },
            5 => Self::Manifest(read_option(reader, manifest)?),
            6 => Self::Chunk(read_option(reader, Reader::bytes)?),
            tag => return Err(CodecError::Tag(tag)),
        };
        finish(reader, message)
    }
}

fn write_option<T>(writer: &mut Writer, value: Option<&T>, write: impl FnOnce(&T, &mut Writer)) {
    writer.bool(value.is_some());
    if let Some(value) = value {
        write(value, writer);
    }
}

fn read_option<T>(
    reader: &mut Reader,
    read: impl FnOnce(&mut Reader) -> Result<T, CodecError>,
) -> Result<Option<T>, CodecError> {
    if reader.bool()? { read(reader).map(Some) } else { Ok(None) }
}

fn finish<T>(reader: &Reader, message: T) -> Result<T, CodecError> {
    if reader.left() == 0 { Ok(message) } else { Err(CodecError::Trailing(reader.left())) }
}

/// The version of these messages, which a [`ToMember::Hello`] names.
const VERSION: u64 = 1;
