//! Comparison of the BlockValidation policy with the quorums of the protocol.
//!
//! Peers must not accept a tentative block (one released before its decision) unless a quorum of the protocol has
//! signed it. So every set of signers that satisfies the policy has to be a quorum. Conversely, a quorum that does not
//! satisfy the policy makes peers wait for signatures that the protocol does not need.
//!
//! The analysis over-approximates the policy: any signer that could satisfy a leaf may be assigned to it, in any order
//! of signatures. So a policy that is reported to need a quorum does need one.
//!
//! The result of [`ordered_fit`] decides whether an update may name tentative blocks, and all members must agree on
//! that. So any change to that result, even through the bounds or the counting of steps, needs a new level.

use crate::config::channel_config::ChannelConfig;
use crate::config::consenter::{Consenter, tls_issuers};
use crate::msp::identity::Identity;
use crate::policy::evaluation::{ImplicitMetaPolicy, Policy, Rule, SignaturePolicy};
use crate::policy::principal::Principal;

/// Where a channel's BlockValidation policy and the consensus quorums of its consenters differ.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyFit {
    /// Ids of a smallest set of consenters that satisfies the policy and is not a quorum, if there is one.
    pub lighter: Option<Vec<u32>>,
    /// Ids of a smallest quorum that cannot satisfy the policy, if there is one.
    pub wanting: Option<Vec<u32>>,
}

/// Why the BlockValidation policy cannot be compared with the consensus quorums.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PolicyFitError {
    /// There are too many consenters to enumerate their subsets.
    #[error("{0} consenters are too many to tell ({CONSENTERS_COMPARED_MAX} at most)")]
    TooMany(usize),
    /// The BlockValidation policy can be satisfied in too many ways to enumerate them.
    #[error("the policy has too many rules to tell")]
    TooComplex,
}

/// Compares a channel's BlockValidation policy with its consensus quorums. `is_quorum` is called with sets of
/// consenters: bit `i` stands for the `i`-th in the order of [`ChannelConfig::consenters`].
pub fn policy_fit(config: &ChannelConfig, is_quorum: impl Fn(u32) -> bool) -> Result<PolicyFit, PolicyFitError> {
    policy_fit_of(config, &|_| None, is_quorum)
}

/// Compares a channel's BlockValidation policy with its consensus quorums, like [`policy_fit`]. `known` gives the
/// signing identities of those etcdraft consenters for which the caller knows them.
pub fn policy_fit_of(
    config: &ChannelConfig,
    known: &dyn Fn(&Consenter) -> Option<Identity>,
    is_quorum: impl Fn(u32) -> bool,
) -> Result<PolicyFit, PolicyFitError> {
    fit(config, |it| known(it).map_or_else(|| Signer::of(it, config, usize::MAX), Signer::Known), is_quorum)
}

/// Compares the BlockValidation policy with the quorums, to validate an ordered update. The result must equal that of
/// earlier releases, which attribute a consenter to the first organization whose TLS CA has issued its certificate.
/// Where organizations share a TLS CA that may be wrong, so do not use this result to decide whether to sign a block
/// before it is decided.
pub(crate) fn ordered_fit(
    config: &ChannelConfig,
    is_quorum: impl Fn(u32) -> bool,
) -> Result<PolicyFit, PolicyFitError> {
    fit(config, |consenter| Signer::of(consenter, config, 1), is_quorum)
}

fn fit<'a>(
    config: &'a ChannelConfig,
    signer: impl Fn(&'a Consenter) -> Signer<'a>,
    is_quorum: impl Fn(u32) -> bool,
) -> Result<PolicyFit, PolicyFitError> {
    let consenters = config.consenters();
    if consenters.len() > CONSENTERS_COMPARED_MAX {
        return Err(PolicyFitError::TooMany(consenters.len()));
    }
    let signers: Vec<Signer<'_>> = consenters.iter().map(signer).collect();
    let mut search = Search { signers: &signers, steps_left: STEPS_MAX };
    let satisfying = search.sets_of(config.block_policy().policy())?;
    let satisfied = satisfying.with_supersets(consenters.len());
    let is_minimal = |set: u32| bits(set).all(|bit| !is_quorum(set & !bit));
    let fewest = |sets: &mut dyn Iterator<Item = u32>| {
        let set = sets.min_by_key(|set| set.count_ones())?;
        let named = consenters.iter().enumerate().filter(|(at, _)| set & (1 << at) != 0);
        Some(named.map(|(_, consenter)| consenter.id).collect())
    };
    let all = 0..1_u32 << consenters.len();
    Ok(PolicyFit {
        lighter: fewest(&mut satisfying.iter().filter(|&set| !is_quorum(set))),
        wanting: fewest(&mut all.filter(|&set| is_quorum(set) && is_minimal(set) && !satisfied.has(set))),
    })
}

