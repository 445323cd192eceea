//! Tentative delivery (WHEAT, thesis 5.3.2): a batch is delivered once it has a WRITE quorum, before its ACCEPTs.
//!
//! A tentative delivery is rolled back if the regency ends before the decision, so the application keeps it apart from
//! decided state. A certificate that the correct members of a quorum have acted on obliges every later leader to
//! propose the same batch (`selection.rs`). That is why the signatures of such a quorum, all from one regency, make a
//! block final before it is decided.
//!
//! The model checker shows that three conditions are needed (`docs/internals/testing.md#model`). The certificate is
//! durable before it has any effect. All earlier instances are delivered, or tentatively delivered in the same regency.
//! No SYNC has carried the instance over, because a Fabric peer sees no regency and would combine signatures of several
//! regencies over equal bytes.

use super::state::Replica;
use super::state::tentative::Ahead;
use crate::action::{Action, Tentative};
use crate::id::{Digest, InstanceId, Regency};
use crate::request::Request;
use crate::seal::Sealed;

impl Replica {
    /// Gives the application, for speculative execution, the batches that have a WRITE quorum in the current regency.
    /// Does nothing in crash-only mode, which has no quorum before the decision.
    pub(super) fn deliver_tentatively(&mut self, actions: &mut Vec<Action>) {
        if !self.limits.tentative || !self.view.has_writes() || !self.is_voting() {
            return;
        }
        loop {
            let last = self.ahead.batches.back().map_or(self.delivered, |(instance, _)| *instance);
            let next = last.next();
            if !self.is_open(next) || self.is_carried_over(next) {
                return;
            }
            let Some((digest, batch)) = self.written_here(next) else { return };
            let sessions = self.ahead.sessions.get_or_insert_with(|| self.sessions.clone());
            let count = batch.len();
            let requests: Vec<_> =
                batch.into_iter().filter(|request| sessions.order(request.value().id, next)).collect();
            self.ahead.batches.push_back((next, digest));
            let (regency, skipped) = (self.regencies.current, count - requests.len());
            actions.push(Action::DeliverTentatively(Tentative { instance: next, regency, requests, skipped }));
        }
    }

    /// The digest and requests of the batch for which this replica has cast ACCEPT in this epoch, so that the WRITE
    /// certificate is durable. `None` if there is no such batch, or if a body is missing.
    fn written_here(&self, id: InstanceId) -> Option<(Digest, Vec<Sealed<Request>>)> {
        let (epoch, instance) = (self.epoch(), self.instances.get(&id)?);
        let digest = instance.certificate(epoch).filter(|_| instance.has_accepted(epoch))?.digest();
        let bodies = instance.batch(digest)?.iter().map(|digest| self.pending.body(*digest).cloned());
        Some((digest, bodies.collect::<Option<_>>()?))
    }

    /// Whether this instance may have been open when the current regency began. Never true in the first regency.
    fn is_carried_over(&self, id: InstanceId) -> bool {
        self.regencies.current > Regency(0) && id.0 <= self.base().0 + self.limits.instances_open_max
    }

    /// Called before an instance is delivered. If its batch differs from the one that the application got
    /// speculatively, all tentative deliveries are rolled back.
    pub(super) fn settle(&mut self, instance: InstanceId, digest: Digest, actions: &mut Vec<Action>) {
        match self.ahead.batches.pop_front() {
            Some(front) if front == (instance, digest) => {}
            Some(front) => {
                self.ahead.batches.push_front(front);
                self.retract(actions);
            }
            None => self.ahead.sessions = None,
        }
    }

    /// Rolls back all tentative deliveries, when the regency ends or a state is installed.
    pub(super) fn retract(&mut self, actions: &mut Vec<Action>) {
        if !self.ahead.batches.is_empty() {
            actions.push(Action::Retract);
            self.ahead = Ahead::default();
        }
    }
}
