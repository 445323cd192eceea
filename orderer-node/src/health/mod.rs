//! Judges whether this process can do its work.

mod backlog;
mod evidence;
pub(crate) mod fitness;
pub(crate) mod guarding;
mod info;
mod omissions;
pub(crate) mod renewal;
mod reporting;
mod rollback;
mod sampling;
pub(crate) mod serving;
