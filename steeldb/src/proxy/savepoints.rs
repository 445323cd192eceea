//! Bounds the savepoints of a transaction. Each can hold a lock, and PostgreSQL has one table of them for all clients.

use crate::limits::SAVEPOINTS_MAX;
use crate::protocol::Report;
use crate::sql::{self, Tokens};

/// Their names, oldest first.
#[derive(Default)]
pub struct Savepoints(Vec<String>);

impl Savepoints {
    pub const fn count(&self) -> usize {
        self.0.len()
    }

    /// Follows a statement that is about to run.
    pub fn follow(&mut self, sql: &str) -> Result<(), Report> {
        let verb = Tokens::new(sql).next().filter(|verb| verb.is_any(&["savepoint", "release", "rollback"]));
        let name = verb.and_then(|_| sql::outer_tokens(sql).filter(|token| !token.is(";")).last());
        let Some((verb, name)) = verb.zip(name.map(|name| name.name())) else { return Ok(()) };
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
