//! Validates request bodies under the configurations in force, before they reach the replica.
//!
//! The application publishes each change of configuration. A body that names a later configuration waits for it, within
//! bounds that apply to its sender alone.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use blockcutter::command::is_closing_vote;
use blockcutter::level::Members;
use blockcutter::{Command, CommandReject, Configurations, EnvelopeReject, Level, Objection, Rules, Verification};
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_shim::admission::report_disagreement;
use mod_smart::{Client, Request, Sealed};
use replica_host::stages::Stage;
use replica_host::{Rejection, Validator};
use tokio::sync::watch;

use crate::execution::copies;
use crate::execution::joined::{JoinedChannels, WeakChannels};

/// Publishes the configurations and rules in force to the validators.
#[derive(Clone, Debug)]
pub struct InForce {
    rules: watch::Sender<Arc<Rules>>,
    configurations: watch::Sender<Arc<Configurations>>,
    has_large_batches: Arc<AtomicBool>,
}

/// Validates request bodies. Clones share their configurations.
#[derive(Clone, Debug)]
pub struct BodyValidator {
    rules: watch::Receiver<Arc<Rules>>,
    configurations: watch::Receiver<Arc<Configurations>>,
    members: Option<Arc<Members>>,
    /// The joined channels, for their caches of verified envelopes. The reference is weak, because tasks that hold a
    /// validator may outlive the node, and must not keep the ledgers locked.
    channels: WeakChannels,
    verification: Verification,
}

impl BodyValidator {
    /// Creates a validator that knows no configuration yet, and the handle through which it is given them.
    #[must_use]
    pub fn new(verification: Verification) -> (InForce, Self) {
        let in_force = InForce {
            rules: watch::Sender::default(),
            configurations: watch::Sender::default(),
            has_large_batches: Arc::default(),
        };
        let (rules, configurations) = (in_force.rules.subscribe(), in_force.configurations.subscribe());
        (in_force, Self { rules, configurations, members: None, channels: WeakChannels::default(), verification })
    }

    /// Tells the validator the group's members, so that it can accept a command that raises the level if all of them
    /// have signed their consent.
    pub(crate) fn among(self, members: Members) -> Self {
        Self { members: Some(Arc::new(members)), ..self }
    }

    /// Makes the validator reuse the caches of verified envelopes that these channels keep. It then does not verify
    /// those envelopes again in request bodies that come from other replicas.
    pub(crate) fn with_known_envelopes(self, channels: &JoinedChannels) -> Self {
        Self { channels: WeakChannels::of(channels), ..self }
    }

    /// The level (version of the replicated rules) that the group executes.
    #[must_use]
    pub fn level(&self) -> Level {
        self.rules.borrow().level()
    }

