//! Tells the node's own frontend what is requested and ordered, so that it can answer the clients of those envelopes.

use std::sync::Arc;

use blockcutter::closing::Closings;
use blockcutter::{Command, Ordering, Output};
use fabric_proto::ChannelId;
use frontend_client::dispatch::EnvelopeDigest;
use frontend_client::executed::{Executed, Noted};
use frontend_shim::links::digests::RequestDigests;
use frontend_shim::links::dispatch::Dispatch;
use mod_smart::{Decision, Request, Sealed};

use super::block_hashes;

/// Who follows the requests and decisions of a group at this node: its frontend, or by default nobody. A group is given
/// one when it starts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observer {
    dispatch: Option<Arc<Dispatch>>,
    digests: RequestDigests,
}

impl Observer {
    pub(crate) fn of(dispatch: Arc<Dispatch>) -> Self {
        Self { digests: dispatch.digests().clone(), dispatch: Some(dispatch) }
    }

    /// Takes the dispatch messages of other members' frontends.
    pub(crate) const fn dispatch(&self) -> Option<&Arc<Dispatch>> {
        self.dispatch.as_ref()
    }

    /// A valid request with these commands has reached the node. Returns the digests of its envelopes. It hashes those
    /// that are not `known`, so that the execution need not.
    pub(crate) fn on_request(
        &self,
        (request, commands): (&Sealed<Request>, &[Command]),
        known: &[Option<EnvelopeDigest>],
        is_own: bool,
    ) -> Arc<[EnvelopeDigest]> {
        let digests = self.digests.of(request.digest(), commands, known);
        if let Some(dispatch) = self.active() {
            dispatch.on_commands(request, commands, if is_own { &[] } else { &digests });
        }
        digests
    }

    /// The group's state has these bases. A frontend needs them after a restore too, and while it has no clients.
    pub(super) fn on_closings(&self, closings: &Closings) {
        if let Some(dispatch) = &self.dispatch {
            closings.bases().for_each(|(channel, base)| dispatch.on_base(channel, base));
        }
    }

    /// A frontend without clients is told nothing.
    pub(crate) fn active(&self) -> Option<&Dispatch> {
        self.dispatch.as_deref().filter(|dispatch| dispatch.is_active())
    }
}

/// Executes a decision, and reports it.
pub(super) async fn execute(
    ordering: &mut Ordering,
    decision: &Decision,
    outputs: &mut Vec<Output>,
    observer: &Observer,
) {
    let dispatch = observer.active();
    let mut noted = Noted::default();
    let mut note = |channel: &ChannelId, digest| {
        if dispatch.is_some() {
            noted.add(channel, digest);
        }
    };
    let mut execution = ordering.execute(decision.instance, outputs);
    for request in &decision.requests {
        let (Request { id, body }, digests) = (request.value(), observer.digests.get(&request.digest()));
        execution.apply((id.client, body), digests.as_deref().unwrap_or_default(), &mut note);
    }
    let hashes = block_hashes::start(&execution).await;
    execution.finish(&hashes);
    if let Some(dispatch) = dispatch {
        dispatch.on_executed(Executed { requests: &decision.requests, noted: &noted, outputs, ordering });
    }
}
