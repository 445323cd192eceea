//! Writing a tree: fields by number, maps sorted by key, unknown fields last.
//!
//! Lengths are counted first, so that the bytes are held in memory once and not once for each level of groups.

use prost::encoding::{encode_varint, encoded_len_varint};

use super::nodes::{ConfigTree, Group, PolicyBody, PolicyEntry, Value};

impl ConfigTree {
    /// The marshalled `Config`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        Encoder::run(&|out| self.write(out))
    }

    pub(crate) fn write(&self, out: &mut Encoder) {
        out.number(1, self.sequence);
        if let Some(root) = &self.root {
            out.message(2, &|out| root.write(out));
        }
    }
}

impl Group {
    /// The marshalled `ConfigGroup`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        Encoder::run(&|out| self.write(out))
    }

    fn write(&self, out: &mut Encoder) {
        out.number(1, self.version);
        self.groups.iter().for_each(|(name, group)| out.entry(2, name, &|out| group.write(out)));
        self.values.iter().for_each(|(name, value)| out.entry(3, name, &|out| value.write(out)));
        self.policies.iter().for_each(|(name, policy)| out.entry(4, name, &|out| policy.write(out)));
        out.bytes(5, self.mod_policy.as_bytes());
        out.raw(self.unknown.as_bytes());
    }
}

impl Value {
    fn write(&self, out: &mut Encoder) {
        out.number(1, self.version);
        out.bytes(2, &self.value);
        out.bytes(3, self.mod_policy.as_bytes());
        out.raw(self.unknown.as_bytes());
    }
}

impl PolicyEntry {
    fn write(&self, out: &mut Encoder) {
        out.number(1, self.version);
        if let Some(policy) = &self.policy {
            out.message(2, &|out| policy.write(out));
        }
        out.bytes(3, self.mod_policy.as_bytes());
        out.raw(self.unknown.as_bytes());
    }
}

impl PolicyBody {
    fn write(&self, out: &mut Encoder) {
        // Protobuf encodes a negative `int32` sign-extended to 64 bits.
        out.number(1, i64::from(self.kind) as u64);
        out.bytes(2, &self.value);
        out.raw(self.unknown.as_bytes());
    }
}

/// A sink for the fields of a message, which either counts their bytes or writes them.
pub(crate) enum Encoder {
    Counting(usize),
    Writing(Vec<u8>),
}

type Fields<'a> = &'a dyn Fn(&mut Encoder);

impl Encoder {
    pub(crate) fn run(fields: Fields<'_>) -> Vec<u8> {
        let mut out = Self::Writing(Vec::with_capacity(Self::length_of(fields)));
        fields(&mut out);
        match out {
            Self::Writing(bytes) => bytes,
            Self::Counting(_) => unreachable!("an encoder keeps its kind"),
        }
    }

    fn length_of(fields: Fields<'_>) -> usize {
        let mut out = Self::Counting(0);
        fields(&mut out);
        match out {
            Self::Counting(length) => length,
            Self::Writing(bytes) => bytes.len(),
        }
    }

    /// Writes a nested message, even if it is empty.
    pub(crate) fn message(&mut self, number: u64, fields: Fields<'_>) {
        let length = Self::length_of(fields);
        self.varint(number << 3 | LENGTH_DELIMITED);
        self.varint(length as u64);
        match self {
            Self::Counting(counted) => *counted += length,
            Self::Writing(_) => fields(self),
        }
    }

    /// Writes bytes or a string, unless empty: proto3 omits empty ones.
    fn bytes(&mut self, number: u64, content: &[u8]) {
        if !content.is_empty() {
            self.message(number, &|out| out.raw(content));
        }
    }

    fn entry(&mut self, number: u64, name: &str, fields: Fields<'_>) {
        self.message(number, &|out| {
            out.message(1, &|out| out.raw(name.as_bytes()));
            out.message(2, fields);
        });
    }

    /// Writes a number, unless it is zero.
    fn number(&mut self, number: u64, value: u64) {
        if value != 0 {
            self.varint(number << 3);
            self.varint(value);
        }
    }

    fn varint(&mut self, value: u64) {
        match self {
            Self::Counting(counted) => *counted += encoded_len_varint(value),
            Self::Writing(bytes) => encode_varint(value, bytes),
        }
    }

    pub(crate) fn raw(&mut self, content: &[u8]) {
        match self {
            Self::Counting(counted) => *counted += content.len(),
            Self::Writing(bytes) => bytes.extend_from_slice(content),
        }
    }
}

const LENGTH_DELIMITED: u64 = 2;