    /// The rules for validating requests that follow from the group's replicated state. They are updated at every
    /// change of that state except an ordinary new block.
    pub(crate) fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.rules.borrow())
    }

    /// Whether this node verifies clients' signatures in the requests of other processes, instead of trusting
    /// frontends.
    pub(crate) fn verifies_clients(&self) -> bool {
        self.verification == Verification::Full
    }

    /// The configurations of the channels that are open in the group's state, joined here or not.
    pub(crate) fn open_channels(&self) -> Arc<Configurations> {
        Arc::clone(&self.configurations.borrow())
    }

    /// Validates a request body without verifying clients' signatures. The caller must have verified those under the
    /// configuration that the body names.
    pub(crate) fn validate_verified(&self, body: &Bytes, origin: Client) -> Result<Vec<Command>, Objection> {
        self.validate_with(body, origin, Verification::Frontends)
    }

    /// Validates a body including its clients' signatures, whatever this node's `verification` setting is.
    pub(crate) fn validate_in_full(&self, body: &Bytes, origin: Client) -> Result<Vec<Command>, Objection> {
        self.validate_with(body, origin, Verification::Full)
    }

    /// Validates a request body that comes straight from another process's frontend. `admitted` marks the envelopes
    /// that this process has already verified; see [`Rules::admit_arriving`].
    pub(crate) fn validate_arriving(
        &self,
        body: &Bytes,
        origin: Client,
        admitted: &[bool],
    ) -> Result<Vec<Command>, Objection> {
        self.within(self.verification, |rules| rules.admit_arriving(body, origin, self.verification, admitted))
    }

    fn validate_with(
        &self,
        body: &Bytes,
        origin: Client,
        verification: Verification,
    ) -> Result<Vec<Command>, Objection> {
        self.within(verification, |rules| rules.admit(body, origin, self.members.as_deref(), verification))
    }

    fn within<T>(&self, verification: Verification, validate: impl FnOnce(&Rules) -> T) -> T {
        let rules = Arc::clone(&self.rules.borrow());
        let stage = match verification {
            Verification::Full => Stage::VerifyClient,
            Verification::Frontends => Stage::Decode,
        };
        let verdict = stage.within(|| validate(&rules));
        report_disagreement();
        verdict
    }

    /// Watches the configurations in force.
    #[must_use]
    pub fn configurations(&self) -> watch::Receiver<Arc<Configurations>> {
        self.configurations.clone()
    }

    /// Validates the bodies of all `requests`, up to the first invalid one. Their envelopes are not added to the cache
    /// of verified envelopes, because old bodies would evict envelopes that clients are yet to send here.
    pub(crate) fn validate_all(&self, requests: &[Sealed<Request>]) -> Result<(), Objection> {
        requests.iter().map(Sealed::value).try_for_each(|Request { id, body }| {
            self.within(self.verification, |rules| {
                let channels = self.channels.upgrade().filter(|_| self.verifies_clients());
                let found = channels.map(|channels| copies::find(body, &[], rules, &channels));
                let admitted = Vec::from_iter(found.iter().flatten().map(Option::is_some));
                rules
                    .admit_with_verified(body, id.client, self.members.as_deref(), self.verification, &admitted)
                    .map(drop)
            })
        })
    }

    /// Waits until the channel has reached config sequence `sequence`. Returns `false` if the wait times out.
    pub async fn wait_for(&self, channel: &ChannelId, sequence: u64) -> bool {
        self.wait(|rules| rules.has_reached(channel, sequence)).await
    }

    async fn wait(&self, is_reached: impl Fn(&Rules) -> bool) -> bool {
        let mut rules = self.rules.clone();
        let reached = rules.wait_for(|rules| is_reached(rules));
        let waited = tokio::time::timeout(AHEAD_WAIT_MAX, reached).await;
        matches!(waited, Ok(Ok(_)))
    }
}

impl Validator for BodyValidator {
    fn validate(&self, requests: &[Sealed<Request>]) -> Result<(), Rejection> {
        // The sender may have reached a higher level of the rules before this node. So a body that needs that level
        // proves no fault, and waits for the level instead of being rejected.
        let early = |level| {
            let validator = self.clone();
            Rejection::Early(Box::pin(async move { validator.wait(|rules| rules.level() >= level).await }))
        };
        let level = self.level();
        if level < Level::GUARDED && requests.iter().any(|request| is_closing_vote(&request.value().body)) {
            return Err(early(Level::GUARDED));
        }
        self.validate_all(requests).map_err(|objection| match objection {
            Objection::Form(CommandReject::Genesis { .. }) if level < Level::GUARDED => early(Level::GUARDED),
            Objection::Form(reject) => Rejection::Malformed(reject.to_string()),
            Objection::NotPermitted { reject: EnvelopeReject::FirstMark, .. } => {
                early(if level < Level::GROUP_MARKS { Level::GROUP_MARKS } else { Level::GUARDED })
            }
            Objection::NotPermitted { .. } => Rejection::NotPermitted(objection.to_string()),
            Objection::Ahead { channel, sequence } => {
                let validator = self.clone();
                Rejection::Early(Box::pin(async move { validator.wait_for(&channel, sequence).await }))
            }
        })
    }
}

