//! All policies of a channel, in the shape of its group tree.
//!
//! A group knows its own policies and, under relative paths such as `Org1/Admins`, those of its descendants. Implicit
//! meta policies are resolved after all children. See fabric-channel/CONTRACT.md#policies.

use std::collections::BTreeMap;
use std::sync::Arc;

use fabric_proto::common::ConfigGroup;
use thiserror::Error;

use crate::config_tree::{Group, PolicyBody};
use crate::limits::GROUP_DEPTH_MAX;
use crate::msp::manager::Msps;
use crate::policy::evaluation::{Children, ImplicitMetaPolicy, Policy, PolicyError, SignaturePolicy};

/// The policies of one group and its descendants.
#[derive(Debug, Clone)]
pub struct PolicyTree {
    /// The group's path without a leading separator: `Channel`, `Channel/Orderer`.
    path: String,
    policies: ByName<Arc<Policy>>,
    children: ByName<PolicyTree>,
}

/// A vector sorted by name, used as a map. A `BTreeMap` of one entry would allocate space for eleven.
#[derive(Debug, Clone)]
struct ByName<T>(Vec<(String, T)>);

impl<T> ByName<T> {
    fn get(&self, name: &str) -> Option<&T> {
        self.0.binary_search_by(|(it, _)| it.as_str().cmp(name)).ok().map(|at| &self.0[at].1)
    }

    fn values(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, value)| value)
    }
}

/// Why the policies of a configuration are refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PolicyTreeError {
    /// One policy does not compile.
    #[error("policy /{path}/{name}: {why}")]
    Policy {
        /// Path of the group.
        path: String,
        /// Name of the policy.
        name: String,
        why: PolicyError,
    },
    /// Groups are nested deeper than the limit.
    #[error("group /{path} lies deeper than {GROUP_DEPTH_MAX} levels")]
    TooDeep {
        /// Path of the group.
        path: String,
    },
}

impl PolicyTree {
    /// Compiles all policies of a configuration, whose root group is called `Channel`.
    ///
    /// # Errors
    /// [`PolicyTreeError`] names the first policy that does not compile.
    pub fn compile(root: &ConfigGroup, msps: &Msps) -> Result<Self, PolicyTreeError> {
        Self::of_root(&Group::from(root), msps)
    }

    pub(crate) fn of_root(root: &Group, msps: &Msps) -> Result<Self, PolicyTreeError> {
        Self::compile_group(ROOT.to_owned(), root, msps, 0)
    }

    fn compile_group(path: String, group: &Group, msps: &Msps, depth: usize) -> Result<Self, PolicyTreeError> {
        if depth > GROUP_DEPTH_MAX {
            return Err(PolicyTreeError::TooDeep { path });
        }
        let mut children = ByName(Vec::with_capacity(group.groups.len()));
        for (name, child) in &group.groups {
            let child_path = format!("{path}{SEPARATOR}{name}");
            let child = Self::compile_group(child_path, child, msps, depth + 1)?;
            children.0.push((name.clone(), child));
        }
        let mut resolver =
            Resolver { names: group.groups.keys().cloned().collect(), groups: &children, known: BTreeMap::new() };
        let mut policies = ByName(Vec::with_capacity(group.policies.len()));
        for (name, entry) in &group.policies {
            let policy = compile_policy(entry.policy.as_ref(), &mut resolver, msps)
                .map_err(|why| PolicyTreeError::Policy { path: path.clone(), name: name.clone(), why })?;
            policies.0.push((name.clone(), Arc::new(policy)));
        }
        Ok(Self { path, policies, children })
    }

    /// Finds a policy by name, by descending relative path, or by absolute path.
    ///
    /// An absolute path has to begin with the path of this group; as in Fabric up to 3.1.6, the one character after
    /// it is skipped unchecked. The path of the group itself names no policy.
    #[must_use]
    pub fn policy(&self, id: &str) -> Option<&Arc<Policy>> {
        let relative = match id.strip_prefix(SEPARATOR) {
            None => id,
            Some(absolute) => absolute.strip_prefix(self.path.as_str())?.get(1..)?,
        };
        self.descend(relative)
    }

