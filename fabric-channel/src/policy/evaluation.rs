//! Evaluation of compiled policies over a set of signers.
//!
//! Evaluation works on identities whose signatures have been verified, each at most once, in the order of their
//! signatures. That makes one evaluation serve both a block with all its signatures
//! ([`crate::Msps::distinct_signers`]) and code that verifies signatures as they arrive ([`crate::BlockPolicy`]).
//!
//! Signature policies are greedy and never backtrack, exactly as in Fabric: a cleverer evaluation would accept
//! configurations that peers refuse. See fabric-channel/CONTRACT.md#policies.

mod encoded;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use fabric_proto::common::implicit_meta_policy::Rule as MetaRule;
use fabric_proto::go;
use thiserror::Error;

use crate::limits::POLICY_DEPTH_MAX;
use crate::msp::identity::Identity;
use crate::policy::principal::Principal;

/// A compiled policy of either kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Policy {
    /// A tree of thresholds over principals.
    Signature(SignaturePolicy),
    /// A threshold over the policies of child groups.
    ImplicitMeta(ImplicitMetaPolicy),
}

/// Why a policy does not compile.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PolicyError {
    /// The bytes do not parse as the message its type requires.
    #[error("the policy does not parse")]
    Malformed,
    /// A version other than 0.
    #[error("signature policy version {0} is not known, only version 0 is")]
    Version(i32),
    /// A rule without content.
    #[error("the policy contains an empty rule")]
    EmptyRule,
    /// A leaf that points outside of the list of principals.
    #[error("the policy refers to principal {index} of {count}")]
    PrincipalIndex {
        /// The index as written.
        index: i32,
        /// How many principals the policy has.
        count: usize,
    },
    /// Rules are nested deeper than [`POLICY_DEPTH_MAX`].
    #[error("the policy is nested deeper than {POLICY_DEPTH_MAX} rules")]
    TooDeep,
    /// The configuration has an entry for the policy, but the entry holds no policy.
    #[error("the policy is empty")]
    Missing,
    /// Neither SIGNATURE nor IMPLICIT_META.
    #[error("policy type {0} is not supported")]
    Type(i32),
    /// A sub-policy that is the path of a child group, which makes Fabric's programs panic.
    #[error("its sub-policy {0:?} is the path of a group")]
    SubPolicyIsGroup(String),
}

impl Policy {
    /// True if these signers satisfy the policy. They must be distinct and their signatures verified; their order
    /// matters.
    #[must_use]
    pub fn is_satisfied_by(&self, signers: &[Identity]) -> bool {
        match self {
            Self::Signature(policy) => policy.is_satisfied_by(signers),
            Self::ImplicitMeta(policy) => policy.is_satisfied_by(signers),
        }
    }

    /// Whether the signers satisfy the policy in the stricter releases of Fabric too. Those treat a combined principal
    /// with too many parts or levels, and an unknown implicit meta rule, as unsatisfied. They may also not find a
    /// sub-policy by an absolute name.
    pub(crate) fn is_satisfied_in_every_release(&self, signers: &[Identity]) -> bool {
        match self {
            Self::Signature(policy) => {
                // Evaluate both with and without the oversized principals. Evaluation is greedy, so a principal that
                // stops matching can make the policy pass as well as fail.
                let passes_strictly =
                    || policy.evaluate(&policy.rule, signers, &policy.oversized, &mut vec![false; signers.len()]);
                policy.is_satisfied_by(signers) && (policy.oversized.is_empty() || passes_strictly())
            }
            Self::ImplicitMeta(policy) => {
                let satisfied = policy.sub_policies().filter(|child| child.is_satisfied_in_every_release(signers));
                policy.is_rule_known
                    && (policy.threshold == 0 || !policy.sub_policy.starts_with('/'))
                    && satisfied.take(policy.threshold).count() == policy.threshold
            }
        }
    }

