//! The one rule for printing untrusted text, in logs, reports, errors and JSON.
//!
//! Names in configurations and certificates, and the words of other nodes, are shown to people who act on them. A
//! character that ends a line, commands the terminal, reverses the direction of reading or cannot be seen is shown as
//! an escape, such as `\u{202e}`.

mod escape;
#[cfg(feature = "subscriber")]
mod one_line;

pub use self::escape::{TEXT_BYTES_MAX, bounded, in_json, in_lines, in_one_line, printable, truncated};
#[cfg(feature = "subscriber")]
pub use self::one_line::OneLine;