/// What is known of the identity that a consenter signs with.
enum Signer<'a> {
    /// The consenter's exact identity.
    Known(Identity),
    /// Some identity of one of these MSPs: type etcdraft does not configure which.
    Of(Vec<&'a str>),
    /// Any identity.
    Unknown,
}

impl<'a> Signer<'a> {
    /// What the configuration says about a consenter's signing identity. On type etcdraft, the identity belongs to one
    /// of the first `issuers_max` organizations whose TLS authorities have issued the consenter's certificate.
    fn of(consenter: &'a Consenter, config: &'a ChannelConfig, issuers_max: usize) -> Self {
        if let (Some(msp_id), Some(named)) = (&consenter.msp_id, &consenter.identity) {
            return config.msps().identity(msp_id, &named.pem).map_or_else(|_| Self::Of(vec![msp_id]), Self::Known);
        }
        let issuers = tls_issuers(&consenter.server_tls_cert, config.orderer_organizations(), config.msps());
        let issuers: Vec<_> = issuers.take(issuers_max).collect();
        if issuers.is_empty() { Self::Unknown } else { Self::Of(issuers) }
    }

    /// True if this signer's signature could satisfy the principal.
    fn may_satisfy(&self, principal: &Principal) -> bool {
        match (self, principal) {
            (_, Principal::Never) => false,
            (Self::Known(identity), _) => principal.is_satisfied_by(identity),
            (Self::Of(ours), Principal::Role { msp_id, .. } | Principal::OrganizationalUnit { msp_id, .. }) => {
                ours.contains(&msp_id.as_str())
            }
            (Self::Of(_), Principal::All(all)) => all.iter().all(|principal| self.may_satisfy(principal)),
            (Self::Of(_) | Self::Unknown, _) => true,
        }
    }
}

/// A set of sets of consenters. Each inner set is a bit mask, which is used as an index into this bitmap.
#[derive(Clone)]
struct Sets(Vec<u32>);

impl Sets {
    fn none(signers: usize) -> Self {
        Self(vec![0; (1_usize << signers).div_ceil(32)])
    }

    /// The family that holds only the empty set.
    fn only_empty(signers: usize) -> Self {
        let mut sets = Self::none(signers);
        sets.add(0);
        sets
    }

    fn add(&mut self, set: u32) {
        self.0[set as usize / 32] |= 1 << (set % 32);
    }

    fn has(&self, set: u32) -> bool {
        self.0[set as usize / 32] & (1 << (set % 32)) != 0
    }

    fn iter(&self) -> impl Iterator<Item = u32> {
        let words = (0_u32..).zip(&self.0).filter(|(_, word)| **word != 0);
        words.flat_map(|(at, word)| bits(*word).map(move |bit| 32 * at + bit.trailing_zeros()))
    }

    /// These sets and all their supersets.
    fn with_supersets(&self, signers: usize) -> Self {
        let mut more = self.clone();
        // One ascending pass is enough: a subset has a smaller bit mask, so it has been visited before.
        for set in 0..1_u32 << signers {
            if bits(set).any(|bit| more.has(set & !bit)) {
                more.add(set);
            }
        }
        more
    }
}

struct Search<'a> {
    signers: &'a [Signer<'a>],
    steps_left: u64,
}

type SetsOfPart<'a, S> = &'a dyn Fn(&mut S, usize) -> Result<Sets, PolicyFitError>;

