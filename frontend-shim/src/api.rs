//! Fabric's gRPC interface towards clients.
//! It serves Broadcast, Deliver and health, over TLS, TCP and Unix sockets.

mod accept;
pub mod broadcast;
pub mod client;
mod counted_request;
pub mod deliver;
mod grpc_frame;
mod handshakes;
pub mod read_permit;
pub mod received;
mod refusals;
pub mod service;
mod shared_quota;
mod stream_limits;
mod throttle;
pub mod tls_clients;
