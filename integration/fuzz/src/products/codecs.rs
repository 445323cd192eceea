//! Inputs for our own formats, in which a list is its count in four bytes and then its members.
//!
//! No format is described here. A list is found by trial: a valid input stays valid when a count is one lower and the
//! member after it is cut out. So a new list is driven as soon as a seed holds it.

use bytes::Bytes;
use mod_smart::{Digest, Manifest};
use service_protocol::command::{Call, Change, Command, Operation};
use service_protocol::executor::Image;
use service_protocol::folder::{FolderId, Folders};
use service_protocol::identity::{Caller, Introduction, Peer, PublicKey};
use service_protocol::membership::Membership;
use service_protocol::message::{Status, ToClient, ToMember};
use service_protocol::outcome::Outcome as Results;
use service_protocol::succession::Lineage;

use crate::fixtures::ToyKey;
use crate::outcome::Outcome;
use crate::target::Seed;
use crate::wire::INFLATED_BYTES;

/// These inputs, and for each count in them forms in which it lies and in which its list is long.
pub fn stuffed(run: fn(&[u8]) -> Outcome, seeds: Vec<Seed>) -> Vec<Seed> {
    let mut inputs = Vec::new();
    for Seed { name, bytes } in &seeds {
        for (at, count) in counts(bytes) {
            let (front, back) = (&bytes[..at], &bytes[at + 4..]);
            let with = |count: u32, members: &[u8], back: &[u8]| [front, &count.to_be_bytes(), members, back].concat();
            for lie in [1 << 22, u32::MAX] {
                inputs.push(Seed::case(format_args!("{name}-{at}-claims-{lie}"), with(lie, b"", back)));
            }
            let is_member = |length: &usize| run(&with(count - 1, b"", &back[*length..])).is_accepted();
            let Some(length) = (1..=back.len().min(MEMBER_BYTES_MAX)).find(is_member) else { continue };
            for (kind, member) in [("repeated", &back[..length]), ("empty", &[0; 4][..])] {
                // Counts that bounds have, and as many as fit.
                let most = (INFLATED_BYTES / member.len()) as u32;
                for total in [128, 4096, 16_384, most].into_iter().filter(|total| *total <= most) {
                    let members = member.repeat((total - count) as usize);
                    inputs.push(Seed::case(format_args!("{name}-{at}-{kind}-{total}"), with(total, &members, back)));
                }
            }
        }
    }
    seeds.into_iter().chain(inputs).collect()
}

/// Where a small count may stand. The middle of a long input is a block or a certificate.
fn counts(bytes: &[u8]) -> impl Iterator<Item = (usize, u32)> {
    let numbers = bytes.windows(4).map(|it| u32::from_be_bytes([it[0], it[1], it[2], it[3]])).enumerate();
    numbers.filter(|(at, count)| (1..=8).contains(count) && (*at).min(bytes.len() - at) < SEARCHED_BYTES)
}

/// Every decoder of the library.
pub fn library(input: &[u8]) -> Outcome {
    let input = Bytes::copy_from_slice(input);
    let accepted = [
        ("a message to a member", ToMember::decode(input.clone()).is_ok()),
        ("a message to a client", ToClient::decode(input.clone()).is_ok()),
        ("a command", Command::decode(input.clone()).is_ok()),
        ("an outcome", Results::decode(input.clone()).is_ok()),
        ("a lineage", Lineage::decode(input.clone()).is_ok()),
        ("a state", Image::decode(vec![input]).is_ok()),
    ];
    accepted.iter().find(|(_, is_accepted)| *is_accepted).map(|(what, _)| what).ok_or("nothing").into()
}

pub fn library_seeds() -> Vec<Seed> {
    let key = |number: u8| PublicKey([number; 32]);
    let first =
        Membership::builder("test").administrator(key(10)).administrator(key(11)).client(key(12)).client(key(13));
    let first = (0..5).fold(first, |it, id| it.member(id.into(), format!("n{id}:1"), key(id)));
    let first = first.build().expect("a membership");
    let next = first.next().build().expect("a membership");
    let mut lineage = Lineage::new(first.clone());
    lineage.extend(&next);
    let introduction = Introduction::sign(Peer { caller: Caller([9; 32]), client: key(12) }, &ToyKey);
    let call = |operations| Call { introduction, number: 9, repeated_since: None, operations }.encode();
    let folder = FolderId([9; 32]);
    let change = Change { next: next.clone(), folders: Folders::from([(key(1), folder)]) };
    let status = Status { membership: 9, is_serving: true, calls: 9, folder, next: Some(next) };
    let manifest = Manifest::new(9, vec![Digest([9; 32])]).expect("a manifest");
    vec![
        Seed::new("query", ToMember::Query { membership: 9, id: 9, operation: "a".into() }.encode()),
        Seed::new("status", ToClient::Status(status).encode()),
        Seed::new("manifest", ToClient::Manifest(Some(manifest)).encode()),
        Seed::new("call", call(vec![Operation::Execute(Bytes::new()); 2])),
        Seed::new("change", call(vec![Operation::Change(change)])),
        Seed::new("results", Results::Results(vec![Ok(Bytes::new()); 2]).encode()),
        Seed::new("lineage", lineage.encode()),
        Seed::new("state", state(&first, &[0])),
        Seed::case("empty-pages", state(&first, &[0; INFLATED_BYTES / 4 + 1])),
    ]
}

/// A state with pages of these lengths, in which nothing has happened.
fn state(membership: &Membership, pages: &[u64]) -> Vec<u8> {
    let lineage = Lineage::new(membership.clone()).encode();
    let with = |zeros: usize| {
        let mut head = [&lineage[4..], &vec![0; zeros], &(pages.len() as u32).to_be_bytes()].concat();
        head.extend(pages.iter().flat_map(|length| length.to_be_bytes()));
        [&1_u32.to_be_bytes()[..], &(head.len() as u32).to_be_bytes(), &head].concat()
    };
    (0..MEMBER_BYTES_MAX).map(with).find(|it| Image::decode(vec![it.clone().into()]).is_ok()).expect("a state")
}

const MEMBER_BYTES_MAX: usize = 160;
const SEARCHED_BYTES: usize = 512;
