//! The control messages by which the frontends of a group's members avoid submitting the same envelope several times
//! (docs/internals/dispatch.md).
//!
//! A frontend sends them in its session with another member, and only after that node has sent [`COOPERATES`]. Any of
//! them may be lost or ignored.

use blockcutter::command::{self, Command, CommandError};
use blockcutter::limits::BODY_BYTES_MAX;
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_client::dispatch::EnvelopeDigest;
use frontend_client::limits::{ANNOUNCED_ENVELOPES_MAX, BATCH_BYTES_MAX};
use frontend_client::message::RequestAnswer;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{Answer, Digest, Request, Sealed, Sequence, SessionId};
use replica_host::net::framing::{Frame, encode_frame};

/// The kind of the empty control message by which a node says that it takes dispatch messages in this session.
pub const COOPERATES: u8 = 140;

/// A dispatch message between the frontends of two members. It helps them to submit an envelope only once, although its
/// client has sent it to both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hint {
    /// To the leader: envelopes, encoded as a request's body, that the leader's frontend should submit in a request of
    /// its own.
    Forward(Bytes),
    /// From the leader to a member: the leader already had the forwarded envelope with this digest.
    Copy(EnvelopeDigest),
    /// To the leader: the sender has the envelopes with these digests from its clients, so the leader need not send it
    /// their bytes.
    Announce(Vec<EnvelopeDigest>),
    /// From the leader: a request in which the envelopes that the receiver has announced are replaced by their digests.
    Abridged(Abridged),
}

/// A signed consensus request in which the envelopes that the receiver already has are replaced by a short
/// [`reference()`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Abridged {
    session: SessionId,
    sequence: Sequence,
    digest: Digest,
    /// The bytes of the signed request that precede its body.
    head: Bytes,
    body: Bytes,
}

/// A signed request that has reached a node and is still to be verified. It records which of its envelopes this process
/// has validated already.
#[derive(Clone, Debug)]
pub struct Arrived {
    /// The encoded request. Its signature has not been verified yet.
    pub bytes: Bytes,
    /// The decoded request, if it comes from the frontend in this process and so needs no verification.
    pub sealed: Option<Sealed<Request>>,
    /// The request's body as it was put together here. The positions in `admitted` refer to the envelopes of this body.
    body: Bytes,
    admitted: Vec<Option<EnvelopeDigest>>,
}

impl From<Bytes> for Arrived {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, sealed: None, body: Bytes::new(), admitted: Vec::new() }
    }
}

impl From<Sealed<Request>> for Arrived {
    fn from(request: Sealed<Request>) -> Self {
        let arrived = Self::from(request.bytes().clone());
        Self { sealed: Some(request), ..arrived }
    }
}

impl Arrived {
    /// For each ordinary envelope of the verified request `opened`, in order: its digest if this process has validated
    /// it already. Empty if that request's body differs from the body that was completed here. A faulty sender can
    /// cause that by hiding the start of the body in the bytes before it, which would shift the positions of the
    /// envelopes.
    #[must_use]
    pub fn admitted(&self, opened: &Request) -> &[Option<EnvelopeDigest>] {
        let is_same = std::ptr::eq(&opened.body[..], &self.body[..]) || opened.body == self.body;
        if is_same { &self.admitted } else { &[] }
    }
}

/// Why the envelopes that a request names only by digest cannot be put back into it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Incomplete {
    /// The receiver no longer has one of the envelopes.
    #[error("an envelope is missing")]
    Missing,
    /// No correct frontend makes a request of this size.
    #[error("an abridged request of {0} bytes")]
    TooLong(usize),
    /// The request's body does not decode as a list of `blockcutter` commands.
    #[error(transparent)]
    Malformed(#[from] CommandError),
}

