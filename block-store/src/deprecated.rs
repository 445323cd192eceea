//! The old names of renamed public items.

use fabric_proto::common::{BlockHeader, Metadata};

use crate::certificate::{CertificateVerifier, Verdict};

impl CertificateVerifier {
    /// The old name of [`Self::verify`].
    #[deprecated(since = "0.2.0", note = "use `verify`")]
    #[must_use]
    pub fn judge(&self, header: &BlockHeader, slot0: &Metadata) -> Verdict {
        self.verify(header, slot0)
    }
}