    /// The smallest number of distinct signers that could satisfy the policy; none if it cannot be satisfied. Assumes
    /// that child groups share no signers.
    #[must_use]
    pub fn fewest_signers(&self) -> Option<usize> {
        match self {
            Self::Signature(policy) => policy.rule.fewest_signers(),
            Self::ImplicitMeta(policy) => policy.fewest_signers(),
        }
    }
}

/// A tree of thresholds whose leaves are principals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignaturePolicy {
    rule: Rule,
    /// The principals that at least one leaf refers to.
    principals: Vec<Principal>,
    /// For each principal, an upper bound on how many distinct identities can satisfy it under the channel's MSPs.
    holders_max: Vec<usize>,
    /// The indices of the combined principals that Fabric 3.1.6 and later treat as unsatisfied, because they have too
    /// many parts or levels.
    oversized: BTreeSet<usize>,
}

/// A node in the rule tree of a signature policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A leaf: a signer must satisfy the principal with this index in the policy's list.
    SignedBy(usize),
    /// At least `n` of the rules must be satisfied. Always met if `n` is below 1.
    NOutOf { n: i32, rules: Vec<Rule> },
}

impl SignaturePolicy {
    /// An upper bound on how many distinct identities can satisfy the principal with this index, under the channel's
    /// MSPs.
    pub(crate) fn holders_max(&self, principal: usize) -> usize {
        self.holders_max[principal]
    }

    pub(crate) const fn rule(&self) -> &Rule {
        &self.rule
    }

    /// The principals that the leaves refer to.
    pub(crate) fn principals(&self) -> &[Principal] {
        &self.principals
    }

    /// True if these distinct signers satisfy the policy.
    #[must_use]
    pub fn is_satisfied_by(&self, signers: &[Identity]) -> bool {
        // Avoid an allocation for a single signer: every envelope has one, and is checked against many policies.
        match signers {
            [_] => self.evaluate(&self.rule, signers, &BTreeSet::new(), &mut [false]),
            _ => self.evaluate(&self.rule, signers, &BTreeSet::new(), &mut vec![false; signers.len()]),
        }
    }

    /// Evaluates a rule greedily, as Fabric does. Each leaf takes the first matching signer that is not marked in
    /// `used`. Each threshold tries all its rules, and the signers of those that succeed stay used. No signer matches a
    /// principal whose index is in `barred`.
    fn evaluate(&self, rule: &Rule, signers: &[Identity], barred: &BTreeSet<usize>, used: &mut [bool]) -> bool {
        match rule {
            Rule::SignedBy(index) if barred.contains(index) => false,
            Rule::SignedBy(index) => {
                let principal = &self.principals[*index];
                let found = signers
                    .iter()
                    .zip(used.iter())
                    .position(|(signer, is_used)| !is_used && principal.is_satisfied_by(signer));
                if let Some(position) = found {
                    used[position] = true;
                }
                found.is_some()
            }
            Rule::NOutOf { n, rules } => {
                let mut satisfied = 0;
                for rule in rules {
                    // Save `used` only before a nested threshold, which may take signers and then fail. A leaf that
                    // fails has taken no signer.
                    let before = matches!(rule, Rule::NOutOf { .. }).then(|| used.to_vec());
                    if self.evaluate(rule, signers, barred, used) {
                        satisfied += 1;
                    } else if let Some(before) = before {
                        used.copy_from_slice(&before);
                    }
                }
                satisfied >= *n
            }
        }
    }
}

/// In words: `2 of (an admin of Org1MSP, a member of Org2MSP)`.
impl fmt::Display for SignaturePolicy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.describe(&self.rule, formatter)
    }
}

impl SignaturePolicy {
    fn describe(&self, rule: &Rule, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match rule {
            Rule::SignedBy(index) => write!(formatter, "{}", self.principals[*index]),
            Rule::NOutOf { n, rules } => {
                write!(formatter, "{n} of (")?;
                for (position, rule) in rules.iter().enumerate() {
                    if position > 0 {
                        formatter.write_str(", ")?;
                    }
                    self.describe(rule, formatter)?;
                }
                formatter.write_str(")")
            }
        }
    }
}

