//! The ordering group of a channel: its consenters in the order of their ids are the replicas `0..n`.
//!
//! The group's id hashes the consenters' ids, their pinned keys and a move count. So channels with the same consenters
//! share one group, and a renewed certificate, host or port changes nothing. The move count says how often the chain
//! has moved to other consenters ([`crate::consenter_history`]): a channel that returns to an earlier set gets a new
//! group. Shared settings ([`replica_host::settings`]) are hashed too, unless they equal `PLAIN`, the values of groups
//! that were created before settings existed, and so are the configuration's group marks. Nodes and frontends compute
//! the id with the same function.

pub mod policy;

use fabric_channel::{Certificate, ChannelConfig, Consenter, NamedSettings};
use mod_smart::codec::Writer;
use mod_smart::quorum::ViewError;
use mod_smart::{GroupId, ReplicaId, View};
use replica_host::net::directory::{Contact, Members};
use replica_host::settings::handshake::HandshakeParameters;
use replica_host::settings::{GroupSettings, Misfit, PLAIN, Settled};
use replica_host::tls::Spki;
use sha2::{Digest as _, Sha256};

/// The consenters that order a channel, as its configuration lists them, with their group's id and settings.
#[derive(Clone, Debug)]
pub struct OrderingGroup {
    view: View,
    moves: u64,
    consenters: Vec<Consenter>,
    marks: Vec<String>,
    named: Option<NamedSettings>,
    /// The id that a group of these consenters would have under `PLAIN`, the baseline settings that are left out of the
    /// hash.
    plain_id: GroupId,
    /// The shared settings in force: the configured ones, without any weights that do not fit these consenters.
    settled: Settled,
    /// The shared settings from this process's own configuration, kept to compute the group after a change of
    /// consenters.
    configured: GroupSettings,
}

/// Why the consenters of a channel cannot form an ordering group.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// There are too many consenters.
    #[error(transparent)]
    View(#[from] ViewError),
    /// Two consenters share a key, so one could impersonate the other.
    #[error("consenters {0} and {1} have the same key")]
    SharedKey(u32, u32),
}

/// The group of these consenters, as if the channel had never changed them and this process had default settings. The
/// id may be wrong, so this is for callers that need only the members.
pub fn ordering_group(config: &ChannelConfig) -> Result<OrderingGroup, GroupError> {
    ordering_group_after(config, FIRST_INCARNATION, &GroupSettings::default())
}

/// The group that orders a channel with this configuration, after the channel has changed its group `moves` times.
/// `settings` are those of this process, and count only if the configuration names none.
pub fn ordering_group_after(
    config: &ChannelConfig,
    moves: u64,
    settings: &GroupSettings,
) -> Result<OrderingGroup, GroupError> {
    let consenters = config.consenters().to_vec();
    for (at, second) in consenters.iter().enumerate() {
        if let Some(first) = consenters[..at].iter().find(|first| first.pinned_key() == second.pinned_key()) {
            return Err(GroupError::SharedKey(first.id, second.id));
        }
    }
    let ids: Vec<u32> = consenters.iter().map(|consenter| consenter.id).collect();
    let named = config.named_settings().cloned();
    let settled = named.as_ref().map_or(settings, NamedSettings::group).settle(&ids);
    let marks = marks_of(config);
    let view = settled.in_force.view(group_id(&consenters, &marks, moves, &settled.in_force), &ids)?;
    let plain_id = group_id(&consenters, &marks, moves, &PLAIN);
    Ok(OrderingGroup { view, moves, consenters, marks, named, plain_id, settled, configured: settings.clone() })
}

pub(crate) fn marks_of(config: &ChannelConfig) -> Vec<String> {
    config.marks_of_group().map(str::to_owned).collect()
}

impl OrderingGroup {
    /// The membership as the consensus protocol sees it.
    #[must_use]
    pub const fn view(&self) -> &View {
        &self.view
    }

