//! The tables as checkpoints hold them: a base (a dump of schema and rows), and the log of the transactions that have
//! committed since.
//!
//! Base and log form one sequence of records that only grows, so a checkpoint shares all full pages with the previous
//! checkpoint.

use anyhow::{Context, Result};
use bytes::Bytes;
use prost::{Message, Oneof};

use crate::messages::Step;

const PAGE_BYTES: usize = 256 << 10;

#[derive(Clone, PartialEq, Message)]
struct Envelope {
    #[prost(oneof = "Record", tags = "1, 2, 3")]
    record: Option<Record>,
}

#[derive(Clone, PartialEq, Oneof)]
pub enum Record {
    /// In the dump of the tables: the statements of a past transaction that changed the schema.
    #[prost(message, tag = "1")]
    Schema(Committed),
    /// In the dump of the tables: some rows, in the order of their text.
    #[prost(message, tag = "2")]
    Rows(Rows),
    /// In the log after the dump: a committed transaction.
    #[prost(message, tag = "3")]
    Commit(Committed),
}

#[derive(Clone, PartialEq, Message)]
pub struct Committed {
    #[prost(uint64, tag = "1")]
    pub snapshot: u64,
    #[prost(uint64, tag = "2")]
    pub time_ms: u64,
    #[prost(message, repeated, tag = "3")]
    pub script: Vec<Step>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Rows {
    /// The table's quoted name.
    #[prost(string, tag = "1")]
    pub table: String,
    /// The rows, in the text format of COPY.
    #[prost(bytes = "vec", tag = "2")]
    pub lines: Vec<u8>,
}

#[derive(Default)]
pub struct History {
    full: Vec<Bytes>,
    tail: Vec<u8>,
}

impl History {
    pub fn from_pages(mut pages: Vec<Bytes>) -> Self {
        let tail = pages.pop_if(|page| page.len() < PAGE_BYTES).unwrap_or_default();
        Self { full: pages, tail: tail.into() }
    }

    pub fn pages(&self) -> impl Iterator<Item = Bytes> {
        self.full.iter().cloned().chain((!self.tail.is_empty()).then(|| Bytes::copy_from_slice(&self.tail)))
    }

    pub fn bytes(&self) -> u64 {
        (self.full.len() * PAGE_BYTES + self.tail.len()) as u64
    }

    pub fn push(&mut self, record: Record) {
        let encoded = Envelope { record: Some(record) }.encode_to_vec();
        self.append(&(encoded.len() as u32).to_be_bytes());
        self.append(&encoded);
    }

    fn append(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(PAGE_BYTES - self.tail.len()));
            self.tail.extend_from_slice(now);
            if self.tail.len() == PAGE_BYTES {
                self.full.push(std::mem::replace(&mut self.tail, Vec::with_capacity(PAGE_BYTES)).into());
            }
            bytes = later;
        }
    }

    pub fn records(&self) -> impl Iterator<Item = Result<Record>> {
        let mut at = 0;
        std::iter::from_fn(move || ((at as u64) < self.bytes()).then(|| self.record(&mut at)))
    }

    fn record(&self, at: &mut usize) -> Result<Record> {
        let length = u32::from_be_bytes(self.read(at, 4)?[..].try_into()?);
        Envelope::decode(&self.read(at, length as usize)?[..])?.record.context("a record is of an unknown kind")
    }

    fn read(&self, at: &mut usize, count: usize) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while bytes.len() < count {
            let page = self.full.get(*at / PAGE_BYTES).map_or(&self.tail[..], |page| page);
            let rest = page.get(*at % PAGE_BYTES..).filter(|rest| !rest.is_empty()).context("a record is cut short")?;
            let taken = rest.len().min(count - bytes.len());
            bytes.extend_from_slice(&rest[..taken]);
            *at += taken;
        }
        Ok(bytes)
    }
}
