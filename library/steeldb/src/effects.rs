//! What a transaction does to the database: rows, values of sequences, and changes of the schema. Does no I/O.
//!
//! A row is identified by its text, and a table is a multiset of rows. So no table needs a key, and effects compare
//! equal whatever the order in which a replica has met the rows.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use prost::Message;
use sha2::{Digest, Sha256};

use crate::messages;
use crate::protocol::AdvisoryLock;

#[derive(Clone, PartialEq, Message)]
pub struct Effects {
    #[prost(message, repeated, tag = "1")]
    pub segments: Vec<Segment>,
    /// Hashes of the rows that the transaction has changed, even to the same values, and of the sequence values that it
    /// has drawn. Of two concurrent transactions with a common hash, only the first commits.
    #[prost(fixed64, repeated, tag = "2")]
    pub keys: Vec<u64>,
    /// The tables that no commit since the transaction's snapshot may have written. The proxy takes them from the
    /// replicas' endorsements of the transaction.
    #[prost(string, repeated, tag = "3")]
    pub unchanged: Vec<String>,
    /// The transaction's advisory locks. The proxy takes them from the answers of the master, the replica that ran the
    /// statements.
    #[prost(message, repeated, tag = "4")]
    pub locks: Vec<HeldLock>,
}

/// An advisory lock of a transaction. Only the replica that ran the transaction (its master) granted the lock, so
/// another replica may have granted it to another transaction.
#[derive(Clone, PartialEq, Message)]
pub struct HeldLock {
    #[prost(message, required, tag = "1")]
    pub lock: AdvisoryLock,
    /// The number of commits that the granting replica had seen when it replied, which is after it granted the lock.
    /// Later commits with a conflicting lock abort this transaction. The transaction's snapshot would not do, because a
    /// transaction that waited for the lock has a snapshot from before the holder's commit.
    #[prost(uint64, tag = "2")]
    pub since: u64,
}

/// The changes of rows and sequences up to a change of the schema, followed by that change.
#[derive(Clone, PartialEq, Message)]
pub struct Segment {
    #[prost(message, repeated, tag = "1")]
    pub tables: Vec<Table>,
    #[prost(message, repeated, tag = "2")]
    pub sequences: Vec<Sequence>,
    #[prost(message, optional, tag = "3")]
    pub statement: Option<Statement>,
}

/// The rows that a transaction, between two changes of the schema, removes from one table and adds to it. No row is
/// both old and new. The order of the rows, and which of them form pairs, is only advice on how to store them.
#[derive(Clone, PartialEq, Message)]
pub struct Table {
    /// The table's quoted name, with its schema.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub old: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub new: Vec<Bytes>,
    /// The first `pairs` rows of `old` were updated to the first `pairs` rows of `new`. This is only advice on how to
    /// store the rows.
    #[prost(uint64, tag = "4")]
    pub pairs: u64,
    /// The rows that the transaction has removed and written again unchanged, sorted. Those that exist get a new row
    /// version, because a concurrent FOR UPDATE would not fail otherwise.
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub touched: Vec<Bytes>,
    /// Advice on the order in which the rows were written, as indices into `new` followed by `touched`. Empty if `new`
    /// is in that order.
    #[prost(uint32, repeated, tag = "6")]
    pub order: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Sequence {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(sint64, tag = "2")]
    pub value: i64,
    #[prost(bool, tag = "3")]
    pub is_called: bool,
    /// Whether the transaction set the sequence to this value. If not, it only advanced the sequence, and applying the
    /// change never moves the sequence back.
    #[prost(bool, tag = "4")]
    pub is_set: bool,
}

/// A change of the schema, TRUNCATE or ANALYZE.
#[derive(Clone, PartialEq, Message)]
pub struct Statement {
    #[prost(message, required, tag = "1")]
    pub step: messages::Step,
    /// The settings under which the statement ran, as a JSON object.
    #[prost(string, tag = "2")]
    pub settings: String,
    #[prost(uint64, tag = "3")]
    pub time_us: u64,
    /// Only in a copy of the database: the states of the sequences when the statement ran, if its success can depend on
    /// them.
    #[prost(message, repeated, tag = "4")]
    pub sequences: Vec<Sequence>,
}

