//! The state of the PKCS#11 token that holds the signing key.

pub(crate) use frontend_shim::process::status::TokenReport;
