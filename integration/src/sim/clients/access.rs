//! Whom each node lets in as a frontend: not the same everywhere.
//!
//! In the product a node's own clock and configuration, and what it was told of certificates, decide that
//! (`orderer-node/src/keys/frontend_door.rs`). No door is asked about bodies that come from another replica: what a frontend has
//! sealed is verified by its name alone, by all alike, or a batch that one node holds could not be written for by the next.
//!
//! Here a closed door takes no requests. It goes on telling of blocks, so that what a frontend sees does not depend on who is
//! left to tell it.

use fastrand::Rng;
use mod_smart::{Time, View, Voters};

use crate::sim::queue::Place;

/// The doors of all nodes. Open, where nothing else is said.
#[derive(Clone, Debug, Default)]
pub(crate) struct FrontendAccess(Vec<Refusal>);

#[derive(Clone, Copy, Debug)]
struct Refusal {
    node: Place,
    /// Which frontend; the lying client comes after the last of them.
    client: usize,
    from: Time,
    until: Time,
}

impl FrontendAccess {
    /// Closes doors by chance. Each of so many honest frontends finds `f + 1` correct nodes open at all times: to whom fewer are
    /// open nothing is promised, because nobody correct need hold what it asks for. To the lying client all may be closed.
    pub fn draw(view: &View, liars: Voters, frontends: usize, random: &mut Rng) -> Self {
        let mut correct: Vec<Place> = view.replicas().filter(|id| !liars.contains(*id)).map(|id| id.index()).collect();
        let mut closed = Vec::new();
        for client in 0..=frontends {
            random.shuffle(&mut correct);
            let open = if client < frontends { view.f() + 1 } else { 0 };
            for node in correct.iter().skip(open).copied() {
                if random.u8(..3) == 0 {
                    continue;
                }
                let from = Time([0, random.u64(..CLOSES_WITHIN_NS)][random.usize(..2)]);
                let until = Time([u64::MAX, from.0 + random.u64(..CLOSED_FOR_NS)][random.usize(..2)]);
                closed.push(Refusal { node, client, from, until });
            }
        }
        Self(closed)
    }

    /// Does this node let this client in?
    pub fn is_open(&self, node: Place, client: usize, now: Time) -> bool {
        let is_closed = |refusal: &Refusal| {
            (refusal.node, refusal.client) == (node, client) && refusal.from <= now && now < refusal.until
        };
        !self.0.iter().any(is_closed)
    }

    /// Is any door closed at any time?
    pub fn differ(&self) -> bool {
        !self.0.is_empty()
    }
}

/// Faults end about here.
const CLOSES_WITHIN_NS: u64 = 8_000_000_000;
const CLOSED_FOR_NS: u64 = 5_000_000_000;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::sim::plan::GROUP;
    use mod_smart::ReplicaId;

    #[test]
    fn every_honest_frontend_finds_enough_correct_nodes_open_and_some_doors_are_closed() {
        let (view, liars) = (View::flat(GROUP, 7).unwrap(), [ReplicaId(0), ReplicaId(4)].into_iter().collect());
        let mut refused = 0;
        for seed in 0..50 {
            let access = FrontendAccess::draw(&view, liars, 3, &mut Rng::with_seed(seed));
            for now in (0..20).map(|second| Time(second * 1_000_000_000)) {
                for client in 0..3 {
                    let open = [1, 2, 3, 5, 6].into_iter().filter(|node| access.is_open(*node, client, now)).count();
                    assert!(open > view.f(), "seed {seed}: {open} nodes let frontend {client} in");
                    refused += 5 - open;
                }
            }
        }
        assert!(refused > 0);
    }
}