impl InForce {
    /// A flag that is set once the group reaches [`Level::GUARDED`]. From that level on every member accepts large
    /// batches, so the leader may propose them.
    pub(crate) fn has_large_batches(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.has_large_batches)
    }

    /// Publishes the rules in force, which include the level and the configurations.
    pub fn set(&self, rules: Rules) {
        self.has_large_batches.store(rules.level() >= Level::GUARDED, Ordering::Relaxed);
        self.configurations.send_replace(Arc::clone(rules.configurations()));
        self.rules.send_replace(Arc::new(rules));
    }
}

/// How long a request body waits for this node to reach the configuration or level that it needs. This is longer than
/// one healthy node lags behind another.
const AHEAD_WAIT_MAX: Duration = Duration::from_secs(5);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::assert_matches;

    use blockcutter::command;
    use mod_smart::{FrontendId, InstanceId, ReplicaId};
    use tokio::time::timeout;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    const ENVELOPE: &[u8] = include_bytes!("../../../integration/tests/data/bft/endorser_tx_envelope.pb");

    fn body(channel: &ChannelId) -> Bytes {
        body_of(channel, Bytes::from_static(ENVELOPE))
    }

    fn body_of(channel: &ChannelId, envelope: Bytes) -> Bytes {
        command::encode(&[Command::Envelopes { channel: channel.clone(), sequence: 0, envelopes: vec![envelope] }])
    }

    fn configurations() -> Configurations {
        let genesis = Bytes::from_static(include_bytes!("../../../integration/tests/data/bft/genesis.block"));
        let mut ordering = blockcutter::Ordering::new(mod_smart::View::flat(mod_smart::GroupId([1; 32]), 1).unwrap());
        let channel = ChannelId::new("bftch").unwrap();
        let open = command::encode(&[Command::OpenChannel { channel, genesis }]);
        ordering.apply(InstanceId(1), Client::Replica(ReplicaId(0)), &open, &mut Vec::new());
        ordering.configurations()
    }

    #[tokio::test(start_paused = true)]
    async fn what_names_a_later_configuration_waits_until_it_is_in_force() {
        let (in_force, validator) = BodyValidator::new(Verification::Full);
        let (channel, frontend) = (ChannelId::new("bftch").unwrap(), Client::Frontend(FrontendId([1; 32])));
        let ahead = Objection::Ahead { channel: channel.clone(), sequence: 0 };
        assert_eq!(validator.validate_with(&body(&channel), frontend, validator.verification), Err(ahead));
        let waiting = tokio::spawn({
            let (validator, channel) = (validator.clone(), channel.clone());
            async move { validator.wait_for(&channel, 0).await }
        });
        tokio::task::yield_now().await;
        in_force.set(configurations().into());
        assert!(timeout(DEADLINE, waiting).await.unwrap().unwrap());
        assert_eq!(
            validator.validate_with(&body(&channel), frontend, validator.verification),
            Ok(command::decode(body(&channel)).unwrap())
        );
    }

    #[test]
    fn signatures_of_clients_are_verified_unless_this_process_has_done_so() {
        let (in_force, validator) = BodyValidator::new(Verification::Full);
        in_force.set(configurations().into());
        let (channel, frontend) = (ChannelId::new("bftch").unwrap(), Client::Frontend(FrontendId([1; 32])));
        // The signature is the last field.
        let mut forged = ENVELOPE.to_vec();
        *forged.last_mut().unwrap() ^= 1;
        let forged = body_of(&channel, forged.into());
        assert_matches!(
            validator.validate_with(&forged, frontend, validator.verification),
            Err(Objection::NotPermitted { .. })
        );
        assert_eq!(validator.validate_verified(&forged, frontend).map(drop), Ok(()));
        let garbage = body_of(&channel, Bytes::from_static(b"no envelope"));
        assert!(validator.validate_verified(&garbage, frontend).is_err(), "its form counts all the same");
    }
}
