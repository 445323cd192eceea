//! The text output for a configuration tree.

use fabric_channel::config_tree::{ConfigTree, Group, UnknownFields};

use super::output::{Report, line};
use super::policy::policy_entry;
use super::value::value_lines;

/// Prints every group with its version and mod_policy, followed by its values, policies and groups.
pub fn describe_config(tree: &ConfigTree, report: &mut Report) {
    line!(report, "configuration, sequence {}", tree.sequence);
    match &tree.root {
        Some(root) => describe_group("/Channel", root, 0, report),
        None => line!(report, "  no channel group"),
    }
}

/// Prints a group recursively. Each name is followed by its version, and by its mod_policy unless that is the usual
/// `Admins`. In an update's read and write sets, unchanged members have only their version.
pub fn describe_group(name: &str, group: &Group, depth: usize, report: &mut Report) {
    line!(report, "{:2$}{name}{}", "", tag(group.version, group_mod_policy(group), &group.unknown), 2 * depth);
    let indent = 2 * depth + 2;
    for (key, value) in &group.values {
        if value.value.is_empty() && value.mod_policy.is_empty() && value.unknown.is_empty() {
            line!(report, "{:indent$}{key}: as it is  [v{}]", "", value.version);
            continue;
        }
        let mut lines = value_lines(key, &value.value).peekable();
        let tag = tag(value.version, &value.mod_policy, &value.unknown);
        match (lines.next(), lines.peek()) {
            (Some(only), None) => line!(report, "{:indent$}{key}: {only}{tag}", ""),
            (first, _) => {
                line!(report, "{:indent$}{key}:{tag}", "");
                first.into_iter().chain(lines).for_each(|line| line!(report, "{:1$}{line}", "", indent + 2));
            }
        }
    }
    for (key, entry) in &group.policies {
        if entry.policy.is_none() && entry.mod_policy.is_empty() && entry.unknown.is_empty() {
            line!(report, "{:indent$}policy {key}: as it is  [v{}]", "", entry.version);
            continue;
        }
        let tag = tag(entry.version, &entry.mod_policy, &entry.unknown);
        line!(report, "{:indent$}policy {key}: {}{tag}", "", policy_entry(entry));
    }
    for (name, child) in &group.groups {
        describe_group(name, child, depth + 1, report);
    }
}

/// The mod_policy to print for a group. An empty one is not flagged: such a group only leads to a changed element in an
/// update, or belongs to a channel of Fabric 1.0.
fn group_mod_policy(group: &Group) -> &str {
    if group.mod_policy.is_empty() { "Admins" } else { &group.mod_policy }
}

fn tag(version: u64, mod_policy: &str, unknown: &UnknownFields) -> String {
    let mut tag = format!("  [v{version}");
    match mod_policy {
        "Admins" => {}
        "" => tag.push_str(", no mod_policy"),
        other => tag.push_str(&format!(", changed by {other}")),
    }
    if !unknown.is_empty() {
        tag.push_str(&format!(", {} bytes of unknown fields", unknown.as_bytes().len()));
    }
    tag + "]"
}
