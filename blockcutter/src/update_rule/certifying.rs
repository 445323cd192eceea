//! Whether the consenters can sign blocks that are valid under a configuration: as a quorum, and for BlockValidation.

use std::fmt::{self, Write};

use fabric_channel::Policy;

use super::consenters::{ValidatedConsenters, name};
use super::stops::Stops;

/// Refuses an update after which the consenters' signatures certainly cannot make a block valid. The update passes if
/// that was so before too, and it neither costs them their quorum nor increases the number of missing signers.
pub fn check_update(now: &ValidatedConsenters<'_>, then: &ValidatedConsenters<'_>) -> Result<(), Stops> {
    let lacking = |consenters: &ValidatedConsenters<'_>| consenters.signers_lacking().unwrap_or(usize::MAX);
    let loses_quorum = !then.has_quorum() && (now.has_quorum() || then.invalid().count() > now.invalid().count());
    match flaw(then).filter(|_| loses_quorum || lacking(then) > lacking(now)) {
        Some(why) => Err(Stops(format!("no block would be valid after it: {why}"))),
        None => Ok(()),
    }
}

/// Why the consenters' signatures certainly cannot make a block valid, and the remedy. `None` if they can.
pub fn flaw(consenters: &ValidatedConsenters<'_>) -> Option<String> {
    cause(consenters).map(|cause| format!("{cause}; {}", remedy(consenters)))
}

pub fn cause(consenters: &ValidatedConsenters<'_>) -> Option<String> {
    if consenters.can_certify() {
        return None;
    }
    let policy = consenters.config.block_policy().policy();
    let (count, counting) =
        (consenters.config.consenters().len(), consenters.members.len() - consenters.invalid().count());
    let mut parts = vec![match consenters.signers_lacking() {
        Some(0) => format!("the signatures of {counting} of {count} consenters count, which are no quorum"),
        // On type BFT the policy lists the consenters' certificates, so printing it would bury the cause.
        _ if consenters.is_bft() => {
            "the consenters do not satisfy the policy /Channel/Orderer/BlockValidation".to_owned()
        }
        _ => format!("the consenters do not satisfy the policy /Channel/Orderer/BlockValidation, {}", describe(policy)),
    }];
    parts.extend(consenters.invalid().take(SHOWN_MAX).map(|(consenter, why)| format!("{}: {why}", name(consenter))));
    let useless = consenters.members.iter().filter_map(|member| Some((member.consenter, member.identity()?)));
    let useless = useless.filter(|(_, identity)| !policy.has_use_for(identity)).take(SHOWN_MAX);
    parts.extend(
        useless.map(|(it, identity)| format!("{} signs as {identity}, for whom the policy has no use", name(it))),
    );
    let shared_identities = consenters.shared_identities().take(SHOWN_MAX);
    parts.extend(
        shared_identities
            .map(|(first, second)| format!("consenters {first} and {second} share an identity, which counts once")),
    );
    Some(parts.join("; "))
}

fn remedy(consenters: &ValidatedConsenters<'_>) -> &'static str {
    match (consenters.invalid().next().is_some(), consenters.is_bft()) {
        (true, true) => {
            "first name valid certificates of these consenters in the configuration (`channel update consenter replace \
             --identity`)"
        }
        (true, false) => "first restart these nodes with certificates that are valid under this configuration",
        (false, _) if consenters.members.len() < consenters.config.consenters().len() => {
            "more consenters have to take part"
        }
        (false, _) => {
            "write a policy that names the MSPs and roles by which the consenters sign, with `.member` where an MSP has \
             no node OUs, or first give the nodes such identities, each its own"
        }
    }
}

/// A policy in words, of bounded length.
pub fn describe(policy: &Policy) -> String {
    match policy {
        Policy::Signature(policy) => {
            let mut text = BoundedText(String::new());
            let is_whole = write!(text, "which asks for {policy}").is_ok();
            if is_whole { text.0 } else { text.0 + "..." }
        }
        Policy::ImplicitMeta(policy) => {
            format!(
                "which asks for the policy {:?} of {} of the groups below it",
                policy.sub_policy(),
                policy.threshold()
            )
        }
    }
}

/// A string whose writes fail beyond `POLICY_TEXT_BYTES_MAX`. Each of a policy's many rules can repeat a long name.
struct BoundedText(String);

impl Write for BoundedText {
    fn write_str(&mut self, part: &str) -> fmt::Result {
        (self.0.len() + part.len() <= POLICY_TEXT_BYTES_MAX).then(|| self.0.push_str(part)).ok_or(fmt::Error)
    }
}

const POLICY_TEXT_BYTES_MAX: usize = 400;

/// The most consenters that an error message names for one cause.
const SHOWN_MAX: usize = 8;
