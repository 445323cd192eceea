//! The checks of a request on its way from a session to the replica.

use std::sync::Arc;
use std::time::Duration;

use blockcutter::Objection;
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_shim::links::hint::Arrived;
use mod_smart::id::Sponsor;
use mod_smart::{Client, Event, FrontendId, Keyring, Reject, ReplicaId, Request, Sealed, Signature};
use replica_host::replica::waiting_room::WaitingRoom;
use replica_host::stages::Stage;
use replica_host::work_pool::{ClientRoom, ClientWork};

use super::host::SessionHost;
use crate::execution::copies;
use crate::execution::joined::JoinedChannel;
use crate::keys::NodeKeyring;

/// A request that the replica does not take in this time is dropped, and its frontend sends it again. A waiting request
/// holds part of its sender's quota in the verify pool, which the sender needs for this node's other groups too.
const INBOX_WAIT_MAX: Duration = Duration::from_secs(10);

/// The frontend that sends a session's requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    pub frontend: FrontendId,
    /// Whether the frontend runs in this process. What it has verified and signed need not be verified again.
    pub is_ours: bool,
    pub sponsor: Sponsor,
}

impl SessionHost {
    /// Verifies a frontend's request, usually in the thread pool, and hands it to the replica. If the disk is almost
    /// full, the requests of other processes are dropped. Their frontends send them again, and to the other nodes too.
    pub(super) async fn take(&self, permit: &ClientRoom, sender: Sender, arrived: Arrived) -> Result<(), NotTaken> {
        if !sender.is_ours && !self.has_disk_space() {
            return Ok(());
        }
        let (keyring, group, validator) = (Arc::clone(&self.keyring), self.view.group(), self.validator.clone());
        let is_cheap = sender.is_ours && arrived.bytes.len() <= CHECKED_AT_ONCE_BYTES_MAX;
        let (observer, channels, departures, spooled) =
            (self.observer.clone(), self.channels.clone(), self.departures.load_full(), self.spooled.clone());
        let check = move || {
            let _entered = Stage::Decode.enter();
            let request = open(&arrived, sender, group, &keyring)?;
            let (Request { id, body }, restored) = (request.value(), arrived.admitted(request.value()));
            // Envelopes that clients have also sent straight to this node need not be verified twice. Look for them
            // only if the embedded frontend has clients.
            let may_be_copies = !sender.is_ours && observer.active().is_some();
            let found = may_be_copies.then(|| copies::find(body, restored, &validator.rules(), &channels));
            let admitted = found.as_deref().unwrap_or(restored);
            let commands = if sender.is_ours {
                validator.validate_verified(body, id.client)
            } else {
                validator.validate_arriving(body, id.client, &Vec::from_iter(admitted.iter().map(Option::is_some)))
            }?;
            let rules = validator.rules();
            let passes_on = |id: &ChannelId| {
                let is_wanted = !departures.is_followed(id) && !spooled.is_full(id);
                let moved = channels.get(id).filter(|_| is_wanted).zip(rules.ordered_range(id));
                moved.is_some_and(|(channel, range)| channel.search_after(range.tip.number).covers_new_envelopes())
            };
            if !commands.iter().all(|command| rules.can_carry(command, |id| departures.has(id, group), passes_on)) {
                return Ok(None);
            }
            let digests = observer.on_request(&request, &commands, admitted, sender.is_ours);
            if may_be_copies && validator.verifies_clients() {
                copies::remember(body, &commands, &digests, admitted, &rules, &channels);
            }
            Ok::<_, NotTaken>(Some(request))
        };
        let checked = if is_cheap { Some(check()) } else { permit.run(check).await };
        // Drop the request without blaming the frontend if its channel has left this group and the envelopes cannot be
        // passed on. Do the same if the check has panicked, which proves nothing against the frontend.
        let Some(request) = checked.transpose()?.flatten() else { return Ok(()) };
        drop(self.inbox.send_timeout(Event::Request(request.sponsored_by(sender.sponsor)), INBOX_WAIT_MAX).await);
        Ok(())
    }

    /// Retries [`Self::take`] for a request that names a future configuration, once that configuration is in force. The
    /// request is dropped if the wait times out or too many requests wait. A correct frontend resends it.
    pub(super) async fn take_once_config_in_force(
        &self,
        work: &ClientWork,
        sender: Sender,
        bytes: Bytes,
        waiting: &WaitingRoom,
        channel: ChannelId,
        sequence: u64,
    ) {
        let Some(_place) = waiting.enter(bytes.len()) else { return };
        if !self.validator.wait_for(&channel, sequence).await {
            return tracing::debug!(frontend = %sender.frontend, %channel, sequence, "a frontend names a configuration that does not come");
        }
        let Some(permit) = work.room(bytes.len()).await else { return };
        if let Err(reason) = self.take(&permit, sender, bytes.into()).await {
            self.on_refused(sender.frontend, &reason);
        }
    }

    pub(crate) fn has_disk_space(&self) -> bool {
        let has_space = |channel: &Arc<JoinedChannel>| !channel.served.room().lack().is_some_and(|lack| lack.is_urgent);
        self.channels.list().values().all(has_space)
    }

    pub(super) fn on_refused(&self, frontend: FrontendId, reason: &NotTaken) {
        let refused = self.table.count_refused();
        if refused.is_power_of_two() {
            tracing::warn!(%frontend, %reason, refused, "a frontend sent a request that no correct frontend sends");
        }
    }
}

/// Why a request of a frontend does not reach the replica.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotTaken {
    #[error("a request with a {0}")]
    Seal(#[from] Reject),
    #[error("a request of another client")]
    OtherClient,
    #[error(transparent)]
    Body(#[from] Objection),
}

/// Decodes a request, verifies its signature, and checks that it belongs to the frontend of this session.
fn open(
    arrived: &Arrived,
    Sender { frontend, is_ours, .. }: Sender,
    group: mod_smart::GroupId,
    keyring: &NodeKeyring,
) -> Result<Sealed<Request>, NotTaken> {
    let ours = OurFrontend(frontend);
    let keyring: &dyn Keyring = if is_ours { &ours } else { &**keyring.vote_keys() };
    let request =
        arrived.sealed.clone().map_or_else(|| Sealed::<Request>::open(arrived.bytes.clone(), group, keyring), Ok)?;
    if request.value().id.client == Client::Frontend(frontend) { Ok(request) } else { Err(NotTaken::OtherClient) }
}

/// A keyring that accepts every signature of the embedded frontend without verifying it. That frontend signs with its
/// own key, over memory that only this process writes to.
struct OurFrontend(FrontendId);

impl Keyring for OurFrontend {
    fn verify_replica(&self, _: ReplicaId, _: &[u8], _: &Signature) -> bool {
        false
    }

    fn verify_client(&self, client: Client, _: &[u8], _: &Signature) -> bool {
        client == Client::Frontend(self.0)
    }
}

/// The embedded frontend's requests up to this length are checked in the session's task, because the trip to the thread
/// pool and back costs more. Only a config update takes longer to check, and the embedded frontend submits one only for
/// an administrator.
const CHECKED_AT_ONCE_BYTES_MAX: usize = 64 << 10;

// A frontend's full batch of envelopes must count as a small job in the verify pool, which restricts large jobs.
const _: () = assert!(replica_host::work_pool::SMALL_BYTES_MAX >= 2 * frontend_client::limits::BATCH_BYTES_MAX);
