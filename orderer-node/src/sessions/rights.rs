//! Decides which blocks and signatures of a channel a frontend or another node may receive over the protocol between
//! nodes.
//!
//! The channel's newest configuration at this node decides, whichever group the caller names and whenever it connected:
//!
//! | the caller | needs | may have |
//! |---|---|---|
//! | a frontend | a TLS certificate of an orderer organisation or a consenter, and an enrolment identity that passes [Deliver's check](ReadPermit) | blocks, with their bodies if its hello asks for them |
//! | a consenter | a key that the configuration names | our signatures for its embedded frontend, and [the blocks that its ledger lacks](super::block_server) |
//! | a removed consenter | to be a member of this group | our signatures of the group's blocks |
//!
//! A session that asks for bodies counts only as a frontend, even with a consenter's TLS key. A consenter is not held
//! to `Readers`, because it sees every envelope anyway and the channel needs its work.
//!
//! A removed consenter ordered these blocks with us, including the one that removed it, and knows their content. It
//! needs our signatures to certify that block and leave the group cleanly, however late it comes. Until that block is
//! certified it may also read the blocks.
//!
//! A member is identified by its TLS key or its delegate when it connects, and by its pinned key from then on, so a new
//! TLS key ends no open connection. An idle group remembers TLS keys that have since been replaced; a caller with such
//! a key does not count as a consenter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use block_store::group::link_keys_of;
use bytes::Bytes;
use fabric_channel::{Certificate, ChannelConfig, Consenter};
use fabric_proto::ChannelId;
use frontend_client::message::Bodies;
use frontend_shim::admission::authentication::Timing;
use frontend_shim::api::read_permit::{ReadDenied, ReadPermit};
use frontend_shim::links::frame::{EnrolmentProof, Statement};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use mod_smart::ReplicaId;
use mod_smart::id::Sponsor;
use replica_host::tls::{Spki, TlsError};
use rustls_pki_types::CertificateDer;

use super::host::{Caller, SessionHost};
use crate::execution::joined::JoinedChannel;

/// The role in which a caller may read a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    /// A consenter of the channel's newest configuration.
    Consenter,
    /// A frontend that has proved an enrolment identity that satisfies `Readers`.
    Frontend,
    /// A member of this group that the channel has removed from its consenters.
    FormerMember,
}

/// Why a caller may not read a channel.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("config sequence {sequence} of channel {channel} refuses this caller: {why}")]
pub(crate) struct NoRight {
    channel: ChannelId,
    sequence: u64,
    why: Refusal,
}

/// Why a caller may not read a channel, and the remedy. The text names no channel, so even a caller that is refused a
/// session may be told it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error("this ordering group has no channel here")]
    NoChannel,
    #[error("its TLS certificate is neither a consenter's nor from the TLS authority of an orderer organisation")]
    Stranger,
    #[error(
        "it has proved no enrolment identity; upgrade the frontend, and give it a local MSP that satisfies Readers"
    )]
    NoProof,
    #[error("its enrolment identity may not read ({0}); it needs a valid one that satisfies Readers")]
    NoReader(#[from] ReadDenied),
}

/// Whether a frontend's first message asks for block bodies, and the proof of identity that comes with it.
#[derive(Debug)]
pub(super) struct FrontendClaim {
    pub(super) bodies: Bodies,
    /// The frontend's proof of its enrolment identity, and the statement that the proof must sign. This node has
    /// computed the statement for this connection.
    pub(super) proof: Option<(EnrolmentProof, Statement)>,
}

/// A frontend or node at the other end of a connection, with all that determines which channels it may read.
#[derive(Debug)]
pub(crate) struct Reader {
    location: Location,
    /// What the caller's first message claims as a frontend. `None` for a node that fetches blocks as a consenter.
    claim: Option<FrontendClaim>,
    timing: Timing,
    /// The caller's replica id, if it connected with the current TLS key of a member.
    replica: Option<ReplicaId>,
    /// The result of the access check for each channel. An entry is valid until the channel's configuration changes.
    cached: Mutex<BTreeMap<ChannelId, CachedGrant>>,
}

