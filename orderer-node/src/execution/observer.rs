//! Tells the embedded frontend which envelopes other frontends have submitted, and which are ordered. It can then
//! answer its own clients that have sent the same envelopes.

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

/// Reports a group's requests and decisions to the embedded frontend. The default observer reports to nobody. A group
/// gets its observer when it starts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observer {
    dispatch: Option<Arc<Dispatch>>,
    digests: RequestDigests,
}

impl Observer {
    pub(crate) fn of(dispatch: Arc<Dispatch>) -> Self {
        Self { digests: dispatch.digests().clone(), dispatch: Some(dispatch) }
    }

    /// The embedded frontend's dispatcher, which agrees with the other members' frontends on who submits each envelope.
    pub(crate) const fn dispatch(&self) -> Option<&Arc<Dispatch>> {
        self.dispatch.as_ref()
    }

    /// Reports a valid request that has reached the node, and returns the digests of its envelopes. `known` holds the
    /// digests that the caller already has. The others are computed here, so that the executor need not compute them.
    pub(crate) fn on_request(
        &self,
        request: &Sealed<Request>,
        commands: &[Command],
        known: &[Option<EnvelopeDigest>],
        is_own: bool,
    ) -> Arc<[EnvelopeDigest]> {
        let digests = self.digests.of(request.digest(), commands, known);
        if let Some(dispatch) = self.active() {
            dispatch.on_commands(request, commands, if is_own { &[] } else { &digests });
        }
        digests
    }

    /// Tells the embedded frontend the offset that it must add to each channel's config sequence, which rises when a
    /// chain is closed and its name reused. The frontend needs it after a state transfer too, and even while it has no
    /// clients.
    pub(super) fn on_closings(&self, closings: &Closings) {
        if let Some(dispatch) = &self.dispatch {
            closings.bases().for_each(|(channel, base)| dispatch.on_base(channel, base));
        }
    }

    /// The embedded frontend's dispatcher, unless that frontend has no clients and so needs no reports.
    pub(crate) fn active(&self) -> Option<&Dispatch> {
        self.dispatch.as_deref().filter(|dispatch| dispatch.is_active())
    }
}

/// Executes a decision, and reports it to the observer.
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
        execution.apply(id.client, body, digests.as_deref().unwrap_or_default(), &mut note);
    }
    let hashes = block_hashes::start(&execution).await;
    execution.finish(&hashes);
    if let Some(dispatch) = dispatch {
        dispatch.on_executed(Executed { requests: &decision.requests, noted: &noted, outputs, ordering });
    }
}
