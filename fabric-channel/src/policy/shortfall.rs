//! Explanations for administrators of which signatures a policy still needs.

use std::fmt::{self, Write as _};

use crate::limits::POLICY_TEXT_BYTES_MAX;
use crate::msp::identity::Identity;
use crate::policy::evaluation::{ImplicitMetaPolicy, Policy, SignaturePolicy};

/// Why signers do not satisfy a policy. `Display` gives a predicate to follow the policy's name, such as `needs ...`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shortfall {
    /// A signature policy is not satisfied. The text is its rule, in words.
    Rule(String),
    /// An implicit meta policy is satisfied in too few child groups.
    SubPolicies {
        /// The name of the policy that is evaluated in each group.
        sub_policy: String,
        /// In how many groups the sub-policy has to be satisfied.
        needed: usize,
        /// The groups in which the sub-policy is satisfied.
        satisfied: Vec<String>,
        /// The groups in which the sub-policy is not satisfied, with what is missing there.
        missing: Vec<SubShortfall>,
    },
}

/// What is missing in one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubShortfall {
    pub group: String,
    /// What the group's policy needs. `None` if the group has no such policy at all.
    pub why: Option<Shortfall>,
}

impl Policy {
    /// What these signers lack to satisfy the policy. Meant for signers that do not satisfy it.
    #[must_use]
    pub fn shortfall(&self, signers: &[Identity]) -> Shortfall {
        Explainer { bytes_left: usize::MAX }.explain(self, signers)
    }
}

/// Explains why policies are not satisfied, within one budget of bytes for all explanations together, since each may
/// list every organization of the channel.
pub(crate) struct Explainer {
    bytes_left: usize,
}

impl Explainer {
    pub(crate) const fn for_an_error() -> Self {
        Self { bytes_left: EXPLANATION_BYTES_MAX }
    }

    pub(crate) const fn has_space(&self) -> bool {
        self.bytes_left > 0
    }

    /// What these signers lack to satisfy the policy. Once the budget is spent, groups are still named but rules are
    /// elided.
    pub(crate) fn explain(&mut self, policy: &Policy, signers: &[Identity]) -> Shortfall {
        match policy {
            Policy::Signature(policy) => {
                let text = if self.has_space() { text_of(policy) } else { "…".to_owned() };
                self.bytes_left = self.bytes_left.saturating_sub(text.len());
                Shortfall::Rule(text)
            }
            Policy::ImplicitMeta(policy) => self.explain_children(policy, signers),
        }
    }

    fn explain_children(&mut self, policy: &ImplicitMetaPolicy, signers: &[Identity]) -> Shortfall {
        let mut satisfied = Vec::new();
        let mut missing = Vec::new();
        for (group, child) in policy.children() {
            self.bytes_left = self.bytes_left.saturating_sub(GROUP_BYTES + group.len());
            match child {
                Some(child) if child.is_satisfied_by(signers) => satisfied.push(group.clone()),
                _ => {
                    let why = child.map(|child| self.explain(child, signers));
                    missing.push(SubShortfall { group: group.clone(), why });
                }
            }
        }
        let sub_policy = policy.short_sub_policy();
        self.bytes_left = self.bytes_left.saturating_sub(sub_policy.len());
        Shortfall::SubPolicies { sub_policy, needed: policy.threshold(), satisfied, missing }
    }
}

impl ImplicitMetaPolicy {
    /// The name of the sub-policy, cut off where it gets too long to read.
    pub(crate) fn short_sub_policy(&self) -> String {
        self.sub_policy().chars().take(POLICY_TEXT_BYTES_MAX).collect()
    }
}

/// The rule in words, cut off where it gets too long to read.
fn text_of(policy: &SignaturePolicy) -> String {
    let mut text = Bounded(String::new());
    if write!(text, "{policy}").is_err() {
        text.0.push('…');
    }
    text.0
}

/// A string that refuses to grow beyond [`POLICY_TEXT_BYTES_MAX`].
struct Bounded(String);

impl fmt::Write for Bounded {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if self.0.len() + text.len() > POLICY_TEXT_BYTES_MAX {
            return Err(fmt::Error);
        }
        self.0.push_str(text);
        Ok(())
    }
}

impl fmt::Display for Shortfall {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rule(rule) => write!(formatter, "needs {rule}"),
            Self::SubPolicies { sub_policy, needed, satisfied, missing } => {
                let groups = satisfied.len() + missing.len();
                write!(formatter, "needs {sub_policy} in {needed} of {groups} groups, has it in {}", satisfied.len())?;
                if !satisfied.is_empty() {
                    write!(formatter, " ({})", satisfied.join(", "))?;
                }
                for (position, part) in missing.iter().take(GROUPS_SHOWN_MAX).enumerate() {
                    let lead = if position == 0 { "; missing in " } else { ", in " };
                    write!(formatter, "{lead}{part}")?;
                }
                match missing.len().saturating_sub(GROUPS_SHOWN_MAX) {
                    0 => Ok(()),
                    more => write!(formatter, ", and in {more} more"),
                }
            }
        }
    }
}

impl fmt::Display for SubShortfall {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.why {
            Some(why) => write!(formatter, "{}, which {why}", self.group),
            None => write!(formatter, "{}, which has no such policy", self.group),
        }
    }
}

const GROUPS_SHOWN_MAX: usize = 16;
const EXPLANATION_BYTES_MAX: usize = 1 << 20;
/// What each child group in an explanation counts against the budget of bytes, beside its name: about the size of a
/// [`SubShortfall`].
const GROUP_BYTES: usize = 128;
