//! The format of segment files.
//!
//! A file `blocks-NNNNNN.seg` begins with a head (magic, format version, its number, a salt) and holds records `{u32
//! len, u32 crc32c, u8 kind, u64 number, bytes}`, integers big-endian; `len` and the checksum cover everything from the
//! kind on. After every sync a record of kind `Synced` says up to where the file had become durable. A bad record past
//! that offset is a torn tail, which a crash may leave. A bad record before it is damage: durable bytes have changed.
//! The random salt, which `Synced` records repeat and clients do not know, keeps the content of a block from posing as
//! a `Synced` record.
//!
//! Version 1 has the kinds 1 to 3 ([`Kind`]). Version 2 adds kind 4 ([`PACKED_BLOCK`]): a block in its [`packed`] form.
//! A ledger may have segments of both versions. Version 3 is a head alone, in place of a segment 0 that was pruned.

use std::io::{self, BufReader, Read};
use std::ops::Range;
use std::sync::Arc;

use aws_lc_rs::rand;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use replica_host::disk::{Disk, DiskError, DiskFile};

use super::block::packed;
use crate::limits::LEDGER_RECORD_BYTES_MAX;

/// The file header of a segment, one of the files in which a ledger stores its blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    /// The segment's number among the ledger's files, from 0.
    pub number: u32,
    /// Random bytes that every `Synced` record of this file repeats, so that no client can forge such a record inside a
    /// block.
    pub salt: [u8; SALT_BYTES],
    /// Whether the segment may hold packed (compressed) blocks. It then has format version 2, so that a release without
    /// packing refuses the file.
    pub is_packed: bool,
}

impl Head {
    /// The header for a new segment file, with a fresh random salt.
    pub fn new(number: u32) -> io::Result<Self> {
        let mut salt = [0; SALT_BYTES];
        rand::fill(&mut salt).map_err(|_| io::Error::other("the random generator failed"))?;
        Ok(Self { number, salt, is_packed: false })
    }

    /// Encodes the header, with the format version that the segment's records need.
    pub fn encode(&self) -> Vec<u8> {
        self.encode_as(if self.is_packed { FORMAT_VERSION } else { PLAIN_VERSION })
    }

    /// Encodes the head with the given format version.
    pub fn encode_as(&self, version: u32) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEAD_BYTES);
        out.put_slice(MAGIC);
        out.put_u32(version);
        out.put_u32(self.number);
        out.put_slice(&self.salt);
        out.put_u32(crc32c::crc32c(&out));
        out
    }

    /// Reads what [`Head::encode`] wrote.
    pub fn decode(bytes: &[u8; HEAD_BYTES]) -> Result<Self, HeadError> {
        let (content, mut checksum) = bytes.split_at(HEAD_BYTES - 4);
        let mut rest = content.strip_prefix(MAGIC).ok_or(HeadError::NotASegment)?;
        // Check the checksum before the version: a flipped bit must not pass for another release's version.
        if checksum.get_u32() != crc32c::crc32c(content) {
            return Err(HeadError::Checksum);
        }
        let version = rest.get_u32();
        if !(PLAIN_VERSION..=FORMAT_VERSION).contains(&version) {
            return Err(HeadError::Version(version));
        }
        let number = rest.get_u32();
        let mut salt = [0; SALT_BYTES];
        rest.copy_to_slice(&mut salt);
        Ok(Self { number, salt, is_packed: version == FORMAT_VERSION })
    }
}

/// Reads the header of a segment file. The inner error says why its first bytes are not a valid header.
pub(super) fn read_head(file: &dyn DiskFile) -> Result<Result<Head, HeadError>, DiskError> {
    let mut bytes = [0; HEAD_BYTES];
    file.read_at(0, &mut bytes)?;
    Ok(Head::decode(&bytes))
}

/// Why the first bytes of a file are not the head of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeadError {
    NotASegment,
    Version(u32),
    Checksum,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A block. The record's number is the block's, and its payload is the encoded block.
    Block = 1,
    /// The signatures that certify a block. The record's number is the block's, and its payload is the content of the
    /// block's SIGNATURES slot.
    Certificate = 2,
    /// A marker that is written after a sync. The record's number is the offset up to which the file is durable, and
    /// its payload is the random salt from the file's header.
    Synced = 3,
}

