//! The properties that every run must satisfy, one per file.
//!
//! The world reports every observation to every checker. A checker keeps what it needs and reports a violation as soon
//! as it occurs. No checker inspects a replica's state, apart from calling its own check of invariants.

mod accusation;
mod acknowledged;
mod agreement;
mod amplification;
mod bounds;
mod certificate;
mod checker;
mod collects;
mod durability;
mod finality;
mod hash_chain;
mod liveness;
mod no_duplicate;
mod permission;
mod provable;
mod sets;
mod total_order;
mod validity;

use std::sync::Arc;

use fabric_channel::ChannelConfig;
use fastrand::Rng;

pub use self::checker::{Checker, Health, Observation, Scene};

/// Every checker, for a channel that begins with this configuration. Liveness early: what is not over yet is not lost
/// yet, and what the wrong STOPDATA can do is why it is not over.
#[must_use]
pub fn all(config: Arc<ChannelConfig>, random: Rng) -> Vec<Box<dyn Checker>> {
    vec![
        Box::new(collects::Collects::new(random)),
        Box::new(liveness::Liveness),
        Box::new(accusation::Accusation),
        Box::new(acknowledged::Acknowledged::default()),
        Box::new(agreement::Agreement::default()),
        Box::new(amplification::Amplification::default()),
        Box::new(bounds::Bounds::default()),
        Box::new(certificate::Certificate::default()),
        Box::new(durability::Durability::default()),
        Box::new(finality::Finality::default()),
        Box::new(hash_chain::HashChain::default()),
        Box::new(no_duplicate::NoDuplicate::default()),
        Box::new(permission::Permission::beginning(config)),
        Box::new(total_order::TotalOrder::default()),
        Box::new(validity::Validity::default()),
    ]
}

/// A violated property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Name of the property.
    pub property: &'static str,
    /// What was seen.
    pub what: String,
}

/// The first violation among all checkers.
pub(super) fn observe(
    checkers: &mut [Box<dyn Checker>],
    scene: &Scene<'_>,
    seen: &Observation<'_>,
) -> Option<Violation> {
    checkers.iter_mut().find_map(|checker| {
        let what = checker.observe(scene, seen).err()?;
        Some(Violation { property: checker.name(), what })
    })
}
