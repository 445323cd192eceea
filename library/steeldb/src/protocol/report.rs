//! An error or a notice of PostgreSQL, with all its fields.

use std::collections::BTreeMap;

use bytes::BytesMut;
use prost::Message;

use crate::limits::TRANSACTION_LOCKS_MAX;
use crate::messages::Failure;
use crate::wire;

#[derive(Clone, PartialEq, Message)]
pub struct Report {
    /// The SQLSTATE. Only this is compared: the other fields can name whichever row a replica met first.
    #[prost(string, tag = "1")]
    pub code: String,
    #[prost(string, tag = "2")]
    pub message: String,
    /// The other fields, by their letters in PostgreSQL's protocol.
    #[prost(btree_map = "uint32, string", tag = "3")]
    fields: BTreeMap<u32, String>,
}

/// The letters of the fields that are kept: severity, detail, hint, position, internal position, internal query,
/// context, the five object names, and the routine, by which drivers tell some errors apart.
const LETTERS: &[u8] = b"VDHPpqWstcdnR";

/// PostgreSQL's source files that write tables, temporary files and the status of transactions, or assign transaction
/// ids.
const STORAGE_SOURCES: [&str; 6] = ["md.c", "fd.c", "buffile.c", "slru.c", "varsup.c", "multixact.c"];

/// The SQLSTATE classes and codes of insufficient resources, operator intervention, system errors, and corruption.
const TROUBLES: [&str; 5] = ["53", "57", "58", "XX001", "XX002"];

/// PostgreSQL's routines whose error codes say nothing about the server's health. RAISE takes any code, and
/// `pg_tablespace_location` reports a missing file for any number that is no tablespace. A plain `RAISE;` keeps the
/// routine of the error that it passes on.
const ROUTINES_WITH_REQUESTED_CODES: [&str; 2] = ["exec_stmt_raise", "pg_tablespace_location"];

/// The only function of steeldb that uses RAISE for a real fault of the replica. Existing clusters keep the function's
/// text from their setup, so only the error's context can identify such a fault.
const TROUBLE_FUNCTION: &str = "steeldb.rank_new_objects()";

const FIELD_CHARACTERS_MAX: usize = 4096;

impl Report {
    pub fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.to_owned(), message: message.into(), fields: BTreeMap::new() }
    }

    pub fn unsupported(message: impl Into<String>) -> Self {
        Self::new("0A000", message)
    }

    pub fn retry(why: &str) -> Self {
        Self::new("40001", format!("{why}; run the transaction again"))
    }

    pub(crate) fn too_many_locks() -> Self {
        Self::new("54000", format!("a transaction takes at most {TRANSACTION_LOCKS_MAX} advisory locks; split it"))
    }

    /// A report of severity NOTICE. That is below WARNING, which some frameworks can turn into an error.
    pub fn notice(message: &str) -> Self {
        let mut notice = Self::new("00000", message);
        notice.fields.insert(b'V'.into(), "NOTICE".to_owned());
        notice
    }

    pub fn with_hint(mut self, hint: &str) -> Self {
        self.fields.insert(b'H'.into(), hint.to_owned());
        self
    }

    pub fn with_routine(mut self, routine: &str) -> Self {
        self.fields.insert(b'R'.into(), routine.to_owned());
        self
    }

    /// Sets the error's position in the statement, in characters counted from 1.
    pub fn with_position(mut self, position: usize) -> Self {
        self.fields.insert(b'P'.into(), position.to_string());
        self
    }

    /// Shifts the error's position, for a statement that follows `text` in the application's query.
    pub fn behind(self, text: &str) -> Self {
        match self.field(b'P').and_then(|position| position.parse::<usize>().ok()) {
            Some(position) => self.with_position(position.saturating_add(text.chars().count())),
            None => self,
        }
    }

    pub fn without_position(mut self) -> Self {
        self.fields.remove(&b'P'.into());
        self
    }

    /// From the body of an ErrorResponse or a NoticeResponse.
    pub fn parse(body: &[u8]) -> Self {
        let text = |letter| {
            let value = String::from_utf8_lossy(wire::field(body, letter)?);
            Some(value.chars().take(FIELD_CHARACTERS_MAX).collect::<String>())
        };
        let fields = LETTERS.iter().filter_map(|letter| Some((u32::from(*letter), text(*letter)?))).collect();
        let code = text(b'C').unwrap_or_default();
        // PostgreSQL reports a read-only disk as a missing privilege, and a disk quota as an internal error. Only the
        // source file that raised the error tells them apart.
        let is_of_storage = text(b'F').is_some_and(|file| STORAGE_SOURCES.contains(&&*file));
        let is_disguised = is_of_storage && ["42501", "54000", "XX000"].contains(&&*code);
        // `steeldb.refuse` raises `assert_failure` (P0004), which a client's `WHEN OTHERS` does not catch.
        let is_refusal = code == "P0004" && text(b's').is_some_and(|schema| schema == "steeldb");
        let message = text(b'M').unwrap_or_default();
        let code = if is_disguised {
            "58030".to_owned()
        } else if is_refusal {
            if message.starts_with("permission denied") { "42501" } else { "0A000" }.to_owned()
        } else {
            code
        };
        Self { code, message, fields }
    }

    fn field(&self, letter: u8) -> Option<&str> {
        self.fields.get(&letter.into()).map(String::as_str)
    }

    pub fn routine(&self) -> Option<&str> {
        self.field(b'R')
    }

    /// Whether PostgreSQL ends the connection with this error.
    pub fn is_fatal(&self) -> bool {
        matches!(self.field(b'V'), Some("FATAL" | "PANIC"))
    }

    pub fn is_conflict(&self) -> bool {
        self.code.starts_with("40")
    }

    /// Whether the error is the violation of a foreign key, or of a unique or exclusion constraint. Those checks also
    /// see rows that are newer than the snapshot.
    pub fn sees_later_commits(&self) -> bool {
        matches!(&self.code[..], "23001" | "23503" | "23505" | "23P01")
    }

    /// Whether the error may stem from one replica's timing or resources, so that no other replica could confirm it.
    /// This is decided by the SQLSTATE alone, as proxies of release 0.2.0 do.
    pub fn is_circumstantial(&self) -> bool {
        self.is_conflict() || self.is_among(&TROUBLES) || self.code == "55P03"
    }

    /// Whether the error is a fault of this replica: a full disk or memory, damage, or an operator's intervention.
    pub fn is_own_trouble(&self) -> bool {
        self.is_genuine(&TROUBLES)
    }

    /// Whether the error stems from a disk that is full, failing or damaged.
    pub fn is_of_disk(&self) -> bool {
        self.is_genuine(&["53100", "58", "XX001", "XX002"])
    }

    /// Whether a file is missing, or a table or an index is corrupt.
    pub fn is_damage(&self) -> bool {
        self.is_genuine(&["58P01", "XX001", "XX002"])
    }

    pub fn is_lack_of_room(&self) -> bool {
        self.is_genuine(&["53"])
    }

    pub(crate) fn is_deadlock(&self) -> bool {
        self.is_genuine(&["40P01"])
    }

    /// Whether the SQLSTATE is in one of `classes`, and not merely because a statement asked for that code. Every
    /// replica would meet such a requested error, and all of them would stop.
    fn is_genuine(&self, classes: &[&str]) -> bool {
        let is_asked_for = self.routine().is_some_and(|routine| ROUTINES_WITH_REQUESTED_CODES.contains(&routine));
        let is_ours = self.field(b'W').is_some_and(|context| context.contains(TROUBLE_FUNCTION));
        self.is_among(classes) && (is_ours || !is_asked_for)
    }

    fn is_among(&self, classes: &[&str]) -> bool {
        classes.iter().any(|class| self.code.starts_with(class))
    }

    /// Appends the report as an ErrorResponse.
    pub fn put_error(&self, severity: &str, output: &mut BytesMut) {
        self.put(b'E', severity, output);
    }

    /// Appends the report as a NoticeResponse.
    pub fn put_notice(&self, output: &mut BytesMut) {
        let severity = self.field(b'V').filter(|it| ["NOTICE", "INFO", "LOG", "DEBUG"].contains(it));
        self.put(b'N', severity.unwrap_or("WARNING"), output);
    }

    fn put(&self, kind: u8, severity: &str, output: &mut BytesMut) {
        let others = LETTERS[1..].iter().filter_map(|letter| Some((*letter, self.field(*letter)?)));
        let mut body = Vec::new();
        for (letter, value) in
            [(b'S', severity), (b'V', severity), (b'C', &self.code), (b'M', &self.message)].into_iter().chain(others)
        {
            // Drop zero bytes. They end a field, so a faulty replica could otherwise add a field of its choice, such as
            // another SQLSTATE.
            body.extend([letter].into_iter().chain(value.bytes().filter(|byte| *byte != 0)).chain([0]));
        }
        wire::put(output, kind, &[&body, b"\0"]);
    }
}