    /// The hash that identifies the group.
    #[must_use]
    pub const fn id(&self) -> GroupId {
        self.view.group()
    }

    /// How often the group's channels had changed their consenters before this group. The count is part of the group's
    /// id.
    #[must_use]
    pub const fn moves(&self) -> u64 {
        self.moves
    }

    /// The settings in force in this group.
    #[must_use]
    pub const fn settings(&self) -> &GroupSettings {
        &self.settled.in_force
    }

    /// The shared settings that the configurations of the group's channels name, if any.
    #[must_use]
    pub const fn named_settings(&self) -> Option<&NamedSettings> {
        self.named.as_ref()
    }

    /// Whether the group's channels have a group mark, an orderer capability that is part of the group's id.
    /// `ChannelConfig::RELEASE_MARK` does not count.
    #[must_use]
    pub fn has_marks(&self) -> bool {
        self.marks.iter().any(|mark| mark != ChannelConfig::RELEASE_MARK)
    }

    /// Whether the group's channels have a configuration that releases before 0.3.0 cannot read.
    /// `ChannelConfig::RELEASE_MARK` stands for that in the group's id.
    #[must_use]
    pub fn bars_earlier_releases(&self) -> bool {
        self.marks.iter().any(|mark| mark == ChannelConfig::RELEASE_MARK)
    }

    /// Why the configured voting weights are not in force in this group. `None` if they are, or if none are configured.
    #[must_use]
    pub const fn misfit(&self) -> Option<&Misfit> {
        self.settled.misfit.as_ref()
    }

    /// The id that this group would have under `PLAIN`, the baseline settings that are left out of the hash. Groups
    /// that agree in this id differ only in their shared settings.
    #[must_use]
    pub const fn plain_id(&self) -> GroupId {
        self.plain_id
    }

    /// The group that succeeds this one when a channel moves to the consenters of configuration `next`.
    pub fn coming(&self, next: &ChannelConfig) -> Result<Self, GroupError> {
        ordering_group_after(next, self.moves + 1, &self.configured)
    }

    /// The members and shared settings of this group, which nodes and frontends compare when they connect.
    #[must_use]
    pub fn handshake_parameters(&self) -> HandshakeParameters {
        HandshakeParameters { members: self.plain_id(), settings: self.settings().clone() }
    }

    /// The consenters in replica order.
    #[must_use]
    pub fn consenters(&self) -> &[Consenter] {
        &self.consenters
    }

    /// The consenter entry of a replica.
    #[must_use]
    pub fn consenter(&self, replica: ReplicaId) -> Option<&Consenter> {
        self.consenters.get(replica.index())
    }

    /// The replica of the consenter with this id.
    #[must_use]
    pub fn replica_of(&self, consenter: u32) -> Option<ReplicaId> {
        self.position(|member| member.id == consenter)
    }

    /// The replica whose client or server TLS certificate has this key. Identifies the peer of an accepted connection.
    #[must_use]
    pub fn replica_by_tls_key(&self, key: &Spki) -> Option<ReplicaId> {
        let key = key.der();
        self.position(|member| member.client_tls_cert.spki_der() == key || member.server_tls_cert.spki_der() == key)
    }

    /// Whether `config` names exactly this group's consenter ids, pinned keys and group marks. Addresses are not
    /// compared.
    #[must_use]
    pub fn is_of(&self, config: &ChannelConfig) -> bool {
        let is_same =
            |(ours, theirs): (&Consenter, &Consenter)| ours.id == theirs.id && ours.pinned_key() == theirs.pinned_key();
        let theirs = config.consenters();
        config.marks_of_group().eq(&self.marks)
            && theirs.len() == self.consenters.len()
            && self.consenters.iter().zip(theirs).all(is_same)
    }

    /// The name of a replica in log lines.
    #[must_use]
    pub fn name(&self, replica: ReplicaId) -> String {
        match self.consenter(replica) {
            Some(consenter) => format!("node {} at {}", consenter.id, consenter.address()),
            None => format!("replica {replica}"),
        }
    }

