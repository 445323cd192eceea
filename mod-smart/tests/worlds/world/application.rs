//! The toy application, whose state is the list of what was delivered.

use bytes::Bytes;
use mod_smart::checkpoint::{Chunking, Snapshot};
use mod_smart::codec::{Reader, Writer};
use mod_smart::{Digest, InstanceId};

/// Every instance delivered, with the requests that were executed: the whole state of the toy application.
pub type Delivered = Vec<(InstanceId, Vec<Digest>)>;

/// One in this many pages changes with each delivery. The others never do.
pub const CHANGING_PAGE_EVERY: usize = 5;

/// The application's snapshot: what was delivered, and as many bytes and pages more as a test wants the state to have.
pub fn snapshot(delivered: &Delivered, padding: usize, pages: usize) -> Snapshot {
    let mut writer = Writer::with_capacity(1024);
    writer.count(delivered.len());
    for (instance, digests) in delivered {
        writer.u64(instance.0);
        writer.count(digests.len());
        for digest in digests {
            writer.raw(&digest.0);
        }
    }
    writer.bytes(&(0..padding).map(|at| (at / 1000) as u8).collect::<Vec<_>>());
    writer.count(pages);
    let page = |number: usize| {
        let version = if number.is_multiple_of(CHANGING_PAGE_EVERY) { delivered.len() } else { 0 };
        format!("{number:08}{version:08}").repeat(PAGE_BYTES / 16).into()
    };
    let pieces = [writer.finish()].into_iter().chain((0..pages).map(page)).collect();
    Snapshot { pieces, chunking: if pages == 0 { Chunking::Fixed } else { Chunking::ByPiece } }
}

pub fn restore(snapshot: Bytes) -> Delivered {
    let mut reader = Reader::new(snapshot);
    let digests = |reader: &mut Reader| reader.list(usize::MAX, 32, |reader| Ok(Digest(reader.array()?)));
    let delivered = reader.list(usize::MAX, 12, |reader| Ok((InstanceId(reader.u64()?), digests(reader)?))).unwrap();
    reader.bytes().unwrap();
    assert_eq!(reader.u32().unwrap() as usize * PAGE_BYTES, reader.left());
    delivered
}

const PAGE_BYTES: usize = 8 << 10;
