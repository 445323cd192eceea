//! A request that a frontend has acknowledged is eventually ordered, whatever faults occur.
//! By then `f + 1` replicas have said that they hold it, and at least two unless one replica decides alone.
//!
//! There is no exception. The requests of a client that was evicted, because there were more clients than replicas
//! remember, are ordered under the names of the replicas that held them; they are then recognised by their bodies.

use std::collections::{BTreeMap, BTreeSet};

use mod_smart::{Client, Digest, RequestId, Sealed, Voters};

use super::checker::{Checker, Health, Observation, Scene};
use crate::keys::body_of;

#[derive(Default)]
pub(super) struct Acknowledged {
    bodies: BTreeMap<Digest, u64>,
    holders: BTreeMap<Digest, Voters>,
    promised: BTreeMap<Digest, RequestId>,
    ordered: BTreeSet<Digest>,
    taken_over: BTreeSet<u64>,
}

impl Checker for Acknowledged {
    fn name(&self) -> &'static str {
        "acknowledged-never-lost"
    }

    fn observe(&mut self, scene: &Scene<'_>, seen: &Observation<'_>) -> Result<(), String> {
        match seen {
            Observation::Submitted(request) => {
                self.bodies.insert(request.digest(), body_of(request.value()));
            }
            Observation::Held(replica, _, digest) => _ = self.holders.entry(*digest).or_default().insert(*replica),
            Observation::Acknowledged(id, digest) => {
                // What liars say is not observed, so each of them counts.
                let liars = scene.view.replicas().filter(|replica| scene.health[replica.index()] == Health::Liar);
                let holders: Voters =
                    self.holders.get(digest).copied().unwrap_or_default().iter().chain(liars).collect();
                let count = holders.len();
                if count <= scene.view.f() || count < 2 && !scene.view.is_quorum(holders) {
                    return Err(format!("request {id} was acknowledged with only {count} holders"));
                }
                self.promised.insert(*digest, *id);
            }
            Observation::Delivered(_, decision) => {
                self.ordered.extend(decision.requests.iter().map(Sealed::digest));
                let of_replicas = decision.requests.iter().map(Sealed::value);
                let of_replicas = of_replicas.filter(|request| matches!(request.id.client, Client::Replica(_)));
                self.taken_over.extend(of_replicas.map(body_of));
            }
            Observation::Ended(_) => {
                let is_taken_over =
                    |digest: &Digest| self.bodies.get(digest).is_some_and(|body| self.taken_over.contains(body));
                let is_lost = |digest: &Digest| !self.ordered.contains(digest) && !is_taken_over(digest);
                if let Some((_, id)) = self.promised.iter().find(|(digest, _)| is_lost(digest)) {
                    return Err(format!("request {id} was acknowledged and never ordered"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
