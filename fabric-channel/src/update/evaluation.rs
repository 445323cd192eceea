//! Evaluates a CONFIG_UPDATE envelope: parses it, authorises it, and builds the configuration that it leads to.

use fabric_proto::Envelope;

use super::algorithm;
use super::element::ElementKey;
use super::error::UpdateError;
use super::reading::{Signatures, Update};
use super::result::ProposedConfig;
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
pub(super) fn propose_effective(
    current: &Bundle,
    envelope: &Envelope,
) -> Result<Result<ProposedConfig, ElementKey>, UpdateError> {
    let update = Update::read(envelope)?;
    let overlay = algorithm::authorise(current, &update)?;
    let root = overlay.change_without_effect().map_or_else(|| Ok(overlay.rebuild()), Err);
    let disputed = overlay.disputed.clone();
    drop(overlay);
    Ok(root.map(|root| ProposedConfig::new(current, root, update, envelope, disputed)))
}

/// Whether all but a few signatures of an update are by distinct valid identities. Stops as soon as too many are not. A
/// few are normal: `peer channel update` adds its own signature although it may have signed already.
pub(crate) fn most_signatures_count(current: &Bundle, envelope: &Envelope) -> bool {
    const FLAWED_MAX: usize = 16;
    let most_count = |all: Signatures<'_>| {
        all.verdicts(current.msps()).filter(|verdict| verdict.flaw.is_some()).nth(FLAWED_MAX).is_none()
    };
    Update::read(envelope).is_ok_and(|update| update.signatures().is_ok_and(most_count))
}