    /// Finds a policy by a relative path. Valid names contain no separator, so only the first separator can end a
    /// child's name.
    fn descend(&self, relative: &str) -> Option<&Arc<Policy>> {
        if self.children.0.is_empty() {
            return self.policies.get(relative);
        }
        // Look for the separator only in the first bytes of the path. No group name is longer, and every child group
        // would otherwise scan a very long path again.
        let head = &relative.as_bytes()[..relative.len().min(CHILD_NAME_BYTES_MAX)];
        let below = |at: usize| self.child(&relative[..at])?.descend(&relative[at + 1..]);
        memchr::memchr(b'/', head).and_then(below).or_else(|| self.policies.get(relative))
    }

    /// True if `id` is the absolute path of this group itself.
    fn is_at(&self, id: &str) -> bool {
        id.strip_prefix(SEPARATOR) == Some(self.path.as_str())
    }

    /// The policies of the group at an absolute path, which has to begin with the path of this group.
    #[must_use]
    pub fn group(&self, path: &str) -> Option<&PolicyTree> {
        let relative = path.strip_prefix(SEPARATOR)?.strip_prefix(self.path.as_str())?;
        match relative.strip_prefix(SEPARATOR) {
            None if relative.is_empty() => Some(self),
            None => None,
            Some(names) => names.split(SEPARATOR).try_fold(self, |group, name| group.child(name)),
        }
    }

    /// The policies of a child group.
    #[must_use]
    pub fn child(&self, name: &str) -> Option<&PolicyTree> {
        self.children.get(name)
    }
}

/// True for a relative name, and for an absolute one that begins with the root group and a separator. Releases of
/// Fabric differ on other absolute names, and some panic at `/Channel`.
pub(crate) fn is_plain_reference(name: &[u8]) -> bool {
    !name.starts_with(b"/") || name.starts_with(b"/Channel/")
}

/// Finds the sub-policy of an implicit meta policy in each child of one group, and caches the result by the
/// sub-policy's name.
struct Resolver<'a> {
    groups: &'a ByName<PolicyTree>,
    names: Arc<[String]>,
    known: BTreeMap<String, Children>,
}

impl Resolver<'_> {
    fn resolve(&mut self, sub_policy: &str) -> Result<Children, PolicyError> {
        if let Some(known) = self.known.get(sub_policy) {
            return Ok(known.clone());
        }
        if self.groups.values().any(|child| child.is_at(sub_policy)) {
            return Err(PolicyError::SubPolicyIsGroup(sub_policy.to_owned()));
        }
        let groups = self.groups.values().enumerate();
        let policies = groups.filter_map(|(at, child)| Some((at, Arc::clone(child.policy(sub_policy)?)))).collect();
        let children = Children { names: Arc::clone(&self.names), policies };
        self.known.insert(sub_policy.to_owned(), children.clone());
        Ok(children)
    }
}

fn compile_policy(
    message: Option<&PolicyBody>,
    resolver: &mut Resolver<'_>,
    msps: &Msps,
) -> Result<Policy, PolicyError> {
    let message = message.ok_or(PolicyError::Missing)?;
    match message.kind {
        TYPE_SIGNATURE => SignaturePolicy::from_bytes(&message.value, msps).map(Policy::Signature),
        TYPE_IMPLICIT_META => {
            ImplicitMetaPolicy::compile(&message.value, |name| resolver.resolve(name)).map(Policy::ImplicitMeta)
        }
        other => Err(PolicyError::Type(other)),
    }
}

const CHILD_NAME_BYTES_MAX: usize = 1024;
const ROOT: &str = "Channel";
const SEPARATOR: char = '/';
const TYPE_SIGNATURE: i32 = fabric_proto::common::policy::PolicyType::Signature as i32;
const TYPE_IMPLICIT_META: i32 = fabric_proto::common::policy::PolicyType::ImplicitMeta as i32;