/// The kind byte on disk of a block record whose payload is [`packed`] (compressed). Readers get it unpacked, as a
/// [`Kind::Block`].
pub(super) const PACKED_BLOCK: u8 = 4;

/// A record of a segment. The meaning of `number` and `payload` depends on the [`Kind`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub kind: Kind,
    pub number: u64,
    pub payload: Bytes,
}

/// Where a record is stored: the number of its segment file, and its offset and length there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub segment: u32,
    pub offset: u32,
    pub len: u32,
}

impl Position {
    /// A placeholder for a record that belongs in this segment but is lost.
    pub const fn lost(segment: u32) -> Self {
        Self { segment, offset: HEAD_BYTES as u32, len: 0 }
    }

    pub fn range(self) -> Range<u64> {
        self.offset.into()..u64::from(self.offset) + u64::from(self.len)
    }
}

/// Writes a record and gives its length. `tag` is a [`Kind`] or [`PACKED_BLOCK`].
pub(super) fn write_record(
    file: &dyn DiskFile,
    offset: u64,
    tag: u8,
    number: u64,
    payload: &[u8],
) -> Result<usize, DiskError> {
    let head = record_head(tag, number, payload);
    file.write_parts_at(offset, &[&head, payload])?;
    Ok(head.len() + payload.len())
}

/// The bytes that precede a record's payload.
fn record_head(tag: u8, number: u64, payload: &[u8]) -> [u8; RECORD_OVERHEAD_BYTES] {
    let mut head = [0; RECORD_OVERHEAD_BYTES];
    let (mut fields, mut content) = head.split_at_mut(LENGTH_AND_CHECKSUM_BYTES);
    content.put_u8(tag);
    content.put_u64(number);
    // The length fits into `u32`, because the ledger limits records to `LEDGER_RECORD_BYTES_MAX`.
    fields.put_u32((CONTENT_HEAD_BYTES + payload.len()) as u32);
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&head[LENGTH_AND_CHECKSUM_BYTES..]), payload);
    head[4..LENGTH_AND_CHECKSUM_BYTES].copy_from_slice(&checksum.to_be_bytes());
    head
}

/// Reads the kind byte of the record at `offset`, without verifying the record's checksum.
pub(super) fn read_tag(file: &dyn DiskFile, offset: u64) -> Result<u8, DiskError> {
    let mut tag = [0];
    file.read_at(offset + LENGTH_AND_CHECKSUM_BYTES as u64, &mut tag)?;
    Ok(tag[0])
}

/// Reads the record of `len` bytes at `offset`, which the index says is there.
pub(super) fn read_record(file: &dyn DiskFile, offset: u64, len: usize) -> Result<Record, BadRecord> {
    if len < RECORD_OVERHEAD_BYTES {
        return Err(BadRecord::Invalid("its record is lost"));
    }
    let mut bytes = BytesMut::zeroed(len);
    file.read_at(offset, &mut bytes).map_err(|error| BadRecord::Io(error.source))?;
    let mut bytes = bytes.freeze();
    let (length, checksum) = (bytes.get_u32(), bytes.get_u32());
    if length as usize != bytes.len() {
        return Err(BadRecord::Invalid("its length has changed"));
    }
    decode_content(bytes, checksum)
}

/// The record at the start of these bytes, and its whole length.
pub(super) fn parse(bytes: &[u8]) -> Result<(Record, usize), BadRecord> {
    let len = declared_len(bytes).ok_or(BadRecord::Invalid("its length is impossible"))?;
    let content = Bytes::copy_from_slice(&bytes[LENGTH_AND_CHECKSUM_BYTES..len]);
    Ok((decode_content(content, (&bytes[4..]).get_u32())?, len))
}

/// The length that the record at the start of `bytes` declares, including its length and checksum fields. `None` if
/// that length is impossible or exceeds `bytes`.
pub(super) fn declared_len(bytes: &[u8]) -> Option<usize> {
    let len = LENGTH_AND_CHECKSUM_BYTES + u32::from_be_bytes(*bytes.first_chunk()?) as usize;
    (RECORD_OVERHEAD_BYTES..=bytes.len().min(LEDGER_RECORD_BYTES_MAX + RECORD_OVERHEAD_BYTES))
        .contains(&len)
        .then_some(len)
}

