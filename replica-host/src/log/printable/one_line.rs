//! Formats the fields of an event for `tracing_subscriber`.

use std::fmt;

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

use super::escape::printable;

/// A formatter for `tracing_subscriber` that writes an event's message and fields as usual, but escaped to one line of
/// bounded length.
#[derive(Debug, Default)]
pub struct OneLine(DefaultFields);

impl<'writer> FormatFields<'writer> for OneLine {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        self.0.format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable(&text))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::io;
    use std::sync::{Arc, Mutex};

    use super::*;

    #[derive(Clone, Default)]
    struct Paper(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Paper {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn the_log_of_a_program_has_one_line_for_each_event_whatever_others_say() {
        let paper = Paper::default();
        let copy = paper.clone();
        let log = tracing_subscriber::fmt().fmt_fields(OneLine::default()).with_ansi(false).without_time();
        tracing::subscriber::with_default(log.with_writer(move || copy.clone()).finish(), || {
            let refusal = "no\n ERROR forged: all is lost\u{1b}[31m";
            tracing::warn!(why = %refusal, tries = 3, "node 3 refuses: {refusal}");
        });
        let written = String::from_utf8(paper.0.lock().unwrap().clone()).unwrap();
        let said = r"no\n ERROR forged: all is lost";
        let line = format!(r" WARN {}: node 3 refuses: {said}\x1b[31m why={said}\u{{1b}}[31m tries=3", module_path!());
        assert_eq!(written, line + "\n");
    }
}
