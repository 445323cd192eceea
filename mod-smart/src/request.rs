//! A client's request as the protocol sees it: opaque bytes under an id.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::codec::{self, CodecError, Reader, Wire, Writer};
use crate::id::{Client, Digest, GroupId, ReplicaId, RequestId, SessionId, Sponsor};
use crate::seal::{Domain, Keyring, Reject, Seal, Sealed, Signature, Signer};

/// What a client asks to be ordered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The client, session and sequence number.
    pub id: RequestId,
    /// The bytes for the application. An empty body is a no-op that closes a gap in a session.
    pub body: Bytes,
}

/// Whether `requests` signed requests with a total size of `bytes` hold anything more than empty requests of replicas.
#[must_use]
pub fn have_content(requests: usize, bytes: usize) -> bool {
    let id = RequestId { client: Client::Replica(ReplicaId(0)), session: SessionId(0), sequence: NO_REQUEST };
    let mut empty = Writer::default();
    (id, Signature([0; 64])).write(&mut empty);
    empty.bytes(&[]);
    bytes > requests * empty.finish().len()
}

impl Request {
    /// Identifies id and body together. Two bodies under one id have two digests.
    #[must_use]
    pub fn digest(&self) -> Digest {
        digest_of(self.id, &self.body)
    }

    /// Signs the request with its client's key, and encodes it.
    #[must_use]
    pub fn seal(self, group: GroupId, signer: &dyn Signer) -> Sealed<Self> {
        let digest = self.digest();
        let signature = signer.sign(&preimage(group, digest));
        let mut writer = Writer::with_capacity(self.body.len() + 128);
        (self.id, signature).write(&mut writer);
        writer.bytes(&self.body);
        Sealed::assemble(self, Seal::Request { digest }, writer.finish())
    }

    /// Builds and signs a request in one buffer, without copying its body. `write` appends the body. The buffer begins
    /// with the frame header that `head` returns for the encoded request's length. Returns the whole buffer and the
    /// request.
    ///
    /// # Panics
    /// `write` does not write `body_bytes`.
    pub fn seal_in_frame<const HEAD: usize>(
        head: impl FnOnce(usize) -> [u8; HEAD],
        id: RequestId,
        body_bytes: usize,
        write: impl FnOnce(&mut Writer),
        group: GroupId,
        signer: &dyn Signer,
    ) -> (Bytes, Sealed<Self>) {
        let unsigned = codec::encode(&(id, Signature([0; 64])), 128);
        let signature_end = HEAD + unsigned.len();
        let body_at = signature_end + size_of::<u32>();
        let mut writer = Writer::with_capacity(body_at + body_bytes);
        writer.raw(&head(body_at - HEAD + body_bytes));
        writer.raw(&unsigned);
        writer.count(body_bytes);
        write(&mut writer);
        let written = writer.written();
        assert_eq!(written.len(), body_at + body_bytes, "the body has the size that was announced");
        let digest = digest_of(id, &written[body_at..]);
        let Signature(signature) = signer.sign(&preimage(group, digest));
        written[signature_end - signature.len()..signature_end].copy_from_slice(&signature);
        let frame = writer.finish();
        let request = Self { id, body: frame.slice(body_at..) };
        let sealed = Sealed::assemble(request, Seal::Request { digest }, frame.slice(HEAD..));
        (frame, sealed)
    }
}

impl Sealed<Request> {
    /// Checks a request that arrived as bytes: form, size and the client's signature.
    ///
    /// # Errors
    /// The request is malformed or its signature is invalid.
    pub fn open(bytes: Bytes, group: GroupId, keyring: &dyn Keyring) -> Result<Self, Reject> {
        let (request, signature) = parse(bytes.clone())?;
        let digest = request.digest();
        if !keyring.verify_client(request.id.client, &preimage(group, digest), &signature) {
            return Err(Reject::Signature);
        }
        Ok(Self::assemble(request, Seal::Request { digest }, bytes))
    }