impl Rule {
    fn fewest_signers(&self) -> Option<usize> {
        match self {
            Self::SignedBy(_) => Some(1),
            Self::NOutOf { n, rules } => {
                sum_of_smallest(usize::try_from(*n).unwrap_or(0), rules.iter().filter_map(Self::fewest_signers))
            }
        }
    }
}

/// A threshold over one policy of every direct child group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImplicitMetaPolicy {
    sub_policy: String,
    threshold: usize,
    is_rule_known: bool,
    children: Children,
}

/// The child groups that an implicit meta policy ranges over, with their sub-policies. Both lists are shared between
/// the policies of a group. Otherwise memory would grow with the number of policies times the number of children.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Children {
    pub(crate) names: Arc<[String]>,
    /// The sub-policies, each with its group's index in `names`, ascending. A group without one counts as not
    /// satisfied.
    pub(crate) policies: Arc<[(usize, Arc<Policy>)]>,
}

impl ImplicitMetaPolicy {
    /// Compiles a marshalled `ImplicitMetaPolicy`. `children` resolves the name of the sub-policy in every child group.
    pub(crate) fn compile(
        bytes: &[u8],
        children: impl FnOnce(&str) -> Result<Children, PolicyError>,
    ) -> Result<Self, PolicyError> {
        let message =
            go::decode::<fabric_proto::common::ImplicitMetaPolicy>(bytes).map_err(|_| PolicyError::Malformed)?;
        let children = children(&message.sub_policy)?;
        let rule = MetaRule::try_from(message.rule);
        let threshold = match rule {
            _ if children.names.is_empty() => 0,
            Ok(MetaRule::Any) => 1,
            Ok(MetaRule::All) => children.names.len(),
            Ok(MetaRule::Majority) => children.names.len() / 2 + 1,
            // Fabric up to 3.1.6 leaves the threshold of an unknown rule at zero, which is met only if no child is
            // satisfied.
            Err(_) => 0,
        };
        Ok(Self { sub_policy: message.sub_policy, threshold, is_rule_known: rule.is_ok(), children })
    }

    /// The policy that is looked up in every child group.
    #[must_use]
    pub fn sub_policy(&self) -> &str {
        &self.sub_policy
    }

    /// In how many child groups the sub-policy has to be satisfied.
    #[must_use]
    pub fn threshold(&self) -> usize {
        self.threshold
    }

    /// Each child group by name, with its sub-policy if it has one.
    pub(crate) fn children(&self) -> impl Iterator<Item = (&String, Option<&Policy>)> {
        let mut policies = self.children.policies.iter().peekable();
        let names = self.children.names.iter().enumerate();
        names.map(move |(at, name)| (name, policies.next_if(|(of, _)| *of == at).map(|(_, policy)| &**policy)))
    }

    /// The sub-policies that exist.
    pub(crate) fn sub_policies(&self) -> impl Iterator<Item = &Policy> {
        self.children.policies.iter().map(|(_, policy)| &**policy)
    }

    fn fewest_signers(&self) -> Option<usize> {
        sum_of_smallest(self.threshold, self.sub_policies().filter_map(Policy::fewest_signers))
    }

    fn is_satisfied_by(&self, signers: &[Identity]) -> bool {
        let mut satisfied = self.sub_policies().filter(|policy| policy.is_satisfied_by(signers));
        match self.threshold {
            0 => satisfied.next().is_none(),
            // Stops at the threshold: with many organizations, most need not be evaluated.
            threshold => satisfied.take(threshold).count() == threshold,
        }
    }
}

pub(crate) fn sum_of_smallest(count: usize, numbers: impl Iterator<Item = usize>) -> Option<usize> {
    let mut numbers: Vec<usize> = numbers.collect();
    numbers.sort_unstable();
    numbers.get(..count).map(|smallest| smallest.iter().fold(0, |sum: usize, number| sum.saturating_add(*number)))
}
