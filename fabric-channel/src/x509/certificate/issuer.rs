//! Whether one certificate has issued another.

use super::{Certificate, VERSION_3};
use crate::x509::signature_cache;

impl Certificate {
    /// True if `issuer` may sign certificates and has signed this one. Names and validity are not checked.
    pub(crate) fn is_signed_by(&self, issuer: &Self) -> bool {
        let algorithm = self.0.signature_algorithm;
        issuer.may_sign_certificates()
            && !algorithm.is_over_sha1()
            && signature_cache::verdict(issuer.public_key().spki_digest(), self.0.digest.as_ref(), || {
                issuer.public_key().has_signed(algorithm, &self.0.to_be_signed, &self.0.signature)
            })
    }

    /// True if Go might find that `issuer` has signed this certificate, and that cannot be checked here.
    pub(crate) fn is_unverifiable_under(&self, issuer: &Self) -> bool {
        let algorithm = self.0.signature_algorithm;
        issuer.may_sign_certificates()
            && !algorithm.is_over_sha1()
            && issuer.public_key().cannot_verify(algorithm, &self.0.signature)
    }

    pub(crate) fn may_sign_certificates(&self) -> bool {
        let extensions = &self.0.extensions;
        let has_constraints = extensions.has_basic_constraints;
        let constraints_allow = if self.0.version == VERSION_3 {
            has_constraints && extensions.is_ca
        } else {
            !has_constraints || extensions.is_ca
        };
        constraints_allow && extensions.may_sign_certificates
    }
}
