//! The one access rule for every way of reading blocks.
//! Those are subscriptions, single blocks and block readers.
//!
//! The channel's newest configuration at this node decides, whichever group the caller names and whenever it connected:
//!
//! | the configuration names | what the caller may have |
//! |---|---|
//! | the caller as a consenter | everything |
//! | an orderer organisation whose TLS authority issued the caller's certificate | what frontends are sent |
//! | neither, but the caller is a member of this group | our signatures of the group's blocks, without bodies |
//! | neither | nothing |
//!
//! The third row is for a removed consenter. It ordered these blocks with us, including the one that removed it, and
//! knows their content. It needs our signatures to certify that block and leave the group cleanly, however late it
//! comes. Until that block is certified it may also [read the blocks](super::block_server).
//!
//! A member is identified by its TLS key or its delegate when it connects, and by its pinned key from then on, so a new TLS key ends no
//! open connection. An idle group remembers TLS keys that have since been replaced; a caller with such a key does not
//! count as a consenter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use block_store::group::link_keys_of;
use bytes::Bytes;
use fabric_channel::{Certificate, ChannelConfig, Consenter};
use fabric_proto::ChannelId;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use mod_smart::ReplicaId;
use mod_smart::id::Sponsor;
use replica_host::tls::{Spki, TlsError};

use super::{Caller, SessionHost};
use crate::execution::joined::JoinedChannel;

/// What a caller may have of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    /// It is a consenter.
    Consenter,
    /// It is a frontend of an orderer organisation.
    Frontend,
    /// It has ordered the channel with this group, and is no consenter any more.
    FormerMember,
}

/// Why a caller may have nothing of a channel.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "config sequence {sequence} of channel {channel} names no orderer organisation whose TLS authority issued this certificate, and no consenter with its key"
)]
pub(crate) struct NoRight {
    channel: ChannelId,
    sequence: u64,
}

/// The caller at the other end of a connection.
#[derive(Debug)]
pub(crate) struct Reader {
    who: Who,
    /// Its place in the view, if it connected with the current key of a member.
    replica: Option<ReplicaId>,
    /// A result is valid until the channel's configuration changes.
    cached: Mutex<BTreeMap<ChannelId, CachedRight>>,
}

/// Weak, because a configuration keeps all its successors alive, and a session may last for months.
type CachedRight = (Weak<ChannelConfig>, Result<Right, NoRight>);

#[derive(Debug)]
enum Who {
    /// Our own process.
    Ours,
    Other {
        /// The TLS key that it has.
        key: Spki,
        /// None if it does not parse as Fabric reads certificates: then no organisation has issued it.
        certificate: Option<Box<Certificate>>,
        /// The pinned key of the member of the group that it is, if it is one.
        member: Option<Bytes>,
        /// Did the newest configuration of some channel name its TLS key when it came?
        was_named: bool,
    },
}

impl Reader {
    /// Identifies a caller of this group.
    ///
    /// # Errors
    /// The certificate has no key that could be read.
    pub(crate) fn new(host: &SessionHost, caller: &Caller) -> Result<Self, TlsError> {
        let who = match caller {
            Caller::Embedded => Who::Ours,
            Caller::Tls(certificate) => {
                let key = Spki::of_owner(certificate)?;
                let certificate = Certificate::from_der(certificate).ok().map(Box::new);
                let member = host.member_of_key(&key).map(|member| member.pinned_key().clone());
                let names = |config: &Arc<ChannelConfig>| config.consenters().iter().any(|it| has_tls_key(it, &key));
                let was_named = member.is_some() && host.newest_configs().iter().any(names);
                Who::Other { key, certificate, member, was_named }
            }
        };
        let replica = match &who {
            Who::Ours => Some(host.me),
            Who::Other { key, was_named, .. } => host.replica_of_key(key).filter(|_| *was_named),
        };
        Ok(Self { who, replica, cached: Mutex::default() })
    }

    pub(super) const fn replica(&self) -> Option<ReplicaId> {
        self.replica
    }

    /// Is it our own process?
    pub(super) const fn is_ours(&self) -> bool {
        matches!(self.who, Who::Ours)
    }

    /// Is it a member of the group?
    pub(super) const fn is_member(&self) -> bool {
        matches!(self.who, Who::Ours | Who::Other { member: Some(_), .. })
    }

