//! Fabric's gRPC interface: Broadcast, Deliver and health, over TLS, TCP and Unix sockets.

pub(crate) mod allowance;
pub mod broadcast;
pub mod client;
pub mod deliver;
mod grpc_frame;
pub(crate) mod handshakes;
pub mod received;
pub mod service;
pub(crate) mod throttle;
pub mod tls_clients;
