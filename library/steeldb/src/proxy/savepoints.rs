//! Bounds the savepoints of a transaction. Each can hold a lock, and all clients share PostgreSQL's lock table.

use crate::limits::SAVEPOINTS_MAX;
use crate::protocol::Report;
use crate::sql::{self, Token, Tokens};

/// The names of a transaction's savepoints, oldest first.
#[derive(Default)]
pub struct Savepoints(Vec<String>);

impl Savepoints {
    pub const fn count(&self) -> usize {
        self.0.len()
    }

    /// Whether `sql` is a RELEASE or a ROLLBACK TO of an existing savepoint. PostgreSQL never fails those.
    pub fn is_ended_by(&self, sql: &str) -> bool {
        parse(sql).is_some_and(|(verb, name)| !verb.is("savepoint") && self.0.contains(&name))
    }

    /// Updates the list for a statement that is about to run. Fails if there would be too many savepoints.
    pub fn follow(&mut self, sql: &str) -> Result<(), Report> {
        let Some((verb, name)) = parse(sql) else { return Ok(()) };
        if verb.is("savepoint") {
            self.0.push(name);
        } else if let Some(place) = self.0.iter().rposition(|open| *open == name) {
            self.0.truncate(place + usize::from(verb.is("rollback")));
        }
        if self.0.len() > SAVEPOINTS_MAX {
            let report =
                Report::new("54000", format!("a transaction has at most {SAVEPOINTS_MAX} savepoints at a time"));
            return Err(
                report.with_hint("Commit more often, or RELEASE each one, as JDBC does with cleanupSavepoints=true.")
            );
        }
        Ok(())
    }
}

/// The first word of a statement about a savepoint, and the savepoint's name.
fn parse(sql: &str) -> Option<(Token<'_>, String)> {
    let verb = Tokens::new(sql).next().filter(|verb| verb.is_any(&["savepoint", "release", "rollback"]))?;
    Some((verb, sql::outer_tokens(sql).filter(|token| !token.is(";")).last()?.name()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_savepoints_that_exist_count() {
        let mut savepoints = Savepoints::default();
        for (sql, count) in [
            ("SAVEPOINT a", 1),
            ("savepoint \"B\";", 2),
            ("SAVEPOINT c", 3),
            ("RELEASE b", 3),
            ("ROLLBACK WORK TO SAVEPOINT \"B\"", 2),
            ("RELEASE SAVEPOINT A", 0),
        ] {
            assert!(savepoints.follow(sql).is_ok() && savepoints.0.len() == count, "{sql}");
        }
    }
}
