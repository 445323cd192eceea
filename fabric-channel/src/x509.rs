//! X.509, parsed by the rules of Go's standard library.
//!
//! `certificate` and `crl` are the entry points; the other modules each parse one part. Nothing here decides whether
//! a certificate is trusted: `msp::chain` does.

pub(crate) mod alternative_names;
pub(crate) mod certificate;
pub(crate) mod certificate_policies;
pub(crate) mod crl;
pub(crate) mod distinguished_name;
pub(crate) mod error;
pub(crate) mod extensions;
pub(crate) mod ip_networks;
pub(crate) mod name_constraints;
pub(crate) mod pem;
pub(crate) mod signature_cache;
pub(crate) mod time;
mod uri;
