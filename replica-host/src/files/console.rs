//! Prints for a command whose reader may leave early, as `head` does. The macros of the standard library panic then.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write as _};

/// Prints a result. A reader that closes the pipe early is no error, so the files of a long run are still written.
///
/// # Errors
/// The standard output cannot be written for another reason.
pub fn print(text: impl Display) -> io::Result<()> {
    match io::stdout().write_fmt(format_args!("{text}")) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(io::Error::new(error.kind(), format!("the standard output cannot be written: {error}")))
        }
        _ => Ok(()),
    }
}

/// Prints a line on the standard error. A failure to write is ignored, so the command goes on.
pub fn progress(line: impl Display) {
    let _ = writeln!(io::stderr(), "{line}");
}
