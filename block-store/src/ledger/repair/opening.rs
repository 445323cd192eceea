//! Builds the index of a damaged ledger from every record that is intact.
//!
//! A block that is absent between two others gets a [placeholder](Position::lost) in a damaged segment, so that the
//! ledger keeps its heights. Only an incomplete write at the end is cut off, and files are set aside only if no block
//! is intact.

use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use fabric_proto::block::Tip;
use replica_host::disk::{Disk, DiskFile, write_again};

use super::front;
use super::salvage::{self, Found, Salvage};
use crate::ledger::base::{self, Base};
use crate::ledger::error::LedgerError;
use crate::ledger::files::Files;
use crate::ledger::flaws::Flaws;
use crate::ledger::index::{Entry, Index};
use crate::ledger::recovery::{self, Recovered};
use crate::ledger::segment::{self, BASE_NAME, BASE_SEGMENT, HEAD_BYTES, HeadError, Kind, PRUNED_VERSION, Position};
use crate::ledger::summary::{self, Summary};

pub(super) fn recover(
    disk: Arc<dyn Disk>,
    dir: &Path,
    segment_bytes: u64,
    flaws: &mut Flaws,
) -> Result<Recovered, LedgerError> {
    let mut opening =
        Opening { disk: &*disk, dir, flaws, index: Index::default(), gaps_since_block: Vec::new(), early: Vec::new() };
    let Some(Start { segment: first, base, statement }) = opening.start()? else {
        // The file `pruned` is damaged and no block is intact. Rename all files to `damaged-*`, and begin an empty
        // ledger.
        front::set_aside_all(&*disk, &front::unused_prefix(&*disk)?)?;
        flaws.repairs += 1;
        return recovery::recover(disk, dir, segment_bytes);
    };
    let last = numbers(&*disk)?.last().map_or(first, |last| first.max(*last));
    let mut lengths = (first..last).map(|number| opening.full(number)).collect::<Result<VecDeque<_>, _>>()?;
    let tail = match opening.last(last)? {
        None => recovery::recover_last(&*disk, dir, last, &mut opening.index)?,
        Some(len) => {
            lengths.push_back(len);
            recovery::begin(&*disk, dir, last + 1)?
        }
    };
    let index = opening.finish();
    let files = Files::new(disk, dir.to_owned(), segment_bytes, tail)?.after(base, lengths);
    Ok(Recovered { files, index, statement })
}

struct Opening<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    flaws: &'a mut Flaws,
    index: Index,
    /// The segments in which damage was found since the last intact block, each with the ledger's height at that point.
    /// The lost blocks are assigned to them.
    gaps_since_block: Vec<(u32, u64)>,
    /// Certificates found since the last intact block whose own blocks have not been seen.
    early: Vec<Found>,
}

/// Where a ledger begins: its first segment and, if it is pruned, the file `pruned` and the statement in it.
#[derive(Default)]
struct Start {
    segment: u32,
    base: Option<Arc<dyn DiskFile>>,
    statement: Option<Bytes>,
}

/// What a ledger file holds, intact or damaged. A missing file has no handle and length 0.
struct FileContent {
    file: Option<Arc<dyn DiskFile>>,
    len: u64,
    salvage: Salvage,
    /// The offset at which the file's last unreadable page ends, or 0 if the disk can read it all.
    unreadable_until: u64,
}

