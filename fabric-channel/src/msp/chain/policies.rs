//! Validation of the certificate policies along a chain.
//!
//! No particular policy is requested, so a chain fails only if an authority requires an explicit policy and none is
//! valid for the whole chain, or if it has a forbidden mapping. RFC 5280, 6.1, with the graph of RFC 9618, of which
//! only the lowest level matters here.

use std::collections::BTreeSet;

use crate::x509::certificate::Certificate;
use crate::x509::certificate_policies::CertificatePolicies;

/// The number of further certificates in a chain after which an X.509 policy constraint takes effect.
struct Countdown(i64);

impl Countdown {
    fn step(&mut self) {
        self.0 = (self.0 - 1).max(0);
    }

    fn lower_to(&mut self, after: Option<i64>) {
        self.0 = after.filter(|after| *after >= 0).map_or(self.0, |after| after.min(self.0));
    }

    fn is_over(&self) -> bool {
        self.0 == 0
    }
}

/// True if the policies of a chain, given from leaf to root, satisfy the constraints of its authorities.
pub(super) fn are_valid(chain: &[Certificate]) -> bool {
    let Some((_, below_root)) = chain.split_last().filter(|(_, below)| !below.is_empty()) else { return true };
    let length = below_root.len() as i64 + 1;
    let (mut explicit, mut unmapped, mut no_any) = (Countdown(length), Countdown(length), Countdown(length));
    // Each certificate policy that is valid so far, with the identifiers that it maps to in the next certificate.
    // `None` once a certificate has listed no policy.
    let mut valid = Some(Valid::from([(ANY_POLICY, ANY_POLICY)]));
    for (position, certificate) in below_root.iter().enumerate().rev() {
        let policies = &certificate.extensions().policies;
        let is_self_issued = certificate.issuer_der() == certificate.subject_der();
        let is_authority = position > 0;
        let takes_any = !no_any.is_over() || is_authority && is_self_issued;
        valid = valid.filter(|_| !policies.named.is_empty()).map(|above| policies.valid_under(&above, takes_any));
        let keeps = match &mut valid {
            Some(valid) => !is_authority || policies.map(valid, unmapped.is_over()),
            None => !explicit.is_over(),
        };
        if !keeps {
            return false;
        }
        for (countdown, after) in [
            (&mut explicit, policies.explicit_after),
            (&mut unmapped, policies.unmapped_after),
            (&mut no_any, policies.no_any_after),
        ] {
            if is_authority && !is_self_issued {
                countdown.step();
            }
            countdown.lower_to(after.filter(|_| is_authority));
        }
    }
    explicit.step();
    explicit.lower_to(chain[0].extensions().policies.explicit_after.filter(|after| *after == 0));
    !explicit.is_over() || valid.is_some_and(|valid| !valid.is_empty())
}

/// Pairs of a valid policy and an identifier that it maps to in the next certificate.
type Valid<'a> = BTreeSet<(&'a [u8], &'a [u8])>;

fn has(valid: &Valid<'_>, policy: &[u8]) -> bool {
    valid.range((policy, &[][..])..).next().is_some_and(|(first, _)| *first == policy)
}

impl CertificatePolicies {
    fn valid_under<'a>(&'a self, above: &Valid<'a>, takes_any: bool) -> Valid<'a> {
        let expected: BTreeSet<&[u8]> = above.iter().map(|(_, below)| *below).collect();
        let (has_any, inherits) = (has(above, ANY_POLICY), takes_any && self.named.contains(ANY_POLICY));
        let named = self.named.iter().map(|policy| &policy[..]);
        let named = named.filter(|policy| *policy != ANY_POLICY && (has_any || expected.contains(policy)));
        let mut valid = Valid::new();
        // Unlike `collect`, `extend` does not first build a temporary list of all pairs.
        valid.extend(named.chain(expected.iter().copied().filter(|_| inherits)).map(|policy| (policy, policy)));
        valid
    }

    /// Applies the policy mappings for the certificates below. False if `anyPolicy` is mapped.
    fn map<'a>(&'a self, valid: &mut Valid<'a>, is_over: bool) -> bool {
        if !is_over && self.mappings().any(|(issuers, subjects)| issuers == ANY_POLICY || subjects == ANY_POLICY) {
            return false;
        }
        let has_any = has(valid, ANY_POLICY);
        let mut renamed = Valid::new();
        renamed.extend(self.mappings().filter(|(issuers, _)| has_any || has(valid, issuers)));
        valid.retain(|(policy, _)| !has(&renamed, policy));
        if !is_over {
            valid.extend(renamed);
        }
        true
    }
}

/// 2.5.29.32.0, the OID of `anyPolicy`.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 32, 0];