impl Hint {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Forward(body) => encode_frame(FORWARD, &[body]),
            Self::Copy(digest) => encode_frame(COPY, &[digest]),
            Self::Announce(digests) => {
                encode_frame(ANNOUNCE, &[&(digests.len() as u32).to_be_bytes(), digests.as_flattened()])
            }
            Self::Abridged(Abridged { session, sequence, digest, head, body }) => {
                let mut writer = Writer::default();
                writer.u64(session.0);
                writer.u64(sequence.0);
                writer.raw(&digest.0);
                writer.bytes(head);
                writer.count(body.len());
                encode_frame(ABRIDGED, &[&writer.finish(), body])
            }
        }
    }

    /// Decodes a dispatch message. `None` if the frame is of another kind. Bytes behind the known fields are ignored.
    ///
    /// # Errors
    /// The control message is too short, or announces too many envelopes.
    pub fn decode(frame: Frame) -> Result<Option<Self>, CodecError> {
        let mut reader = Reader::new(frame.payload);
        Ok(Some(match frame.kind {
            FORWARD => Self::Forward(reader.rest()),
            COPY => Self::Copy(reader.array()?),
            ANNOUNCE => Self::Announce(reader.list(ANNOUNCED_ENVELOPES_MAX, DIGEST_BYTES, Reader::array)?),
            ABRIDGED => Self::Abridged(Abridged {
                session: SessionId(reader.u64()?),
                sequence: Sequence(reader.u64()?),
                digest: Digest(reader.array()?),
                head: replica_host::net::framing::small_bytes(&mut reader, HEAD_BYTES_MAX)?,
                body: reader.bytes()?,
            }),
            _ => return Ok(None),
        }))
    }
}

impl Abridged {
    /// Makes the shortened form of a request. `body` is the request's body with some envelopes replaced by a
    /// [`reference()`].
    #[must_use]
    pub fn new(request: &Sealed<Request>, body: Bytes) -> Self {
        let Request { id, body: whole } = request.value();
        let head = request.bytes().slice(..request.bytes().len() - whole.len());
        Self { session: id.session, sequence: id.sequence, digest: request.digest(), head, body }
    }

    /// Replaces the references by the envelopes that `find` gives for their digests. Returns the bytes of the sealed
    /// request, which must then be verified like any other.
    pub fn complete(&self, find: impl Fn(&EnvelopeDigest) -> Option<Bytes>) -> Result<Bytes, Incomplete> {
        self.restore(|digest, _, _| Some((find(digest)?, false))).map(|arrived| arrived.bytes)
    }

    /// Completes the request like [`Self::complete`]. `find` also says whether this process has admitted the envelope
    /// for the given channel and config sequence.
    pub fn restore(
        &self,
        find: impl Fn(&EnvelopeDigest, &ChannelId, u64) -> Option<(Bytes, bool)>,
    ) -> Result<Arrived, Incomplete> {
        // Refuse an oversized body. A request exceeds `BATCH_BYTES_MAX` only if it holds a single envelope, and
        // shortening it replaces that envelope by a digest. So no correct frontend sends a shortened body of this
        // length.
        if self.body.len() > 2 * BATCH_BYTES_MAX {
            return Err(Incomplete::TooLong(self.body.len()));
        }
        let mut commands = command::decode(self.body.clone())?;
        let (mut references, mut bytes, mut admitted) = (0, self.body.len(), Vec::new());
        for command in &mut commands {
            let Command::Envelopes { channel, sequence, envelopes } = command else { continue };
            for envelope in envelopes {
                let Some(digest) = envelope.strip_prefix(&[REFERENCE]).and_then(|rest| rest.try_into().ok()) else {
                    admitted.push(None);
                    continue;
                };
                let (found, is_admitted) = find(&digest, channel, *sequence).ok_or(Incomplete::Missing)?;
                admitted.push(is_admitted.then_some(digest));
                (references, bytes) = (references + 1, bytes + found.len());
                *envelope = found;
            }
        }
        // Bound the size of the completed request. A correct frontend exceeds `BATCH_BYTES_MAX` only with a request of
        // a single envelope.
        if bytes > if references > 1 { 2 * BATCH_BYTES_MAX } else { BODY_BYTES_MAX } {
            return Err(Incomplete::TooLong(bytes));
        }
        let bytes = command::encode_behind(&self.head, &commands);
        Ok(Arrived { body: bytes.slice(self.head.len()..), bytes, sealed: None, admitted })
    }

    pub(crate) const fn digest(&self) -> Digest {
        self.digest
    }

    /// The answer that makes the sending frontend repeat the request with all its envelopes.
    #[must_use]
    pub const fn refusal(&self) -> RequestAnswer {
        RequestAnswer {
            session: self.session,
            sequence: self.sequence,
            digest: self.digest,
            answer: Answer::Overloaded,
        }
    }
}

/// The bytes that stand for an envelope in a request to a node that already has it: a zero, and the envelope's digest.
#[must_use]
pub fn reference(digest: &EnvelopeDigest) -> Bytes {
    [&[REFERENCE], &digest[..]].concat().into()
}

