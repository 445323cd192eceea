//! The table of frontends that this node announces to the others, across restarts.
//!
//! This node's own verification does not depend on it. Nodes of earlier versions accept a frontend only after it has
//! connected to them or was introduced by another node, and a group with such nodes orders a request only if they
//! accept it too.
//!
//! A frontend is entered under the certificate that vouches for it. Any certificate can name any frontend, so several
//! may vouch for one, and none replaces another. The table has two bounds. Each certificate has few entries, because a
//! frontend makes a new key at every start; the oldest is evicted. When the whole table is full, the certificate with
//! the most entries loses one. A relayed credential evicts nothing: what others remember must not displace a connected
//! frontend.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use mod_smart::FrontendId;
use replica_host::keys::frontend::Credential;
use replica_host::tls::Spki;

use super::frontend_admission::AdmitError;

/// How many frontends the table holds.
pub const FRONTENDS_MAX: usize = 1024;

/// How many frontends of one certificate the table holds. A frontend has a new id after every start, and other nodes
/// may still have to order requests that were acknowledged under an earlier id. So this many starts in a row may leave
/// requests behind.
pub const FRONTENDS_PER_CERTIFICATE_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Frontends(Mutex<Table>);

#[derive(Default)]
struct Table {
    known: BTreeMap<Name, Known>,
    /// Counts arrivals, as a logical clock for eviction.
    arrivals: u64,
}

/// A frontend, and the key of the certificate that vouches for it.
type Name = (FrontendId, Spki);

struct Known {
    credential: Credential,
    /// The value of `arrivals` when the frontend was last entered.
    came: u64,
}

impl Frontends {
    /// Enters a frontend that has connected. Returns whether it is new.
    pub(super) fn enter(&self, credential: &Credential, owner: Spki) -> bool {
        let mut table = self.lock();
        if !table.known.contains_key(&(credential.frontend, owner.clone())) {
            table.make_space(&owner);
        }
        table.insert(credential, owner)
    }

    /// Enters a frontend that another node has relayed. Returns whether it is new.
    pub(super) fn enter_relayed(&self, credential: &Credential, owner: Spki) -> Result<bool, AdmitError> {
        let mut table = self.lock();
        Ok(table.has_place(credential.frontend, &owner)? && table.insert(credential, owner))
    }

    /// Whether a relayed frontend is new and fits. `Ok(false)` if it is already entered, and an error if there is no
    /// room.
    pub(super) fn has_place(&self, frontend: FrontendId, owner: &Spki) -> Result<bool, AdmitError> {
        self.lock().has_place(frontend, owner)
    }