impl From<Report> for Failure {
    fn from(report: Report) -> Self {
        Self { detail: report.field(b'D').unwrap_or_default().to_owned(), code: report.code, message: report.message }
    }
}

impl std::fmt::Display for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PostgreSQL says: {} ({})", self.message, self.code)
    }
}

impl std::error::Error for Report {}

#[cfg(test)]
mod tests {
    use super::*;

    /// How an error is classified: as the replica's own fault, a disk fault, damage, and a lack of room.
    fn troubles(code: &str, routine: &str, context: &str) -> [bool; 4] {
        let report = Report::parse(format!("VERROR\0C{code}\0Mfailed\0W{context}\0R{routine}\0\0").as_bytes());
        assert_eq!(report.code, code);
        assert!(report.is_circumstantial(), "proxies of release 23865a62 go by the code");
        [report.is_own_trouble(), report.is_of_disk(), report.is_damage(), report.is_lack_of_room()]
    }

    #[test]
    fn an_error_that_a_statement_asks_for_is_no_trouble_of_the_replica() {
        let context = "PL/pgSQL function fail() line 1 at RAISE";
        for code in ["53100", "53200", "57014", "58000", "58P01", "XX001", "XX002"] {
            assert_eq!(troubles(code, "exec_stmt_raise", context), [false; 4], "{code}");
        }
        assert_eq!(troubles("58P01", "pg_tablespace_location", ""), [false; 4]);
    }

    #[test]
    fn a_real_fault_is_the_trouble_of_the_replica_also_within_a_function() {
        let context = "PL/pgSQL function fill() line 1 at SQL statement";
        assert_eq!(troubles("53100", "mdextend", context), [true, true, false, true]);
        assert_eq!(troubles("58P01", "mdopenfork", context), [true, true, true, false]);
    }

    #[test]
    fn the_end_of_its_object_identifiers_is_the_trouble_of_the_replica() {
        let function = "steeldb.rank_new_objects()";
        assert!(include_str!("../postgres/setup/schema.sql").contains(&format!("CREATE FUNCTION {function}")));
        let context = format!("PL/pgSQL function {function} line 14 at RAISE\nSQL function \"settle\" statement 3");
        assert_eq!(troubles("58000", "exec_stmt_raise", &context), [true, true, false, false]);
    }
}