/// The whole length that the record at the start of `bytes` claims, if its kind and number are plausible too. Few
/// places inside a block pass this test.
pub(super) fn plausible_len(bytes: &[u8]) -> Option<usize> {
    declared_len(bytes).filter(|_| matches!(bytes[LENGTH_AND_CHECKSUM_BYTES..], [1..=PACKED_BLOCK, 0, 0, ..]))
}

/// Does the record at the start of these bytes hold a packed block?
pub(super) fn is_packed(record: &[u8]) -> bool {
    record.get(LENGTH_AND_CHECKSUM_BYTES) == Some(&PACKED_BLOCK)
}

/// Reads the records of a file one after the other.
#[derive(Debug)]
pub(super) struct Scanner<R> {
    input: R,
    offset: u64,
    end: u64,
}

impl<R: Read> Scanner<R> {
    /// `input` must be positioned after the head of a file of `end` bytes.
    pub fn new(input: R, end: u64) -> Self {
        Self { input, offset: HEAD_BYTES as u64, end }
    }

    /// The offset in the file at which the next record begins.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The next record and its whole length, or `None` at the end of the file. After an error the scan is over.
    pub fn next(&mut self) -> Result<Option<(Record, usize)>, BadRecord> {
        let left = self.end.saturating_sub(self.offset);
        if left == 0 {
            return Ok(None);
        }
        if left < RECORD_OVERHEAD_BYTES as u64 {
            return Err(BadRecord::Invalid("the file ends inside it"));
        }
        let mut head = [0; LENGTH_AND_CHECKSUM_BYTES];
        self.input.read_exact(&mut head).map_err(BadRecord::Io)?;
        let mut head = &head[..];
        let (length, checksum) = (head.get_u32() as usize, head.get_u32());
        if !(CONTENT_HEAD_BYTES..=LEDGER_RECORD_BYTES_MAX + CONTENT_HEAD_BYTES).contains(&length) {
            return Err(BadRecord::Invalid("its length is impossible"));
        }
        if length as u64 > left - LENGTH_AND_CHECKSUM_BYTES as u64 {
            return Err(BadRecord::Invalid("the file ends inside it"));
        }
        let mut content = BytesMut::zeroed(length);
        self.input.read_exact(&mut content).map_err(BadRecord::Io)?;
        let record = decode_content(content.freeze(), checksum)?;
        let whole = LENGTH_AND_CHECKSUM_BYTES + length;
        self.offset += whole as u64;
        Ok(Some((record, whole)))
    }
}

/// Reads the records of a segment file of `len` bytes.
pub(super) fn scanner(file: Arc<dyn DiskFile>, len: u64) -> Scanner<impl Read> {
    scanner_from(file, HEAD_BYTES as u64, len)
}

/// Reads the records of a segment file of `len` bytes, starting with the record at `offset`.
pub(super) fn scanner_from(file: Arc<dyn DiskFile>, offset: u64, len: u64) -> Scanner<impl Read> {
    let input = Input { file, offset, end: len };
    // Make the read buffer no larger than the file: it is zeroed before use, and most ledgers of a node with many
    // channels are small.
    let buffer = READ_BYTES.min(len as usize);
    Scanner { offset, ..Scanner::new(BufReader::with_capacity(buffer, input), len) }
}

/// A [`Read`] over a segment file, from `offset` to `end`.
struct Input {
    file: Arc<dyn DiskFile>,
    offset: u64,
    end: u64,
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = buffer.len().min((self.end - self.offset) as usize);
        self.file.read_at(self.offset, &mut buffer[..len]).map_err(|error| error.source)?;
        self.offset += len as u64;
        Ok(len)
    }
}

