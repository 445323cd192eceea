//! Configuration updates: from a CONFIG_UPDATE envelope to the next configuration.
//!
//! ```text
//! read set    the versions that the update was computed from, which must still hold
//! write set   the new elements; an element is changed if its version is not that of the read set
//! delta       the changed elements: each needs the next version, and its present mod_policy satisfied
//! result      the present elements overlaid with the delta, followed from the root along the member lists
//! ```
//!
//! It follows from the last line that an update that changes a group's member list must rewrite the group with the next
//! version, and that a member left out is removed. An element that its group does not list is dropped silently.
//!
//! Every orderer and every peer runs this and has to come to the same result, so it follows Fabric's algorithm to the
//! letter, also where that is odd. Nothing here depends on the clock: certificates that have expired still sign. See
//! fabric-channel/CONTRACT.md#config-transactions, fabric-channel/CONTRACT.md#config-updates and
//! fabric-channel/CONTRACT.md#policies.
//!
//! [`propose`] does not check that the result is a valid channel ([`crate::Bundle`]) or that it can be ordered.
//! [`config_change`] adds the orderer's rules, [`consenter_set`] those for another set of consenters, and
//! [`config_transaction`] wraps the result in a CONFIG envelope and verifies one.

mod algorithm;
mod authorisation;
pub(crate) mod bft_rules;
pub mod config_change;
pub mod config_transaction;
pub mod consenter_set;
mod element;
mod error;
pub mod group_marks;
pub(crate) mod maintenance;
mod preimages;
pub(crate) mod raft_rules;
mod reading;
mod result;
pub(crate) mod transition;
mod unauthorised;
mod validation;

pub use element::{ElementKey, ElementKind};
pub use error::{UpdateError, UpdateSet};
use fabric_proto::Envelope;
pub use preimages::Preimages;
use reading::Update;
pub use result::ProposedConfig;
pub use unauthorised::{SignatureReport, Unauthorised, UnauthorisedElement};
pub use validation::{ValidationError, validate};

use crate::config::bundle::Bundle;

/// Evaluates an update against the present configuration.
///
/// The envelope's own channel name and signature are not checked here: that happens earlier, as for every envelope.
///
/// # Errors
/// [`UpdateError`] names the element at fault.
pub fn propose(current: &Bundle, envelope: &Envelope) -> Result<ProposedConfig, UpdateError> {
    let update = Update::read(envelope)?;
    let overlay = algorithm::authorise(current, &update)?;
    let (root, disputed) = (overlay.rebuild(), overlay.disputed.clone());
    drop(overlay);
    Ok(ProposedConfig::new(current, root, update, envelope, disputed))
}

/// Evaluates an update like [`propose`], but for an update without effect returns only the first element that it adds.
/// Any writer can send such an update, so it must not cost a copy of the configuration.
fn propose_effective(current: &Bundle, envelope: &Envelope) -> Result<Result<ProposedConfig, ElementKey>, UpdateError> {
    let update = Update::read(envelope)?;
    let overlay = algorithm::authorise(current, &update)?;
    let root = overlay.futile_change().map_or_else(|| Ok(overlay.rebuild()), Err);
    let disputed = overlay.disputed.clone();
    drop(overlay);
    Ok(root.map(|root| ProposedConfig::new(current, root, update, envelope, disputed)))
}

/// Whether all but a few signatures of an update are by distinct valid identities. Stops as soon as too many are not. A
/// few are normal: `peer channel update` adds its own signature although it may have signed already.
pub(crate) fn most_signatures_count(current: &Bundle, envelope: &Envelope) -> bool {
    const FLAWED_MAX: usize = 16;
    let most_count = |all: reading::Signatures<'_>| {
        all.verdicts(current.msps()).filter(|verdict| verdict.flaw.is_some()).nth(FLAWED_MAX).is_none()
    };
    Update::read(envelope).is_ok_and(|update| update.signatures().is_ok_and(most_count))
}
