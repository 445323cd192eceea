//! Baseline costs of this machine: one signature verification, one synced write.
//!
//! They are measured before each run, because the speed of a shared machine varies. If a figure grew together with
//! them, the machine was slower.

use std::fmt;
use std::fs::File;
use std::hint::black_box;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _, UnparsedPublicKey,
};
use serde::{Deserialize, Serialize};

use super::numbers::Spread;

/// Both, over the runs of a table.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Yardsticks {
    /// Microseconds for one ECDSA verification over P-256, by the library that nodes and frontends use.
    pub verification_us: Spread,
    /// Microseconds until 4 KiB more of a file are on the disk that journals are on.
    pub synced_write_us: Spread,
}

/// One measurement of each, microseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Measured {
    pub(super) verification_us: f64,
    synced_write_us: f64,
}

impl Measured {
    /// Now, within a tenth of a second.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn now(dir: &Path) -> anyhow::Result<Self> {
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).context("no key")?;
        let message = [7; 1200];
        let signature = key.sign(&SystemRandom::new(), &message).context("no signature")?;
        let public = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, key.public_key().as_ref());
        let verification_us = median_us(|| {
            let verified = public.verify(black_box(&message), signature.as_ref());
            ensure!(verified.is_ok(), "a signature of this key is refused");
            Ok(())
        })?;
        let mut file: File =
            tempfile::tempfile_in(dir).with_context(|| format!("cannot write to {}", dir.display()))?;
        let synced_write_us = median_us(|| {
            file.write_all(&[7; 4096]).and_then(|()| file.sync_data()).context("the disk does not take a write")
        })?;
        Ok(Self { verification_us, synced_write_us })
    }
}

impl Yardsticks {
    /// Of all these; none if there are none.
    pub(super) fn of(measured: &[Measured]) -> Option<Self> {
        let spread = |of: fn(&Measured) -> f64| Spread::of(&measured.iter().map(of).collect::<Vec<_>>());
        Some(Self {
            verification_us: spread(|one| one.verification_us)?,
            synced_write_us: spread(|one| one.synced_write_us)?,
        })
    }
}

impl fmt::Display for Yardsticks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { verification_us: verify, synced_write_us: write } = self;
        write!(f, "one P-256 verification takes {:.0} us ({:.0} .. {:.0}), ", verify.median, verify.min, verify.max)?;
        write!(f, "4 KiB written and synced {:.0} us ({:.0} .. {:.0})", write.median, write.min, write.max)
    }
}

/// Half of the calls within a twentieth of a second take longer.
fn median_us(mut call: impl FnMut() -> anyhow::Result<()>) -> anyhow::Result<f64> {
    let (since, mut took) = (Instant::now(), Vec::new());
    while since.elapsed() < Duration::from_millis(50) {
        let start = Instant::now();
        call()?;
        took.push(start.elapsed().as_secs_f64() * 1e6);
    }
    Spread::of(&took).map(|spread| spread.median).context("nothing was measured")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn both_are_measured_and_a_folder_that_is_not_there_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let measured = [Measured::now(folder.path()).unwrap(), Measured::now(folder.path()).unwrap()];
        let all = Yardsticks::of(&measured).unwrap();
        assert!(all.verification_us.min > 1.0 && all.synced_write_us.min > 0.0, "{all}");
        assert_eq!(Yardsticks::of(&[]), None);
        let absent = folder.path().join("absent");
        let error = Measured::now(&absent).unwrap_err().to_string();
        assert!(error.contains("absent"), "{error}");
    }
}