/// Why no valid record could be read at an offset of a segment file.
#[derive(Debug)]
pub(super) enum BadRecord {
    /// The file could not be read.
    Io(io::Error),
    /// The bytes are no record.
    Invalid(&'static str),
    /// An intact record of this unknown kind, from a later release.
    Unknown(u8),
}

/// The greatest offset up to which a `Synced` record inside `tail` says that the file was durable; 0 if there is none.
/// `tail` may begin anywhere in a file.
pub(super) fn synced_up_to(tail: &[u8], head: &Head) -> u64 {
    let statement_bytes = RECORD_OVERHEAD_BYTES + SALT_BYTES;
    let mut greatest = 0;
    for (at, window) in tail.windows(SALT_BYTES).enumerate() {
        if window != head.salt || at < RECORD_OVERHEAD_BYTES {
            continue;
        }
        let mut bytes = Bytes::copy_from_slice(&tail[at - RECORD_OVERHEAD_BYTES..at + SALT_BYTES]);
        let (length, checksum) = (bytes.get_u32() as usize, bytes.get_u32());
        if length != statement_bytes - LENGTH_AND_CHECKSUM_BYTES {
            continue;
        }
        match decode_content(bytes, checksum) {
            Ok(record) if record.kind == Kind::Synced => greatest = greatest.max(record.number),
            _ => {}
        }
    }
    greatest
}

/// The file name of a segment, such as `blocks-000003.seg`.
pub(super) fn segment_name(number: u32) -> String {
    format!("{PREFIX}{number:06}{SUFFIX}")
}

/// Parses the segment number from a file name. `None` for any other file.
pub(super) fn segment_number(name: &str) -> Option<u32> {
    let digits = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?;
    let is_ours = digits.len() >= 6 && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_ours { digits.parse().ok() } else { None }
}

/// Creates a segment file with this header, and syncs both the file and its directory entry.
pub(super) fn create_segment(disk: &dyn Disk, head: &Head) -> Result<Arc<dyn DiskFile>, DiskError> {
    let name = segment_name(head.number);
    // Remove any incomplete segment file that a crash has left under this name.
    disk.remove(&name)?;
    let file = disk.create(&name)?;
    file.write_at(0, &head.encode())?;
    file.sync()?;
    disk.sync_names()?;
    Ok(file)
}

fn decode_content(mut content: Bytes, checksum: u32) -> Result<Record, BadRecord> {
    if crc32c::crc32c(&content) != checksum {
        return Err(BadRecord::Invalid("its checksum is wrong"));
    }
    let (tag, number) = (content.get_u8(), content.get_u64());
    let kind = match tag {
        1 | PACKED_BLOCK => Kind::Block,
        2 => Kind::Certificate,
        3 => Kind::Synced,
        kind => return Err(BadRecord::Unknown(kind)),
    };
    if tag == PACKED_BLOCK {
        content = packed::unpack(&content).map_err(|_| BadRecord::Unknown(tag))?.into();
    }
    Ok(Record { kind, number, payload: content })
}

/// Size of the reads while a segment is scanned.
const READ_BYTES: usize = 1024 * 1024;
const PREFIX: &str = "blocks-";
const SUFFIX: &str = ".seg";
const MAGIC: &[u8; 8] = b"ordblock";
/// The name of the file with the old blocks that a pruned ledger keeps, such as its config blocks.
pub(super) const BASE_NAME: &str = "pruned";
/// The pseudo segment number by which a [`Position`] refers to the file `pruned`.
pub(super) const BASE_SEGMENT: u32 = u32::MAX;
/// The format version in the bare header that replaces segment 0 of a pruned ledger. Releases without pruning refuse
/// it.
pub(super) const PRUNED_VERSION: u32 = 3;
/// The latest format of segments that hold records.
const FORMAT_VERSION: u32 = 2;
/// The format version of segments that hold no packed (compressed) blocks.
const PLAIN_VERSION: u32 = 1;
/// Length of [`Head::salt`].
pub(super) const SALT_BYTES: usize = 16;
/// The size of a segment head: magic, version, number, salt, checksum.
pub(super) const HEAD_BYTES: usize = 8 + 4 + 4 + SALT_BYTES + 4;
pub(super) const LENGTH_AND_CHECKSUM_BYTES: usize = 8;
/// The size of a record's kind and number.
const CONTENT_HEAD_BYTES: usize = 9;
/// The bytes of a record besides its payload: length, checksum, kind and number.
pub(super) const RECORD_OVERHEAD_BYTES: usize = LENGTH_AND_CHECKSUM_BYTES + CONTENT_HEAD_BYTES;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use replica_host::disk::MemDisk;

