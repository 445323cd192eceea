//! The report on an update that lacks signatures.

use std::fmt;

use super::element::ElementKey;
use crate::policy::shortfall::Shortfall;

/// The elements that an update is not authorised to change, with a report on its signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unauthorised {
    /// The first few unauthorised elements. Never empty.
    pub elements: Vec<UnauthorisedElement>,
    /// The number of further unauthorised elements.
    pub more: usize,
    /// The first few signatures of the update, in order.
    pub signatures: Vec<SignatureReport>,
    /// The number of further signatures.
    pub more_signatures: usize,
}

/// An element whose policy is not satisfied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnauthorisedElement {
    pub element: ElementKey,
    /// The element's present `mod_policy`, as written.
    pub mod_policy: String,
    /// The policy's absolute path.
    pub policy_path: String,
    /// Which signatures the policy still needs.
    pub shortfall: Shortfall,
}

/// One signature of an update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignatureReport {
    /// The claimed signer: MSP and subject, as far as they can be read.
    pub signer: String,
    /// Why the signature does not count; none if it does.
    pub flaw: Option<String>,
}

impl fmt::Display for Unauthorised {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, element) in self.elements.iter().enumerate() {
            let separator = if position == 0 { "" } else { "; " };
            write!(formatter, "{separator}{element}")?;
        }
        if self.more > 0 {
            write!(formatter, "; and {} more elements", self.more)?;
        }
        if self.signatures.is_empty() {
            return formatter.write_str(". The update is not signed by anybody");
        }
        for (position, signature) in self.signatures.iter().enumerate() {
            let separator = if position == 0 { ". Signed by " } else { ", " };
            write!(formatter, "{separator}{signature}")?;
        }
        match self.more_signatures {
            0 => Ok(()),
            more => write!(formatter, ", and {more} more"),
        }
    }
}

impl std::error::Error for Unauthorised {}

impl fmt::Display for UnauthorisedElement {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "policy for {} not satisfied: {} {}", self.element, self.policy_path, self.shortfall)
    }
}

impl fmt::Display for SignatureReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.flaw {
            None => formatter.write_str(&self.signer),
            Some(flaw) => write!(formatter, "{} (does not count: {flaw})", self.signer),
        }
    }
}
