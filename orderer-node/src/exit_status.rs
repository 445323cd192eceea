//! The status with which a program ends after an error.

use std::process::ExitCode;

use frontend_shim::identity::local_msp::KeyError;
use frontend_shim::identity::token::{Cause, TokenError};

use crate::standalone::config::SettingsError;

/// A supervisor must not try a refused PIN again, or the token locks. So it can ask for the status of wrong arguments
/// then. Other scripts expect 1.
pub fn after(error: &anyhow::Error) -> ExitCode {
    let of_frontend = || match error.downcast_ref() {
        Some(SettingsError::Msp(error)) => Some(error),
        _ => None,
    };
    let is_asked_for = std::env::var_os("BFT_ORDERER_PIN_STATUS").is_some_and(|status| status == "2");
    match error.downcast_ref().or_else(of_frontend) {
        Some(KeyError::Token(TokenError { cause: Cause::Pin(_), .. })) if is_asked_for => ExitCode::from(2),
        _ => ExitCode::FAILURE,
    }
}