    /// What it may have of this channel now. May read files.
    ///
    /// # Errors
    /// Nothing, and why.
    pub(crate) fn right(&self, channel: &JoinedChannel) -> Result<Right, NoRight> {
        let config = channel.newest_config();
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((by, right)) = cached.get(config.channel_id())
            && by.as_ptr() == Arc::as_ptr(&config)
        {
            return right.clone();
        }
        let right = self.who.right_under(&config);
        cached.insert(config.channel_id().clone(), (Arc::downgrade(&config), right.clone()));
        right
    }

    /// Waits until it may have something of this channel.
    pub(crate) async fn gains(&self, channel: &JoinedChannel) {
        self.wait_for_right(channel, |right| right.as_ref().ok().copied()).await;
    }

    /// Waits until it may have nothing of this channel any more.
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
            // The channel owns the sender, so the wait cannot fail.
            let _ = sequences.changed().await;
        }
    }
}

impl Who {
    /// The rule in the table above.
    fn right_under(&self, config: &ChannelConfig) -> Result<Right, NoRight> {
        let Self::Other { key, certificate, member, was_named } = self else { return Ok(Right::Consenter) };
        let is_caller = |consenter: &Consenter| {
            (*was_named && member.as_ref() == Some(consenter.pinned_key())) || has_tls_key(consenter, key)
        };
        if config.consenters().iter().any(is_caller) {
            Ok(Right::Consenter)
        } else if issuers(certificate.as_deref(), config).next().is_some() {
            Ok(Right::Frontend)
        } else if member.is_some() {
            Ok(Right::FormerMember)
        } else {
            Err(NoRight { channel: config.channel_id().clone(), sequence: config.sequence() })
        }
    }
}

/// What the caller is under this configuration, by its certificate alone.
pub(crate) fn right_of(caller: &Caller, config: &ChannelConfig) -> Option<Right> {
    let Caller::Tls(shown) = caller else { return Some(Right::Consenter) };
    let certificate = Certificate::from_der(shown).ok().map(Box::new);
    let who = Spki::of_owner(shown).map(|key| Who::Other { key, certificate, member: None, was_named: false });
    who.ok()?.right_under(config).ok()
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
    /// May this caller have a session with the group? Members always may, and so may any caller that may read one of
    /// its channels.
    ///
    /// # Errors
    /// Why not, for the caller.
    pub(super) fn check_session(&self, reader: &Reader) -> Result<(), String> {
        let configs = self.newest_configs();
        if reader.is_member() || configs.iter().any(|config| reader.who.right_under(config).is_ok()) {
            return Ok(());
        }
        let why = configs.iter().find_map(|config| reader.who.right_under(config).err());
        Err(why.map_or_else(|| "this ordering group has no channel here".to_owned(), |why| why.to_string()))
    }

    /// Who answers for the caller's frontends: the member, or else the organisations that have issued its certificate. One
    /// that lists another's authority as its own thus does not come to share with that one's frontends.
    pub(super) fn sponsor_of(&self, reader: &Reader) -> Sponsor {
        let Who::Other { certificate, member, .. } = &reader.who else { return Sponsor::named([""]) };
        if let Some(key) = member {
            return Sponsor::named([key]);
        }
        let configs = self.newest_configs();
        let issuers = configs.iter().flat_map(|config| issuers(certificate.as_deref(), config));
        Sponsor::named(issuers.collect::<BTreeSet<_>>())
    }

    /// Waits until a caller may have no session any more, and says why.
    pub(super) async fn loses_session(&self, reader: &Reader) -> String {
        let mut configured = self.configured.subscribe();
        loop {
            configured.mark_unchanged();
            if let Err(why) = self.check_session(reader) {
                return why;
            }
            // The sender is ours.
            let _ = configured.changed().await;
        }
    }

    /// Lets frontends in and ends sessions as the configurations say, until the group ends. What happens in other
    /// groups counts, too: a channel that has moved is configured there.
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

    /// The member that shows this TLS key, as the configurations say now; or did, when the last of them named the
    /// group.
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
    use crate::channels::catch_up::tests::world::{World, channel};

    #[tokio::test]
    async fn a_session_keeps_no_configuration_alive() {
        let world = World::new();
        let host = world.host(1, &world.ledger());
        let (reader, joined) = (Reader::new(&host, &Caller::Embedded).unwrap(), host.channels.get(&channel()).unwrap());
        let holders = Arc::strong_count(&joined.newest_config());
        assert!(reader.right(&joined).is_ok());
        assert_eq!(Arc::strong_count(&joined.newest_config()), holders);
    }
}