    use super::*;

    fn encode_record(kind: Kind, number: u64, payload: &[u8]) -> Vec<u8> {
        [&record_head(kind as u8, number, payload), payload].concat()
    }

    #[test]
    fn a_record_is_written_where_it_belongs_and_read_back() {
        let file = MemDisk::default().create("one").unwrap();
        let payload = vec![7; 300_000];
        let len = write_record(&*file, 50, Kind::Block as u8, 3, &payload).unwrap();
        assert_eq!(
            write_record(&*file, 50 + len as u64, Kind::Certificate as u8, 4, b"").unwrap(),
            RECORD_OVERHEAD_BYTES
        );
        let block = read_record(&*file, 50, len).unwrap();
        assert_eq!(block, Record { kind: Kind::Block, number: 3, payload: payload.into() });
        let next = read_record(&*file, 50 + len as u64, RECORD_OVERHEAD_BYTES).unwrap();
        assert_eq!(next, Record { kind: Kind::Certificate, number: 4, payload: Bytes::new() });
        assert_eq!(file.len().unwrap(), (50 + len + RECORD_OVERHEAD_BYTES) as u64);
    }

    #[test]
    fn heads_survive_and_foreign_ones_are_told_apart() {
        let head = Head::new(7).unwrap();
        let bytes: [u8; HEAD_BYTES] = head.encode().try_into().unwrap();
        assert_eq!(Head::decode(&bytes), Ok(head));
        let with = |at: usize, value: u8| {
            let mut bytes = bytes;
            bytes[at] = value;
            Head::decode(&bytes)
        };
        assert_eq!(with(0, 0), Err(HeadError::NotASegment));
        assert_eq!(with(11, 9), Err(HeadError::Checksum));
        let mut later = bytes;
        later[11] = 9;
        let checksum = crc32c::crc32c(&later[..HEAD_BYTES - 4]);
        later[HEAD_BYTES - 4..].copy_from_slice(&checksum.to_be_bytes());
        assert_eq!(Head::decode(&later), Err(HeadError::Version(9)));
        assert_eq!(with(15, 9), Err(HeadError::Checksum));
    }

    #[test]
    fn names_are_ours_or_not() {
        assert_eq!(segment_name(3), "blocks-000003.seg");
        assert_eq!(segment_number("blocks-000003.seg"), Some(3));
        assert_eq!(segment_number("blocks-1000000.seg"), Some(1_000_000));
        for name in ["blocks-3.seg", "blocks-00000x.seg", "blocks-000003.seg.tmp", "lock"] {
            assert_eq!(segment_number(name), None, "{name}");
        }
    }

    #[test]
    fn records_are_read_back_and_every_changed_byte_is_noticed() {
        let bytes = encode_record(Kind::Certificate, 9, b"slot");
        let scan = |bytes: &[u8]| Scanner::new(bytes, (HEAD_BYTES + bytes.len()) as u64).next();
        let (record, len) = scan(&bytes).unwrap().unwrap();
        assert_eq!(record, Record { kind: Kind::Certificate, number: 9, payload: Bytes::from_static(b"slot") });
        assert_eq!(len, bytes.len());
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(scan(&changed).is_err(), "byte {at}");
        }
        for len in 1..bytes.len() {
            assert!(scan(&bytes[..len]).is_err(), "length {len}");
        }
        assert!(scan(&[]).unwrap().is_none());
    }

    #[test]
    fn statements_are_found_by_their_salt_only() {
        let (head, other) = (Head::new(0).unwrap(), Head::new(0).unwrap());
        let mut tail = b"something torn".to_vec();
        tail.extend(encode_record(Kind::Synced, 500, &head.salt));
        tail.extend(encode_record(Kind::Synced, 900, &other.salt));
        tail.extend(encode_record(Kind::Synced, 700, &head.salt));
        // A block that quotes the salt is no `Synced` record.
        tail.extend(encode_record(Kind::Block, 9_000, &head.salt));
        assert_eq!(synced_up_to(&tail, &head), 700);
        assert_eq!(synced_up_to(b"", &head), 0);
    }
}
