//! Signing identities for tests: one with its key in a file, and one in a simulated HSM that fails once.
#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::identity::signing::{SigningIdentity, SigningKey};
use frontend_shim::identity::token::{Cause, Device, Secret, TokenKey};

/// An orderer of `OrdererMSP` with its key in a file.
pub(crate) fn in_file() -> SigningIdentity {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/msp");
    LocalMsp::load(&folder, "OrdererMSP").unwrap().identity().clone()
}

/// The identity of [`in_file`] with its key in a simulated HSM. The first signature calls `delay` and then fails.
pub(crate) fn failing_once(delay: impl Fn() + Send + Sync + 'static) -> SigningIdentity {
    let file = in_file();
    let device = FailingOnce { key: Arc::clone(file.key()), delay, has_failed: AtomicBool::new(false) };
    let key = SigningKey::in_token(TokenKey::over("vault", device).unwrap(), file.key().spki_der(), None);
    SigningIdentity::new(file.msp_id(), file.certificate().clone(), Arc::new(key))
}

struct FailingOnce<F> {
    key: Arc<SigningKey>,
    delay: F,
    has_failed: AtomicBool,
}

impl<F: Fn() + Send + Sync + 'static> Device for FailingOnce<F> {
    fn sessions(&self) -> usize {
        1
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Cause> {
        if self.has_failed.swap(true, Ordering::SeqCst) {
            return Ok(self.key.sign(message));
        }
        (self.delay)();
        Err(Cause::Failed("unplugged".to_owned()))
    }

    fn secret(&self, label: &[u8]) -> Result<Secret, Cause> {
        self.key.secret(label).map_err(|error| error.cause)
    }

    fn store_secret(&self, _: &[u8], _: [u8; 32]) -> Result<(), Cause> {
        Ok(())
    }
}
