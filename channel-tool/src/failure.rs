//! How a failed command is reported.

use std::process::ExitCode;

use thiserror::Error;

use crate::report::display::in_one_line;

/// A usage error: the arguments are invalid or contradict each other.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct Usage(pub String);

/// Wraps a text in a [`Usage`] error.
pub(crate) fn usage(text: impl Into<String>) -> anyhow::Error {
    Usage(text.into()).into()
}

/// The exit code: 2 for a usage error, 1 for input that is invalid or refused.
pub fn exit_code(error: &anyhow::Error) -> ExitCode {
    ExitCode::from(if error.is::<Usage>() { 2 } else { 1 })
}

/// An error with its causes in one line. Many errors print their cause themselves; it is not repeated.
#[must_use]
pub fn describe(error: &anyhow::Error) -> String {
    let text = error.chain().fold(String::new(), |text, cause| {
        let cause = cause.to_string();
        match text.as_str() {
            "" => cause,
            said if said.ends_with(&cause) => text,
            _ => format!("{text}: {cause}"),
        }
    });
    in_one_line(text.into()).into_owned()
}
