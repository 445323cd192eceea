//! The current contact data of an ordering group's members.
//!
//! The application supplies them in one or more configurations (in Fabric, for example, one per channel), which change
//! at run time. So nothing caches an address or a key: every dial and every check of a peer looks here. Open links are
//! not affected. Configurations may differ, briefly or for good: the contacts of all of them are valid, and a dialler
//! tries them in the order given.
//!
//! Members that have long-term keys apart from their TLS keys may change the TLS keys unannounced. Such a member is
//! then recognised by a delegate: a TLS key that its long-term key has signed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use mod_smart::ReplicaId;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use crate::tls::identity::TlsIdentity;
use crate::tls::{self, ServerTrust, Spki, TlsError};

/// A member's address and TLS keys according to one configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contact {
    /// `host:port` to dial.
    pub address: String,
    /// The public key of the certificate that the member presents when it is dialled.
    pub server_key: Spki,
    /// The public key of the certificate that the member presents when it dials.
    pub client_key: Spki,
}

/// The distinct contacts of each member, in replica order.
pub type Contacts = Vec<Vec<Contact>>;

/// A group whose configurations say how its members are reached.
pub trait Members: Clone + Send + Sync + 'static {
    /// One version of a configuration.
    type Config: Send + Sync + 'static;

    /// The contacts with which the group began, in replica order.
    fn contacts(&self) -> Vec<Contact>;

    /// The contacts in a configuration; `None` if it names other members.
    fn contacts_in(&self, config: &Self::Config) -> Option<Vec<Contact>>;

    /// The members' long-term keys, in replica order; empty if there are none. A TLS key that such a key has signed
    /// counts as that member's.
    fn long_term_keys(&self) -> Vec<Spki> {
        Vec::new()
    }
}

impl<M: Members> Members for Arc<M> {
    type Config = M::Config;

    fn contacts(&self) -> Vec<Contact> {
        M::contacts(self)
    }

    fn contacts_in(&self, config: &Self::Config) -> Option<Vec<Contact>> {
        M::contacts_in(self, config)
    }

    fn long_term_keys(&self) -> Vec<Spki> {
        M::long_term_keys(self)
    }
}

/// Looks up the current addresses and TLS keys of a group's members.
pub struct Directory {
    look: Box<dyn Fn() -> Arc<Contacts> + Send + Sync>,
    rewritten: Arc<BTreeMap<String, String>>,
    long_term_keys: Vec<Spki>,
    pub(crate) ids: MemberIds,
}

/// The ids by which operators know the members, such as Fabric's consenter ids, in replica order. Log lines show them
/// in the field `member`, which is absent if there are no ids.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberIds(Vec<u32>);

impl MemberIds {
    pub(crate) fn of(&self, replica: ReplicaId) -> Option<u32> {
        self.0.get(replica.index()).copied()
    }
}

/// A member could not be reached. Holds each address that was tried, with its error.
#[derive(Debug, thiserror::Error)]
#[error("{}", reasons(.0))]
pub struct DialError(pub Vec<(String, TlsError)>);

impl Directory {
    /// A directory that calls `look` for the current contacts on every lookup.
    #[must_use]
    pub fn new(look: impl Fn() -> Arc<Contacts> + Send + Sync + 'static) -> Self {
        Self { look: Box::new(look), rewritten: Arc::default(), long_term_keys: Vec::new(), ids: MemberIds::default() }
    }

    /// Sets the ids, in replica order, by which log lines also name the members.
    #[must_use]
    pub fn with_ids(self, ids: Vec<u32>) -> Self {
        Self { ids: MemberIds(ids), ..self }
    }

    /// A directory whose contacts never change.
    #[must_use]
    pub fn fixed(contacts: Contacts) -> Self {
        let contacts = Arc::new(contacts);
        Self::new(move || Arc::clone(&contacts))
    }

    /// A directory with the contacts with which `group` began, which never change.
    #[must_use]
    pub fn of_group(group: &impl Members) -> Self {
        Self {
            long_term_keys: group.long_term_keys(),
            ..Self::fixed(contacts_of([group.contacts()], &BTreeMap::new()))
        }
    }

