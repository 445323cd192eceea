//! Validation of the certificate policies along a chain.
//!
//! No particular policy is requested, so a chain fails only if an authority requires an explicit policy and none is
//! valid for the whole chain, or if it has a forbidden mapping. RFC 5280, 6.1, with the graph of RFC 9618, of which
//! only the lowest level matters here.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::x509::certificate::Certificate;
use crate::x509::certificate_policies::CertificatePolicies;

/// The number of certificates until a constraint takes effect.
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
    // Each valid policy with the identifiers that it maps to below; none once a certificate has listed no policy.
    let mut valid = Some(BTreeMap::from([(ANY_POLICY, BTreeSet::from([ANY_POLICY]))]));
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

/// Valid policies, each with the identifiers that it maps to in the next certificate.
type Valid = BTreeMap<Bytes, BTreeSet<Bytes>>;

impl CertificatePolicies {
    fn valid_under(&self, above: &Valid, takes_any: bool) -> Valid {
        let expected: BTreeSet<&Bytes> = above.values().flatten().collect();
        let is_valid = |policy: &&Bytes| expected.contains(policy) || above.contains_key(&ANY_POLICY);
        let named = self.named.iter().filter(|policy| **policy != ANY_POLICY).filter(is_valid);
        let inherited = expected.iter().copied().filter(|_| takes_any && self.named.contains(&ANY_POLICY));
        named.chain(inherited).map(|policy| (policy.clone(), BTreeSet::from([policy.clone()]))).collect()
    }

    /// Applies the policy mappings for the certificates below. False if `anyPolicy` is mapped.
    fn map(&self, valid: &mut Valid, is_over: bool) -> bool {
        if is_over {
            self.mappings.iter().for_each(|(issuers, _)| drop(valid.remove(issuers)));
            return true;
        }
        let mut renamed = Valid::new();
        for (issuers, subjects) in &self.mappings {
            if *issuers == ANY_POLICY || *subjects == ANY_POLICY {
                return false;
            }
            renamed.entry(issuers.clone()).or_default().insert(subjects.clone());
        }
        let has_any = valid.contains_key(&ANY_POLICY);
        valid.extend(
            renamed.into_iter().filter(|(issuers, _)| has_any || valid.contains_key(issuers)).collect::<Vec<_>>(),
        );
        true
    }
}

/// 2.5.29.32.0
const ANY_POLICY: Bytes = Bytes::from_static(&[0x55, 0x1d, 32, 0]);
