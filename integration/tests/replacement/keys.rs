//! Orderers whose keys are of every kind that Fabric takes, in files or in a token.

mod in_files;
mod in_tokens;
pub mod reissue;
pub mod softhsm;
