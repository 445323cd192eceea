//! Asks other nodes for their status, to learn whether the membership has changed and whether the new members serve.
//! Each is asked separately, so a slow node holds up no other.

use std::collections::BTreeSet;

use futures::stream::{FuturesUnordered, StreamExt as _};
use service_protocol::membership::Member;
use service_protocol::supervisor::{INQUIRY_INTERVAL, Step, Supervisor};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::shared::Shared;
use crate::link::status_at;

/// Asks the nodes that the supervisor names for their status, periodically, until the answers give the supervisor steps
/// to perform. Returns those steps.
pub(super) async fn inquire(supervisor: &mut Supervisor, shared: &Shared) -> Vec<Step> {
    let ask = async |asked: u64, member: Member| (asked, member.key, status_at(&member, &shared.host.key, asked).await);
    let (mut answers, mut in_flight) = (FuturesUnordered::new(), BTreeSet::new());
    let mut ticks = interval_at(Instant::now() + INQUIRY_INTERVAL, INQUIRY_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                let group = shared.group(supervisor.lineage().newest().number());
                let idle = group.and_then(|group| group.status.borrow().progressed).map(|at| at.elapsed());
                // While the storage is being copied from other members, ask as if the group were stalled. The service
                // executes nothing meanwhile, and so would not notice a change of members, even if its replica decides.
                let is_filling = *shared.host.execution.progress.is_filling.borrow();
                for (asked, member) in supervisor.inquiries(idle.filter(|_| !is_filling)) {
                    if in_flight.insert((asked, member.key)) {
                        answers.push(ask(asked, member));
                    }
                }
            }
            Some((asked, key, status)) = answers.next() => {
                in_flight.remove(&(asked, key));
                let steps = status.map(|status| supervisor.on_status(asked, key, &status)).unwrap_or_default();
                if !steps.is_empty() {
                    return steps;
                }
            }
        }
    }
}
