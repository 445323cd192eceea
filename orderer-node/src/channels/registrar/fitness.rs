//! Finds out why this node cannot do its work for a channel.

mod identity;
mod seat;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use fabric_channel::ChannelConfig;
use fabric_proto::ChannelId;
use frontend_shim::channels::Outage;
use frontend_shim::identity::signing::SigningIdentity;
use mod_smart::GroupId;

use self::identity::{Duty, rejection};
pub(super) use self::seat::Seat;
use self::seat::TlsKeys;
use super::join_block::{JoinBlock, group_of};
use super::{Entry, Following, Inner};
use crate::execution::joined::JoinedChannel;

/// What is wrong with this node on one channel.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Why it cannot do its work. These make it unready.
    pub(super) failures: Vec<String>,
    /// What its operator should correct, although it does its work.
    pub(super) warnings: Vec<String>,
}

impl Findings {
    fn add(&mut self, spoils_work: bool, what: impl ToString) {
        let list = if spoils_work { &mut self.failures } else { &mut self.warnings };
        list.push(what.to_string());
    }
}

impl Inner {
    /// Refuses a join with an identity that the channel does not accept.
    pub(super) fn check_join(&self, join: &JoinBlock) -> Result<(), String> {
        let duty = if self.is_member(&join.config) { Duty::Order } else { Duty::Follow };
        match rejection(&self.keys.identity, &join.config, duty) {
            Some(rejection) if rejection.bars_join(duty) => {
                Err(format!("{rejection}; if a later configuration accepts it, join with the newest config block"))
            }
            _ => Ok(()),
        }
    }

    /// May read files.
    pub(super) fn findings(&self, id: &ChannelId) -> Findings {
        let entries = self.entries();
        match entries.get(id) {
            Some(Entry::Failed { why, .. }) => Findings { failures: vec![why.clone()], warnings: Vec::new() },
            Some(Entry::Consenter { group, channel, .. }) => {
                let (group, channel) = (*group, Arc::clone(channel));
                drop(entries);
                self.consenter_findings(group, &channel)
            }
            Some(Entry::Follower { following, .. }) => {
                let following = following.clone();
                drop(entries);
                self.follower_findings(&following)
            }
            Some(Entry::Changing { .. } | Entry::Removing) | None => Findings::default(),
        }
    }

    fn consenter_findings(&self, group: GroupId, channel: &JoinedChannel) -> Findings {
        let (config, mut findings) = (channel.newest_config(), Findings::default());
        if let Some(rejection) = rejection(&self.keys.identity, &config, Duty::Order) {
            findings.add(rejection.spoils_blocks, rejection);
        }
        if channel.served.has_outage(Outage::NoQuorum) {
            findings.add(true, "no quorum of its consenters answers, so clients are sent to other orderers");
        }
        // Links outlast a change of keys, and any channel of the group may name the new ones.
        if let Some(hosted) = self.hosting.find(group).filter(|hosted| !hosted.has_quorum())
            && let Some(us) = config.consenters().get(hosted.me.index()).filter(|_| channel.moved.borrow().is_none())
        {
            findings.failures.extend(self.tls_keys().mismatch(us));
        }
        findings
    }

    /// A follower's identity is a failure only if the orderers have refused it since the join. A node that was removed
    /// from one channel later may still order others.
    fn follower_findings(&self, following: &Following) -> Findings {
        let (config, mut findings) = (Arc::clone(&following.progress.config.borrow()), Findings::default());
        let is_forbidden = following.progress.is_forbidden.load(Ordering::Relaxed);
        let never_worked = is_forbidden && following.ledger.height().saturating_sub(1) <= following.join_number;
        match rejection(&self.keys.identity, &config, Duty::Follow) {
            Some(rejection) if is_forbidden || !rejection.is_stranger() => findings.add(never_worked, rejection),
            // The configuration that took the right away is not sent to this node.
            None if is_forbidden => findings.add(
                false,
                "the channel's orderers refuse to send it blocks (FORBIDDEN): its identity must satisfy \
                 /Channel/Readers of the newest configuration",
            ),
            _ => {}
        }
        if let Some(seat) = following.seat.load().as_ref() {
            findings.add(seat.is_certain(), seat);
        }
        findings
    }

    fn is_member(&self, config: &ChannelConfig) -> bool {
        group_of(config).is_ok_and(|group| self.keys.membership(&group).is_some())
    }

    fn tls_keys(&self) -> TlsKeys {
        let listener = self.tls.as_ref().and_then(|tls| tls.spki().ok()).map(|key| key.der().clone());
        let cluster = self.keys.tls.as_ref().map(|key| key.spki_der().to_vec().into());
        TlsKeys::new(self.hosting.client_identity().clone(), cluster.or(listener))
    }
}

/// Sends the clients of a channel elsewhere while the block signatures of this node do not count in it.
pub(super) async fn watch_consenter(identity: Arc<SigningIdentity>, channel: Arc<JoinedChannel>) {
    let (mut sequences, mut logged) = (channel.served.watch_sequence(), None);
    loop {
        sequences.mark_unchanged();
        let rejection = rejection(&identity, &channel.newest_config(), Duty::Order);
        channel.served.set_outage(Outage::RejectedIdentity, rejection.as_ref().is_some_and(|it| it.spoils_blocks));
        match rejection.as_ref().filter(|_| rejection != logged) {
            Some(new) if new.spoils_blocks => tracing::error!(channel = %channel.served.id(), "{new}"),
            Some(new) => tracing::warn!(channel = %channel.served.id(), "{new}"),
            None => {}
        }
        logged = rejection;
        if sequences.changed().await.is_err() {
            return;
        }
    }
}

/// Looks for the seat of a follower under each configuration.
pub(super) async fn watch_follower(registrar: Weak<Inner>, following: Following) {
    let mut configs = following.progress.config.subscribe();
    loop {
        let config = Arc::clone(&configs.borrow_and_update());
        let Some(inner) = registrar.upgrade() else { return };
        let is_member = inner.is_member(&config);
        following.is_member.store(is_member, Ordering::Relaxed);
        let others = if is_member { &[] } else { config.consenters() };
        let others: Vec<_> = others.iter().map(|other| (other, inner.hosting.dialled(other.address()))).collect();
        if let Some(rejection) = rejection(&inner.keys.identity, &config, Duty::Follow).filter(|it| !it.is_stranger()) {
            tracing::warn!(channel = %config.channel_id(), "{rejection}");
        }
        let keys = inner.tls_keys();
        drop(inner);
        let looking = async {
            following.seat.store(None);
            if let Some(seat) = keys.find_seat(others).await {
                tracing::warn!(channel = %config.channel_id(), "{seat}");
                following.seat.store(Some(Arc::new(seat)));
            }
            std::future::pending().await
        };
        tokio::select! {
            () = looking => {}
            // `following` keeps the sender alive.
            _ = configs.changed() => {}
        }
    }
}
