//! The part of the report on the signatures that an update needs.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use fabric_channel::authoring::SignedUpdate;
use fabric_channel::config_tree::{ConfigTree, Group};
use fabric_channel::limits::UPDATE_SIGNATURES_MAX;
use fabric_channel::update::{ElementKey, ElementKind, Preimages};
use fabric_channel::{
    Bundle, Identity, Policy, Shortfall, SignatureVerdict, SignatureVerdicts, SignedData, SubShortfall,
};
use fabric_proto::common::SignatureHeader;
use prost::Message as _;

use crate::report::display;
use crate::report::display::{Report, line};

/// The verified signatures of an update.
#[derive(Debug, Default)]
pub struct Signers {
    /// The valid identities whose signatures on the update count. Invalid identities are left out, although an
    /// `ANONYMITY` principal of type `NOMINAL` would accept one. That affects only the report: the verdict on the
    /// update does not use this list.
    good: Vec<Identity>,
    lines: Vec<String>,
}

impl Signers {
    /// Verifies an update's signatures under the present configuration. Those beyond `UPDATE_SIGNATURES_MAX` are
    /// ignored, because such an update is refused anyway.
    pub fn read(current: &Bundle, update: &SignedUpdate) -> Self {
        let mut preimages = Preimages::new(&update.content().config_update);
        let (mut verdicts, mut signers) = (SignatureVerdicts::new(current.msps()), Self::default());
        for entry in update.content().signatures.iter().take(UPDATE_SIGNATURES_MAX) {
            let identity = &SignatureHeader::decode(entry.signature_header.clone()).unwrap_or_default().creator;
            let signed =
                SignedData { data: preimages.of(&entry.signature_header), identity, signature: &entry.signature };
            let verdict = verdicts.examine(&signed);
            signers.good.extend(verdict.signer.clone().filter(|_| verdict.flaw.is_none()));
            signers.lines.push(describe_signature(&signed, verdict));
        }
        signers
    }

    /// Prints one line for each signature.
    pub fn describe(&self, report: &mut Report) {
        line!(report, "signatures: {}", self.lines.len());
        self.lines.iter().for_each(|line| line!(report, "  {line}"));
    }
}

fn describe_signature(entry: &SignedData<'_>, verdict: SignatureVerdict) -> String {
    let name = display::identity(entry.identity);
    match (verdict.signer, verdict.flaw) {
        (Some(signer), None) => format!("{name}: good, {}", display::expiry(signer.certificate())),
        (_, flaw) => format!("{name}: does not count, {}", flaw.unwrap_or_default()),
    }
}

/// Prints, for each policy that governs changed elements: the policy in words, the elements, and the signatures that it
/// lacks.
pub fn describe_authorisation(current: &Bundle, changed: &[ElementKey], signers: &Signers, report: &mut Report) {
    let mut by_policy: BTreeMap<String, Vec<&ElementKey>> = BTreeMap::new();
    let mut ungoverned = Vec::new();
    for element in changed {
        match governing_policy(current.tree(), element) {
            Some(path) => by_policy.entry(path).or_default().push(element),
            None if is_listed(changed, element) => {}
            None => ungoverned.push(element),
        }
    }
    line!(report, "who has to sign");
    for (path, elements) in by_policy {
        line!(report, "  {path}: {}", describe_policy_at(current.tree(), &path));
        elements.iter().for_each(|element| line!(report, "    for {element}"));
        match current.policies().policy(&path) {
            Some(policy) => describe_satisfaction(policy, signers, report),
            None => line!(report, "    no such policy: nobody can change these"),
        }
    }
    for element in ungoverned {
        line!(report, "  {element} is new, but no changed group lists it: it would be dropped");
    }
}

/// Whether the update also changes the configuration group that contains `element`. A new element then needs no
/// signature of its own: that group's `mod_policy` applies.
fn is_listed(changed: &[ElementKey], element: &ElementKey) -> bool {
    let parent = element.path().rsplit_once('/').map(|(parent, _)| parent);
    changed.iter().any(|other| other.kind() == ElementKind::Group && Some(other.path()) == parent)
}

fn describe_satisfaction(policy: &Policy, signers: &Signers, report: &mut Report) {
    let progress = progress(&policy.shortfall(&signers.good));
    if policy.is_satisfied_by(&signers.good) {
        line!(report, "    satisfied: {progress}");
    } else {
        line!(report, "    not satisfied: {progress}");
    }
}

/// Says how far a policy is satisfied, such as `needs Admins of 2 of Org1, Org2: 1 signed (Org1), missing 1 of Org2 (1
/// of (an admin of Org2MSP))`.
fn progress(shortfall: &Shortfall) -> String {
    let (sub_policy, needed, satisfied, missing) = match shortfall {
        Shortfall::Rule(rule) => return format!("needs {rule}"),
        Shortfall::SubPolicies { sub_policy, needed, satisfied, missing } => (sub_policy, *needed, satisfied, missing),
    };
    let mut names: Vec<&str> = satisfied.iter().map(String::as_str).collect();
    names.extend(missing.iter().map(|part| part.group.as_str()));
    names.sort_unstable();
    let mut text = format!("needs {sub_policy} of {needed} of {}: {} signed", names.join(", "), satisfied.len());
    if !satisfied.is_empty() {
        let _ = write!(text, " ({})", satisfied.join(", "));
    }
    let lacking = needed.saturating_sub(satisfied.len());
    if lacking > 0 {
        let missing: Vec<String> = missing.iter().map(missing_part).collect();
        let _ = write!(text, ", missing {lacking} of {}", missing.join(", "));
    }
    text
}

fn missing_part(part: &SubShortfall) -> String {
    match &part.why {
        None => format!("{} (it has no such policy)", part.group),
        Some(Shortfall::Rule(rule)) => format!("{} ({rule})", part.group),
        Some(deeper) => format!("{} ({})", part.group, progress(deeper)),
    }
}

/// The absolute path of the policy that governs an element now; none for an element that does not exist yet.
fn governing_policy(tree: &ConfigTree, element: &ElementKey) -> Option<String> {
    let path = element.path();
    let (parent, name) = path.rsplit_once('/')?;
    let (group, mod_policy) = match element.kind() {
        ElementKind::Group => (path, &group_at(tree, path)?.mod_policy),
        ElementKind::Value => (parent, &group_at(tree, parent)?.values.get(name)?.mod_policy),
        ElementKind::Policy => (parent, &group_at(tree, parent)?.policies.get(name)?.mod_policy),
    };
    Some(if mod_policy.starts_with('/') { mod_policy.clone() } else { format!("{group}/{mod_policy}") })
}

fn describe_policy_at(tree: &ConfigTree, path: &str) -> String {
    let entry = path.rsplit_once('/').and_then(|(group, name)| group_at(tree, group)?.policies.get(name));
    entry.map_or_else(|| "not found".to_owned(), display::policy_entry)
}

fn group_at<'a>(tree: &'a ConfigTree, path: &str) -> Option<&'a Group> {
    let names = path.strip_prefix("/Channel")?;
    names.split('/').filter(|name| !name.is_empty()).try_fold(tree.root.as_ref()?, |group, name| group.groups.get(name))
}
