//! TCP sockets and name lookups, on which both `tls` and `net` build.

pub mod descriptors;
pub(crate) mod resolver;
pub mod tcp;
