//! Whether the signatures of an update satisfy the `mod_policy` of every element that it changes.
//!
//! A new element has no policy to satisfy: what protects it is the group that has to list it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::element::{ElementKey, Elements, Place};
use super::error::UpdateError;
use super::reading::Signatures;
use crate::config::bundle::Bundle;
use crate::limits::UNAUTHORISED_SHOWN_MAX;
use crate::msp::identity::Identity;
use crate::msp::verdict::SignatureVerdict;
use crate::policy::evaluation::Policy;
use crate::policy::shortfall::Explainer;
use crate::policy::tree::is_plain_reference;
use crate::update::unauthorised::{SignatureReport, Unauthorised, UnauthorisedElement};

/// Checks every changed element against its present policy. Returns the first element whose change only some releases
/// of Fabric find authorised.
pub(super) fn check(
    current: &Bundle,
    delta: &Elements<'_>,
    signatures: &Signatures<'_>,
) -> Result<Option<ElementKey>, UpdateError> {
    let policies = find_policies(current, delta)?;
    // Verify no signature if no policy needs one, because each costs a hash of the whole update.
    if policies.is_empty() {
        return Ok(None);
    }
    let signers = signatures.distinct_signers(current.msps());
    let mut verdicts = Verdicts { signers: &signers, by_policy: BTreeMap::new() };
    let (mut elements, mut explainer) = (Vec::new(), Explainer::for_an_error());
    let (mut count, mut disputed) = (0, None);
    for (place, mod_policy, policy) in policies {
        match verdicts.of(policy) {
            Verdict::Satisfied if is_plain_reference(mod_policy.as_bytes()) => continue,
            Verdict::Satisfied | Verdict::Disputed => {
                disputed.get_or_insert_with(|| place.key());
                continue;
            }
            Verdict::Unsatisfied => {}
        }
        count += 1;
        if elements.len() < UNAUTHORISED_SHOWN_MAX && explainer.has_space() {
            let element = place.key();
            elements.push(UnauthorisedElement {
                policy_path: absolute_path(&element, mod_policy),
                element,
                mod_policy: mod_policy.to_owned(),
                shortfall: explainer.explain(policy, &signers),
            });
        }
    }
    if elements.is_empty() {
        return Ok(disputed);
    }
    let more = count - elements.len();
    let shown: Vec<_> = signatures.verdicts(current.msps()).take(UNAUTHORISED_SHOWN_MAX).map(report).collect();
    let more_signatures = signatures.creators().len() - shown.len();
    Err(UpdateError::NotAuthorised(Box::new(Unauthorised { elements, more, signatures: shown, more_signatures })))
}

/// A changed element, with the name in its present `mod_policy` and the policy that this name resolves to.
type Governed<'a> = (&'a Place<'a>, &'a str, &'a Arc<Policy>);

fn find_policies<'a>(current: &'a Bundle, delta: &'a Elements<'a>) -> Result<Vec<Governed<'a>>, UpdateError> {
    let existing = delta.keys().filter_map(|place| Some((place, place.find(current.tree().root.as_ref())?)));
    existing.map(|(place, element)| find_policy(current, place, element.mod_policy())).collect()
}

/// Resolves an element's `mod_policy`. An absolute path is looked up from the root, a relative one from the element's
/// group.
fn find_policy<'a>(
    current: &'a Bundle,
    place: &'a Place<'a>,
    mod_policy: &'a str,
) -> Result<Governed<'a>, UpdateError> {
    let key = place.key();
    let tree = current.policies();
    let found = if mod_policy.starts_with('/') {
        tree.policy(mod_policy)
    } else {
        tree.group(key.policy_group()).and_then(|group| group.policy(mod_policy))
    };
    let missing = || UpdateError::ModPolicyMissing { element: key.clone(), mod_policy: mod_policy.to_owned() };
    found.map(|policy| (place, mod_policy, policy)).ok_or_else(missing)
}

fn absolute_path(key: &ElementKey, mod_policy: &str) -> String {
    if mod_policy.starts_with('/') { mod_policy.to_owned() } else { format!("{}/{mod_policy}", key.policy_group()) }
}

/// Caches the verdict on each policy, so that it is evaluated once however many elements it governs.
struct Verdicts<'a> {
    signers: &'a [Identity],
    by_policy: BTreeMap<*const Policy, Verdict>,
}

#[derive(Clone, Copy)]
enum Verdict {
    Satisfied,
    /// Satisfied in the lenient releases of Fabric only.
    Disputed,
    Unsatisfied,
}

impl Verdicts<'_> {
    fn of(&mut self, policy: &Arc<Policy>) -> Verdict {
        let signers = self.signers;
        *self.by_policy.entry(Arc::as_ptr(policy)).or_insert_with(|| {
            if policy.is_satisfied_in_every_release(signers) {
                Verdict::Satisfied
            } else if policy.is_satisfied_by(signers) {
                Verdict::Disputed
            } else {
                Verdict::Unsatisfied
            }
        })
    }
}

fn report(SignatureVerdict { signer, flaw }: SignatureVerdict) -> SignatureReport {
    SignatureReport { signer: signer.map_or_else(|| "unknown signer".to_owned(), |signer| signer.to_string()), flaw }
}
