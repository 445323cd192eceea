//! The status with which a program ends after an error.

use std::process::ExitCode;

use ordering_frontend::identity::local_msp::KeyError;
use ordering_frontend::identity::token::{Cause, TokenError};

use crate::standalone::config::SettingsError;

/// A refused PIN ends a program as wrong arguments do. A supervisor must not try it again, or the token locks.
#[must_use]
pub fn after(error: &anyhow::Error) -> ExitCode {
    let of_frontend = || match error.downcast_ref() {
        Some(SettingsError::Msp(error)) => Some(error),
        _ => None,
    };
    match error.downcast_ref().or_else(of_frontend) {
        Some(KeyError::Token(TokenError { cause: Cause::Pin(_), .. })) => ExitCode::from(2),
        _ => ExitCode::FAILURE,
    }
}
