//! The audit log on a real disk.
#![allow(clippy::unwrap_used)]

use std::collections::VecDeque;
use std::fs;

use axum::http::StatusCode;
use axum::routing::post;
use axum::{Extension, Router};
use fabric_proto::common::{ChannelHeader, ConfigUpdateEnvelope, Header, Payload};
use fabric_proto::{Envelope, canonical};
use prost::Message as _;
use serde_json::Value;
use tokio::net::UnixListener;

use super::*;
use crate::status::{order, serve_with};

fn open(dir: &Path) -> (AuditLog, AuditGuard) {
    AuditLog::open(&AuditSettings { dir: dir.to_owned(), bytes_max: BYTES_MIN }).unwrap()
}

fn read(dir: &Path, name: &str) -> Vec<Value> {
    fs::read_to_string(dir.join(name)).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn actions(entries: &[Value]) -> Vec<&str> {
    entries.iter().map(|entry| entry["action"].as_str().unwrap()).collect()
}

fn until(is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_so() {
        assert!(Instant::now() < deadline, "it does not happen");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn text_of_clients_stays_one_bounded_string() {
    let hostile = "a\"}\n{\"action\":\"forged\"}\r\u{1b}[2J\u{9b}\u{2028}\u{202e}\\";
    let mut entry = Entry::new(EventSource::Osnadmin, "join");
    entry.channel = Some(Text::name(hostile));
    entry.answer = Some(Answer::new(400, &"é".repeat(1 << 20)));
    let line = entry.line();
    assert!(line.len() < 4096, "{} bytes", line.len());
    let raw = |it: char| it.is_control() || ['\u{2028}', '\u{202e}'].contains(&it);
    assert!(!line.strip_suffix('\n').unwrap().contains(raw), "{line:?}");
    let read: Value = serde_json::from_str(&line).unwrap();
    assert_eq!((read["action"].as_str(), read["channel"].as_str()), (Some("join"), Some(hostile)));
    assert!(read["answer"]["text"].as_str().unwrap().ends_with("é... (2097152 bytes)"));
}

#[test]
fn rotation_keeps_the_newest_lines_within_the_bound() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::new(dir.path(), "a", 3, 10);
    for numbers in [0..3, 3..4, 4..9] {
        files.append(&mut numbers.map(|number| format!("{number:04}\n")).collect()).unwrap();
    }
    let text = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    assert_eq!([text("a.log.2"), text("a.log.1"), text("a.log")], ["0004\n0005\n", "0006\n0007\n", "0008\n"]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
}

#[test]
fn a_torn_line_spoils_no_other() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("a.log"), "{}\n{\"ti").unwrap();
    Files::new(dir.path(), "a", 2, 100).append(&mut VecDeque::from(["{}\n".to_owned()])).unwrap();
    assert_eq!(fs::read_to_string(dir.path().join("a.log")).unwrap(), "{}\n{\"ti\n{}\n");
}

#[test]
fn a_flood_of_others_displaces_nothing_of_administrators_and_its_losses_are_counted() {
    let dir = tempfile::tempdir().unwrap();
    // On a busy machine the flood takes long, and must not be rotated away meanwhile.
    let (log, guard) = AuditLog::open(&AuditSettings { dir: dir.path().to_owned(), bytes_max: 1 << 30 }).unwrap();
    log.record(AuditLogKind::Administrator, &Entry::new(EventSource::Osnadmin, "join"));
    let mut refused = Entry::new(EventSource::Broadcast, "update");
    refused.answer = Some(Answer::new("FORBIDDEN", &"x".repeat(2000)));
    let mut sent = 0;
    while log.report()[1].lost < 10 {
        log.record(AuditLogKind::Other, &refused);
        sent += 1;
    }
    log.record(AuditLogKind::Administrator, &Entry::new(EventSource::Osnadmin, "remove"));
    until(|| log.report()[0].written == 3);
    drop(guard);
    log.0.administrators.close(Instant::now() + Duration::from_secs(60));
    log.0.others.close(Instant::now() + Duration::from_secs(60));
    assert_eq!(actions(&read(dir.path(), "administrators.log")), ["start", "join", "remove", "stop"]);
    let others = read(dir.path(), "others.log");
    let told: u64 = others.iter().filter_map(|entry| entry["entries"].as_u64()).sum();
    let kept = others.iter().filter(|entry| entry["action"] == "update").count();
    assert_eq!((told, kept + 10, log.report()[0].lost), (10, sent, 0));
}

#[test]
fn entries_wait_while_the_disk_fails_and_a_line_stands_for_those_that_found_no_space() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.log");
    fs::create_dir(&file).unwrap();
    let line = |action: &str| format!("{{\"action\":\"{action}\"}}\n");
    let writer = Writer::start(Files::new(dir.path(), "a", 2, 1 << 20), 2 * line("1").len(), Duration::ZERO).unwrap();
    writer.push(line("1"));
    until(|| writer.report().failure.is_some());
    for action in ["2", "3", "4", "5"] {
        writer.push(line(action));
    }
    assert_eq!((writer.report().written, writer.report().lost), (0, 3));
    fs::remove_dir(&file).unwrap();
    until(|| writer.report().written == 3);
    let entries = read(dir.path(), "a.log");
    assert_eq!((actions(&entries), entries[2]["entries"].as_u64()), (vec!["1", "2", "lost"], Some(3)));
    assert_eq!(writer.report().failure, None);
}

