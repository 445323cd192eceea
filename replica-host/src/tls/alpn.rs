//! The ALPN names by which one listener tells its protocols apart.

use rustls::CommonState;

/// The ALPN name of gRPC, which runs over HTTP/2.
pub const ALPN_GRPC: &[u8] = b"h2";

/// The ALPN name of the protocol between the replicas of a group.
pub const ALPN_MESH: &[u8] = b"ordering-mesh/2";

/// The ALPN name of the protocol between a frontend and a node, in the version without control messages. Nodes dial it
/// to catch up, to restore a ledger and to test the consenters of a move, and so do the clients of
/// `replicated-service`.
pub const ALPN_FRONTEND: &[u8] = b"ordering-frontend/1";

/// The ALPN name of the protocol between a frontend and a node, in the version with control messages.
pub const ALPN_FRONTEND_2: &[u8] = b"ordering-frontend/2";

/// The ALPN name of the protocol between a frontend and a node, in the version with control messages and a hello that
/// proves an enrolment identity. The dialer offers both earlier versions too.
pub const ALPN_FRONTEND_3: &[u8] = b"ordering-frontend/3";

/// The ALPN names that a node accepts from replicas and frontends, each protocol with its newest version first.
pub const ALPN_PRIVATE: [&[u8]; 4] = [ALPN_MESH, ALPN_FRONTEND_3, ALPN_FRONTEND_2, ALPN_FRONTEND];

/// The protocol that a client has negotiated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC, also when the client named no protocol.
    Grpc,
    /// The mesh of replicas.
    Mesh,
    /// A frontend session.
    Frontend,
}

/// The protocol of an accepted connection.
#[must_use]
pub fn protocol_of(connection: &CommonState) -> Protocol {
    match connection.alpn_protocol() {
        Some(ALPN_MESH) => Protocol::Mesh,
        Some(ALPN_FRONTEND | ALPN_FRONTEND_2 | ALPN_FRONTEND_3) => Protocol::Frontend,
        _ => Protocol::Grpc,
    }
}
