//! Explains to administrators which signatures of a set count, and why the others do not. Policy evaluation uses
//! [`Msps::distinct_signers`] instead.

use std::collections::BTreeSet;

use crate::msp::identity::{Identity, IdentityKey};
use crate::msp::manager::{Msps, SignedData};

/// The verdict on one signature.
#[derive(Debug, Clone)]
pub struct SignatureVerdict {
    /// The claimed signer, if an MSP can read it.
    pub signer: Option<Identity>,
    /// Why the signature does not count; none if it does.
    pub flaw: Option<String>,
}

/// Examines the signatures of one set, in their order.
#[derive(Debug)]
pub struct SignatureVerdicts<'a> {
    msps: &'a Msps,
    counted: BTreeSet<IdentityKey>,
}

impl<'a> SignatureVerdicts<'a> {
    /// Starts on a set of signatures that are to count under these MSPs.
    #[must_use]
    pub const fn new(msps: &'a Msps) -> Self {
        Self { msps, counted: BTreeSet::new() }
    }

    /// Examines the next signature of the set. It counts if it verifies, its identity is valid, and no earlier
    /// signature of that identity has counted.
    pub fn examine(&mut self, entry: &SignedData<'_>) -> SignatureVerdict {
        match self.msps.deserialise(entry.identity) {
            Ok(signer) => SignatureVerdict { flaw: self.count(&signer, entry).err(), signer: Some(signer) },
            Err(error) => SignatureVerdict { signer: None, flaw: Some(error.to_string()) },
        }
    }

    fn count(&mut self, signer: &Identity, entry: &SignedData<'_>) -> Result<(), String> {
        signer.verify(entry.data, entry.signature).map_err(|error| error.to_string())?;
        signer.validity().map_err(|error| error.to_string())?;
        if self.counted.insert(signer.key().clone()) { Ok(()) } else { Err("it has signed before".to_owned()) }
    }
}
