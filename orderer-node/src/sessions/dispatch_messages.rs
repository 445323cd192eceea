//! Passes *dispatch messages* from another member's frontend on to the embedded frontend. With them, frontends agree on
//! which of them submits an envelope (docs/internals/dispatch.md).

#[cfg(test)]
mod tests;

use std::sync::Arc;

use blockcutter::Command;
use bytes::Bytes;
use frontend_client::limits::FORWARDED_ENVELOPE_BYTES_MAX;
use frontend_shim::links::dispatch::Dispatch;
use frontend_shim::links::frame::ToFrontend;
use frontend_shim::links::hint::{Arrived, Hint, Incomplete};
use mod_smart::{Client, FrontendId, ReplicaId};
use replica_host::stages::Stage;
use replica_host::work_pool::ClientWork;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::end::SessionEnd;
use super::host::SessionHost;
use crate::tasks::spawn;

/// Handles the messages of one session by which another member's frontend forwards or announces envelopes.
pub(super) struct DispatchMessages {
    host: Arc<SessionHost>,
    dispatch: Arc<Dispatch>,
    member: ReplicaId,
    frontend: FrontendId,
    /// The task that handles the envelopes that were forwarded last. The next task awaits it, so that forwarded bodies
    /// are validated in parallel but passed on in order.
    last_forward: Option<JoinHandle<()>>,
}

impl DispatchMessages {
    /// `None` unless this node has a frontend, and the caller is another member.
    pub(super) fn new(host: &Arc<SessionHost>, member: Option<ReplicaId>, frontend: FrontendId) -> Option<Self> {
        let (dispatch, member) = (Arc::clone(host.observer.dispatch()?), member.filter(|member| *member != host.me)?);
        Some(Self { host: Arc::clone(host), dispatch, member, frontend, last_forward: None })
    }

    /// Handles a dispatch message. If it is an abridged request, which names envelopes by their digests, returns the
    /// complete request.
    pub(super) async fn take(
        &mut self,
        message: Hint,
        work: &ClientWork,
        answers: &mpsc::Sender<Bytes>,
    ) -> Result<Option<Arrived>, SessionEnd> {
        match message {
            Hint::Forward(body) => self.forward(body, work).await,
            Hint::Copy(digest) => self.dispatch.on_copy_reported(self.member, digest),
            Hint::Announce(digests) => self.dispatch.on_announced(self.member, &digests),
            Hint::Abridged(abridged) => match self.dispatch.restore(self.member, &abridged) {
                Ok(request) => return Ok(Some(request)),
                Err(Incomplete::Missing) => drop(answers.try_send(ToFrontend::Answer(abridged.refusal()).encode())),
                Err(error) => return Err(SessionEnd::Garbage(error.to_string())),
            },
        }
        Ok(None)
    }

    /// Validates forwarded envelopes and passes them to the embedded frontend. Clients' signatures are verified even if
    /// this node trusts frontends. Otherwise one invalid envelope would make the verifying nodes refuse the whole
    /// request in which our frontend submits it.
    async fn forward(&mut self, body: Bytes, work: &ClientWork) {
        if body.len() > 2 * FORWARDED_ENVELOPE_BYTES_MAX || !self.host.has_disk_space() {
            return;
        }
        let Some(permit) = work.room(body.len()).await else { return };
        let (host, dispatch, member, frontend) =
            (Arc::clone(&self.host), Arc::clone(&self.dispatch), self.member, self.frontend);
        let previous = self.last_forward.take();
        self.last_forward = Some(spawn(Stage::Intake.follow(async move {
            let valid = permit.run(move || host.valid_envelopes(&body, frontend)).await;
            if let Some(previous) = previous {
                drop(previous.await);
            }
            for command in valid.unwrap_or_default() {
                let Command::Envelopes { channel, sequence, envelopes } = command else { continue };
                for envelope in envelopes {
                    // Copy the envelope so that the message around it can be freed: the limit on forwarded envelopes
                    // counts only their own bytes.
                    dispatch.on_forwarded(member, channel.clone(), sequence, Bytes::copy_from_slice(&envelope));
                }
            }
        })));
    }
}

impl SessionHost {
    /// Validates the envelopes that another frontend has forwarded. Returns the commands that are for joined channels
    /// and name the configuration in force, or none if any envelope is invalid.
    fn valid_envelopes(&self, body: &Bytes, frontend: FrontendId) -> Vec<Command> {
        let mut commands = match self.validator.validate_in_full(body, Client::Frontend(frontend)) {
            Ok(commands) => commands,
            Err(objection) => {
                tracing::debug!(%frontend, %objection, "forwarded envelopes not taken");
                return Vec::new();
            }
        };
        // Read the rules only after the validation. It skips envelopes that name an earlier configuration, and those
        // must be dropped here.
        let rules = self.validator.rules();
        commands.retain(|command| {
            let Command::Envelopes { channel, sequence, .. } = command else { return false };
            rules.in_force(channel, *sequence).is_some() && self.channels.get(channel).is_some()
        });
        commands
    }
}
