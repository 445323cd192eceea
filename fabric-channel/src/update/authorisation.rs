//! Whether the signatures of an update satisfy the `mod_policy` of every element that it changes.
//!
//! A new element has no policy to satisfy: what protects it is the group that has to list it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::element::{Element, ElementKey, Elements};
use super::error::UpdateError;
use super::reading::Signatures;
use crate::config::bundle::Bundle;
use crate::limits::UNAUTHORISED_SHOWN_MAX;
use crate::msp::identity::Identity;
use crate::msp::verdict::SignatureVerdict;
use crate::policy::evaluation::Policy;
use crate::update::unauthorised::{SignatureReport, Unauthorised, UnauthorisedElement};

/// Checks every changed element against its present policy.
pub(super) fn check(
    current: &Bundle,
    delta: &Elements<'_>,
    present: &Elements<'_>,
    signatures: &Signatures<'_>,
) -> Result<(), UpdateError> {
    let policies = find_policies(current, delta, present)?;
    let signers = signatures.distinct_signers(current.msps());
    let mut verdicts = Verdicts { signers: &signers, by_policy: BTreeMap::new() };
    let mut elements = Vec::new();
    let mut count = 0;
    for (key, mod_policy, policy) in policies {
        if verdicts.is_satisfied(policy) {
            continue;
        }
        count += 1;
        if elements.len() < UNAUTHORISED_SHOWN_MAX {
            elements.push(UnauthorisedElement {
                element: key.clone(),
                mod_policy: mod_policy.to_owned(),
                policy_path: absolute_path(key, mod_policy),
                shortfall: policy.shortfall(&signers),
            });
        }
    }
    if elements.is_empty() {
        return Ok(());
    }
    let more = count - elements.len();
    let shown: Vec<_> = signatures.verdicts(current.msps()).take(UNAUTHORISED_SHOWN_MAX).map(report).collect();
    let more_signatures = signatures.creators().len() - shown.len();
    Err(UpdateError::NotAuthorised(Box::new(Unauthorised { elements, more, signatures: shown, more_signatures })))
}

/// A changed element with its present `mod_policy`, as written and as found.
type Governed<'a> = (&'a ElementKey, &'a str, &'a Arc<Policy>);

fn find_policies<'a>(
    current: &'a Bundle,
    delta: &'a Elements<'_>,
    present: &'a Elements<'_>,
) -> Result<Vec<Governed<'a>>, UpdateError> {
    let existing = delta.keys().filter_map(|key| present.get(key).map(|element| (key, element)));
    existing.map(|(key, element)| find_policy(current, key, element)).collect()
}

/// An absolute path is looked up from the root, a relative one from the element's group.
fn find_policy<'a>(
    current: &'a Bundle,
    key: &'a ElementKey,
    element: &'a Element<'_>,
) -> Result<Governed<'a>, UpdateError> {
    let mod_policy = element.mod_policy();
    let tree = current.policies();
    let found = if mod_policy.starts_with('/') {
        tree.policy(mod_policy)
    } else {
        tree.group(key.policy_group()).and_then(|group| group.policy(mod_policy))
    };
    let missing = || UpdateError::ModPolicyMissing { element: key.clone(), mod_policy: mod_policy.to_owned() };
    found.map(|policy| (key, mod_policy, policy)).ok_or_else(missing)
}

fn absolute_path(key: &ElementKey, mod_policy: &str) -> String {
    if mod_policy.starts_with('/') { mod_policy.to_owned() } else { format!("{}/{mod_policy}", key.policy_group()) }
}

/// Each policy is evaluated once, however many elements it governs.
struct Verdicts<'a> {
    signers: &'a [Identity],
    by_policy: BTreeMap<*const Policy, bool>,
}

impl Verdicts<'_> {
    fn is_satisfied(&mut self, policy: &Arc<Policy>) -> bool {
        let signers = self.signers;
        *self.by_policy.entry(Arc::as_ptr(policy)).or_insert_with(|| policy.is_satisfied_by(signers))
    }
}

fn report(SignatureVerdict { signer, flaw }: SignatureVerdict) -> SignatureReport {
    SignatureReport { signer: signer.map_or_else(|| "unknown signer".to_owned(), |signer| signer.to_string()), flaw }
}
