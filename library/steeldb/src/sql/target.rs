//! A guess, from the words alone, at which statements lock the same rows. No answer or verdict depends on it.

use std::hash::{DefaultHasher, Hasher};

use bytes::Buf;

use super::tokens::{Token, Tokens};
use crate::messages::Step;

/// A hash of the table and the conditions of an UPDATE, a DELETE or a SELECT FOR UPDATE, in any order of the conditions.
pub fn target(step: &Step) -> Option<u64> {
    let mut tokens = Tokens::new(&step.sql);
    let verb = tokens.next().filter(|verb| verb.is_any(&["select", "update", "delete"]))?;
    let mut table = if verb.is("update") { tokens.next() } else { None };
    let (mut is_locking, mut is_condition, mut depth) = (!verb.is("select"), false, 0_i64);
    let (mut sum, mut condition) = (0_u64, DefaultHasher::new());
    while let Some(token) = tokens.next() {
        depth += i64::from(token.text == "(") - i64::from(token.text == ")");
        if depth == 0 && token.is("from") && table.is_none() {
            table = tokens.next();
        } else if depth == 0 && token.is_any(&["where", "and", "order", "limit", "for", "returning", ";"]) {
            if is_condition {
                sum = sum.wrapping_add(std::mem::take(&mut condition).finish());
            }
            is_condition = token.is("where") || (is_condition && token.is("and"));
            is_locking |= token.is("for") && tokens.next().is_some_and(|mode| mode.is_any(&["update", "no"]));
        } else if is_condition {
            add(&mut condition, parameter(&token, &step.binding).unwrap_or(token.unquoted().as_bytes()));
        }
    }
    let mut whole = DefaultHasher::new();
    add(&mut whole, table.filter(|_| is_locking)?.unquoted().as_bytes());
    whole.write_u64(if is_condition { sum.wrapping_add(condition.finish()) } else { sum });
    Some(whole.finish())
}

fn add(hasher: &mut DefaultHasher, bytes: &[u8]) {
    hasher.write(&bytes[..bytes.len().min(256)].to_ascii_lowercase());
    hasher.write_u8(0);
}

/// The value that a token such as `$1` stands for. Only the first few are looked up, as each takes a search.
fn parameter<'a>(token: &Token, mut binding: &'a [u8]) -> Option<&'a [u8]> {
    let number: u8 = token.text.strip_prefix('$')?.parse().ok()?;
    let formats = usize::from(binding.try_get_u16().ok()?);
    binding = binding.get(2 * formats + 2..)?;
    let mut value = None;
    for _ in 0..number {
        let length = usize::try_from(binding.try_get_i32().ok()?).unwrap_or(0);
        value = Some(binding.split_off(..length)?);
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_that_name_a_row_alike_have_one_target() {
        let of = |sql| target(&Step::run(sql));
        let row = of("UPDATE t SET v = (SELECT 1 FROM u WHERE x = 2) WHERE a = 1 AND b = 'x'");
        assert!(row.is_some());
        assert_eq!(of("select v from T where b='x' and a=1 order by v limit 1 for no key update"), row);
        assert_eq!(of("DELETE FROM t WHERE a = 1 AND b = 'x' RETURNING v;"), row);
        let bound = |binding: &[u8]| {
            target(&Step { binding: binding.into(), ..Step::run("DELETE FROM t WHERE a = $2 AND b = $1") })
        };
        let binding = b"\0\x01\0\0\0\x02\0\0\0\x01x\0\0\0\x011\0\0";
        assert_eq!(bound(binding), row);
        (0..binding.len() - 2).for_each(|end| assert_ne!(bound(&binding[..end]), row));
        assert_ne!(of("DELETE FROM t WHERE a = 2 AND b = 'x'"), row);
        assert_ne!(of("DELETE FROM u WHERE a = 1 AND b = 'x'"), row);
        for sql in ["SELECT v FROM t WHERE a = 1", "SELECT v FROM t FOR SHARE", "INSERT INTO t VALUES (1)", "UPDATE"] {
            assert_eq!(of(sql), None, "{sql}");
        }
    }
}