/// The result of an access check, and the configuration that it was made under. The reference is weak, because a
/// configuration keeps all its successors alive, and a session may last for months.
type CachedGrant = (Weak<ChannelConfig>, Result<Grant, Refusal>);

/// The role that one configuration gives a caller, before the expiry of its certificate is checked.
#[derive(Clone, Copy, Debug)]
enum Grant {
    Consenter,
    /// A frontend's permit, valid until its enrolment certificate expires.
    Frontend(ReadPermit),
}

#[derive(Debug)]
enum Location {
    /// The frontend embedded in this process.
    Ours,
    Other(Remote),
}

/// A caller in another process, as its TLS certificate identifies it.
#[derive(Debug)]
struct Remote {
    key: Spki,
    /// `None` if the certificate does not parse by Fabric's rules. It then counts as issued by no organisation.
    certificate: Option<Box<Certificate>>,
    /// If the caller is a member of the group, the key that identifies it in the channel configuration.
    member: Option<Bytes>,
    /// Whether the newest configuration of some channel named this member's TLS key when it connected.
    was_named: bool,
}

impl Reader {
    /// Identifies the caller of a connection, and looks up whether it is a member of the group of `host`.
    ///
    /// # Errors
    /// The certificate's public key cannot be read.
    pub(super) fn new(host: &SessionHost, caller: &Caller, claim: Option<FrontendClaim>) -> Result<Self, TlsError> {
        let (location, replica) = match caller {
            Caller::Embedded => (Location::Ours, Some(host.me)),
            Caller::Tls(certificate) => {
                let Remote { key, certificate, .. } = Remote::showing(certificate)?;
                let member = host.member_of_key(&key).map(|member| member.pinned_key().clone());
                let names = |config: &Arc<ChannelConfig>| config.consenters().iter().any(|it| has_tls_key(it, &key));
                let was_named = member.is_some() && host.newest_configs().iter().any(names);
                let replica = host.replica_of_key(&key).filter(|_| was_named);
                (Location::Other(Remote { key, certificate, member, was_named }), replica)
            }
        };
        Ok(Self { location, claim, timing: host.timing.clone(), replica, cached: Mutex::default() })
    }

    pub(super) const fn replica(&self) -> Option<ReplicaId> {
        self.replica
    }

    /// Whether the caller is the embedded frontend.
    pub(super) const fn is_ours(&self) -> bool {
        matches!(self.location, Location::Ours)
    }

    /// Whether the caller is a member of the group.
    pub(super) const fn is_member(&self) -> bool {
        matches!(self.location, Location::Ours | Location::Other(Remote { member: Some(_), .. }))
    }

