//! Membership service providers (MSPs): the roles that a certificate has as an identity of an organization.
//!
//! `setup` builds a `provider` from its definition; `manager` holds all providers of a channel. A provider builds the
//! `chain` of a certificate and returns a validated `identity`.

pub(crate) mod chain;
pub(crate) mod idemix;
pub(crate) mod identity;
pub(crate) mod identity_cache;
pub(crate) mod identity_error;
pub(crate) mod manager;
pub(crate) mod node_ous;
pub(crate) mod provider;
pub(crate) mod setup;
pub(crate) mod tls_client;
pub(crate) mod verdict;
pub(crate) mod version;