    pub(super) fn credentials(&self) -> Vec<Credential> {
        self.lock().known.values().map(|known| known.credential.clone()).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn has_place(&self, frontend: FrontendId, owner: &Spki) -> Result<bool, AdmitError> {
        if self.known.contains_key(&(frontend, owner.clone())) {
            return Ok(false);
        }
        let has_capacity = self.known.len() < FRONTENDS_MAX && self.count_of(owner) < FRONTENDS_PER_CERTIFICATE_MAX;
        if has_capacity { Ok(true) } else { Err(AdmitError::Full) }
    }

    fn insert(&mut self, credential: &Credential, owner: Spki) -> bool {
        self.arrivals += 1;
        let known = Known { credential: copied(credential), came: self.arrivals };
        self.known.insert((credential.frontend, owner), known).is_none()
    }

    fn make_space(&mut self, owner: &Spki) {
        if self.count_of(owner) >= FRONTENDS_PER_CERTIFICATE_MAX {
            self.forget_first_of(owner);
        } else if self.known.len() >= FRONTENDS_MAX
            && let Some(owner) = self.owner_of_most()
        {
            self.forget_first_of(&owner);
        }
    }

    fn count_of(&self, owner: &Spki) -> usize {
        self.known.keys().filter(|(_, other)| other == owner).count()
    }

    fn owner_of_most(&self) -> Option<Spki> {
        let mut counts: BTreeMap<&Spki, usize> = BTreeMap::new();
        for (_, owner) in self.known.keys() {
            *counts.entry(owner).or_default() += 1;
        }
        counts.into_iter().max_by_key(|(_, count)| *count).map(|(owner, _)| owner.clone())
    }

    fn forget_first_of(&mut self, owner: &Spki) {
        let of_owner = self.known.iter().filter(|((_, other), _)| other == owner);
        let first = of_owner.min_by_key(|(_, known)| known.came).map(|(name, _)| name.clone());
        if let Some(name) = first {
            tracing::debug!(frontend = %name.0, "other nodes are not told of this frontend any more");
            self.known.remove(&name);
        }
    }
}

/// A deep copy, so that a long-lived credential does not keep the frame that it arrived in alive.
fn copied(credential: &Credential) -> Credential {
    Credential {
        frontend: credential.frontend,
        certificate: Bytes::copy_from_slice(&credential.certificate),
        signature: Bytes::copy_from_slice(&credential.signature),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Enters frontend number `frontend` under certificate number `owner`.
    fn enter(frontends: &Frontends, frontend: usize, owner: usize) -> bool {
        frontends.enter(&credential(frontend), key(owner))
    }

    fn credential(frontend: usize) -> Credential {
        Credential { frontend: id(frontend), certificate: Bytes::new(), signature: Bytes::new() }
    }

    fn id(number: usize) -> FrontendId {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&number.to_be_bytes());
        FrontendId(id)
    }

    fn key(number: usize) -> Spki {
        Spki::from_der(Bytes::copy_from_slice(&number.to_be_bytes()))
    }

    fn known(frontends: &Frontends) -> Vec<FrontendId> {
        frontends.credentials().iter().map(|credential| credential.frontend).collect()
    }

    #[test]
    fn several_certificates_vouch_for_one_frontend_and_none_takes_the_place_of_another() {
        let frontends = Frontends::default();
        assert!(enter(&frontends, 1, 1) && enter(&frontends, 1, 2));
        assert!(!enter(&frontends, 1, 1) && !enter(&frontends, 1, 2), "known");
        assert_eq!(known(&frontends), [id(1), id(1)]);
        // A certificate that vouches for many others loses only its own entry for the first.
        for frontend in 0..FRONTENDS_PER_CERTIFICATE_MAX {
            enter(&frontends, 100 + frontend, 2);
        }
        assert_eq!(known(&frontends).iter().filter(|frontend| **frontend == id(1)).count(), 1);
    }

    #[test]
    fn of_the_frontends_of_one_certificate_the_one_that_came_first_gives_way() {
        let frontends = Frontends::default();
        enter(&frontends, 1000, 2);
        for frontend in 0..FRONTENDS_PER_CERTIFICATE_MAX {
            enter(&frontends, frontend, 1);
        }
        assert!(!enter(&frontends, 0, 1), "it comes again, so another is the first");
        let hearsay = frontends.enter_relayed(&credential(2000), key(1));
        assert_matches!(hearsay, Err(AdmitError::Full), "nobody gives way to hearsay");
        assert!(frontends.enter_relayed(&credential(2000), key(2)).unwrap());
        enter(&frontends, 3000, 1);
        let left: Vec<_> =
            [0, 1, 2, 1000, 2000, 3000].map(id).into_iter().filter(|it| known(&frontends).contains(it)).collect();
        assert_eq!(left, [0, 2, 1000, 2000, 3000].map(id));
    }

    #[test]
    fn when_all_places_are_taken_whoever_has_most_gives_one_up() {
        let frontends = Frontends::default();
        enter(&frontends, 0, 0);
        for frontend in 1..FRONTENDS_MAX + 50 {
            enter(&frontends, frontend, 1 + frontend / FRONTENDS_PER_CERTIFICATE_MAX);
            assert!(known(&frontends).len() <= FRONTENDS_MAX);
        }
        assert_eq!(known(&frontends).len(), FRONTENDS_MAX);
        assert!(known(&frontends).contains(&id(0)), "it is the only one of its certificate");
        assert_matches!(frontends.has_place(id(0), &key(0)), Ok(false));
        assert_matches!(frontends.has_place(id(9999), &key(0)), Err(AdmitError::Full));
    }
}