    /// Decodes a request without verifying the client's signature. For requests from the local journal, or from a
    /// decision with its proof.
    ///
    /// # Errors
    /// The bytes are not a request.
    pub fn trusted(bytes: Bytes) -> Result<Self, CodecError> {
        let (request, _) = parse(bytes.clone())?;
        let digest = request.digest();
        Ok(Self::assemble(request, Seal::Request { digest }, bytes))
    }

    /// Tells the replica through which member, organisation or key the request was submitted. All clients of one
    /// sponsor share a byte limit in the request pool; without a sponsor, every client has its own.
    #[must_use]
    pub const fn sponsored_by(mut self, sponsor: Sponsor) -> Self {
        self.sponsor = Some(sponsor);
        self
    }

    /// Verifies the client's signature of a request that was decoded as [`Self::trusted`].
    pub(crate) fn has_valid_seal(&self, group: GroupId, keyring: &dyn Keyring) -> bool {
        let (client, preimage) = (self.value().id.client, preimage(group, self.digest()));
        parse(self.bytes().clone()).is_ok_and(|(_, signature)| keyring.verify_client(client, &preimage, &signature))
    }

    /// The digest of the request, computed once.
    #[must_use]
    pub fn digest(&self) -> Digest {
        match self.seal() {
            Seal::Request { digest } => *digest,
            Seal::Link { .. } => self.value().digest(),
        }
    }
}

fn digest_of(id: RequestId, body: &[u8]) -> Digest {
    HASHED.fetch_add(body.len() as u64, Ordering::Relaxed);
    let mut hash = Sha256::new();
    hash.update(b"mod-smart request 1");
    hash.update(codec::encode(&id, 64));
    hash.update(body);
    Digest(hash.finalize().into())
}

/// How many bytes of request bodies this process has hashed. For measurements only: no decision depends on the count.
#[must_use]
pub fn hashed_bytes() -> u64 {
    HASHED.load(Ordering::Relaxed)
}

static HASHED: AtomicU64 = AtomicU64::new(0);

fn parse(bytes: Bytes) -> Result<(Request, Signature), CodecError> {
    let mut reader = Reader::new(bytes);
    let (id, signature) = Wire::read(&mut reader)?;
    let body = reader.bytes()?;
    reader.finish()?;
    Ok((Request { id, body }, signature))
}

fn preimage(group: GroupId, digest: Digest) -> Vec<u8> {
    Domain::Request.preimage(group, &[&digest.0])
}

/// A sequence number that no request has. An answer with this number answers no request: its session field tells the
/// client the lowest session number that it may still use.
pub const NO_REQUEST: crate::id::Sequence = crate::id::Sequence(0);

#[cfg(test)]
mod tests {
    use super::*;

    struct Unsigned;

    impl Signer for Unsigned {
        fn sign(&self, _: &[u8]) -> Signature {
            Signature([1; 64])
        }
    }

    #[test]
    fn a_request_that_is_sealed_in_its_frame_is_the_same_request() {
        let id = RequestId { client: Client::Replica(ReplicaId(9)), session: SessionId(3), sequence: NO_REQUEST };
        let (group, write) = (GroupId([0; 32]), |writer: &mut Writer| writer.raw(b"body"));
        let (frame, sealed) = Request::seal_in_frame(|bytes| [7, bytes as u8], id, 4, write, group, &Unsigned);
        assert_eq!(sealed, Request { id, body: Bytes::from_static(b"body") }.seal(group, &Unsigned));
        assert_eq!(frame, [&[7, sealed.bytes().len() as u8], &sealed.bytes()[..]].concat());
    }

    #[test]
    fn one_byte_among_empty_requests_is_content() {
        let id =
            RequestId { client: Client::Replica(ReplicaId(9)), session: SessionId(u64::MAX), sequence: NO_REQUEST };
        let bytes =
            |body| Request { id, body: Bytes::from_static(body) }.seal(GroupId([0; 32]), &Unsigned).bytes().len();
        assert!(!have_content(0, 0) && !have_content(3, 3 * bytes(b"")));
        assert!(have_content(3, 2 * bytes(b"") + bytes(b"x")));
    }
}
