//! Writes a report line by line, with untrusted text made printable.

use std::fmt;

use replica_host::log::printable::in_one_line;

/// The destination of a report. A report can be far longer than the file that it describes, so it is written line by
/// line. Write errors are ignored, so a writer that can fail must remember its error.
pub type Report<'a> = dyn fmt::Write + 'a;

/// Appends a line to a report.
#[macro_export]
macro_rules! report_line {
    ($report:expr, $($part:tt)*) => {
        $crate::report::display::output::push_line($report, format_args!($($part)*))
    };
}

pub use report_line as line;

/// Appends a line. Input files are untrusted, so names from them must not be able to end the line or send escape
/// sequences to the terminal.
pub fn push_line(report: &mut Report, line: fmt::Arguments<'_>) {
    let _ = writeln!(report, "{}", in_one_line(line.to_string().into()));
}
