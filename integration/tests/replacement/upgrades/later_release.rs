//! Data of a later release.
//!
//! Stored data stops a node and stays unchanged. Unknown parts of messages are ignored.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use blockcutter::Command::RaiseLevel;
use blockcutter::{Level, command};
use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use frontend_shim::links::frame::{ToFrontend, ToNode};
use integration::binary;
use integration::site::wait_until;
use mod_smart::codec::Writer;
use mod_smart::{
    Client, Digest, GroupId, Record, ReplicaId, Request, RequestId, Sequence, SessionId, Signature, Signer,
};
use nix::sys::signal::Signal;
use replica_host::net::framing::encode_frame;

use super::levels::LEVEL;
use crate::admin::join;
use crate::caller::Caller;
use crate::orderers::Orderers;

type Change = fn(&mut Vec<u8>);

/// By the beginning of the name of a file. Each leaves its checksums right.
const CHANGES: [(&str, Change); 8] = [
    ("journal-", |file| append_frame(file, &[0, 0, 0, 0, 200])),
    ("journal-", |file| append_decision(file, Bytes::from_static(&[200; 9]))),
    ("journal-", |file| {
        append_decision(file, command::encode(&[RaiseLevel { level: Level(9), consents: Vec::new() }]))
    }),
    ("blocks-", append_ledger_record),
    ("checkpoint-", |file| {
        file[11] = 3;
        next_version(file);
    }),
    ("stable-", next_version),
    ("blocks-", |file| {
        let records = file.split_off(36);
        file[11] = 3;
        next_version(file);
        file.extend(records);
    }),
    ("release.toml", |file| *file = b"release = '9.1.0'\nlayout = 3".to_vec()),
];

#[tokio::test(flavor = "multi_thread")]
async fn what_is_unknown_stops_a_node_with_the_release_to_start_and_is_not_touched() {
    let mut orderers = Orderers::prepare_cutting(1, false).await;
    orderers.set(1..=4, "ORDERER_BFT_ORDERING_CHECKPOINTINTERVAL", "4");
    // `next_version` knows the checksum of a checkpoint at level 1.
    orderers.set(1..=4, LEVEL, "1");
    for id in 1..=4 {
        orderers.start_again(id).await;
        assert_eq!(join(orderers.admin(id), &orderers.genesis).await.status, 201);
    }
    let mut sent = Vec::new();
    let has_checkpoint = async || {
        sent.extend(orderers.order(4, 1).await);
        Ok(orderers.section(4, "ordering").await[0]["stable_checkpoint"].is_u64())
    };
    wait_until("a checkpoint is stable", has_checkpoint).await.unwrap();
    orderers.check_chain(&sent).await;
    orderers.stop(4, Signal::SIGTERM).await;
    let stamp = orderers.data(4).join("release.toml");
    fs::write(&stamp, fs::read_to_string(&stamp).unwrap().replace(env!("CARGO_PKG_VERSION"), "9.1.0")).unwrap();
    for (name, change) in CHANGES {
        let mut before = stored(&orderers);
        let is_it = |path: &Path| {
            path.file_name().unwrap().to_str().is_some_and(|it| it.starts_with(name) && !it.ends_with(".new"))
        };
        let (path, content) = before.iter_mut().rfind(|(path, _)| is_it(path)).expect(name);
        let (path, known) = (path.clone(), content.clone());
        change(content);
        fs::write(&path, content).unwrap();
        orderers.launch(4, Command::new(binary::orderer().unwrap()));
        assert_eq!(orderers.wait_for_end(4).await.code(), Some(1), "{name}");
        let said = orderers.said(4);
        assert!(said.lines().last().unwrap().contains("written by release 9.1.0, start that one"), "{name}: {said}");
        let after = stored(&orderers);
        let changed: Vec<_> =
            before.keys().chain(after.keys()).filter(|it| before.get(*it) != after.get(*it)).collect();
        assert!(changed.is_empty(), "{name}: {changed:?}");
        fs::write(path, known).unwrap();
    }
    orderers.start_again(4).await;
    sent.extend(orderers.order(4, 3).await);
    orderers.check_chain(&sent).await;
    assert!(!orderers.said(4).contains("damaged"));

    let mut session = Caller::new(&orderers, &orderers.keys, 2).session().await;
    session.say(encode_frame(200, &[b"a control message of a later release"])).await;
    session.say(ToNode::Ping(7).encode()).await;
    assert_eq!(session.hear().await, Some(ToFrontend::Pong(7)));
}