/// One change that PostgreSQL has reported while running a transaction.
pub enum Change {
    /// An insertion, update or deletion. `step` counts the transaction's statements before this one.
    Row {
        table: String,
        old: Option<Bytes>,
        new: Option<Bytes>,
        step: u64,
    },
    Sequence {
        state: Sequence,
        is_drawn: bool,
    },
    Statement(Box<Statement>),
    /// A table that no commit since the transaction's snapshot may have written: see [`Effects::unchanged`].
    Unchanged(String),
}

impl Effects {
    pub fn of(changes: Vec<Change>) -> Self {
        let mut effects = Self::default();
        let (mut tables, mut sequences) = (BTreeMap::<String, Rows>::new(), BTreeMap::new());
        for change in changes.into_iter().map(Some).chain([None]) {
            let statement = match change {
                Some(Change::Row { table, old, new, step }) => {
                    effects.keys.extend(old.as_ref().map(|old| key(&table, old)));
                    tables.entry(table).or_default().push(old, new, step);
                    continue;
                }
                Some(Change::Sequence { state, is_drawn }) => {
                    effects.keys.extend(is_drawn.then(|| key(&state.name, &state.value.to_be_bytes())));
                    sequences.insert(state.name.clone(), state);
                    continue;
                }
                Some(Change::Unchanged(_)) => continue,
                Some(Change::Statement(statement)) => Some(*statement),
                None => None,
            };
            let tables =
                std::mem::take(&mut tables).into_iter().filter_map(|(name, rows)| rows.into_table(name)).collect();
            let segment =
                Segment { tables, sequences: std::mem::take(&mut sequences).into_values().collect(), statement };
            effects.segments.extend((segment != Segment::default()).then_some(segment));
        }
        effects.keys.sort_unstable();
        effects.keys.dedup();
        effects
    }

    pub fn is_empty(&self) -> bool {
        self.segments.is_empty() && self.keys.is_empty()
    }

    pub fn statements(&self) -> impl Iterator<Item = &Statement> {
        self.segments.iter().filter_map(|segment| segment.statement.as_ref())
    }

    /// The hashes by which write conflicts are detected: first those that no commit since the snapshot may have
    /// recorded, then those that this commit records.
    ///
    /// Taking different values from one SQL sequence is no conflict. Setting the sequence conflicts with taking any
    /// value, and with another setting.
    pub fn certified_keys(&self) -> (Vec<u64>, Vec<u64>) {
        let (mut checked, mut left) = (self.keys.clone(), self.keys.clone());
        for Sequence { name, is_set, .. } in self.segments.iter().flat_map(|segment| &segment.sequences) {
            let (drawn, set) = (key(name, b"drawn"), key(name, b"set"));
            checked.extend([set].into_iter().chain(is_set.then_some(drawn)));
            left.push(if *is_set { set } else { drawn });
        }
        checked.extend(self.unchanged.iter().map(|name| key(name, b"written")));
        left.extend(self.segments.iter().flat_map(|segment| &segment.tables).map(|table| key(&table.name, b"written")));
        left.extend(self.locks.iter().map(|held| lock_key(held.lock)));
        (checked, left)
    }

    /// The digest and the encoded length of the effects, without the hints on the order of rows.
    pub fn digest(&self) -> (Bytes, u64) {
        let mut canonical = self.clone();
        for table in canonical.segments.iter_mut().flat_map(|segment| &mut segment.tables) {
            table.old.sort_unstable();
            table.new.sort_unstable();
            (table.pairs, table.order) = (0, Vec::new());
        }
        let encoded = canonical.encode_to_vec();
        (Bytes::copy_from_slice(&Sha256::digest(&encoded)), encoded.len() as u64)
    }
}

impl HeldLock {
    /// The conflict-detection hashes of the advisory locks that exclude this one. The transaction commits only if no
    /// commit after number `since` has recorded one of them.
    pub fn rival_keys(&self) -> [u64; 2] {
        [false, !self.lock.is_shared].map(|is_shared| lock_key(AdvisoryLock { is_shared, ..self.lock }))
    }
}

