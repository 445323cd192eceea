//! The hash of an answer, by which other replicas confirm the answer of the master, the replica that ran the statement
//! first.
//!
//! Unordered rows are hashed one by one and the hashes are added up, so an answer of any length needs no memory.
//! Whoever knows the hash's random key can find other rows with the same sum, but the master learns the key only after
//! it has answered (MSet-Add-Hash, of Clarke, Devadas, van Dijk, Gassend and Suh, 2003).

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::statement::{Answer, Rows, Step};
use crate::wire;

pub struct Fingerprint {
    keyed: Sha256,
    rows: Rows,
    local_columns: Vec<u32>,
    is_copy: bool,
    /// The hash of all parts of the answer whose order counts.
    whole: Sha256,
    sum: u128,
    count: u64,
    error: Option<String>,
}

/// The header with which the first row of a COPY in the binary format begins. `BINARY_END` is its trailer.
const BINARY_HEAD: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
const BINARY_END: &[u8] = b"\xff\xff";

impl Fingerprint {
    pub fn new(step: &Step) -> Self {
        let (keyed, whole) = (Sha256::new_with_prefix(&step.key), Sha256::new());
        Self {
            keyed,
            rows: step.rows(),
            local_columns: Vec::new(),
            is_copy: false,
            whole,
            sum: 0,
            count: 0,
            error: None,
        }
    }

    /// Adds the next piece of the answer. The result does not depend on how the answer is split into pieces.
    pub fn add(&mut self, piece: &Answer) {
        let local: Vec<u8> = piece.local_columns.iter().flat_map(|column| column.to_be_bytes()).collect();
        let local = Some(&local[..]).filter(|it| !it.is_empty());
        for (kind, head) in
            (0..).zip([piece.parameters.as_deref(), piece.columns.as_deref(), piece.copy.as_deref(), local])
        {
            head.into_iter().for_each(|head| self.in_order(kind, head));
        }
        self.local_columns.extend(&piece.local_columns);
        self.is_copy |= piece.copy.is_some();
        piece.rows.iter().for_each(|row| self.add_row(row));
        if !piece.has_more {
            self.in_order(4, piece.tag.as_bytes());
            piece
                .settings
                .iter()
                .flat_map(|(name, value)| [name, value])
                .for_each(|it| self.in_order(8, it.as_bytes()));
            self.error = piece.error.as_ref().map(|error| error.code.clone());
        }
    }

    fn add_row(&mut self, row: &Bytes) {
        let mut row = row.clone();
        if self.is_copy && self.count == 0 && row.starts_with(BINARY_HEAD) {
            self.in_order(5, &row.split_to(BINARY_HEAD.len()));
        }
        if !self.local_columns.is_empty() {
            let blank = |column: usize, _: &[u8]| self.local_columns.contains(&(column as u32)).then(Vec::new);
            row = wire::map_values(&row, blank).map_or(row.clone(), Bytes::from);
        }
        match self.rows {
            Rows::Nothing => {}
            Rows::Sequence => self.in_order(6, &row),
            Rows::Headed if self.count == 0 => self.in_order(6, &row),
            _ if row == BINARY_END => self.in_order(7, &self.count.to_be_bytes()),
            _ => {
                let hash: [u8; 32] = self.keyed.clone().chain_update(&row).finalize().into();
                self.sum = self.sum.wrapping_add(hash.first_chunk().copied().map_or(0, u128::from_be_bytes));
            }
        }
        self.count += 1;
    }

    fn in_order(&mut self, kind: u8, bytes: &[u8]) {
        self.whole.update([kind]);
        self.whole.update((bytes.len() as u64).to_be_bytes());
        self.whole.update(bytes);
    }

    pub fn finish(self) -> Bytes {
        match self.error {
            Some(code) => code.into(),
            None => Bytes::copy_from_slice(&self.whole.chain_update(self.sum.to_be_bytes()).finalize()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(rows: Rows, pieces: &[&[&'static str]]) -> Bytes {
        let mut fingerprint = Fingerprint::new(&Step { rows: rows.into(), key: "key".into(), ..Step::default() });
        for (count, piece) in (1..).zip(pieces) {
            let rows = piece.iter().map(|row| Bytes::from(*row)).collect();
            fingerprint.add(&Answer { rows, has_more: count < pieces.len(), ..Answer::default() });
        }
        fingerprint.finish()
    }

    #[test]
    fn the_order_of_rows_counts_where_it_is_stated_and_the_pieces_never_do() {
        for (rows, is_swap_seen) in
            [(Rows::Multiset, [false; 2]), (Rows::Headed, [true, false]), (Rows::Sequence, [true; 2])]
        {
            let whole = of(rows, &[&["a", "b", "c"]]);
            assert_eq!(of(rows, &[&["a"], &["b", "c"], &[]]), whole);
            assert_eq!([["b", "a", "c"], ["a", "c", "b"]].map(|other| of(rows, &[&other]) != whole), is_swap_seen);
            for other in [&["a", "b"][..], &["a", "b", "c", "c", "c"], &["a", "bc", ""]] {
                assert_ne!(of(rows, &[other]), whole);
            }
        }
    }
}
