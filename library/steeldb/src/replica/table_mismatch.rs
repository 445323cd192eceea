//! Diagnoses tables whose commits do not match those that their group has ordered. `replicated-service` passes on only
//! the text of an error, so the diagnosis is recorded separately.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::postgres::OTHER_COMMITS_FILE;
use crate::protocol::Report;

const UNORDERED: &str = "its tables have commits that the group has not ordered. If this lasts, journals are older \
                         than the tables, as after a return to copies. Delete nothing: stop the group, and dump the \
                         tables as \"Snapshots and backups\" in steeldb's README says";

/// Why a replica's tables do not fit the history of its group.
#[derive(Debug)]
pub enum TableMismatch {
    Behind,
    Ahead,
    Foreign,
    OtherCommits,
    /// An earlier start found commits that the group lacks, and this start has not compared the tables.
    Noted,
    /// The replica has executed the ordered operations beyond the position of its commit log's last entry, and none of
    /// them produced that entry.
    Unordered,
    /// A commit of the other members does not apply to these tables, for the given reason.
    OtherRows(String),
}

impl TableMismatch {
    /// Whether these tables may hold the only copy of some commits.
    pub const fn has_other_commits(&self) -> bool {
        matches!(self, Self::Foreign | Self::OtherCommits | Self::Unordered)
    }
}

impl fmt::Display for TableMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Behind => f.write_str("the database is behind the checkpoint"),
            Self::Ahead => f.write_str("the database is too far ahead of the checkpoint"),
            Self::Foreign => f.write_str("its tables are another group's, or newer than its journal"),
            Self::OtherCommits => f.write_str("its tables have other commits than the group's"),
            Self::Noted => write!(
                f,
                "an earlier start found that its tables have other commits than the group's, and noted that in the \
                 file {OTHER_COMMITS_FILE} of their folder, so no copy replaces them. If that start had a wrong \
                 member folder, dump the tables, delete that file, and start with the right folder"
            ),
            Self::Unordered => f.write_str(UNORDERED),
            Self::OtherRows(why) => write!(f, "its tables differ from the others', for {why}"),
        }
    }
}

impl std::error::Error for TableMismatch {}

/// What a replica has found out about its tables. Clones share the findings.
#[derive(Clone, Default)]
pub struct Diagnosis {
    needs_copy: Arc<AtomicBool>,
    is_ahead: Arc<AtomicBool>,
}

impl Diagnosis {
    pub fn note(&self, error: &anyhow::Error) {
        let is_unfit = error.downcast_ref::<TableMismatch>().is_some_and(|it| !matches!(it, TableMismatch::Unordered));
        let is_damaged = error.downcast_ref::<Report>().is_some_and(Report::is_damage);
        self.needs_copy.fetch_or(is_unfit || is_damaged, Ordering::SeqCst);
    }

    /// Records the position of the last entry in the tables' commit log, and that of the last entry that the ordered
    /// operations executed so far have produced.
    pub fn note_positions(&self, version: u64, stored: u64) {
        self.is_ahead.store(version > stored, Ordering::Relaxed);
    }

    /// The health problem while the tables are ahead of the ordered operations executed so far, and so cannot give new
    /// transactions a snapshot. That normally passes after a start or a state transfer, but an idle group executes
    /// nothing that would show whether it does.
    pub fn trouble(&self) -> Option<&'static str> {
        self.is_ahead.load(Ordering::Relaxed).then_some(UNORDERED)
    }

    /// Whether the replica has failed for a cause that new tables would repair.
    pub fn is_unfit(&self) -> bool {
        self.needs_copy.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn tables_are_a_trouble_until_the_order_has_produced_their_last_entry() {
        let diagnosis = Diagnosis::default();
        diagnosis.note_positions(9, 7);
        assert_eq!(diagnosis.trouble(), Some(UNORDERED));
        diagnosis.note_positions(9, 9);
        assert_eq!(diagnosis.trouble(), None);
    }

    #[test]
    fn unfit_tables_are_known_by_the_type_of_the_error_and_not_by_its_text() {
        for (error, is_unfit) in [
            (anyhow!(TableMismatch::Behind.to_string()), false),
            (anyhow!(TableMismatch::Behind).context("cannot restore"), true),
            (anyhow!(TableMismatch::Unordered), false),
            (anyhow!(Report::new("57P01", "terminating connection")), false),
            (anyhow!(Report::new("XX001", "invalid page")).context("cannot write"), true),
            (anyhow!("no entry").context(TableMismatch::Foreign), true),
        ] {
            let diagnosis = Diagnosis::default();
            diagnosis.note(&error);
            assert_eq!(diagnosis.is_unfit(), is_unfit, "{error:#}");
        }
    }
}
