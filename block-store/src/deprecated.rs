//! The old names of renamed public items.

use fabric_proto::common::{BlockHeader, Metadata};
use replica_host::settings::handshake::HandshakeParameters;

use crate::certificate::{CertificateVerifier, Verdict};
use crate::group::OrderingGroup;

impl CertificateVerifier {
    /// The old name of [`Self::verify`].
    #[deprecated(since = "0.2.0", note = "use `verify`")]
    #[must_use]
    pub fn judge(&self, header: &BlockHeader, slot0: &Metadata) -> Verdict {
        self.verify(header, slot0)
    }
}

impl OrderingGroup {
    /// The old name of [`Self::handshake_parameters`].
    #[deprecated(since = "0.2.0", note = "use `handshake_parameters`")]
    #[must_use]
    pub fn terms(&self) -> HandshakeParameters {
        self.handshake_parameters()
    }
}