    /// A directory that takes its contacts from the configurations that `in_force` returns, in that order, ignoring
    /// those of other groups. While there is no configuration, the last contacts stay valid, at first those of `group`.
    /// An address that is a key of `rewritten` is replaced by its value.
    #[must_use]
    pub fn following<M: Members>(
        group: &M,
        rewritten: BTreeMap<String, String>,
        in_force: impl Fn() -> Vec<Arc<M::Config>> + Send + Sync + 'static,
    ) -> Self {
        let (group, rewritten) = (group.clone(), Arc::new(rewritten));
        let contacts = Arc::new(contacts_of([group.contacts()], &rewritten));
        let known = Mutex::new(Known { configs: Vec::new(), contacts });
        let (to_rewrite, long_term_keys) = (Arc::clone(&rewritten), group.long_term_keys());
        let look = move || {
            let configs = in_force();
            let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
            known.update(configs, &group, &to_rewrite);
            Arc::clone(&known.contacts)
        };
        Self { rewritten, long_term_keys, ..Self::new(look) }
    }

    /// Applies this node's address overrides to a contact from a configuration that is not in force yet.
    #[must_use]
    pub fn rewrite_contact(&self, contact: Contact) -> Contact {
        contact.rewritten(&self.rewritten)
    }

    /// The member's current addresses and TLS keys. Empty if the group has no such member.
    #[must_use]
    pub fn contacts(&self, member: ReplicaId) -> Vec<Contact> {
        (self.look)().get(member.index()).cloned().unwrap_or_default()
    }

    /// The addresses of a member, for display.
    #[must_use]
    pub fn addresses(&self, member: ReplicaId) -> String {
        let mut addresses: Vec<_> = self.contacts(member).into_iter().map(|contact| contact.address).collect();
        addresses.dedup();
        addresses.join(" or ")
    }

    /// Whether a client that proves `key` counts as this member: `key` is its long-term key, or a TLS client key that a
    /// configuration names for it.
    #[must_use]
    pub fn is_client_key(&self, member: ReplicaId, key: &Spki) -> bool {
        self.long_term_key(member) == Some(key) || self.names_client_key(member.index(), key)
    }

    fn names_client_key(&self, member: usize, key: &Spki) -> bool {
        (self.look)().get(member).is_some_and(|known| known.iter().any(|contact| contact.client_key == *key))
    }

    /// The member's long-term key, if it has one. A TLS key that this key has signed (a delegate) counts as the
    /// member's.
    #[must_use]
    pub fn long_term_key(&self, member: ReplicaId) -> Option<&Spki> {
        self.long_term_keys.get(member.index())
    }

    /// The TLS identity to present when dialling a member. That is `identity` itself, unless this node is a member
    /// whose TLS key no configuration names. Then it is the delegate: the TLS key that this node's long-term key has
    /// signed.
    #[must_use]
    pub fn shown<'a>(&self, identity: &'a TlsIdentity) -> &'a TlsIdentity {
        let Some(delegate) = identity.delegate() else { return identity };
        let Some(me) = self.long_term_keys.iter().position(|key| *key == delegate.owner) else { return identity };
        if identity.spki().is_ok_and(|key| self.names_client_key(me, &key)) { identity } else { &delegate.identity }
    }

    /// Whether a client that proves `key` counts as any member of the group.
    #[must_use]
    pub fn is_client_key_of_any(&self, key: &Spki) -> bool {
        self.long_term_keys.contains(key) || (self.look)().iter().flatten().any(|contact| contact.client_key == *key)
    }

    /// Connects to a member for one protocol, presenting `identity`. Tries the member's contacts in order, until one
    /// leads to a server with the member's key.
    pub async fn dial(
        &self,
        member: ReplicaId,
        identity: &TlsIdentity,
        protocol: &[u8],
    ) -> Result<TlsStream<TcpStream>, DialError> {
        let (identity, mut failed) = (self.shown(identity), Vec::new());
        for contact in self.contacts(member) {
            match contact.dial_member(self.long_term_key(member), identity, protocol).await {
                Ok(stream) => return Ok(stream),
                Err(error) => failed.push((contact.address, error)),
            }
        }
        Err(DialError(failed))
    }
}