impl Table {
    pub fn has_advice(&self) -> bool {
        self.pairs > 0 || !self.order.is_empty()
    }

    /// An equivalent change whose new rows are in the order in which they were written. The replicas' agreement does
    /// not cover that order, so it is checked here: the result is `None` unless the field `order` names every new row,
    /// and none twice.
    pub fn as_written(&self) -> Option<Self> {
        if self.order.is_empty() {
            return None;
        }
        let mut unnamed: Vec<Option<&Bytes>> = self.new.iter().chain(&self.touched).map(Some).collect();
        let (mut old, mut new) = (self.old.clone(), Vec::new());
        for place in self.order.iter().map(|place| *place as usize) {
            let row = unnamed.get_mut(place)?.take()?;
            old.extend((place >= self.new.len()).then(|| row.clone()));
            new.push(row.clone());
        }
        unnamed[..self.new.len()].iter().all(Option::is_none).then(|| Self { old, new, ..Self::default() })
    }

    fn places_of(&self, rows: &[Bytes]) -> Vec<u32> {
        let mut places = HashMap::<&[u8], VecDeque<u32>>::new();
        for (place, row) in (0..).zip(self.new.iter().chain(&self.touched)) {
            places.entry(&row[..]).or_default().push_back(place);
        }
        rows.iter().filter_map(|row| places.get_mut(&row[..])?.pop_front()).collect()
    }
}