#[test]
fn a_call_that_ends_without_an_answer_is_recorded() {
    let dir = tempfile::tempdir().unwrap();
    let (log, _guard) = open(dir.path());
    drop(log.begin(AuditLogKind::Administrator, Entry::new(EventSource::Osnadmin, "remove")));
    until(|| log.report()[0].written == 2);
    assert_eq!(read(dir.path(), "administrators.log")[1]["answer"]["status"], "NONE");
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_another_user_stay_out_of_the_administrators_log_whatever_the_answer() {
    let dir = tempfile::tempdir().unwrap();
    let (log, _guard) = open(dir.path());
    let audited = |path, code: StatusCode| {
        http::commands(Router::new().route(path, post(move || std::future::ready(code))), Some(log.clone()))
    };
    let of_another = audited("/refused", StatusCode::CONFLICT).merge(audited("/done", StatusCode::OK));
    let of_another = of_another.route_layer(Extension(PeerUser(Some(u32::MAX - 7))));
    let (routes, socket) = (of_another.merge(audited("/own", StatusCode::CONFLICT)), dir.path().join("status.sock"));
    tokio::spawn(serve_with(UnixListener::bind(&socket).unwrap(), Arc::new(|| unreachable!()), routes));
    for route in ["/refused", "/done", "/own"] {
        assert_eq!(order(&socket, route).await.unwrap().is_ok(), route == "/done");
    }
    until(|| log.report()[0].written + log.report()[1].written == 4);
    assert_eq!(actions(&read(dir.path(), "administrators.log")), ["start", "own"]);
    assert_eq!(actions(&read(dir.path(), "others.log")), ["refused", "done"]);
}

/// The entry of an update with this content, in an envelope that differs by `tx_id`.
fn update(content: &'static str, tx_id: &str) -> Entry {
    let channel_header = ChannelHeader { tx_id: tx_id.to_owned(), ..ChannelHeader::default() }.encode_to_vec().into();
    let data = ConfigUpdateEnvelope { config_update: content.into(), signatures: Vec::new() }.encode_to_vec().into();
    let payload = Payload { header: Some(Header { channel_header, ..Header::default() }), data }.encode_to_vec();
    let envelope = Envelope::decode(canonical::encode(&payload, b"signature")).unwrap();
    let mut entry = Entry::new(EventSource::Broadcast, "update");
    entry.update = Some(Update::examine(None, &envelope, SignatureScope::Brief));
    entry
}

#[test]
fn replays_of_a_valid_update_stay_out_of_the_administrators_log_unless_they_are_taken() {
    let dir = tempfile::tempdir().unwrap();
    let (log, _guard) = open(dir.path());
    let kind = |is_valid, entry, is_taken| {
        let mut call = log.begin_update(is_valid, entry);
        call.answered(Answer::new("any", ""), is_taken);
        call.kind
    };
    assert_eq!(kind(false, update("a", "1"), false), AuditLogKind::Other);
    assert_eq!(kind(true, update("a", "1"), false), AuditLogKind::Administrator);
    assert_eq!(kind(true, update("a", "1"), false), AuditLogKind::Other);
    assert_eq!(kind(true, update("a", "2"), false), AuditLogKind::Other);
    assert_eq!(kind(true, update("a", "2"), true), AuditLogKind::Administrator);
    assert_eq!(kind(true, update("b", "1"), false), AuditLogKind::Administrator);
}

#[test]
fn no_line_is_written_through_a_symbolic_link() {
    let dir = tempfile::tempdir().unwrap();
    let (target, files) = (dir.path().join("target"), Files::new(dir.path(), "a", 2, 100));
    std::os::unix::fs::symlink(&target, dir.path().join("a.log")).unwrap();
    let refusal = || files.append(&mut VecDeque::from(["{}\n".to_owned()])).unwrap_err().to_string();
    assert!(refusal().ends_with("a.log is not a regular file") && !target.exists());
    fs::write(&target, "kept").unwrap();
    assert!(refusal().ends_with("a.log is not a regular file"));
    assert_eq!(fs::read_to_string(target).unwrap(), "kept");
}

#[test]
fn a_folder_that_cannot_be_used_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let _first = open(dir.path());
    let refusal = |dir: PathBuf| AuditLog::open(&AuditSettings { dir, bytes_max: BYTES_MIN }).unwrap_err().to_string();
    assert!(refusal(dir.path().to_owned()).ends_with("for the audit log: another process holds this folder"));
    let below_a_file = dir.path().join("others.log/audit");
    assert!(refusal(below_a_file.clone()).starts_with(&format!("cannot use {}", below_a_file.display())));
}

#[test]
fn rotation_overwrites_no_file_that_it_cannot_look_at() {
    let dir = tempfile::tempdir().unwrap();
    let cycle = dir.path().join("test.log.1");
    std::os::unix::fs::symlink(&cycle, &cycle).unwrap();
    let mut lines = ["first\n", "second\n"].map(str::to_owned).into();
    Files::new(dir.path(), "test", 3, 8).append(&mut lines).unwrap();
    assert!(dir.path().join("test.log.2").is_symlink());
}