impl Opening<'_> {
    /// Finds where the ledger begins, and indexes the blocks that pruning has kept. `None` if the file `pruned` is
    /// damaged and no block is intact.
    fn start(&mut self) -> Result<Option<Start>, LedgerError> {
        let mut remains = self.read(BASE_NAME, BASE_SEGMENT)?;
        let what = match Base::load(self.disk, self.dir) {
            Ok(Some(Base { file, dropped, last, kept, statement })) => {
                base::mark(self.disk, self.dir, &dropped)?;
                base::sweep(self.disk, &dropped)?;
                self.index.rebase(last, kept);
                return Ok(Some(Start { segment: dropped.end, base: Some(file), statement: Some(statement) }));
            }
            Ok(None) if !self.is_marked() => return Ok(Some(Start::default())),
            Ok(None) => format!("{} is missing", self.dir.join(BASE_NAME).display()),
            Err(error) if error.is_damage() => error.to_string(),
            Err(error) => return Err(error),
        };
        let mut kept = BTreeMap::<u64, Entry>::new();
        for found in &remains.salvage.records {
            if found.kind == Kind::Block {
                kept.insert(found.number, Entry { block: found.position, certificate: None });
            } else if let Some(entry) = kept.get_mut(&found.number) {
                entry.certificate = Some(found.position);
            }
        }
        kept.retain(|number, entry| *number == 0 || entry.certificate.is_some());
        let (segment, last) = match self.first_block()? {
            Some(Found { number: 0, position, .. }) => {
                // The segments begin at block 0, so they hold every block that the damaged file `pruned` had. Delete
                // that file.
                tracing::warn!("a ledger has its blocks from block 0 on, and goes on without a file: {what}");
                self.disk.remove(BASE_NAME)?;
                self.flaws.repairs += 1;
                return Ok(Some(Start { segment: position.segment, ..Start::default() }));
            }
            Some(first) => (first.position.segment, Tip { number: first.number - 1, header_hash: first.hashes.0 }),
            None => {
                let is_kept = |found: &Found| found.kind == Kind::Block && kept.contains_key(&found.number);
                let Some(last) = remains.salvage.records.drain(..).rfind(is_kept) else { return Ok(None) };
                let segment = numbers(self.disk)?.last().map_or(1, |last| (*last).max(1));
                (segment, Tip { number: last.number, header_hash: last.hashes.1 })
            }
        };
        kept.retain(|number, _| *number <= last.number);
        self.index.rebase(last, kept);
        self.flaws.note(BASE_SEGMENT, what);
        Ok(Some(Start { segment, base: remains.file, statement: None }))
    }

    fn is_marked(&self) -> bool {
        let head = self.disk.open(&segment::segment_name(0)).and_then(|file| segment::read_head(&*file));
        matches!(head, Ok(Err(HeadError::Version(PRUNED_VERSION))))
    }

    /// The first intact block record in the ledger's segment files.
    fn first_block(&mut self) -> Result<Option<Found>, LedgerError> {
        for number in numbers(self.disk)? {
            let records = self.read(&segment::segment_name(number), number)?.salvage.records;
            if let Some(first) = records.into_iter().find(|found| found.kind == Kind::Block) {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }

    /// Indexes a full segment, and returns its length.
    fn full(&mut self, number: u32) -> Result<u64, LedgerError> {
        let name = segment::segment_name(number);
        if self.gaps_since_block.is_empty()
            && let Ok(file) = self.disk.open(&name)
            && let (Ok(Ok(head)), Ok(len)) = (segment::read_head(&*file), file.len())
            && head.number == number
            && Summary::load(self.disk, &head, len).is_some_and(|summary| summary.enter(&mut self.index))
        {
            return Ok(len);
        }
        let FileContent { len, salvage, .. } = self.read(&name, number)?;
        self.enter(number, &salvage)?;
        Ok(len)
    }

    /// Indexes the last segment and returns its length if it is damaged. `None` if it is intact and can take further
    /// records.
    fn last(&mut self, number: u32) -> Result<Option<u64>, LedgerError> {
        let name = segment::segment_name(number);
        let FileContent { file, mut len, mut salvage, unreadable_until } = self.read(&name, number)?;
        let Some(file) = file else {
            self.disk.create(&name)?;
            return Ok(None);
        };
        if recovery::is_begun_only(&*file, len)? {
            return Ok(None);
        }
        // Cut off an incomplete last write only if the file's header is intact and its end readable. Otherwise a
        // `Synced` record, which would prove those bytes durable, could be overlooked: it is recognised by the salt in
        // the header.
        let torn = salvage.gaps.iter().map(|gap| gap.start).find(|start| *start >= salvage.synced);
        if let Some(torn) = torn.filter(|torn| salvage.head.is_ok() && *torn >= unreadable_until) {
            tracing::warn!(file = name, offset = torn, "cut off the torn tail that a crash left in a ledger");
            file.truncate(torn)?;
            salvage.gaps.retain(|gap| gap.start < torn);
            salvage.records.retain(|found| u64::from(found.position.offset) < torn);
            len = torn;
        }
        if salvage.flaw(number, self.dir).is_none() && self.follows(&salvage.records) {
            return Ok(None);
        }
        self.enter(number, &salvage)?;
        // Make the file durable by rewriting only the bytes after its last known sync. Earlier bytes are durable
        // already, and may be unreadable.
        match write_again(&*file, salvage.synced.min(len), len).map_err(LedgerError::from) {
            Err(error) if error.is_damage() => file.sync()?,
            written => written?,
        }
        Ok(Some(len))
    }

    /// Whether these records continue the index with no block missing, and with no certificate before its block.
    fn follows(&self, records: &[Found]) -> bool {
        let mut height = self.index.height();
        records.iter().filter(|found| found.number >= self.index.first()).all(|found| {
            let is_block = found.kind == Kind::Block;
            let fits = if is_block { found.number == height } else { found.number < height };
            height += u64::from(is_block);
            fits
        })
    }

    /// Reads a file, finds its intact records, and corrects single flipped bits on the disk.
    fn read(&mut self, name: &str, segment: u32) -> Result<FileContent, LedgerError> {
        let file = match self.disk.open(name) {
            Err(error) if error.source.kind() == ErrorKind::NotFound => None,
            file => Some(file?),
        };
        let (mut bytes, unreadable_until) = match &file {
            Some(file) => salvage::load_with_unreadable_end(&**file, file.len()?)?,
            None => (Vec::new(), 0),
        };
        let path = self.dir.join(name);
        let salvage = Salvage::of(&mut bytes, segment, &path)?;
        if let Some(file) = &file {
            self.flaws.set_back(&**file, &path, &salvage.corrected)?;
        }
        Ok(FileContent { file, len: bytes.len() as u64, salvage, unreadable_until })
    }

    fn enter(&mut self, segment: u32, salvage: &Salvage) -> Result<(), LedgerError> {
        let path = self.dir.join(segment::segment_name(segment));
        if let Some(what) = salvage.flaw(segment, &path) {
            self.flaws.note(segment, what).gaps.clone_from(&salvage.gaps);
        }
        let mut gaps = salvage.gaps.iter().map(|gap| gap.start).peekable();
        for found in &salvage.records {
            while gaps.next_if(|start| *start < found.position.offset.into()).is_some() {
                self.note_gap(segment);
            }
            self.take(*found, &path)?;
        }
        if gaps.next().is_some() || salvage.records.is_empty() && salvage.head.is_err() {
            self.note_gap(segment);
        }
        if self.flaws.files.contains_key(&segment) {
            summary::forget(self.disk, segment)?;
        }
        Ok(())
    }

    fn note_gap(&mut self, segment: u32) {
        if self.gaps_since_block.last().is_none_or(|(last, _)| *last != segment) {
            self.gaps_since_block.push((segment, self.index.height()));
        }
    }

    fn take(&mut self, found: Found, path: &Path) -> Result<(), LedgerError> {
        let (Found { number, position, hashes, .. }, height) = (found, self.index.height());
        let damaged = |what| LedgerError::Damaged { file: path.to_owned(), offset: position.offset.into(), what };
        if number < self.index.first() {
            return Ok(());
        }
        if found.kind == Kind::Certificate {
            if number < height {
                self.index.certify(number, position);
            } else {
                self.flaws.note(position.segment, damaged("a certificate without its block").to_string());
                self.note_gap(position.segment);
                self.early.push(found);
            }
            return Ok(());
        }
        if number < height {
            self.flaws.note(position.segment, damaged("a block that is there twice").to_string());
            return Ok(());
        }
        if number == height && self.index.tip().is_some_and(|tip| tip.header_hash != hashes.0) {
            return Err(damaged("a block that does not follow the one before it: the file is of another chain"));
        }
        if number > height {
            if self.gaps_since_block.is_empty() {
                self.flaws.note(position.segment, damaged("blocks are missing before this one").to_string());
                self.note_gap(position.segment);
            }
            let (missing, segments) = (number - height, self.gaps_since_block.len() as u64);
            if missing > segments * SEGMENT_BLOCKS_MAX {
                return Err(damaged("a block whose number is far beyond those before it"));
            }
            // Spread the lost blocks evenly over the damaged segments, so that no segment gets the blocks of several.
            for at in 0..missing {
                self.index.push(Position::lost(self.gaps_since_block[(at * segments / missing) as usize].0));
            }
            self.flaws.lost.extend(height..number);
        }
        for early in std::mem::take(&mut self.early) {
            if self.index.find(early.number).is_some_and(|entry| entry.block.segment <= early.position.segment) {
                self.index.certify(early.number, early.position);
            }
        }
        self.gaps_since_block.clear();
        self.index.append(position, Tip { number, header_hash: hashes.1 });
        Ok(())
    }

    /// Completes the index. A block without a certificate is marked as damaged if a later block has one, because
    /// certificates are written nearly in order.
    fn finish(self) -> Index {
        let Self { mut index, flaws, gaps_since_block, .. } = self;
        flaws.cut_at = gaps_since_block.first().map(|(_, height)| *height).filter(|height| *height == index.height());
        let has_certificate = |number: &u64| index.find(*number).is_some_and(|entry| entry.certificate.is_some());
        let highest = (index.certified()..index.height()).rfind(has_certificate);
        for number in index.certified()..highest.unwrap_or(0) {
            let Some(entry) = index.find(number).filter(|entry| entry.certificate.is_none()) else { continue };
            if let Some((segment, _)) = flaws.files.range(entry.block.segment..BASE_SEGMENT).next() {
                index.certify(number, Position::lost(*segment));
                flaws.lost.insert(number);
            }
        }
        index
    }
}

fn numbers(disk: &dyn Disk) -> Result<Vec<u32>, LedgerError> {
    let mut numbers: Vec<u32> = disk.list()?.iter().filter_map(|name| segment::segment_number(name)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// An upper bound on the blocks in one segment, since no block is as small as a segment head.
const SEGMENT_BLOCKS_MAX: u64 = crate::limits::LEDGER_SEGMENT_BYTES / HEAD_BYTES as u64;