    /// Whether the caller's first message asked for block bodies. Such a caller needs the rights of a frontend, even if
    /// it has a consenter's TLS key.
    pub(super) fn wants_bodies(&self) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.bodies == Bodies::Pushed)
    }

    /// The caller's current right on the channel. May read files.
    pub(crate) fn right(&self, channel: &JoinedChannel) -> Result<Right, NoRight> {
        let config = channel.newest_config();
        let refuse = |why| NoRight { channel: config.channel_id().clone(), sequence: config.sequence(), why };
        self.right_under(&config).map_err(refuse)
    }

    fn right_under(&self, config: &Arc<ChannelConfig>) -> Result<Right, Refusal> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        let grant = match cached.get(config.channel_id()) {
            Some((by, grant)) if by.as_ptr() == Arc::as_ptr(config) => grant.clone(),
            _ => {
                let grant = self.grant_under(config);
                cached.insert(config.channel_id().clone(), (Arc::downgrade(config), grant.clone()));
                grant
            }
        };
        let right = grant.and_then(|grant| match grant {
            Grant::Consenter => Ok(Right::Consenter),
            Grant::Frontend(permit) => Ok(permit.check_expiry(self.timing.moment()).map(|()| Right::Frontend)?),
        });
        if self.is_member() && !self.wants_bodies() { right.or(Ok(Right::FormerMember)) } else { right }
    }

    /// Checks whether the caller is a consenter or a frontend under `config`, by the table in the module's
    /// documentation.
    fn grant_under(&self, config: &ChannelConfig) -> Result<Grant, Refusal> {
        let Location::Other(remote) = &self.location else { return Ok(Grant::Consenter) };
        let is_consenter = remote.is_consenter(config);
        if is_consenter && !self.wants_bodies() {
            return Ok(Grant::Consenter);
        }
        if !is_consenter && !remote.is_of_orderers(config) {
            return Err(Refusal::Stranger);
        }
        let (proof, statement) = self.claim.as_ref().and_then(|claim| claim.proof.as_ref()).ok_or(Refusal::NoProof)?;
        Ok(Grant::Frontend(ReadPermit::issue(config, proof.over(statement))?))
    }

    /// Waits until the caller has a right on the channel.
    pub(crate) async fn wait_until_permitted(&self, channel: &JoinedChannel) {
        self.wait_for_right(channel, |right| right.as_ref().ok().copied()).await;
    }

    /// Waits until the caller has no right on the channel, and returns the reason.
    pub(crate) async fn loses(&self, channel: &JoinedChannel) -> NoRight {
        self.wait_for_right(channel, |right| right.clone().err()).await
    }

    async fn wait_for_right<T>(
        &self,
        channel: &JoinedChannel,
        is_reached: impl Fn(&Result<Right, NoRight>) -> Option<T>,
    ) -> T {
        let mut sequences = channel.served.watch_sequence();
        loop {
            sequences.mark_unchanged();
            if let Some(reached) = is_reached(&self.right(channel)) {
                return reached;
            }
            // The wait cannot fail, because `channel` owns the sender of the watch.
            let _ = sequences.changed().await;
        }
    }
}

impl Remote {
    /// Describes the caller by its certificate alone, without checking for membership of a group.
    fn showing(certificate: &CertificateDer<'_>) -> Result<Self, TlsError> {
        let (key, certificate) = (Spki::of_owner(certificate)?, Certificate::from_der(certificate).ok().map(Box::new));
        Ok(Self { key, certificate, member: None, was_named: false })
    }

    fn is_consenter(&self, config: &ChannelConfig) -> bool {
        let is_caller = |consenter: &Consenter| {
            (self.was_named && self.member.as_ref() == Some(consenter.pinned_key()))
                || has_tls_key(consenter, &self.key)
        };
        config.consenters().iter().any(is_caller)
    }

    /// Whether the TLS authority of an orderer organisation has issued the caller's certificate.
    fn is_of_orderers(&self, config: &ChannelConfig) -> bool {
        issuers(self.certificate.as_deref(), config).next().is_some()
    }
}

/// The caller's role under `config`, judged by its TLS certificate alone. That is enough to ask this node to test
/// whether a new group can decide, but not to get a block.
pub(crate) fn right_of(caller: &Caller, config: &ChannelConfig) -> Option<Right> {
    let Caller::Tls(shown) = caller else { return Some(Right::Consenter) };
    let remote = Remote::showing(shown).ok()?;
    if remote.is_consenter(config) {
        Some(Right::Consenter)
    } else {
        remote.is_of_orderers(config).then_some(Right::Frontend)
    }
}

/// The orderer organisations whose TLS authority has issued a certificate.
pub(crate) fn issuers<'a>(
    certificate: Option<&'a Certificate>,
    config: &'a ChannelConfig,
) -> impl Iterator<Item = &'a str> {
    let organisations = config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id()));
    organisations.filter(move |msp| certificate.is_some_and(|it| msp.has_issued_tls(it))).map(|msp| msp.id())
}

fn has_tls_key(consenter: &Consenter, key: &Spki) -> bool {
    link_keys_of(consenter).contains(key)
}

impl SessionHost {
    /// Checks that the caller may have a session with the group. A member's embedded frontend always may, and so may
    /// any caller that may read one of the group's channels.
    pub(super) fn check_session(&self, reader: &Reader) -> Result<(), Refusal> {
        if reader.is_member() && !reader.wants_bodies() {
            return Ok(());
        }
        let mut refusal = Refusal::NoChannel;
        for config in self.newest_configs() {
            let Err(why) = reader.right_under(&config) else { return Ok(()) };
            // If every channel refuses the caller, prefer the reason of a channel that knows its organisation, which is
            // more informative.
            if matches!(refusal, Refusal::NoChannel | Refusal::Stranger) {
                refusal = why;
            }
        }
        Err(refusal)
    }