impl std::fmt::Debug for Directory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Directory").field(&(self.look)()).finish()
    }
}

impl Contact {
    fn rewritten(self, rewritten: &BTreeMap<String, String>) -> Self {
        Self { address: rewritten.get(&self.address).cloned().unwrap_or(self.address), ..self }
    }

    /// Connects to this contact's address for one ALPN protocol, presenting `identity`.
    ///
    /// # Errors
    /// The address does not answer, or the server there has another key than the contact names.
    pub async fn dial(&self, identity: &TlsIdentity, protocol: &[u8]) -> Result<TlsStream<TcpStream>, TlsError> {
        let trust = ServerTrust::Pinned(self.server_key.clone());
        tls::dial(&self.address, tls::client_config(Some(identity), protocol, trust)?).await
    }

    /// Connects like [`Self::dial`]. If the server has another key than the contact names, dials again and accepts a
    /// TLS key that the member's `long_term_key` has signed (a delegate).
    pub async fn dial_member(
        &self,
        long_term_key: Option<&Spki>,
        identity: &TlsIdentity,
        protocol: &[u8],
    ) -> Result<TlsStream<TcpStream>, TlsError> {
        match (self.dial(identity, protocol).await, long_term_key) {
            (Err(error), Some(owner)) if error.is_other_key() => {
                let config = tls::client_config_for_delegate(identity, protocol, owner.clone())?;
                // If the second handshake is refused too, report the first error, the wrong key. If the second
                // connection merely breaks, report that: it shows nothing about the key.
                let is_verdict = |second: &TlsError| matches!(second, TlsError::Protocol(_));
                tls::dial(&self.address, config)
                    .await
                    .map_err(|second| if is_verdict(&second) { error } else { second })
            }
            (dialled, _) => dialled,
        }
    }
}

/// The cached contacts, and the configurations that they were computed from.
struct Known<C> {
    configs: Vec<Arc<C>>,
    contacts: Arc<Contacts>,
}

impl<C> Known<C> {
    /// Recomputes the contacts if the configurations have changed. Any host can trigger a lookup by dialling, so
    /// unchanged configurations are not read again.
    fn update(&mut self, configs: Vec<Arc<C>>, group: &impl Members<Config = C>, rewritten: &BTreeMap<String, String>) {
        let is_same = |(left, right): (&Arc<C>, &Arc<C>)| Arc::ptr_eq(left, right);
        if configs.len() == self.configs.len() && configs.iter().zip(&self.configs).all(is_same) {
            return;
        }
        let of_group: Vec<_> = configs.iter().filter_map(|config| group.contacts_in(config)).collect();
        if !of_group.is_empty() {
            self.contacts = Arc::new(contacts_of(of_group, rewritten));
        }
        self.configs = configs;
    }
}

/// Merges the contacts that several configurations give for one group into a list of distinct contacts for each member,
/// and applies the address overrides `rewritten`.
fn contacts_of(configs: impl IntoIterator<Item = Vec<Contact>>, rewritten: &BTreeMap<String, String>) -> Contacts {
    let mut contacts = Contacts::new();
    for members in configs {
        contacts.resize_with(members.len(), Vec::new);
        for (known, member) in contacts.iter_mut().zip(members) {
            let contact = member.rewritten(rewritten);
            if !known.contains(&contact) {
                known.push(contact);
            }
        }
    }
    contacts
}

fn reasons(failed: &[(String, TlsError)]) -> String {
    if failed.is_empty() {
        return "no channel configuration says how it is reached".to_owned();
    }
    let reasons: Vec<_> = failed.iter().map(|(address, error)| format!("{address}: {error}")).collect();
    reasons.join("; ")
}
