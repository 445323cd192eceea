//! Who runs a service, who may use it, and who may change that.

use std::collections::BTreeSet;
use std::sync::Arc;

use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::quorum::REPLICAS_MAX;
use mod_smart::settings::{GroupSettings, WrittenSettings};
use mod_smart::{GroupId, Limits, ReplicaId, View};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::identity::PublicKey;
use crate::limits::{KEYS_MAX, NAME_BYTES_MAX, OPEN_SESSIONS_MAX};

/// One member of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// The number by which people and settings name the member.
    pub id: u32,
    /// The `host:port` at which the other members and the clients reach the member.
    pub address: String,
    /// The member's long-term public key.
    pub key: PublicKey,
}

/// The members of a service with their settings, administrators and clients. A membership holds no secret, and is cheap
/// to clone.
///
/// Memberships are numbered from 0. An administrator replaces one by the [next](Membership::next).
///
/// ```
/// # use service_protocol::{identity::PublicKey, membership::Membership};
/// # let key = |id: u32| PublicKey([id as u8; 32]);
/// let mut first = Membership::builder("stock").administrator(key(9)).any_client();
/// for id in 1..=4 {
///     first = first.member(id, format!("node{id}.example.com:7100"), key(id));
/// }
/// let first = first.build()?;
/// let second = first.next().without_member(4).member(5, "node5.example.com:7100", key(5)).build()?;
/// assert_eq!((second.number(), second.view().f()), (1, 1));
/// # Ok::<(), service_protocol::membership::BadMembership>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "MembershipBuilder", into = "MembershipBuilder")]
pub struct Membership(Arc<(MembershipBuilder, View)>);

/// A [`Membership`] that is not checked yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[must_use]
pub struct MembershipBuilder {
    name: String,
    #[serde(default)]
    number: u64,
    #[serde(default)]
    administrators: BTreeSet<PublicKey>,
    #[serde(default)]
    clients: BTreeSet<PublicKey>,
    #[serde(default)]
    any_client: bool,
    #[serde(default = "default_checkpoint_interval")]
    checkpoint_interval: u64,
    #[serde(default)]
    ordering: GroupSettings,
    #[serde(rename = "member")]
    members: Vec<Member>,
}

/// Why a membership cannot work.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadMembership(String);

const fn default_checkpoint_interval() -> u64 {
    1000
}

impl Membership {
    /// Begins the first membership of a service with this name.
    pub fn builder(name: impl Into<String>) -> MembershipBuilder {
        MembershipBuilder {
            name: name.into(),
            number: 0,
            administrators: BTreeSet::new(),
            clients: BTreeSet::new(),
            any_client: false,
            checkpoint_interval: default_checkpoint_interval(),
            ordering: GroupSettings::default(),
            members: Vec::new(),
        }
    }

    /// Begins the next membership, as a copy of this one.
    pub fn next(&self) -> MembershipBuilder {
        MembershipBuilder { number: self.number().saturating_add(1), ..self.terms().clone() }
    }

    /// The name of the service.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.terms().name
    }

    /// How many memberships the service had before this one.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.terms().number
    }

    /// The members, by ascending id.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.terms().members
    }

    /// The view that defines the members' quorums. Its replicas are numbered as [`Self::members`] lists them.
    #[must_use]
    pub fn view(&self) -> &View {
        &self.0.1
    }

    /// The members, with their replica ids in the view.
    pub fn places(&self) -> impl Iterator<Item = (ReplicaId, &Member)> {
        self.view().replicas().zip(self.members())
    }

    /// The replica id of the member with this key.
    #[must_use]
    pub fn replica_of(&self, key: PublicKey) -> Option<ReplicaId> {
        self.places().find(|(_, member)| member.key == key).map(|(replica, _)| replica)
    }

    /// Whether this key may change the membership.
    #[must_use]
    pub fn is_administrator(&self, key: PublicKey) -> bool {
        self.terms().administrators.contains(&key)
    }

    /// Whether this key may use the service. Administrators always may. Being a member gives no such right, because a
    /// member may be malicious.
    #[must_use]
    pub fn admits(&self, key: PublicKey) -> bool {
        let terms = self.terms();
        terms.any_client || terms.clients.contains(&key) || self.is_administrator(key)
    }

    /// Whether this may be the membership after `earlier`.
    #[must_use]
    pub fn follows(&self, earlier: &Self) -> bool {
        self.name() == earlier.name() && earlier.number().checked_add(1) == Some(self.number())
    }

    /// The limits of the consensus: the defaults, with this membership's checkpoint interval and number of open
    /// instances.
    #[must_use]
    pub fn limits(&self) -> Limits {
        let MembershipBuilder { checkpoint_interval, ordering, .. } = self.terms();
        Limits { checkpoint_interval: *checkpoint_interval, instances_open_max: ordering.window(), ..Limits::default() }
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        self.terms().write(writer);
    }

    pub(crate) fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        let text = |reader: &mut Reader| String::from_utf8(reader.bytes()?.to_vec()).map_err(|_| INVALID);
        let keys = |reader: &mut Reader| reader.list(KEYS_MAX, 32, |reader| reader.array().map(PublicKey));
        let member = |reader: &mut Reader| {
            Ok(Member { id: reader.u32()?, address: text(reader)?, key: PublicKey(reader.array()?) })
        };
        let terms = MembershipBuilder {
            name: text(reader)?,
            number: reader.u64()?,
            administrators: keys(reader)?.into_iter().collect(),
            clients: keys(reader)?.into_iter().collect(),
            any_client: reader.bool()?,
            checkpoint_interval: reader.u64()?,
            // Convert the group settings to their written form and back, because decoding alone does not validate them.
            ordering: WrittenSettings::from(GroupSettings::decode(reader)?).try_into().map_err(|_| INVALID)?,
            members: reader.list(REPLICAS_MAX, 40, member)?,
        };
        terms.build().map_err(|_| INVALID)
    }

    fn terms(&self) -> &MembershipBuilder {
        &self.0.0
    }
}

