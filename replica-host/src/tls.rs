//! TLS for the connections of a process, in either direction.
//!
//! The listener tells its peers apart by ALPN: gRPC clients (`h2`, or nothing), other replicas ([`ALPN_MESH`]) and
//! frontends ([`ALPN_FRONTEND`]). It requests a certificate from all of them. Some clients always present one and
//! expect it to be verified only if the operator says so (Fabric's, for example: fabric-channel/CONTRACT.md#transport).
//! So the handshake checks only possession of the key, and the server of a private protocol then checks the key from
//! [`peer_spki`].
//!
//! Members are identified by the public keys that the group's configuration pins, or by TLS keys that those have signed
//! (delegates), and not by an authority. The cryptographic provider is passed explicitly everywhere, because a library
//! must not own a process-wide default.

mod accepting;
mod alpn;
mod binding;
mod config;
mod delegation;
mod dialling;
mod error;
pub mod identity;
mod limits;
mod provider;
mod spki;
#[cfg(test)]
mod tests;
pub mod trusted_clients;
mod verifiers;

pub use self::accepting::accept;
pub use self::alpn::{
    ALPN_FRONTEND, ALPN_FRONTEND_2, ALPN_FRONTEND_3, ALPN_GRPC, ALPN_MESH, ALPN_PRIVATE, Protocol, protocol_of,
};
pub use self::binding::ConnectionBinding;
pub(crate) use self::config::client_config_for_delegate;
pub use self::config::{ServerTrust, client_config, server_config};
pub use self::delegation::DelegationError;
pub use self::dialling::{dial, dial_via};
pub use self::error::TlsError;
pub use self::limits::HANDSHAKE_TIMEOUT;
pub use self::spki::{Spki, peer_spki};
pub use self::trusted_clients::TrustedClients;
pub use self::verifiers::ClientAuth;
