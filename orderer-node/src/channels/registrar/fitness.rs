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

impl Inner {
    /// Refuses a join with an identity that the channel does not accept. A follower's authority may be missing from the
    /// block: the orderers check its requests against their newest configuration.
    pub(super) fn check_join(&self, join: &JoinBlock) -> Result<(), String> {
        let duty = if self.is_member(&join.config) { Duty::Order } else { Duty::Follow };
        match rejection(&self.keys.identity, &join.config, duty) {
            Some(rejection) if duty == Duty::Order || !rejection.is_stranger() => {
                let hint = "; if a later configuration accepts it, join with the newest config block";
                Err(format!("{rejection}{}", if rejection.is_expiry() { "" } else { hint }))
            }
            _ => Ok(()),
        }
    }

    /// All reasons, as one text. May read files.
    pub(super) fn failure(&self, id: &ChannelId) -> Option<String> {
        let entries = self.entries();
        let reasons = match entries.get(id)? {
            Entry::Failed { why, .. } => vec![why.clone()],
            Entry::Consenter { group, channel, .. } => {
                let (group, channel) = (*group, Arc::clone(channel));
                drop(entries);
                self.consenter_failures(group, &channel)
            }
            Entry::Follower { following, .. } => {
                let following = following.clone();
                drop(entries);
                self.follower_failures(&following)
            }
            Entry::Changing { .. } | Entry::Removing => Vec::new(),
        };
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    fn consenter_failures(&self, group: GroupId, channel: &JoinedChannel) -> Vec<String> {
        let config = channel.newest_config();
        let mut reasons = Vec::from_iter(rejection(&self.keys.identity, &config, Duty::Order).map(|it| it.to_string()));
        if channel.served.has_outage(Outage::NoQuorum) {
            reasons.push("no quorum of its consenters answers, so clients are sent to other orderers".to_owned());
        }
        // Links outlast a change of keys, and any channel of the group may name the new ones.
        if let Some(hosted) = self.hosting.find(group).filter(|hosted| !hosted.has_quorum())
            && let Some(us) = config.consenters().get(hosted.me.index()).filter(|_| channel.moved.borrow().is_none())
        {
            reasons.extend(self.tls_keys().mismatch(us));
        }
        reasons
    }

    fn follower_failures(&self, following: &Following) -> Vec<String> {
        let config = Arc::clone(&following.progress.config.borrow());
        let is_forbidden = following.progress.is_forbidden.load(Ordering::Relaxed);
        let rejection = rejection(&self.keys.identity, &config, Duty::Follow);
        let rejection = rejection.filter(|rejection| is_forbidden || !rejection.is_stranger());
        let seat = following.seat.load().as_ref().map(ToString::to_string);
        rejection.map(|rejection| rejection.to_string()).into_iter().chain(seat).collect()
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
        if let Some(rejection) = rejection.as_ref().filter(|_| rejection != logged) {
            tracing::error!(channel = %channel.served.id(), "{rejection}");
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
