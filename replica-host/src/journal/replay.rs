//! The second pass over a journal: the records to replay into a replica that starts from a checkpoint.
//!
//! One record is in memory at a time. The first pass has verified everything, so an error here means that the disk's
//! content has changed since.

use std::collections::BTreeSet;
use std::sync::Arc;

use mod_smart::Record;

use crate::journal::error::JournalError;
use crate::journal::frame::Position;
use crate::journal::reader::Shared;
use crate::journal::scan::{Scan, Step};
use crate::journal::survey::{Summary, Survey};

/// An iterator over the records to replay at a start, in journal order: all except the request bodies that decisions up
/// to the checkpoint have ordered. It ends after an error, and does not include records that are appended later.
#[derive(Debug)]
pub struct Replay {
    summary: Summary,
    shared: Arc<Shared>,
    /// The positions of the request bodies that must be replayed although they lie before the position `from`.
    early: BTreeSet<Position>,
    /// The position of the first record about an instance after the checkpoint, if there is one. Every request body
    /// from there on is replayed.
    from: Option<Position>,
    /// Where the replay reads next. `None` once it has ended.
    scan: Option<Place>,
    /// The number of the last segment, and the offset at which its records ended when the journal was opened.
    end: (u32, u32),
}

/// Where a replay reads next: at the start of the segment with this number, or inside a segment.
#[derive(Debug)]
enum Place {
    Begin(u32),
    Inside(Scan),
}

impl Replay {
    pub(crate) fn new(shared: Arc<Shared>, survey: &mut Survey) -> Self {
        survey.mark_undecided_for_replay();
        let end = (survey.end.segment.number, survey.end.offset);
        let (early, from) = (std::mem::take(&mut survey.early), survey.from);
        Self { summary: survey.summary, shared, early, from, scan: Some(Place::Begin(survey.first)), end }
    }

    /// What the first pass over the journal found.
    #[must_use]
    pub const fn summary(&self) -> Summary {
        self.summary
    }

    fn read_next(&mut self) -> Result<Option<Record>, JournalError> {
        while let Some(mut scan) = self.next_scan()? {
            let segment = Arc::clone(scan.segment());
            match scan.step()? {
                Step::Bad(bad) => return Err(segment.damaged(bad.offset, bad.reason)),
                Step::End => self.scan = (segment.number < self.end.0).then(|| Place::Begin(segment.number + 1)),
                Step::Frame(position, payload) => {
                    self.scan = Some(Place::Inside(scan));
                    let entry = segment.entry(position, payload)?;
                    let is_settled = matches!(entry.record, Record::Body(_))
                        && self.from.is_none_or(|from| position < from)
                        && !self.early.contains(&position);
                    if !is_settled {
                        return Ok(Some(entry.record));
                    }
                }
            }
        }
        Ok(None)
    }

    fn next_scan(&mut self) -> Result<Option<Scan>, JournalError> {
        let number = match self.scan.take() {
            None => return Ok(None),
            Some(Place::Inside(scan)) => return Ok(Some(scan)),
            Some(Place::Begin(number)) => number,
        };
        let segment = self.shared.segment(number)?;
        let end = if number == self.end.0 { self.end.1 } else { segment.len()? };
        Ok(Some(Scan::new(segment, end)))
    }
}

impl Iterator for Replay {
    type Item = Result<Record, JournalError>;

    fn next(&mut self) -> Option<Self::Item> {
        let record = self.read_next().transpose();
        if matches!(record, Some(Err(_))) {
            self.scan = None;
        }
        record
    }
}
