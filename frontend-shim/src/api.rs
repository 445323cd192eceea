//! Fabric's gRPC interface: Broadcast, Deliver and health, over TLS, TCP and Unix sockets.

pub(crate) mod allowance;
pub mod broadcast;
pub mod client;
pub mod deliver;
pub(crate) mod handshakes;
pub mod received;
pub mod service;
pub mod tls_clients;
