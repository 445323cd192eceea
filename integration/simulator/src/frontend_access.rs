//! Which frontends each node admits, which may differ between nodes.
//!
//! In the product this depends on a node's clock, its configuration and the certificates it has learnt of
//! (`orderer_node::keys`). Admission does not apply to bodies from another replica: all nodes verify a frontend's seal
//! by its identifier alone. Otherwise one node could not vote for a batch that another holds.
//!
//! Here a node that refuses a frontend takes no requests from it but still pushes blocks, so that the frontend's view
//! of the chain does not depend on admission.

use fastrand::Rng;
use mod_smart::{Time, View, Voters};

use crate::queue::Place;

/// The periods in which nodes refuse frontends. At all other times they admit them.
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
    /// Draws refusals. Each honest frontend is at all times admitted by as many correct nodes as an acknowledgement
    /// needs. With fewer, nothing is promised. All nodes may refuse the malicious client.
    pub fn draw(view: &View, adversaries: Voters, frontends: usize, random: &mut Rng) -> Self {
        let mut correct: Vec<Place> =
            view.replicas().filter(|id| !adversaries.contains(*id)).map(|id| id.index()).collect();
        let mut closed = Vec::new();
        for client in 0..=frontends {
            random.shuffle(&mut correct);
            let open = if client < frontends { view.holders_needed() } else { 0 };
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

    /// Whether this node admits this client now.
    pub fn is_open(&self, node: Place, client: usize, now: Time) -> bool {
        let is_closed = |refusal: &Refusal| {
            (refusal.node, refusal.client) == (node, client) && refusal.from <= now && now < refusal.until
        };
        !self.0.iter().any(is_closed)
    }

    /// Whether any node ever refuses a client.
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
    use mod_smart::ReplicaId;

    use super::*;
    use crate::plan::GROUP;

    #[test]
    fn every_honest_frontend_finds_enough_correct_nodes_open_and_some_doors_are_closed() {
        let (view, adversaries) = (View::flat(GROUP, 7).unwrap(), [ReplicaId(0), ReplicaId(4)].into_iter().collect());
        let mut refused = 0;
        for seed in 0..50 {
            let access = FrontendAccess::draw(&view, adversaries, 3, &mut Rng::with_seed(seed));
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
