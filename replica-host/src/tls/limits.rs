//! The limits of TLS connections.

use std::time::Duration;

/// The timeout of connecting, including the handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
