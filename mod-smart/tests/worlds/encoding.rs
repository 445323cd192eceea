//! Pins the encoding of the protocol, because other releases must read it.
//!
//! In the notation, `8:4` is the number 4 in eight bytes, and `aa*32` is 32 bytes of `0xaa`.

use bytes::Bytes;
use mod_smart::certificate::{SignedVote, Vote, VoteKind};
use mod_smart::checkpoint::{CheckpointVote, SignedCheckpoint};
use mod_smart::codec::CodecError;
use mod_smart::message::{DecidedBatch, ProbeReply, Propose, Status};
use mod_smart::record::{Decided, ReadmissionProgress, Until};
use mod_smart::synchronization::{Claim, SignedStopData};
use mod_smart::{
    Client, Digest, Epoch, Evidence, FrontendId, InstanceId, Keyring, Manifest, Message, Proof, Record, Regency,
    Reject, ReplicaId, Request, RequestId, Sealed, Sequence, SessionId, Signature, Signer, StableCheckpoint, StopData,
    Sync, View, WriteCertificate,
};

use crate::worlds::world::GROUP;

const SENDER: ReplicaId = ReplicaId(1);
const DIGEST: Digest = Digest([0xaa; 32]);
const SIGNATURE: Signature = Signature([0x55; 64]);
const QUORUM: &str = "4:3 2:1 55*64 2:2 55*64 2:3 55*64";
const REQUEST: &str = "1:1 cc*32 8:6 8:7 55*64 4:2 62*2";

/// Makes and accepts one signature for everything, so that signatures can be written down.
struct OneSignature;

impl Signer for OneSignature {
    fn sign(&self, _: &[u8]) -> Signature {
        SIGNATURE
    }
}

impl Keyring for OneSignature {
    fn verify_replica(&self, _: ReplicaId, _: &[u8], signature: &Signature) -> bool {
        *signature == SIGNATURE
    }

    fn verify_client(&self, _: Client, _: &[u8], signature: &Signature) -> bool {
        *signature == SIGNATURE
    }
}

fn bytes(notation: &str) -> Bytes {
    let word = |word: &str| match (word.split_once(':'), word.split_once('*')) {
        (Some((width, number)), _) => {
            number.parse::<u64>().unwrap().to_be_bytes()[8 - width.parse::<usize>().unwrap()..].to_vec()
        }
        (_, Some((byte, count))) => vec![u8::from_str_radix(byte, 16).unwrap(); count.parse().unwrap()],
        _ => panic!("{word} is not in the notation"),
    };
    notation.split_whitespace().flat_map(word).collect()
}

fn written(digest: Digest) -> String {
    digest.0.map(|byte| format!("1:{byte}")).join(" ")
}

fn open(bytes: Bytes) -> Result<Message, Reject> {
    let opened = Sealed::<Message>::open(bytes, SENDER, &View::flat(GROUP, 4).unwrap(), &OneSignature)?;
    Ok(opened.value().clone())
}

fn request() -> Sealed<Request> {
    let id =
        RequestId { client: Client::Frontend(FrontendId([0xcc; 32])), session: SessionId(6), sequence: Sequence(7) };
    Request { id, body: Bytes::from_static(b"bb") }.seal(GROUP, &OneSignature)
}

// Only the core can collect certificates, so these three decode one and check its fields.

fn certificate() -> (WriteCertificate, String) {
    let text = format!("8:4 8:1 aa*32 {QUORUM}");
    let Ok(Record::Certified(it)) = Record::decode(bytes(&format!("1:4 {text}"))) else { panic!("no certificate") };
    assert_eq!((it.instance(), it.epoch(), it.digest(), it.voters().len()), (InstanceId(4), Epoch(1), DIGEST, 3));
    (it, text)
}

fn proof(instance: u64) -> (Proof, String) {
    let batch = Digest::of_batch(&[request().digest()]);
    let text = format!("8:{instance} 8:1 {} {QUORUM}", written(batch));
    let Ok(Record::Decided(Decided { proof, .. })) = Record::decode(bytes(&format!("1:5 {text} 4:0"))) else {
        panic!("no proof")
    };
    assert_eq!((proof.instance(), proof.epoch(), proof.digest()), (InstanceId(instance), Epoch(1), batch));
    (proof, text)
}

fn stable(digest: Digest) -> (StableCheckpoint, String) {
    let text = format!("8:3 {} {QUORUM}", written(digest));
    let Ok(Record::Stable(it)) = Record::decode(bytes(&format!("1:10 {text}"))) else { panic!("no checkpoint") };
    assert_eq!((it.instance(), it.digest()), (InstanceId(3), digest));
    (it, text)
}

