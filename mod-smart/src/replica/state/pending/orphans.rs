//! Orphans: acknowledged requests whose session ended before they were ordered.
//!
//! Their clients cannot resubmit them, so the replica keeps them until its host has resubmitted them under its own id.

use super::{Pending, Waiting, cost};
use crate::id::Client;
use crate::request::Request;
use crate::seal::Sealed;
use crate::sessions::{RequestState, Sessions};

impl Pending {
    /// Drops requests that can never be ordered under their id. Acknowledged requests of ended sessions are kept as
    /// orphans, for the host to resubmit.
    pub(crate) fn remove_ended(&mut self, sessions: &Sessions) {
        let (mut gone, mut orphans) = (Vec::new(), Vec::new());
        for (digest, Waiting { request, .. }) in &self.bodies {
            let id = request.value().id;
            match sessions.state_of(id) {
                RequestState::Ended => {
                    orphans.extend(self.is_promised(*digest).then(|| request.clone()));
                    gone.push(id);
                }
                RequestState::Ordered => gone.push(id),
                RequestState::Fresh | RequestState::Beyond => {}
            }
        }
        for id in gone {
            self.remove(id);
        }
        self.adopt_orphans(orphans);
    }

    /// Keeps requests whose clients can no longer resubmit them.
    pub(crate) fn adopt_orphans(&mut self, requests: impl IntoIterator<Item = Sealed<Request>>) {
        for request in requests {
            let body = &request.value().body;
            if self.may_resubmit(request.value().id.client) && !self.promised.contains_key(body) {
                self.orphan_bytes += cost(&request);
                self.orphans.insert(body.clone());
                self.promised.insert(body.clone(), request);
            }
        }
    }

    /// Whether this replica may resubmit the acknowledged requests of `client` after that client's session ended. A
    /// replica's request counts as that replica's vote, so no other replica may resubmit it.
    fn may_resubmit(&self, client: Client) -> bool {
        match client {
            Client::Frontend(_) => true,
            Client::Replica(replica) => replica == self.me,
        }
    }

    /// Drops the copy of this request's body that was kept for resubmission after its client's session ended. The body
    /// is now ordered, or pending under this replica's own id.
    pub(crate) fn release_orphan(&mut self, request: &Sealed<Request>) {
        if let Some(promised) = self.promised.remove(&request.value().body) {
            self.orphans.remove(&request.value().body);
            self.orphan_bytes -= cost(&promised);
        }
    }

    /// Takes up to `count_max` acknowledged requests whose client session ended, for the host to resubmit. Each is
    /// returned once.
    pub(crate) fn take_orphans(&mut self, count_max: usize) -> Vec<Sealed<Request>> {
        let orphans = std::iter::from_fn(|| self.orphans.pop_first()).take(count_max);
        orphans.filter_map(|body| self.promised.get(&body).cloned()).collect()
    }

    /// Whether an acknowledged request whose client session ended still awaits its resubmission.
    pub(crate) fn has_orphans(&self) -> bool {
        !self.promised.is_empty()
    }
}
