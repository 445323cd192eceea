//! What is known to be damaged in an open ledger, and its report.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use replica_host::disk::{DiskError, DiskFile};

/// What is damaged in a ledger, and what has been repaired since the ledger was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DamageReport {
    /// Describes the damaged blocks and files, and what prevents their repair. `None` if no damage is known.
    pub damage: Option<String>,
    /// How many blocks cannot be read.
    pub lost: u64,
    /// How many flipped bits were corrected and how many files were repaired, added up.
    pub repairs: u64,
    /// The file and offset of the last corrected bit.
    pub last_bit: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Flaws {
    /// The damaged files, by segment number.
    pub files: BTreeMap<u32, Flaw>,
    /// Blocks that cannot be read, or whose certificates cannot.
    pub lost: BTreeSet<u64>,
    /// The ledger's height at opening, if there was damage after its last intact block. Any number of later blocks may
    /// then be lost.
    pub cut_at: Option<u64>,
    pub obstacle: Option<String>,
    /// A message for the operator, set while the ledger has lost its newest blocks and may never get them back.
    pub shortfall: Option<String>,
    pub repairs: u64,
    /// Whether joining the channel has created this ledger, so that a greater former height is no loss of blocks.
    pub is_begun_anew: bool,
    /// The ranges of intact block numbers in each `damaged-*` file, which an earlier repair has set aside. Only files
    /// that have been read are listed.
    pub set_aside: BTreeMap<String, Vec<Range<u64>>>,
    last_bit: Option<String>,
}

/// The damage of one file.
#[derive(Clone, Debug)]
pub(super) struct Flaw {
    /// A description of the first damage found in the file.
    what: String,
    /// The byte ranges that hold no intact record.
    pub gaps: Vec<Range<u64>>,
}

impl Flaws {
    pub fn note(&mut self, segment: u32, what: String) -> &mut Flaw {
        self.files.entry(segment).or_insert_with(|| {
            tracing::error!("a ledger is damaged, and keeps every block that is intact: {what}");
            Flaw { what, gaps: Vec::new() }
        })
    }

    /// Repairs flipped bits in a ledger file: writes each corrected byte at its offset, syncs, and counts the repair.
    pub fn set_back(&mut self, file: &dyn DiskFile, path: &Path, bytes: &[(u64, u8)]) -> Result<(), DiskError> {
        for &(offset, byte) in bytes {
            file.write_at(offset, &[byte])?;
            file.sync()?;
            let place = format!("{}, offset {offset}", path.display());
            replica_host::paced!(warn!("one bit of a ledger had changed, and is set back; check the disk: {place}"));
            (self.repairs, self.last_bit) = (self.repairs + 1, Some(place));
        }
        Ok(())
    }

    /// Forgets the damage of the segments for which `is_whole` holds, because they are repaired or gone. Counts each as
    /// a repair.
    pub fn clear(&mut self, is_whole: impl Fn(u32) -> bool) {
        let before = self.files.len();
        self.files.retain(|segment, _| !is_whole(*segment));
        self.repairs += (before - self.files.len()) as u64;
        if self.files.is_empty() {
            (self.cut_at, self.obstacle) = (None, None);
        }
    }

    pub fn report(&self) -> DamageReport {
        let damage = self.files.values().next().map(|flaw| {
            let mut text = match (self.lost.is_empty(), self.cut_at) {
                (false, _) => format!("{} cannot be read", name_blocks(&runs(self.lost.iter().copied()))),
                (true, Some(height)) => format!("blocks from {height} on may be lost"),
                (true, None) => "a file of the ledger is damaged".to_owned(),
            };
            text += &format!(": {}", flaw.what);
            if self.files.len() > 1 {
                text += &format!(", and {} more files are damaged", self.files.len() - 1);
            }
            self.obstacle.iter().fold(text, |text, obstacle| format!("{text}; {obstacle}"))
        });
        let damage = self.shortfall.clone().or(damage);
        DamageReport { damage, lost: self.lost.len() as u64, repairs: self.repairs, last_bit: self.last_bit.clone() }
    }
}

/// Groups ascending numbers into ranges of consecutive ones.
pub(super) fn runs(numbers: impl Iterator<Item = u64>) -> Vec<Range<u64>> {
    let mut runs: Vec<Range<u64>> = Vec::new();
    for number in numbers {
        match runs.last_mut().filter(|run| run.end == number) {
            Some(run) => run.end += 1,
            None => runs.push(number..number + 1),
        }
    }
    runs
}

/// Set difference on ranges: the numbers that are in `all` and not in `without`, as ascending ranges.
pub(super) fn difference(all: Vec<Range<u64>>, without: Vec<Range<u64>>) -> Vec<Range<u64>> {
    // For each number, and separately for `all` and `without`: how many ranges begin there, minus how many end there.
    let mut steps = BTreeMap::<u64, [i64; 2]>::new();
    for (kind, runs) in [all, without].into_iter().enumerate() {
        for run in runs {
            steps.entry(run.start).or_default()[kind] += 1;
            steps.entry(run.end).or_default()[kind] -= 1;
        }
    }
    let (mut rest, mut open, mut start) = (Vec::new(), [0, 0], None);
    for (number, step) in steps {
        open = [open[0] + step[0], open[1] + step[1]];
        if open[0] > 0 && open[1] == 0 {
            start.get_or_insert(number);
        } else {
            rest.extend(start.take().map(|start| start..number));
        }
    }
    rest
}

/// Formats ranges of block numbers as "block 3" or "blocks 3, 7 to 9".
pub(super) fn name_blocks(runs: &[Range<u64>]) -> String {
    let name = |run: &Range<u64>| match run.end - run.start {
        1 => run.start.to_string(),
        _ => format!("{} to {}", run.start, run.end - 1),
    };
    let named = runs.iter().take(RUNS_NAMED_MAX).map(name).collect::<Vec<_>>().join(", ");
    match runs {
        [run] if run.end - run.start == 1 => format!("block {named}"),
        _ if runs.len() > RUNS_NAMED_MAX => format!("blocks {named} and more"),
        _ => format!("blocks {named}"),
    }
}

const RUNS_NAMED_MAX: usize = 8;