/// A SYNC with every kind of evidence and of claim.
fn sync() -> (Sync, String) {
    let collect = |sender, delivered, claims| {
        StopData { regency: Regency(2), delivered, claims }.sign(GROUP, ReplicaId(sender), &OneSignature)
    };
    let collects: Vec<SignedStopData> = vec![
        collect(1, Evidence::Start, vec![]),
        collect(2, Evidence::Decision(proof(3).0), vec![Claim::Written(certificate().0), Claim::Decided(proof(5).0)]),
        collect(3, Evidence::Checkpoint(stable(DIGEST).0), vec![]),
    ];
    let parts = [
        "8:2 4:3 8:2 1:0 4:0 2:1 55*64".to_owned(),
        format!("8:2 1:1 {} 4:2 1:1 {} 1:2 {} 2:2 55*64", proof(3).1, certificate().1, proof(5).1),
        format!("8:2 1:2 {} 4:0 2:3 55*64", stable(DIGEST).1),
    ];
    (Sync { regency: Regency(2), collects }, parts.join(" "))
}

fn messages() -> Vec<(Message, String)> {
    let (instance, epoch, digest, voter, signature) = (InstanceId(4), Epoch(2), DIGEST, SENDER, SIGNATURE);
    let vote = |kind| Message::Vote(SignedVote { vote: Vote { kind, instance, epoch, digest }, voter, signature });
    let status = |is_proposed, is_synced, is_silent| {
        let (regency, delivered, wants, stable) = (Regency(2), instance, Regency(3), InstanceId(1));
        Message::Status(Status { regency, delivered, is_proposed, is_synced, wants, is_silent, accept_time: 9, stable })
    };
    let own = RequestId { client: Client::Replica(ReplicaId(3)), ..request().value().id };
    let decided = DecidedBatch { proof: proof(4).0, requests: vec![request()] };
    let checkpoint = SignedCheckpoint { vote: CheckpointVote { instance, digest }, voter, signature };
    let manifest = Manifest::of(b"state").unwrap();
    let (state, chunk) = (stable(manifest.digest()), written(manifest.chunk(0).unwrap()));
    let reply =
        ProbeReply { nonce: 9, is_pristine: true, is_stranger: false, delivered: Evidence::Start, wants: Regency(2) };
    vec![
        (Message::Propose(Propose { instance, epoch, requests: vec![digest] }), "1:1 8:4 8:2 4:1 aa*32".into()),
        (vote(VoteKind::Write), "1:2 1:0 8:4 8:2 aa*32 2:1 55*64".into()),
        (vote(VoteKind::Accept), "1:2 1:1 8:4 8:2 aa*32 2:1 55*64".into()),
        (status(true, false, false), "1:3 8:2 8:4 1:1 8:3 8:9 8:1".into()),
        (status(false, true, false), "1:3 8:2 8:4 1:2 8:3 8:9 8:1".into()),
        (status(false, false, true), "1:3 8:2 8:4 1:4 8:3 8:9 8:1".into()),
        (Message::FetchBodies(vec![digest; 2]), "1:4 4:2 aa*64".into()),
        (Message::Bodies(vec![request(); 2]), format!("1:5 4:2 4:119 {REQUEST} 4:119 {REQUEST}")),
        (Message::FetchDecisions(instance), "1:6 8:4".into()),
        (Message::Decisions(vec![decided]), format!("1:7 4:1 {} 4:1 4:119 {REQUEST}", proof(4).1)),
        (Message::Offer(vec![(own, digest)]), "1:8 4:1 1:0 2:3 8:6 8:7 aa*32".into()),
        (Message::Stop(Regency(2)), "1:9 8:2".into()),
        (Message::StopData(sync().0.collects.remove(0)), "1:10 8:2 1:0 4:0 2:1 55*64".into()),
        (Message::Sync(sync().0), format!("1:11 {}", sync().1)),
        (Message::FetchBatch(instance, digest), "1:12 8:4 aa*32".into()),
        (Message::Batch(instance, vec![digest]), "1:13 8:4 4:1 aa*32".into()),
        (Message::Checkpoint(checkpoint), "1:14 8:4 aa*32 2:1 55*64".into()),
        (Message::Stable(state.0, manifest), format!("1:15 {} 8:5 4:1 {chunk}", state.1)),
        (Message::FetchChunk(instance, 9), "1:16 8:4 4:9".into()),
        (Message::Chunk(instance, 9, Bytes::from_static(b"bb")), "1:17 8:4 4:9 4:2 62*2".into()),
        (Message::Probe(9), "1:18 8:9".into()),
        (Message::ProbeReply(reply), "1:19 8:9 1:1 1:0 1:0 8:2".into()),
    ]
}

