//! The part of the report that lists the changed elements.

use std::collections::BTreeSet;

use fabric_channel::authoring::{Content, Difference, differences};
use fabric_channel::config_tree::ConfigTree;

use crate::report::display::{Lines, Report, describe_group, line, policy_entry, value_lines};

/// Prints every difference between two configurations.
pub fn describe_changes(old: &ConfigTree, new: &ConfigTree, report: &mut Report) {
    let found = differences(old, new);
    if found.is_empty() {
        line!(report, "changes: none");
        return;
    }
    line!(report, "changes");
    found.iter().for_each(|difference| describe(difference, report));
}

fn describe(difference: &Difference<'_>, report: &mut Report) {
    let path = &difference.path;
    match (difference.old, difference.new) {
        (None, Some(new)) => {
            line!(report, "  + {} {path}", kind(new));
            match new {
                Content::Group(group) => describe_group(name(path), group, 3, report),
                _ => lines(path, new).for_each(|line| line!(report, "      {line}")),
            }
        }
        (Some(old), None) => line!(report, "  - {} {path}", kind(old)),
        (Some(old), Some(new)) => {
            line!(report, "  ~ {} {path}", kind(new));
            describe_change(path, old, new, report);
        }
        (None, None) => {}
    }
}

fn describe_change(path: &str, old: Content<'_>, new: Content<'_>, report: &mut Report) {
    if mod_policy(old) != mod_policy(new) {
        line!(report, "      mod_policy {:?} -> {:?}", mod_policy(old), mod_policy(new));
    }
    if matches!(new, Content::Group(_)) {
        return;
    }
    // Print only the lines in which the old and the new value differ, because a value may be a long list.
    for (side, these, others) in [("old", old, new), ("new", new, old)] {
        // Fill the set with `extend`, because `collect` would first buffer all lines in memory, repeated ones included.
        let mut distinct = BTreeSet::new();
        distinct.extend(lines(path, others));
        lines(path, these)
            .filter(|line| !distinct.contains(line))
            .for_each(|line| line!(report, "      {side}: {line}"));
    }
    if lines(path, old).eq(lines(path, new)) {
        line!(report, "      (same in words, other bytes)");
    }
}

/// The lines that describe a value or a policy. A group has none.
fn lines(path: &str, content: Content<'_>) -> Lines {
    match content {
        Content::Group(_) => Box::new(std::iter::empty()),
        Content::Value(value) => value_lines(name(path), &value.value),
        Content::Policy(policy) => Box::new(std::iter::once(policy_entry(policy))),
    }
}

fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn kind(content: Content<'_>) -> &'static str {
    match content {
        Content::Group(_) => "group",
        Content::Value(_) => "value",
        Content::Policy(_) => "policy",
    }
}

fn mod_policy(content: Content<'_>) -> &str {
    match content {
        Content::Group(group) => &group.mod_policy,
        Content::Value(value) => &value.mod_policy,
        Content::Policy(policy) => &policy.mod_policy,
    }
}
