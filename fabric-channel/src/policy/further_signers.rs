//! Whether further signers, who have not signed yet, could satisfy a policy.
//!
//! The answers err towards yes, so a no is certain. From level 5 of the replicated rules on, they decide whether an
//! update is executed, and all replicas must agree on that. So any change to the answers needs a new level.

use std::collections::BTreeMap;

use crate::msp::identity::Identity;
use crate::policy::evaluation::{Policy, Rule, SignaturePolicy, sum_of_smallest};
use crate::policy::principal::{Principal, Role};

impl Policy {
    /// A lower bound on how many signers must be added to the distinct `signers` to satisfy the policy. The added ones
    /// may be any identities of the MSPs for which `is_among` holds. Zero exactly if the policy is satisfied, and
    /// `None` if no signers help.
    #[must_use]
    pub fn signers_lacking(&self, signers: &[Identity], is_among: &dyn Fn(&str) -> bool) -> Option<usize> {
        if self.is_satisfied_by(signers) {
            return Some(0);
        }
        let lacking = match self {
            Self::Signature(policy) => {
                lacking(policy, policy.rule(), signers, &mut vec![false; signers.len()], is_among)
            }
            Self::ImplicitMeta(policy) => {
                let children = policy.sub_policies();
                let mut lacking: Vec<_> = children.filter_map(|it| it.signers_lacking(signers, is_among)).collect();
                lacking.sort_unstable();
                // One added signer may count for every child group. So the bound is the largest need among the
                // `threshold` children that lack least, and not their sum.
                lacking.get(policy.threshold().checked_sub(1)?).copied()
            }
        };
        lacking.map(|lacking| lacking.max(1))
    }

    /// Whether this identity satisfies any principal of the policy.
    #[must_use]
    pub fn has_use_for(&self, signer: &Identity) -> bool {
        match self {
            Self::Signature(policy) => policy.principals().iter().any(|principal| principal.is_satisfied_by(signer)),
            Self::ImplicitMeta(policy) => policy.sub_policies().any(|it| it.has_use_for(signer)),
        }
    }

    /// Whether a peer of this MSP may satisfy any principal of the policy.
    #[must_use]
    pub fn has_use_for_peers_of(&self, msp_id: &str) -> bool {
        let fits = |principal: &Principal| {
            let is_for_others =
                matches!(principal, Principal::Role { role: Role::Admin | Role::Client | Role::Orderer, .. });
            !is_for_others && principal.admits_msp(&|other| other == msp_id)
        };
        match self {
            Self::Signature(policy) => {
                policy.principals().iter().enumerate().any(|(at, it)| policy.holders_max(at) > 0 && fits(it))
            }
            Self::ImplicitMeta(policy) => policy.sub_policies().any(|it| it.has_use_for_peers_of(msp_id)),
        }
    }
}

fn lacking(
    policy: &SignaturePolicy,
    rule: &Rule,
    signers: &[Identity],
    used: &mut [bool],
    is_among: &dyn Fn(&str) -> bool,
) -> Option<usize> {
    match rule {
        Rule::SignedBy(index) => {
            let principal = &policy.principals()[*index];
            let fits = |(signer, is_used): &(&Identity, &mut bool)| !**is_used && principal.is_satisfied_by(signer);
            let Some((_, is_used)) = signers.iter().zip(used).find(fits) else {
                return (policy.holders_max(*index) > 0 && principal.admits_msp(is_among)).then_some(1);
            };
            *is_used = true;
            Some(0)
        }
        Rule::NOutOf { n, rules } => {
            let before = used.to_vec();
            let parts = within_holders(policy, rules).filter_map(|rule| lacking(policy, rule, signers, used, is_among));
            let sum = sum_of_smallest(usize::try_from(*n).unwrap_or(0), parts);
            // Release the signers of an unsatisfied threshold, because they may be of more use to another rule.
            if sum != Some(0) {
                used.copy_from_slice(&before);
            }
            sum
        }
    }
}

/// The rules of a threshold, without the leaves that name an identity or an MSP's admins more often than there are such
/// identities. A signer counts only once, so those leaves cannot be satisfied.
fn within_holders<'a>(policy: &'a SignaturePolicy, rules: &'a [Rule]) -> impl Iterator<Item = &'a Rule> {
    let mut asked = BTreeMap::new();
    rules.iter().filter(move |rule| {
        let Rule::SignedBy(index) = rule else { return true };
        // Count by the MSP or the identity and not by index, because a policy may list one principal many times.
        let (msp_id, identity) = match &policy.principals()[*index] {
            Principal::Role { msp_id, role: Role::Admin } => (Some(msp_id), None),
            Principal::Identity(key) => (None, Some(key)),
            _ => return true,
        };
        let times = asked.entry((msp_id, identity)).or_insert(0);
        *times += 1;
        *times <= policy.holders_max(*index)
    })
}