fn key(name: &str, value: &[u8]) -> u64 {
    let hash: [u8; 32] = Sha256::new().chain_update(name).chain_update([0]).chain_update(value).finalize().into();
    hash.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// The hash by which conflicts over an advisory lock are detected. It is computed with an empty name, so it cannot
/// clash with the hash for a table or a sequence.
fn lock_key(lock: AdvisoryLock) -> u64 {
    key("", &lock.encode_to_vec())
}

/// Collects a transaction's row changes in one table, and merges those of the same row.
#[derive(Default)]
struct Rows {
    changes: Vec<(Option<Bytes>, Option<Bytes>)>,
    /// For each new row, its indices in `changes`.
    written: HashMap<Bytes, Vec<usize>>,
    /// For each row, the first statement of the transaction that has removed it, and the first that has written it.
    steps: HashMap<Bytes, (Option<u64>, Option<u64>)>,
}

impl Rows {
    /// Records a change. If the transaction changes a row that it has written itself, the two changes merge and keep
    /// the first old value.
    fn push(&mut self, old: Option<Bytes>, new: Option<Bytes>, step: u64) {
        old.iter().for_each(|old| _ = self.steps.entry(old.clone()).or_default().0.get_or_insert(step));
        new.iter().for_each(|new| _ = self.steps.entry(new.clone()).or_default().1.get_or_insert(step));
        let old = match old.as_ref().and_then(|old| self.written.get_mut(old)?.pop()) {
            Some(earlier) => std::mem::take(&mut self.changes[earlier]).0,
            None => old,
        };
        new.iter().for_each(|new| self.written.entry(new.clone()).or_default().push(self.changes.len()));
        self.changes.push((old, new));
    }

    fn into_table(mut self, name: String) -> Option<Table> {
        let in_order: Vec<Bytes> = self.changes.iter().filter_map(|(_, new)| new.clone()).collect();
        for index in 0..self.changes.len() {
            if let Some(later) = self.changes[index].0.as_ref().and_then(|old| self.written.get_mut(old)?.pop()) {
                (self.changes[index].0, self.changes[later].1) = (None, None);
            }
        }
        let (pairs, others): (Vec<_>, Vec<_>) =
            self.changes.into_iter().partition(|(old, new)| old.is_some() && new.is_some());
        // Find the rows that were removed and written again unchanged. A row that an earlier statement has written is
        // the transaction's own, and does not count. Only statement numbers are compared, because the order within a
        // statement differs between replicas.
        let touched = self.steps.into_iter().filter(|(_, (removed, written))| removed.is_some() && removed <= written);
        let mut touched: Vec<Bytes> = touched.map(|(row, _)| row).collect();
        touched.sort_unstable();
        let mut table = Table { name, pairs: pairs.len() as u64, touched, ..Table::default() };
        for (old, new) in pairs.into_iter().chain(others) {
            table.old.extend(old);
            table.new.extend(new);
        }
        if table.new != in_order {
            table.order = table.places_of(&in_order);
        }
        [&table.old, &table.new, &table.touched].iter().any(|rows| !rows.is_empty()).then_some(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(changes: &[(Option<u8>, Option<u8>)]) -> Effects {
        let text = |row: Option<u8>| row.map(|row| Bytes::from(vec![row]));
        Effects::of(
            changes
                .iter()
                .map(|(old, new)| Change::Row { table: "t".into(), old: text(*old), new: text(*new), step: 0 })
                .collect(),
        )
    }

    #[test]
    fn effects_lead_to_the_same_table_and_digest_in_whichever_order_the_rows_were_met() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let before: Vec<u8> = (0..random.usize(..6)).map(|_| random.u8(..4)).collect();
            let (mut after, mut changes) = (before.clone(), Vec::new());
            for _ in 0..random.usize(..8) {
                let old = (!after.is_empty() && random.bool()).then(|| after.swap_remove(random.usize(..after.len())));
                let new = (old.is_none() || random.bool()).then(|| random.u8(..4));
                after.extend(new);
                changes.push((old, new));
            }
            after.sort_unstable();
            let effects = of(&changes);
            for follows_order in [false, true] {
                let mut applied = before.clone();
                for table in effects.segments.iter().flat_map(|segment| &segment.tables) {
                    let written = table.as_written();
                    assert_eq!(written.is_none(), table.order.is_empty(), "{changes:?}");
                    let table = written.as_ref().filter(|_| follows_order).unwrap_or(table);
                    for old in &table.old {
                        let found = applied.iter().position(|row| *row == old[0]).expect("an old row was there before");
                        applied.swap_remove(found);
                    }
                    applied.extend(table.new.iter().map(|new| new[0]));
                }
                applied.sort_unstable();
                assert_eq!(applied, after, "{changes:?}");
            }
            random.shuffle(&mut changes);
            assert_eq!(of(&changes).digest(), effects.digest(), "{changes:?}");
        }
    }

    #[test]
    fn no_order_adds_a_row_or_leaves_one_out() {
        let rows = |texts: &[&'static str]| texts.iter().copied().map(Bytes::from).collect::<Vec<_>>();
        let table = Table { old: rows(&["a"]), new: rows(&["b", "c"]), touched: rows(&["d"]), ..Table::default() };
        let written = |order: &[u32]| Table { order: order.to_vec(), ..table.clone() }.as_written();
        assert_eq!(written(&[1, 2, 0]).map(|it| (it.old, it.new)), Some((rows(&["a", "d"]), rows(&["c", "d", "b"]))));
        for order in [&[0, 2][..], &[0, 1, 1], &[0, 1, 2, 2], &[0, 1, 3]] {
            assert!(written(order).is_none(), "{order:?}");
        }
    }

    #[test]
    fn only_a_row_that_comes_back_is_touched_and_no_version_in_between() {
        let row = |text: &'static str| Some(Bytes::from(text));
        let change = |(step, (old, new))| Change::Row { table: "t".into(), old: row(old), new: row(new), step };
        let effects = Effects::of((0..).zip([("a", "b"), ("b", "c"), ("c", "a")]).map(change).collect());
        assert_eq!(effects.segments[0].tables[0].touched, ["a"]);
    }

    #[test]
    fn an_update_to_the_same_values_still_has_the_key_of_its_row() {
        let (idle, real) = (of(&[(Some(1), Some(1))]), of(&[(Some(1), Some(2))]));
        let table = &idle.segments[0].tables[0];
        assert!(table.old.is_empty() && table.new.is_empty() && table.touched == [[1].as_slice()]);
        assert_eq!(idle.keys, real.keys);
    }
}
