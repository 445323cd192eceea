//! The measurements that are taken while a load runs.

pub(crate) mod matching;
pub(crate) mod percentiles;
pub(crate) mod process;
pub(crate) mod sampler;
pub(crate) mod stages;
pub(crate) mod timeline;
pub mod usage;
