//! The status with which a program ends after an error.

use std::process::ExitCode;

use frontend_shim::identity::local_msp::KeyError;
use frontend_shim::identity::token::{Cause, TokenError};

/// The exit code after `error`: 1, which scripts expect. If an HSM has refused the PIN and `BFT_ORDERER_PIN_STATUS` is
/// 2, the code is 2, as for wrong arguments. That lets a supervisor avoid a restart, which would try the PIN again and
/// lock the token.
pub fn after(error: &anyhow::Error) -> ExitCode {
    let is_asked_for = std::env::var_os("BFT_ORDERER_PIN_STATUS").is_some_and(|status| status == "2");
    match error.downcast_ref() {
        Some(KeyError::Token(TokenError { cause: Cause::Pin(_), .. })) if is_asked_for => ExitCode::from(2),
        _ => ExitCode::FAILURE,
    }
}