/// The error for any decoded membership that is invalid. No correct program encodes one, so the exact reason is of no
/// use.
const INVALID: CodecError = CodecError::Order;

impl MembershipBuilder {
    /// Adds a member, or replaces the one with this id.
    pub fn member(self, id: u32, address: impl Into<String>, key: PublicKey) -> Self {
        let mut others = self.without_member(id);
        others.members.push(Member { id, address: address.into(), key });
        others
    }

    /// Removes a member.
    pub fn without_member(mut self, id: u32) -> Self {
        self.members.retain(|member| member.id != id);
        self
    }

    /// Lets this key change the membership. One administrator alone can hand the whole service to anybody.
    pub fn administrator(mut self, key: PublicKey) -> Self {
        self.administrators.insert(key);
        self
    }

    /// Lets this key use the service.
    pub fn client(mut self, key: PublicKey) -> Self {
        self.clients.insert(key);
        self
    }

    /// Removes this key from the administrators and the clients.
    pub fn without_key(mut self, key: PublicKey) -> Self {
        self.administrators.remove(&key);
        self.clients.remove(&key);
        self
    }

    /// Lets everybody who reaches the members use the service.
    pub const fn any_client(mut self) -> Self {
        self.any_client = true;
        self
    }

    /// Undoes [`Self::any_client`].
    pub const fn named_clients_only(mut self) -> Self {
        self.any_client = false;
        self
    }

    /// How many decisions lie between two snapshots: 1,000 unless set.
    pub const fn checkpoint_interval(mut self, decisions: u64) -> Self {
        self.checkpoint_interval = decisions;
        self
    }

    /// Sets the fault model, the weights, the order of leaders and the window of the consensus.
    pub fn ordering(mut self, settings: GroupSettings) -> Self {
        self.ordering = settings;
        self
    }

    /// Validates the membership and builds it.
    ///
    /// # Errors
    /// There are no members, two members share an id, address or key, or the settings do not fit the members.
    pub fn build(mut self) -> Result<Membership, BadMembership> {
        self.members.sort_by_key(|member| member.id);
        self.check().map_err(BadMembership)?;
        let ids: Vec<u32> = self.members.iter().map(|member| member.id).collect();
        let settled = self.ordering.settle(&ids);
        if let Some(misfit) = settled.misfit {
            return Err(BadMembership(format!("the weights do not fit the members: {misfit}")));
        }
        self.ordering = settled.in_force;
        let mut writer = Writer::with_capacity(1024);
        self.write(&mut writer);
        let hash = Sha256::new().chain_update(b"replicated service group 1").chain_update(writer.finish());
        let view = self.ordering.view(GroupId(hash.finalize().into()), &ids);
        let view = view.map_err(|error| BadMembership(error.to_string()))?;
        Ok(Membership(Arc::new((self, view.with_clients_max(OPEN_SESSIONS_MAX)))))
    }

    fn check(&self) -> Result<(), String> {
        let require = |holds: bool, rule: String| if holds { Ok(()) } else { Err(rule) };
        require((1..=NAME_BYTES_MAX).contains(&self.name.len()), format!("a name has 1 to {NAME_BYTES_MAX} bytes"))?;
        require(
            (1..=REPLICAS_MAX).contains(&self.members.len()),
            format!("a service has 1 to {REPLICAS_MAX} members"),
        )?;
        let keys = self.clients.len().max(self.administrators.len());
        require(keys <= KEYS_MAX, format!("a service has at most {KEYS_MAX} named clients, and administrators"))?;
        require((2..=1_000_000).contains(&self.checkpoint_interval), "checkpoint_interval is 2 to 1000000".into())?;
        require(!self.ordering.is_tentative(), "a service cannot undo an operation, so tentative must be off".into())?;
        for (at, Member { id, address, key }) in self.members.iter().enumerate() {
            require(is_address(address), format!("the address of member {id} is not host:port: {address:?}"))?;
            let is_alike = |other: &&Member| other.id == *id || other.key == *key || other.address == *address;
            if let Some(other) = self.members[..at].iter().find(is_alike) {
                require(other.id != *id, format!("two members have the id {id}"))?;
                require(other.key != *key, format!("members {} and {id} have the same key", other.id))?;
                require(other.address != *address, format!("members {} and {id} have the same address", other.id))?;
            }
        }
        Ok(())
    }

    fn write(&self, writer: &mut Writer) {
        writer.bytes(self.name.as_bytes());
        writer.u64(self.number);
        for keys in [&self.administrators, &self.clients] {
            writer.count(keys.len());
            keys.iter().for_each(|key| writer.raw(&key.0));
        }
        writer.bool(self.any_client);
        writer.u64(self.checkpoint_interval);
        self.ordering.encode(writer);
        writer.count(self.members.len());
        for member in &self.members {
            writer.u32(member.id);
            writer.bytes(member.address.as_bytes());
            writer.raw(&member.key.0);
        }
    }
}

fn is_address(text: &str) -> bool {
    let is_host = |host: &str| !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/');
    let parts = text.rsplit_once(':').filter(|_| text.len() <= NAME_BYTES_MAX);
    parts.is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok_and(|port| port > 0))
}

impl TryFrom<MembershipBuilder> for Membership {
    type Error = BadMembership;

    fn try_from(terms: MembershipBuilder) -> Result<Self, BadMembership> {
        terms.build()
    }
}

impl From<Membership> for MembershipBuilder {
    fn from(membership: Membership) -> Self {
        membership.terms().clone()
    }
}