impl Search<'_> {
    /// The sets of signers that satisfy a policy, without signers that the policy does not use.
    fn sets_of(&mut self, policy: &Policy) -> Result<Sets, PolicyFitError> {
        match policy {
            Policy::Signature(policy) => self.sets_of_rule(policy, policy.rule()),
            Policy::ImplicitMeta(policy) => self.sets_of_children(policy),
        }
    }

    fn sets_of_rule(&mut self, policy: &SignaturePolicy, rule: &Rule) -> Result<Sets, PolicyFitError> {
        match rule {
            Rule::SignedBy(index) => {
                let mut sets = Sets::none(self.signers.len());
                for (at, signer) in self.signers.iter().enumerate() {
                    if signer.may_satisfy(&policy.principals()[*index]) {
                        sets.add(1 << at);
                    }
                }
                Ok(sets)
            }
            Rule::NOutOf { n, rules } => {
                let part = |search: &mut Self, at: usize| search.sets_of_rule(policy, &rules[at]);
                // In a signature policy one signer satisfies only one leaf, so only disjoint sets of signers combine.
                self.sets_of_threshold(usize::try_from(*n).unwrap_or(0), rules.len(), &part, |one, other| {
                    one & other == 0
                })
            }
        }
    }

    /// The sets of signers that satisfy an implicit meta policy. In Fabric a threshold of zero is met only while no
    /// sub-policy is satisfied. That demands no signer, so here the empty set satisfies it.
    fn sets_of_children(&mut self, policy: &ImplicitMetaPolicy) -> Result<Sets, PolicyFitError> {
        let children: Vec<_> = policy.sub_policies().collect();
        let part = |search: &mut Self, at: usize| search.sets_of(children[at]);
        // One signer may satisfy the sub-policies of several child groups, so any sets of signers combine.
        self.sets_of_threshold(policy.threshold(), children.len(), &part, |_, _| true)
    }

    /// The sets of signers that satisfy a threshold of `count` out of `parts` sub-rules: all unions of one set from
    /// each of `count` different sub-rules. The sets of a sub-rule take up to 8 KiB, so `sets_of_part` computes them
    /// for one at a time.
    fn sets_of_threshold(
        &mut self,
        count: usize,
        parts: usize,
        sets_of_part: SetsOfPart<'_, Self>,
        may_combine: impl Fn(u32, u32) -> bool,
    ) -> Result<Sets, PolicyFitError> {
        let signers = self.signers.len();
        if count > parts {
            // No set satisfies the threshold. The sub-rules are still evaluated, so that they count against the budget
            // of steps.
            (0..parts).try_for_each(|at| sets_of_part(self, at).map(drop))?;
            return Ok(Sets::none(signers));
        }
        self.take_steps((count as u64 * (parts as u64 + 1) + 1).saturating_mul(1 << signers))?;
        let mut by_count = vec![Sets::none(signers); count + 1];
        by_count[0] = Sets::only_empty(signers);
        for at in 0..parts {
            let part: Vec<u32> = sets_of_part(self, at)?.iter().collect();
            for have in (0..count).rev() {
                for one in by_count[have].clone().iter() {
                    self.take_steps(part.len() as u64)?;
                    for other in part.iter().filter(|other| may_combine(one, **other)) {
                        by_count[have + 1].add(one | other);
                    }
                }
            }
        }
        Ok(by_count.swap_remove(count))
    }

    fn take_steps(&mut self, steps: u64) -> Result<(), PolicyFitError> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(PolicyFitError::TooComplex)?;
        Ok(())
    }
}

/// The set bits of a bit mask, each as a mask of its own.
fn bits(set: u32) -> impl Iterator<Item = u32> {
    (0..u32::BITS - set.leading_zeros()).map(|at| 1 << at).filter(move |bit| set & bit != 0)
}

/// Formats ids for display: `consenters 1, 2 and 5`.
#[must_use]
pub fn name_consenters(ids: &[u32]) -> String {
    let mut names: Vec<String> = ids.iter().map(u32::to_string).collect();
    let last = names.pop();
    match (last, names.is_empty()) {
        (None, _) => "nobody".to_owned(),
        (Some(only), true) => format!("consenter {only}"),
        (Some(last), false) => format!("consenters {} and {last}", names.join(", ")),
    }
}

/// The most consenters for which a policy is compared with the quorums. They have 65,536 subsets.
const CONSENTERS_COMPARED_MAX: usize = 16;

/// The most steps that comparing a policy with the quorums may take, which is a second at most.
const STEPS_MAX: u64 = 200_000_000;
