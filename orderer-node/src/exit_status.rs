//! The status with which a program ends after an error.

use std::process::ExitCode;

use frontend_shim::identity::local_msp::KeyError;
use frontend_shim::identity::token::{Cause, TokenError};

/// A supervisor must not try a refused PIN again, or the token locks. So it can ask for the status of wrong arguments
/// then. Other scripts expect 1.
pub fn after(error: &anyhow::Error) -> ExitCode {
    let is_asked_for = std::env::var_os("BFT_ORDERER_PIN_STATUS").is_some_and(|status| status == "2");
    match error.downcast_ref() {
        Some(KeyError::Token(TokenError { cause: Cause::Pin(_), .. })) if is_asked_for => ExitCode::from(2),
        _ => ExitCode::FAILURE,
    }
}
