//! Adversaries that attack the change of regency.

pub(crate) mod hider;
pub(crate) mod leaper;
pub(crate) mod stale;
pub(crate) mod stopper;
pub(crate) mod usurper;
pub(crate) mod whisperer;
