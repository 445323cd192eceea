//! Reading a tree from bytes, as Go's decoder does.
//!
//! A field of a known number with another wire type counts as unknown. A message that occurs twice is merged: its
//! numbers and strings are overwritten, its maps are united, and of two map entries with one key the later one wins.

use std::collections::BTreeMap;

use bytes::Bytes;
use fabric_proto::wire::{self, Field, Malformed};
use thiserror::Error;

use super::nodes::{ConfigTree, Group, PolicyBody, PolicyEntry, Value};
use crate::limits::{CONFIG_ELEMENTS_MAX, GROUP_DEPTH_MAX};
use crate::wire_fields::contents;

/// Why bytes are not a configuration tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum TreeError {
    /// The bytes are not valid protobuf.
    #[error("the bytes do not parse")]
    Malformed,
    /// A string field is not valid UTF-8.
    #[error("a text is not valid UTF-8")]
    NotText,
    /// Groups are nested deeper than the limit.
    #[error("groups are nested deeper than {GROUP_DEPTH_MAX} levels")]
    TooDeep,
    /// Too many groups, values and policies.
    #[error("there are more than {CONFIG_ELEMENTS_MAX} groups, values and policies")]
    TooManyElements,
}

impl ConfigTree {
    /// Reads a marshalled `Config`.
    pub fn decode(bytes: &Bytes) -> Result<Self, TreeError> {
        let mut tree = Self::default();
        Decoder::new(bytes).merge_tree(&mut tree, bytes)?;
        Ok(tree)
    }
}

impl From<Malformed> for TreeError {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// Decodes configuration trees from slices of one buffer. The bytes fields of the result share that buffer.
pub(crate) struct Decoder<'a> {
    source: &'a Bytes,
    elements_left: usize,
    keeps_members: bool,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(source: &'a Bytes) -> Self {
        Self { source, elements_left: CONFIG_ELEMENTS_MAX, keeps_members: true }
    }

    /// A decoder that reports the same errors but leaves every group empty, to save memory. A decoded group of one
    /// member takes some hundred times its encoded size.
    pub(crate) fn without_members(source: &'a Bytes) -> Self {
        Self { keeps_members: false, ..Self::new(source) }
    }

    /// Merges a marshalled `Config` into `tree`. `content` must be a slice of the decoder's buffer.
    pub(crate) fn merge_tree(&mut self, tree: &mut ConfigTree, content: &'a [u8]) -> Result<(), TreeError> {
        for field in wire::fields(content) {
            let field = field?;
            match (field.number, field.varint(), field.content()) {
                (1, Some(number), _) => tree.sequence = number,
                (2, _, Some(content)) => self.merge_root(tree.root.get_or_insert_default(), content)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Merges a marshalled root `ConfigGroup` into `group`.
    pub(crate) fn merge_root(&mut self, group: &mut Group, content: &'a [u8]) -> Result<(), TreeError> {
        self.merge_group(group, content, 0)
    }

    fn merge_group(&mut self, group: &mut Group, content: &'a [u8], depth: usize) -> Result<(), TreeError> {
        if depth > GROUP_DEPTH_MAX {
            return Err(TreeError::TooDeep);
        }
        for field in wire::fields(content) {
            let field = field?;
            match (field.number, field.varint(), field.content()) {
                (1, Some(number), _) => group.version = number,
                (2, _, Some(entry)) => {
                    let (name, mut parts) = self.read_entry(entry)?;
                    let mut child = Group::default();
                    parts.try_for_each(|part| self.merge_group(&mut child, part, depth + 1))?;
                    self.keep(&mut group.groups, name, child);
                }
                (3, _, Some(entry)) => {
                    let (name, mut parts) = self.read_entry(entry)?;
                    let mut value = Value::default();
                    parts.try_for_each(|part| self.merge_value(&mut value, part))?;
                    self.keep(&mut group.values, name, value);
                }
                (4, _, Some(entry)) => {
                    let (name, mut parts) = self.read_entry(entry)?;
                    let mut policy = PolicyEntry::default();
                    parts.try_for_each(|part| self.merge_policy(&mut policy, part))?;
                    self.keep(&mut group.policies, name, policy);
                }
                (5, _, Some(text)) => group.mod_policy = read_text(text)?,
                _ => group.unknown.push(&field),
            }
        }
        Ok(())
    }

    fn merge_value(&self, value: &mut Value, content: &'a [u8]) -> Result<(), TreeError> {
        for field in wire::fields(content) {
            let field = field?;
            match (field.number, field.varint(), field.content()) {
                (1, Some(number), _) => value.version = number,
                (2, _, Some(bytes)) => value.value = self.share(bytes),
                (3, _, Some(text)) => value.mod_policy = read_text(text)?,
                _ => value.unknown.push(&field),
            }
        }
        Ok(())
    }

    fn merge_policy(&self, policy: &mut PolicyEntry, content: &'a [u8]) -> Result<(), TreeError> {
        for field in wire::fields(content) {
            let field = field?;
            match (field.number, field.varint(), field.content()) {
                (1, Some(number), _) => policy.version = number,
                (2, _, Some(body)) => self.merge_body(policy.policy.get_or_insert_default(), body)?,
                (3, _, Some(text)) => policy.mod_policy = read_text(text)?,
                _ => policy.unknown.push(&field),
            }
        }
        Ok(())
    }

    fn merge_body(&self, body: &mut PolicyBody, content: &'a [u8]) -> Result<(), TreeError> {
        for field in wire::fields(content) {
            let field = field?;
            match (field.number, field.varint(), field.content()) {
                // An `int32` is the lower half of the varint.
                (1, Some(number), _) => body.kind = number as i32,
                (2, _, Some(bytes)) => body.value = self.share(bytes),
                _ => body.unknown.push(&field),
            }
        }
        Ok(())
    }

    /// Reads a protobuf map entry. Returns its key and each occurrence of its value, which the caller merges. Other
    /// fields in the entry are dropped.
    fn read_entry(&mut self, entry: &'a [u8]) -> Result<(String, impl Iterator<Item = &'a [u8]> + use<'a>), TreeError> {
        self.elements_left = self.elements_left.checked_sub(1).ok_or(TreeError::TooManyElements)?;
        let mut key = String::new();
        for field in wire::fields(entry) {
            let field: Field<'a> = field?;
            if let (1, Some(text)) = (field.number, field.content()) {
                key = read_text(text)?;
            }
        }
        Ok((key, contents(entry, 2)))
    }

    fn keep<M>(&self, members: &mut BTreeMap<String, M>, name: String, member: M) {
        if self.keeps_members {
            members.insert(name, member);
        }
    }

    fn share(&self, bytes: &[u8]) -> Bytes {
        self.source.slice_ref(bytes)
    }
}

pub(crate) fn read_text(content: &[u8]) -> Result<String, TreeError> {
    std::str::from_utf8(content).map(str::to_owned).map_err(|_| TreeError::NotText)
}
