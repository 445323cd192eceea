//! The service of a world: a map from a few keys to numbers, which tells the checkers what it executes.

use std::collections::BTreeMap;
use std::sync::mpsc::Sender;
use std::time::SystemTime;

use bytes::Bytes;
use service_protocol::service::{At, BadState, Service, State};

/// What a key holds. No two writes store the same.
pub(super) type Value = u64;

/// The value of a key that is absent.
pub(super) const ABSENT: Value = 0;

/// What an operation does to its key. Its result is the value that it found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Get,
    Put(Value),
    Remove,
    /// Compare and swap: stores the second value if it finds the first.
    Swap(Value, Value),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Operation {
    /// Unique in its world.
    pub id: u64,
    pub key: u64,
    pub access: Access,
}

/// One execution, which must be the same on every member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Executed {
    pub position: u64,
    pub operation: Option<Operation>,
    pub found: Value,
    pub micros: u64,
    pub random: [u8; 32],
}

#[derive(Debug)]
pub(super) struct Map {
    entries: BTreeMap<u64, Value>,
    witness: Sender<Executed>,
}

impl Map {
    pub const fn new(witness: Sender<Executed>) -> Self {
        Self { entries: BTreeMap::new(), witness }
    }

    fn get(&self, operation: Option<Operation>) -> Value {
        operation.and_then(|operation| self.entries.get(&operation.key).copied()).unwrap_or(ABSENT)
    }
}

impl Service for Map {
    fn execute(&mut self, operation: Bytes, at: &At<'_>) -> Bytes {
        let operation = Operation::decode(&operation);
        let found = self.get(operation);
        match operation.map(|operation| (operation.key, operation.access)) {
            Some((key, Access::Put(value))) => _ = self.entries.insert(key, value),
            Some((key, Access::Swap(expected, value))) if found == expected => _ = self.entries.insert(key, value),
            Some((key, Access::Remove)) => _ = self.entries.remove(&key),
            _ => {}
        }
        let micros = at.time().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_micros() as u64;
        _ = self.witness.send(Executed { position: at.position(), operation, found, micros, random: at.random() });
        encode(&[found])
    }

    fn query(&self, operation: Bytes) -> Bytes {
        encode(&[self.get(Operation::decode(&operation))])
    }

    fn snapshot(&self) -> State {
        State::from_pages(self.entries.iter().map(|(key, value)| encode(&[*key, *value])).collect())
    }

    fn restore(&mut self, state: State) -> Result<(), BadState> {
        let entry = |page: &Bytes| decode(page).map(|[key, value]| (key, value)).ok_or(BadState::new("no entry"));
        self.entries = state.pages().iter().map(entry).collect::<Result<_, _>>()?;
        Ok(())
    }
}

impl Operation {
    pub fn encode(self) -> Bytes {
        let [tag, first, second] = match self.access {
            Access::Get => [0, 0, 0],
            Access::Put(value) => [1, value, 0],
            Access::Remove => [2, 0, 0],
            Access::Swap(expected, value) => [3, expected, value],
        };
        encode(&[self.id, self.key, tag, first, second])
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let [id, key, tag, first, second] = decode(bytes)?;
        let accesses = [Access::Get, Access::Put(first), Access::Remove, Access::Swap(first, second)];
        Some(Self { id, key, access: *accesses.get(tag as usize)? })
    }
}

/// Numbers as text, which a trace shows as it is.
pub(super) fn encode(numbers: &[u64]) -> Bytes {
    numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(" ").into()
}

pub(super) fn decode<const N: usize>(bytes: &[u8]) -> Option<[u64; N]> {
    let numbers = std::str::from_utf8(bytes).ok()?.split(' ').map(|number| number.parse().ok());
    numbers.collect::<Option<Vec<_>>>()?.try_into().ok()
}