fn records() -> Vec<(Record, String)> {
    let (instance, epoch, digest) = (InstanceId(4), Epoch(2), DIGEST);
    let until = Some(Until { delivered: instance, regency: Regency(2) });
    let decided = Decided { proof: proof(4).0, requests: vec![digest] };
    vec![
        (Record::Body(request()), format!("1:1 {REQUEST}")),
        (Record::Proposed(Propose { instance, epoch, requests: vec![digest] }), "1:2 8:4 8:2 4:1 aa*32".into()),
        (Record::Voted(Vote { kind: VoteKind::Accept, instance, epoch, digest }), "1:3 1:1 8:4 8:2 aa*32".into()),
        (Record::Certified(certificate().0), format!("1:4 {}", certificate().1)),
        (Record::Decided(decided), format!("1:5 {} 4:1 aa*32", proof(4).1)),
        (Record::Stopped(Regency(2)), "1:6 8:2".into()),
        (Record::Entered(Regency(2)), "1:7 8:2".into()),
        (Record::Synced(sync().0), format!("1:8 {}", sync().1)),
        (Record::Checkpointed(CheckpointVote { instance, digest }), "1:9 8:4 aa*32".into()),
        (Record::Stable(stable(digest).0), format!("1:10 {}", stable(digest).1)),
        (Record::Mark(instance), "1:11 8:4".into()),
        (Record::Silent(ReadmissionProgress { nonce: 9, until: None }), "1:12 8:9 1:0".into()),
        (Record::Silent(ReadmissionProgress { nonce: 9, until }), "1:12 8:9 1:1 8:4 8:2".into()),
        (Record::Readmitted, "1:13".into()),
        (Record::Answered(ReplicaId(3), 9), "1:14 2:3 8:9".into()),
    ]
}

/// The bytes decode to the value; no prefix of them decodes, nor do they with one byte more.
fn check_decoding<T: PartialEq + std::fmt::Debug>(value: T, text: &str, decode: fn(Bytes) -> Result<T, Reject>) {
    let whole = bytes(text);
    assert_eq!(decode(whole.clone()), Ok(value), "{text}");
    for length in 0..whole.len() {
        assert_eq!(decode(whole.slice(..length)), Err(CodecError::Truncated.into()), "{length} bytes of {text}");
    }
    assert_eq!(decode(bytes(&format!("{text} 1:0"))), Err(CodecError::Trailing(1).into()), "{text}");
}

#[test]
fn every_message_has_the_bytes_of_the_first_release() {
    for (message, text) in messages() {
        assert_eq!(message.encode(), bytes(&text), "{message:?}");
        check_decoding(message, &text, open);
    }
}

#[test]
fn every_record_has_the_bytes_that_journals_hold() {
    for (record, text) in records() {
        assert_eq!(record.encode(), bytes(&text), "{record:?}");
        assert_eq!(record.encode_in_parts().concat(), bytes(&text), "{record:?}");
        check_decoding(record, &text, |bytes| Ok(Record::decode(bytes)?));
    }
}

#[test]
fn every_list_has_its_bound() {
    let decision = "1:7 4:1 8:4 8:1 aa*32";
    let lists = [
        ("1:1 8:4 8:2", 4096),
        ("1:4", 4096),
        ("1:5", 4096),
        ("1:7", 256),
        (&format!("{decision} {QUORUM}"), 4096),
        ("1:8", 4096),
        ("1:10 8:2 1:0", 64),
        ("1:10 8:2 1:1 8:4 8:1 aa*32", mod_smart::quorum::REPLICAS_MAX as u64),
        ("1:11 8:2", mod_smart::quorum::REPLICAS_MAX as u64),
        ("1:13 8:4", 4096),
        ("1:15 8:3 aa*32", mod_smart::quorum::REPLICAS_MAX as u64),
        ("1:15 8:3 aa*32 4:0 8:5", 16 << 10),
    ];
    for (before, most) in lists {
        let of = |count: u64| open(bytes(&format!("{before} 4:{count}")));
        assert_eq!(of(most), Err(CodecError::Truncated.into()), "{before}");
        assert_eq!(of(most + 1), Err(CodecError::Count(most + 1).into()), "{before}");
    }
    assert_eq!(Record::decode(bytes(&format!("1:5 {} 4:4097", proof(4).1))), Err(CodecError::Count(4097)));
    let chunk = |length: u64| open(bytes(&format!("1:17 8:4 4:9 4:{length} 62*{length}"))).err();
    assert_eq!([chunk(256 << 10), chunk((256 << 10) + 1)], [None, Some(CodecError::Count((256 << 10) + 1).into())]);
}

#[test]
fn an_unknown_tag_is_named() {
    let messages = [
        ("1:0", 0),
        ("1:20", 20),
        ("1:2 1:2", 2),
        ("1:3 8:2 8:4 1:8", 8),
        ("1:8 4:1 1:2 00*50", 2),
        ("1:10 8:2 1:3", 3),
        ("1:10 8:2 1:0 4:1 1:0 00*52", 0),
        ("1:19 8:9 1:2", 2),
    ];
    for (text, tag) in messages {
        assert_eq!(open(bytes(text)), Err(CodecError::Tag(tag).into()), "{text}");
    }
    for (text, tag) in [("1:0", 0), ("1:15", 15), ("1:12 8:9 1:2", 2)] {
        assert_eq!(Record::decode(bytes(text)), Err(CodecError::Tag(tag)), "{text}");
    }
}

#[test]
fn a_fetched_body_with_a_wrong_seal_is_left_out() {
    let forged = REQUEST.replace("55*64", "56*64");
    let opened = open(bytes(&format!("1:5 4:2 4:119 {forged} 4:119 {REQUEST}")));
    assert_eq!(opened, Ok(Message::Bodies(vec![request()])));
}
