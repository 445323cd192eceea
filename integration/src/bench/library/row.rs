//! One line of the table that `bench library` prints.

use super::load::Load;
use super::measure::Figures;
use crate::bench::args::LibraryLoad;

/// One line of the table.
pub(super) struct Row {
    pub(super) load: LibraryLoad,
    pub(super) system: &'static str,
    pub(super) figures: anyhow::Result<Figures>,
}

impl Row {
    /// A row of BFT-SMaRt, once for each of our loads that is compared with it.
    pub(super) fn for_each_of(&self, loads: &[Load]) -> impl Iterator<Item = Self> {
        loads.iter().filter(|load| Load::theirs(load.name) == self.load).map(|load| Self {
            load: load.name,
            system: self.system,
            figures: self.figures.as_ref().copied().map_err(|error| anyhow::anyhow!("{error:#}")),
        })
    }
}