    fn position(&self, is_wanted: impl Fn(&Consenter) -> bool) -> Option<ReplicaId> {
        self.consenters.iter().position(is_wanted).map(|index| ReplicaId(index as u16))
    }
}

impl Members for OrderingGroup {
    type Config = ChannelConfig;

    fn contacts(&self) -> Vec<Contact> {
        self.consenters.iter().map(contact_of).collect()
    }

    fn contacts_in(&self, config: &ChannelConfig) -> Option<Vec<Contact>> {
        self.is_of(config).then(|| config.consenters().iter().map(contact_of).collect())
    }

    fn long_term_keys(&self) -> Vec<Spki> {
        self.consenters.iter().map(enrolment_key_of).collect::<Option<_>>().unwrap_or_default()
    }
}

/// The key of a consenter's MSP identity, which may vouch for TLS keys that the channel does not list. Only a channel
/// of consensus type BFT names one.
#[must_use]
pub fn enrolment_key_of(consenter: &Consenter) -> Option<Spki> {
    consenter.identity.is_some().then(|| Spki::from_der(consenter.pinned_key().clone()))
}

/// The keys by which a consenter is recognised on connections: its client TLS, server TLS and pinned keys.
#[must_use]
pub fn link_keys_of(consenter: &Consenter) -> [Spki; 3] {
    [&consenter.client_tls_cert, &consenter.server_tls_cert, consenter.pinned_certificate()]
        .map(|certificate| Spki::from_der(certificate.spki_der().clone()))
}

/// A consenter's address and TLS keys, as its channel's configuration writes them.
#[must_use]
pub fn contact_of(consenter: &Consenter) -> Contact {
    let key = |certificate: &Certificate| Spki::from_der(certificate.spki_der().clone());
    Contact {
        address: consenter.address(),
        server_key: key(&consenter.server_tls_cert),
        client_key: key(&consenter.client_tls_cert),
    }
}

/// Computes a group's id. The hash covers every member's id and pinned key, in order, how often the channel has changed
/// its group, the group marks, and the shared settings unless they equal `PLAIN`.
pub(crate) fn group_id(
    consenters: &[Consenter],
    marks: &[String],
    incarnation: u64,
    settings: &GroupSettings,
) -> GroupId {
    let mut hash = Sha256::new();
    hash.update(b"ordering group 1");
    hash.update((consenters.len() as u32).to_be_bytes());
    for consenter in consenters {
        let key = consenter.pinned_key();
        hash.update(consenter.id.to_be_bytes());
        hash.update((key.len() as u32).to_be_bytes());
        hash.update(key);
    }
    hash.update(incarnation.to_be_bytes());
    for mark in marks {
        hash.update(b"mark");
        hash.update((mark.len() as u32).to_be_bytes());
        hash.update(mark);
    }
    if *settings != PLAIN {
        let mut writer = Writer::default();
        settings.encode(&mut writer);
        hash.update(b"settings");
        hash.update(writer.finish());
    }
    GroupId(hash.finalize().into())
}