/// The first byte of the digest reference that replaces an envelope in a request. No envelope begins with it, because
/// Protocol Buffers have no field 0.
const REFERENCE: u8 = 0;

const FORWARD: u8 = 141;
const COPY: u8 = 142;
const ANNOUNCE: u8 = 143;
const ABRIDGED: u8 = 144;
const DIGEST_BYTES: usize = size_of::<EnvelopeDigest>();
const HEAD_BYTES_MAX: usize = 256;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use mod_smart::{Client, GroupId, RequestId};
    use replica_host::keys::frontend::FrontendKey;

    use super::*;

    fn body(envelopes: Vec<Bytes>) -> Bytes {
        command::encode(&[Command::Envelopes { channel: ChannelId::new("ch").unwrap(), sequence: 3, envelopes }])
    }

    fn sealed(envelopes: Vec<Bytes>) -> Sealed<Request> {
        let key = FrontendKey::generate().unwrap();
        let id = RequestId { client: Client::Frontend(key.id()), session: SessionId(5), sequence: Sequence(9) };
        Request { id, body: body(envelopes) }.seal(GroupId([1; 32]), &key)
    }

    fn frame(encoded: &Bytes) -> Frame {
        Frame { kind: encoded[4], payload: encoded.slice(5..) }
    }

    #[test]
    fn every_message_is_read_as_it_was_written() {
        let abridged = Abridged::new(&sealed(vec![Bytes::from_static(b"\x0aone")]), body(vec![reference(&[7; 32])]));
        let announcement = Hint::Announce(vec![[1; 32], [2; 32]]);
        for message in [Hint::Forward(body(Vec::new())), Hint::Copy([3; 32]), announcement, Hint::Abridged(abridged)] {
            assert_eq!(Hint::decode(frame(&message.encode())), Ok(Some(message)));
        }
        assert_eq!(Hint::decode(Frame { kind: 200, payload: Bytes::new() }), Ok(None));
        assert!(Hint::decode(frame(&Hint::Announce(vec![[0; 32]; ANNOUNCED_ENVELOPES_MAX + 1]).encode())).is_err());
    }

    #[test]
    fn an_abridged_request_is_completed_to_its_sealed_bytes_or_refused() {
        let (known, other) = (Bytes::from_static(b"\x0aknown"), Bytes::from_static(b"\x0aother"));
        let request = sealed(vec![other.clone(), known.clone()]);
        let abridged = Abridged::new(&request, body(vec![other, reference(&[7; 32])]));
        assert_eq!(
            abridged.complete(|digest| (*digest == [7; 32]).then(|| known.clone())),
            Ok(request.bytes().clone())
        );
        assert_eq!(abridged.complete(|_| None), Err(Incomplete::Missing));
        assert_eq!((abridged.refusal().digest, abridged.refusal().sequence), (request.digest(), Sequence(9)));
    }

    #[test]
    fn admitted_envelopes_are_named_by_position_and_only_for_the_body_that_was_restored() {
        let (known, other) = (Bytes::from_static(b"\x0aknown"), Bytes::from_static(b"\x0aother"));
        let request = sealed(vec![other.clone(), known.clone()]);
        let abridged = Abridged::new(&request, body(vec![other.clone(), reference(&[7; 32])]));
        let admitted_under = |wanted| abridged.restore(|_, _, sequence| Some((known.clone(), sequence == wanted)));
        assert_eq!(admitted_under(3).unwrap().admitted(request.value()), [None, Some([7; 32])]);
        assert_eq!(admitted_under(2).unwrap().admitted(request.value()), [None, None]);
        let shifted = sealed(vec![other.clone(), other, known.clone()]);
        assert!(admitted_under(3).unwrap().admitted(shifted.value()).is_empty());
    }

    #[test]
    fn many_references_to_a_large_envelope_cost_no_memory() {
        let large = Bytes::from(vec![1; 3 << 20]);
        let of = |count| Abridged::new(&sealed(Vec::new()), body(vec![reference(&[7; 32]); count]));
        assert!(of(1).complete(|_| Some(large.clone())).is_ok());
        assert_matches!(of(30).complete(|_| Some(large.clone())), Err(Incomplete::TooLong(_)));
    }

    #[test]
    fn a_large_request_that_is_not_abridged_is_refused_before_it_is_copied() {
        let large = Abridged::new(&sealed(Vec::new()), body(vec![vec![1; 3 << 20].into()]));
        assert_matches!(large.complete(|_| None), Err(Incomplete::TooLong(_)));
    }
}