fn next_version(file: &mut Vec<u8>) {
    file[11] += 1;
    file.truncate(file.len() - 4);
    file.extend(crc32c(file).to_be_bytes());
}

fn append_ledger_record(file: &mut Vec<u8>) {
    let content = [200; 20];
    file.extend([20, crc32c(&content)].map(u32::to_be_bytes).as_flattened());
    file.extend(content);
}

/// The next instance has ordered this body. A node does not verify its own journal, so nobody has signed anything.
fn append_decision(file: &mut Vec<u8>, body: Bytes) {
    struct Nobody;
    impl Signer for Nobody {
        fn sign(&self, _: &[u8]) -> Signature {
            Signature([0; 64])
        }
    }
    let id = RequestId { client: Client::Replica(ReplicaId(0)), session: SessionId(1 << 52), sequence: Sequence(1) };
    let request = Request { id, body }.seal(GroupId([0; 32]), &Nobody);
    // A packed body begins with all ones instead of a count.
    let unpacked = frames(file).filter(|at| field(file, at + 20) != u32::MAX);
    let records = unpacked.map(|at| &file[at + 24 + 12 * field(file, at + 20) as usize..]);
    let last = records.filter(|record| record[0] == DECIDED).last().unwrap();
    let mut decided = Writer::default();
    // The place of its one body is not known.
    decided.count(1);
    decided.raw(&[0xff; 12]);
    decided.u8(DECIDED);
    decided.u64(u64::from_be_bytes(*last[1..].first_chunk().unwrap()) + 1);
    decided.u64(0);
    decided.raw(&Digest::of_batch(&[request.digest()]).0);
    decided.count(0);
    decided.count(1);
    decided.raw(&request.digest().0);
    append_frame(file, &[&[0; 4], &Record::Body(request).encode()[..]].concat());
    append_frame(file, &decided.finish());
}

/// As `journal/frame.rs` lays it out.
fn append_frame(file: &mut Vec<u8>, payload: &[u8]) {
    let (last, length) = (frames(file).last().unwrap(), payload.len() as u32);
    let (mark, previous, at) = (field(file, last), field(file, last + 8), last as u32 + 20 + field(file, last + 4));
    let sum = crc32c_append(field(file, 56), [at, length, previous, 0].map(u32::to_be_bytes).as_flattened());
    file.truncate(at as usize);
    file.extend([mark, length, crc32c_append(sum, payload), previous, 0].map(u32::to_be_bytes).as_flattened());
    file.extend(payload);
}

/// Where those of a journal's segment begin.
fn frames(file: &[u8]) -> impl Iterator<Item = usize> {
    let next =
        |at: &usize| Some(at + 20 + field(file, at + 4) as usize).filter(|at| file[*at..].starts_with(&file[48..52]));
    std::iter::successors(Some(60), next)
}

fn field(file: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(*file[at..].first_chunk().unwrap())
}

/// Every file of node 4 with its content.
fn stored(orderers: &Orderers) -> BTreeMap<PathBuf, Vec<u8>> {
    let (mut files, mut unread) = (BTreeMap::new(), vec![orderers.data(4), orderers.folder(4).join("wal")]);
    while let Some(path) = unread.pop() {
        match fs::read_dir(&path) {
            Ok(entries) => unread.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_) => files.extend(fs::read(&path).map(|content| (path, content))),
        }
    }
    files
}

/// The tag of that record.
const DECIDED: u8 = 5;
