//! Public keys, with the verification of signatures under them.
//!
//! `public_key` is the entry point. `algorithm` reads algorithm identifiers; `p224_key` and `rsa_key` fill gaps of
//! AWS-LC. `prepared_key` verifies P-256 signatures with precomputed tables, `table_cache` decides which keys get one,
//! and `cross_check` compares the results with AWS-LC's. `valid_signatures` saves verifying a signature twice. `hashed`
//! counts the work for tests.

pub(crate) mod algorithm;
pub(crate) mod cross_check;
pub(crate) mod hashed;
pub(crate) mod p224_key;
pub(crate) mod prepared_key;
pub(crate) mod public_key;
pub(crate) mod rsa_key;
pub(crate) mod table_cache;
pub(crate) mod valid_signatures;
