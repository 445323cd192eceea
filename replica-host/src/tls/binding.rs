//! A value that identifies one TLS connection, so that a signature can be tied to it.

use rustls::ConnectionCommon;

/// Keying material that both ends of a connection export (RFC 5705). No other connection has the same, so a server
/// cannot show a client's signature over it to another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionBinding(pub [u8; 32]);

impl ConnectionBinding {
    /// Exports the keying material that identifies this connection. `None` until the handshake is complete.
    #[must_use]
    pub fn of<Side>(connection: &ConnectionCommon<Side>) -> Option<Self> {
        connection.export_keying_material([0; 32], b"EXPORTER-ordering-connection-binding", None).ok().map(Self)
    }
}
