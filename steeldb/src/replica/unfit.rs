//! The failures that only new tables mend. The library passes on just the text of an error, so they are noted beside it.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Why a replica's tables do not fit the history of its group.
#[derive(Debug)]
pub enum Unfit {
    Behind,
    Ahead,
    Foreign,
    OtherCommits,
    /// With the reason why a commit of the others does not apply.
    OtherRows(String),
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Behind => f.write_str("the database is behind the checkpoint"),
            Self::Ahead => f.write_str("the database is too far ahead of the checkpoint"),
            Self::Foreign => f.write_str("the database is another group's"),
            Self::OtherCommits => f.write_str("its tables have other commits than the group's"),
            Self::OtherRows(why) => write!(f, "its tables differ from the others', for {why}"),
        }
    }
}

impl std::error::Error for Unfit {}

/// Whether a replica has failed with an [`Unfit`]. Clones are the same.
#[derive(Clone, Default)]
pub struct Diagnosis(Arc<AtomicBool>);

impl Diagnosis {
    pub fn note(&self, error: &anyhow::Error) {
        self.0.fetch_or(error.is::<Unfit>(), Ordering::SeqCst);
    }

    pub fn is_unfit(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn unfit_tables_are_known_by_the_type_of_the_error_and_not_by_its_text() {
        for (error, is_unfit) in [
            (anyhow!(Unfit::Behind.to_string()), false),
            (anyhow!(Unfit::Behind).context("cannot restore"), true),
            (anyhow!("no entry").context(Unfit::Foreign), true),
        ] {
            let diagnosis = Diagnosis::default();
            diagnosis.note(&error);
            assert_eq!(diagnosis.is_unfit(), is_unfit, "{error:#}");
        }
    }
}
