//! The encoding of every protocol value, as one table.
//!
//! Other releases send these bytes and journals hold them, so a row never changes and a tag is never reused.
//! `tests/worlds/encoding.rs` compares the encodings with recorded bytes.

use crate::certificate::{Proof, SignedVote, Vote, VoteKind, Votes, WriteCertificate};
use crate::checkpoint::{CheckpointVote, Manifest, SignedCheckpoint, StableCheckpoint};
use crate::codec::wire::{Blob, Format, List, Wire, enums, read_field, structs, write_field};
use crate::codec::{CodecError, Reader, Writer};
use crate::id::{Client, Digest, Epoch, FrontendId, InstanceId, Regency, ReplicaId, RequestId, Sequence, SessionId};
use crate::limits::{
    BATCH_REQUESTS_MAX, DECISIONS_PER_MESSAGE_MAX, INSTANCES_OPEN_MAX, STATE_CHUNK_BYTES, STATE_CHUNKS_MAX,
};
use crate::message::{DecidedBatch, Message, ProbeReply, Propose, Status};
use crate::quorum::REPLICAS_MAX;
use crate::record::{Decided, ReadmissionProgress, Record, Until};
use crate::request::Request;
use crate::seal::{Sealed, Signature};
use crate::synchronization::{Claim, Evidence, SignedStopData, StopData, Sync};

enums! {
    Message {
        1 => Propose(propose),
        2 => Vote(vote),
        3 => Status(status),
        4 => FetchBodies(digests as BATCH),
        5 => Bodies(requests as Requests),
        6 => FetchDecisions(from),
        7 => Decisions(decisions as DECISIONS),
        8 => Offer(requests as OFFERS),
        9 => Stop(regency),
        10 => StopData(collect),
        11 => Sync(sync),
        12 => FetchBatch(instance, digest),
        13 => Batch(instance, digests as BATCH),
        14 => Checkpoint(vote),
        15 => Stable(checkpoint, manifest),
        16 => FetchChunk(instance, index),
        17 => Chunk(instance, index, chunk as CHUNK),
        18 => Probe(nonce),
        19 => ProbeReply(reply),
    }
    Record {
        1 => Body(request as LastRequest),
        2 => Proposed(propose),
        3 => Voted(vote),
        4 => Certified(certificate),
        5 => Decided(decided),
        6 => Stopped(regency),
        7 => Entered(regency),
        8 => Synced(sync),
        9 => Checkpointed(vote),
        10 => Stable(checkpoint),
        11 => Mark(instance),
        12 => Silent(silence),
        13 => Readmitted,
        14 => Answered(replica, nonce),
    }
    Client { 0 => Replica(id), 1 => Frontend(id), }
    VoteKind { 0 => Write, 1 => Accept, }
    Evidence { 0 => Start, 1 => Decision(proof), 2 => Checkpoint(checkpoint), }
    Claim { 1 => Written(certificate), 2 => Decided(proof), }
    Option<Until> { 0 => None, 1 => Some(until), }
}

structs! {
    InstanceId { 0 } Regency { 0 } Epoch { 0 } SessionId { 0 } Sequence { 0 } ReplicaId { 0 }
    Digest { 0 } FrontendId { 0 } Signature { 0 } WriteCertificate { 0 } Proof { 0 }

    RequestId { client, session, sequence }
    Propose { instance, epoch, requests as BATCH }
    Vote { kind, instance, epoch, digest }
    SignedVote { vote, voter, signature }
    Votes { instance, epoch, digest, signatures as SIGNATURES }
    Decided { proof, requests as BATCH }
    DecidedBatch { proof, requests as Requests }

    StopData { regency, delivered, claims as CLAIMS }
    SignedStopData { data, sender, signature }
    Sync { regency, collects as COLLECTS }

    CheckpointVote { instance, digest }
    SignedCheckpoint { vote, voter, signature }
    StableCheckpoint { vote, signatures as SIGNATURES }
    Manifest { bytes_total, chunks as CHUNK_DIGESTS }

    ProbeReply { nonce, is_pristine, is_stranger, delivered, wants }
    ReadmissionProgress { nonce, until }
    Until { delivered, regency }
}

const BATCH: List = List { count_max: BATCH_REQUESTS_MAX, member_bytes_min: 32 };
const OFFERS: List = List { count_max: BATCH_REQUESTS_MAX, member_bytes_min: 51 };
const DECISIONS: List = List { count_max: DECISIONS_PER_MESSAGE_MAX, member_bytes_min: 60 };
const SIGNATURES: List = List { count_max: REPLICAS_MAX, member_bytes_min: 66 };
const CLAIMS: List = List { count_max: 2 * INSTANCES_OPEN_MAX, member_bytes_min: 53 };
const COLLECTS: List = List { count_max: REPLICAS_MAX, member_bytes_min: 79 };
const CHUNK_DIGESTS: List = List { count_max: STATE_CHUNKS_MAX, member_bytes_min: 32 };
const CHUNK: Blob = Blob { bytes_max: STATE_CHUNK_BYTES };

/// The three flags of a STATUS share one byte.
impl Wire for Status {
    fn write(&self, writer: &mut Writer) {
        (self.regency, self.delivered).write(writer);
        writer.u8(u8::from(self.is_proposed) | u8::from(self.is_synced) << 1 | u8::from(self.is_silent) << 2);
        (self.wants, (self.accept_time, self.stable)).write(writer);
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let (regency, delivered) = Wire::read(reader)?;
        let [is_proposed, is_synced, is_silent] = match reader.u8()? {
            flags @ ..8 => [1, 2, 4].map(|flag| flags & flag != 0),
            flags => return Err(CodecError::Tag(flags)),
        };
        let (wants, (accept_time, stable)) = Wire::read(reader)?;
        Ok(Self { regency, delivered, is_proposed, is_synced, wants, is_silent, accept_time, stable })
    }
}

/// A list of requests, each with its length. The clients' signatures are not verified here: [`Sealed::<Message>::open`]
/// does that, unless the proof of a decision covers the requests' digests.
struct Requests;

impl Format<Vec<Sealed<Request>>> for Requests {
    fn write(&self, requests: &Vec<Sealed<Request>>, writer: &mut Writer) {
        writer.count(requests.len());
        requests.iter().for_each(|request| writer.bytes(request.bytes()));
    }

    fn read(&self, reader: &mut Reader) -> Result<Vec<Sealed<Request>>, CodecError> {
        reader.list(BATCH_REQUESTS_MAX, 4, Reader::bytes)?.into_iter().map(Sealed::trusted).collect()
    }
}

/// The encoding of a request that is a record's last field. It has no length prefix, and takes the rest of the input.
struct LastRequest;

impl Format<Sealed<Request>> for LastRequest {
    fn write(&self, request: &Sealed<Request>, writer: &mut Writer) {
        writer.raw(request.bytes());
    }

    fn read(&self, reader: &mut Reader) -> Result<Sealed<Request>, CodecError> {
        Sealed::trusted(std::mem::take(&mut reader.rest))
    }
}
