//! The selection rule of a leader change, as pure functions over the *collects*: the STOPDATA messages in a SYNC.
//!
//! *The valid WRITE certificate of the highest epoch among the collects binds the instance, so that the new leader must
//! propose that batch; if none of them has one, the instance is unbound.* A decision implies a quorum that held the
//! certificate durably, and the collects of any quorum intersect every quorum in a correct replica, so a decided batch
//! is always bound. Every replica computes this for itself.
//!
//! That holds above the last delivery that the collects prove ([`base`]). A replica that delivered an instance no
//! longer reports a certificate for it, so an older certificate in another collect may be for another batch. Up to the
//! base only a proof counts, and without one the decision must be fetched.
//!
//! The collects are already verified: signatures, quorums, epochs below the regency, distinct senders, and that each
//! proves all deliveries in the window of its last one.

use crate::certificate::{Proof, WriteCertificate};
use crate::id::{Digest, InstanceId};
use crate::quorum::Voters;
use crate::synchronization::{Claim, Evidence, SignedStopData};

/// What the STOPDATA messages of a SYNC say about one instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Binding<'a> {
    /// The instance is decided, with this proof.
    Decided(&'a Proof),
    /// A quorum cast WRITE for this batch, so the new leader may propose no other.
    Written(&'a WriteCertificate),
    /// No replica can have decided the instance, so any valid batch may be proposed. For an instance up to the last
    /// proven delivery ([`base`]), this only means that no STOPDATA has the proof of the decision, and nothing may be
    /// proposed.
    Unbound,
}

impl Binding<'_> {
    /// The digest of the only batch that the new leader may propose. `None` if the leader change prescribes no batch.
    #[must_use]
    pub const fn digest(&self) -> Option<Digest> {
        match self {
            Self::Decided(proof) => Some(proof.digest()),
            Self::Written(certificate) => Some(certificate.digest()),
            Self::Unbound => None,
        }
    }
}

/// The evidence for the highest delivery that any of the STOPDATA messages reports.
#[must_use]
pub fn last_delivered(collects: &[SignedStopData]) -> &Evidence {
    const START: &Evidence = &Evidence::Start;
    collects.iter().map(|collect| &collect.data.delivered).max_by_key(|evidence| evidence.instance()).unwrap_or(START)
}

/// The last instance that the STOPDATA messages prove decided together with all earlier ones. The new regency begins
/// after that instance.
#[must_use]
pub fn base(collects: &[SignedStopData]) -> InstanceId {
    collects.iter().map(|collect| collect.data.delivered_through()).max().unwrap_or_default()
}

/// Computes from the STOPDATA messages of a SYNC which batch, if any, the new leader must propose for this instance: a
/// decided one, or else that of the WRITE certificate with the highest epoch.
#[must_use]
pub fn binding(instance: InstanceId, collects: &[SignedStopData]) -> Binding<'_> {
    let claims = || collects.iter().flat_map(|collect| &collect.data.claims).filter(|c| c.instance() == instance);
    let decided = collects.iter().find_map(|collect| match &collect.data.delivered {
        Evidence::Decision(proof) if proof.instance() == instance => Some(proof),
        _ => None,
    });
    let decided = decided.or_else(|| {
        claims().find_map(|claim| match claim {
            Claim::Decided(proof) => Some(proof),
            Claim::Written(_) => None,
        })
    });
    if let Some(proof) = decided {
        return Binding::Decided(proof);
    }
    if instance <= base(collects) {
        return Binding::Unbound;
    }
    let written = claims().filter_map(|claim| match claim {
        Claim::Written(certificate) => Some(certificate),
        Claim::Decided(_) => None,
    });
    written.max_by_key(|certificate| certificate.epoch()).map_or(Binding::Unbound, Binding::Written)
}

/// The replicas that hold a certificate's batch: its voters or, if it has no votes, the replicas that reported it.
#[must_use]
pub fn holders(written: &WriteCertificate, collects: &[SignedStopData]) -> Voters {
    let voters = written.voters();
    if !voters.is_empty() {
        return voters;
    }
    let shows = |claim: &Claim| matches!(claim, Claim::Written(shown) if shown == written);
    collects.iter().filter(|collect| collect.data.claims.iter().any(shows)).map(|collect| collect.sender).collect()
}

/// The highest instance for which the STOPDATA messages hold a decision or a WRITE certificate. The new leader fills
/// the free instances below it with batches that may be empty.
#[must_use]
pub fn highest_bound(collects: &[SignedStopData]) -> InstanceId {
    let claims = collects.iter().flat_map(|collect| &collect.data.claims).map(Claim::instance);
    claims.max().unwrap_or_default().max(last_delivered(collects).instance())
}