    /// The party to which the requests of the caller's frontends are charged: the member, or else the set of
    /// organisations that issued the caller's certificate. Because it is the whole set, an organisation that lists
    /// another's authority as its own does not get its frontends counted together with the other's.
    pub(super) fn sponsor_of(&self, reader: &Reader) -> Sponsor {
        let Location::Other(Remote { certificate, member, .. }) = &reader.location else { return Sponsor::named([""]) };
        if let Some(key) = member {
            return Sponsor::named([key]);
        }
        let configs = self.newest_configs();
        let issuers = configs.iter().flat_map(|config| issuers(certificate.as_deref(), config));
        Sponsor::named(issuers.collect::<BTreeSet<_>>())
    }

    /// Waits until a configuration change leaves the caller without the right to a session, and returns the reason.
    pub(super) async fn wait_until_session_refused(&self, reader: &Reader) -> String {
        let mut configured = self.configured.subscribe();
        loop {
            configured.mark_unchanged();
            if let Err(why) = self.check_session(reader) {
                return why.to_string();
            }
            // `self` owns the sender, so the wait cannot fail.
            let _ = configured.changed().await;
        }
    }

    /// Follows the channels' configurations until the group ends: updates the trusted authorities, and makes sessions
    /// check their rights again. Changes in other groups count too, because a moved channel is configured there.
    pub(crate) async fn follow_configurations(&self) {
        let (mut in_force, mut joined) = (self.validator.configurations(), self.channels.watch());
        loop {
            in_force.mark_unchanged();
            joined.mark_unchanged();
            let channels = self.channels.list();
            let mut sequences: Vec<_> = channels.values().map(|channel| channel.served.watch_sequence()).collect();
            drop(channels);
            let configs = self.newest_configs();
            let authorities_of = |config: &Arc<ChannelConfig>| {
                let authorities = config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id()));
                authorities.cloned().collect::<Vec<_>>()
            };
            let authorities: Vec<_> = configs.iter().flat_map(authorities_of).collect();
            if !authorities.is_empty() {
                self.keyring.trust(authorities);
            }
            self.configured.send_modify(|times| *times += 1);
            let mut configured: FuturesUnordered<_> = sequences.iter_mut().map(|sequence| sequence.changed()).collect();
            tokio::select! {
                changed = in_force.changed() => if changed.is_err() { return },
                _ = joined.changed() => {}
                Some(_) = configured.next() => {}
            }
        }
    }

    /// The newest configuration of each channel of the group, joined here or not.
    fn newest_configs(&self) -> Vec<Arc<ChannelConfig>> {
        let (joined, ordered) = (self.channels.list(), Arc::clone(&self.validator.configurations().borrow()));
        let not_joined = ordered.iter().filter(|(id, _)| !joined.contains_key(*id));
        let not_joined = not_joined.map(|(_, config)| Arc::clone(config));
        joined.values().map(|channel| channel.newest_config()).chain(not_joined).collect()
    }

    /// The member with this TLS key, according to the last configuration that named the group.
    fn member_of_key(&self, key: &Spki) -> Option<&Consenter> {
        self.group.consenter(self.replica_of_key(key)?)
    }

    fn replica_of_key(&self, key: &Spki) -> Option<ReplicaId> {
        let serves_with_it = |replica| self.members.contacts(replica).iter().any(|contact| contact.server_key == *key);
        self.view.replicas().find(|replica| self.members.is_client_key(*replica, key) || serves_with_it(*replica))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel};

    #[tokio::test]
    async fn a_session_keeps_no_configuration_alive() {
        let world = World::new();
        let host = world.host(1, &world.ledger());
        let (reader, joined) =
            (Reader::new(&host, &Caller::Embedded, None).unwrap(), host.channels.get(&channel()).unwrap());
        let holders = Arc::strong_count(&joined.newest_config());
        assert!(reader.right(&joined).is_ok());
        assert_eq!(Arc::strong_count(&joined.newest_config()), holders);
    }
}