/// The count of group changes for a channel that is still in its first group.
const FIRST_INCARNATION: u64 = 0;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use fabric_proto::common::Block;
    use prost::Message as _;
    use replica_host::tls::identity::parse_certificates;

    use super::*;

    fn group() -> OrderingGroup {
        ordering_group(&config()).unwrap()
    }

    fn config() -> ChannelConfig {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../frontend-shim/tests/data/chain/0.block");
        let genesis = Block::decode(bytes::Bytes::from(std::fs::read(path).unwrap())).unwrap();
        ChannelConfig::from_block(&genesis).unwrap()
    }

    #[test]
    fn replicas_are_the_consenters_in_the_order_of_their_ids() {
        let group = group();
        assert_eq!((group.view().n(), group.view().f()), (4, 1));
        for (replica, id) in (0..4).map(ReplicaId).zip(1..) {
            assert_eq!(group.replica_of(id), Some(replica));
            assert_eq!(group.consenter(replica).unwrap().id, id);
            let key = Spki::from_der(group.consenter(replica).unwrap().server_tls_cert.spki_der().clone());
            assert_eq!(group.replica_by_tls_key(&key), Some(replica));
        }
        assert_eq!((group.replica_of(5), group.replica_of(0)), (None, None));
        assert_eq!(group.name(ReplicaId(2)), "node 3 at 127.0.0.1:7152");
    }

    /// Two different parsers read the keys of the configuration and those of TLS.
    #[test]
    fn keys_of_the_configuration_are_those_that_tls_sees() {
        for consenter in group().consenters() {
            let certificate = parse_certificates(consenter.server_tls_cert.to_pem().as_bytes()).unwrap().remove(0);
            assert_eq!(Spki::of_certificate(&certificate).unwrap().der(), consenter.server_tls_cert.spki_der());
        }
    }

    #[test]
    fn the_id_depends_on_ids_keys_and_incarnation_and_nothing_else() {
        let group = group();
        let mut consenters = group.consenters().to_vec();
        consenters[1].host = "elsewhere.example.com".to_owned();
        consenters[1].port += 1;
        let id = |consenters: &[Consenter], incarnation| group_id(consenters, &[], incarnation, &PLAIN);
        assert_eq!(id(&consenters, 0), group.plain_id());
        assert_ne!(id(&consenters, 1), group.plain_id());
        assert_ne!(id(&consenters[..3], 0), group.plain_id());
        consenters[3].id = 9;
        assert_ne!(id(&consenters, 0), group.plain_id());
        consenters[3].id = 4;
        consenters[3].identity = consenters[2].identity.clone();
        assert_ne!(id(&consenters, 0), group.plain_id());
    }

    fn under(settings: &str) -> OrderingGroup {
        ordering_group_after(&config(), 0, &toml::from_str(settings).unwrap()).unwrap()
    }

    /// Groups that predate settings keep their ids.
    #[test]
    fn plain_settings_do_not_change_the_id_and_every_other_setting_does() {
        let plain = under("window = 1");
        assert_eq!(plain.id(), plain.plain_id());
        assert_eq!(plain.id().0[..8], [0x71, 0x90, 0x06, 0x90, 0x18, 0xf5, 0x59, 0xda]);
        let all =
            ["window = 4", "tentative = true\nwindow = 1", "leaders = [3]\nwindow = 1", "fault_model = \"crash\""];
        let mut ids: Vec<GroupId> = all.into_iter().map(|settings| under(settings).id()).collect();
        assert!(all.into_iter().all(|settings| under(settings).plain_id() == plain.id()));
        ids.push(plain.id());
        ids.sort_unstable();
        ids.dedup();
        assert_eq!(ids.len(), 5);
    }

    #[test]
    fn weights_of_other_consenters_leave_the_group_flat_and_its_id_says_so() {
        let misfit = under("delta = 1\nheavy = [1, 2]\nwindow = 4");
        assert!(misfit.misfit().is_some());
        assert_eq!((misfit.id(), misfit.view().n()), (under("window = 4").id(), 4));
        assert_eq!(misfit.settings(), under("window = 4").settings());
    }

    #[test]
    fn the_named_lead_first_and_the_group_that_comes_is_settled_anew() {
        let group = under("leaders = [3, 2]\nwindow = 4");
        let leaders: Vec<ReplicaId> = (0..5).map(|regency| group.view().leader(mod_smart::Regency(regency))).collect();
        assert_eq!(leaders, [2, 1, 0, 3, 2].map(ReplicaId));
        let coming = group.coming(&config()).unwrap();
        assert_eq!((coming.moves(), coming.settings()), (1, group.settings()));
        assert_ne!(coming.id(), group.id());
    }
}
