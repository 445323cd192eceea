//! Finds out whether this node's identity or keys keep it from its work for a channel.

mod identity;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use block_store::group::OrderingGroup;
use channel_life::serving::Sources;
use channel_life::trial::Inquiry;
use fabric_channel::{ChannelConfig, Consenter};
use fabric_proto::ChannelId;
use frontend_shim::channels::Outage;
use frontend_shim::identity::signing::SigningIdentity;

use self::identity::{Duty, Rejection, rejection};
use super::renewal::Renewals;
use crate::channel_table::ChannelView;
use crate::channel_table::entry::Entry;
use crate::channel_table::following::Following;
use crate::channel_table::intended_consenter::IntendedConsenter;
use crate::data_folder::join_block::{JoinBlock, OurKeys, group_of};
use crate::execution::joined::JoinedChannel;
use crate::groups::hosting::Hosting;
use crate::life_lock::{LifeLock, Work};

/// What is wrong with this node on one channel.
#[derive(Debug, Default)]
struct Findings {
    /// Why this node cannot do its work for the channel. These make the node unready.
    failures: Vec<String>,
    /// What the operator should correct, although the node works for the channel.
    warnings: Vec<String>,
}

impl Findings {
    fn add(&mut self, spoils_work: bool, what: impl ToString) {
        let list = if spoils_work { &mut self.failures } else { &mut self.warnings };
        list.push(what.to_string());
    }
}

impl OurKeys {
    /// Checks this node's signing identity against a configuration. Returns the failures that would keep it from
    /// ordering, and the warnings.
    pub(crate) fn findings(&self, config: &ChannelConfig, is_member: bool) -> (Vec<String>, Vec<String>) {
        let (duty, mut findings) = (if is_member { Duty::Order } else { Duty::Follow }, Findings::default());
        if let Some(rejection) = self.rejection(config, duty) {
            findings.add(is_member && rejection.bars_join(duty), rejection);
        }
        (findings.failures, findings.warnings)
    }

    fn rejection(&self, config: &ChannelConfig, duty: Duty) -> Option<Rejection> {
        rejection(&self.identity.current(), config, duty)
    }

    /// Refuses a renewed identity that the channel would reject, if it accepts the old one or rejects it for a lesser
    /// reason.
    pub(crate) fn check_renewal(
        &self,
        old: &SigningIdentity,
        new: &SigningIdentity,
        config: &ChannelConfig,
        is_member: bool,
    ) -> Result<(), String> {
        let duties: &[Duty] = match (is_member, self.may_vote) {
            (true, _) => &[Duty::Order],
            (false, true) => &[Duty::Follow],
            (false, false) => &[Duty::Follow, Duty::Update],
        };
        let worse = duties.iter().find_map(|&duty| {
            let is_worse = |new: &Rejection| {
                rejection(old, config, duty).is_none_or(|old| new.bars_join(duty) && !old.bars_join(duty))
            };
            rejection(new, config, duty).filter(is_worse)
        });
        worse.map_or(Ok(()), |it| Err(format!("with it, {it}")))
    }
}

/// Checks this node's identity and keys against the configurations of its channels.
#[derive(Debug)]
pub(crate) struct Fitness {
    pub(super) table: ChannelView,
    pub(super) hosting: Arc<Hosting>,
    pub(super) keys: OurKeys,
    pub(super) renewals: Arc<Renewals>,
    pub(super) life: Arc<LifeLock>,
}

impl Fitness {
    /// Refuses a join with an identity that the channel does not accept.
    pub(crate) fn check_join(&self, join: &JoinBlock) -> Result<(), String> {
        let duty = if self.is_member(&join.config) { Duty::Order } else { Duty::Follow };
        match self.keys.rejection(&join.config, duty) {
            Some(rejection) if rejection.bars_join(duty) => {
                Err(format!("{rejection}; if a later configuration accepts it, join with the newest config block"))
            }
            _ => Ok(()),
        }
    }

    /// The flaws of this node's identity and keys that do not stop its work for the channel. May read files.
    pub(crate) fn warnings(&self, id: &ChannelId) -> Vec<String> {
        let entries = self.table.entries();
        match entries.get(id) {
            Some(Entry::Consenter { channel, .. }) => {
                let channel = Arc::clone(channel);
                drop(entries);
                self.consenter_warnings(&channel)
            }
            Some(Entry::Follower { following, .. }) => {
                let following = following.clone();
                drop(entries);
                self.follower_findings(&following).warnings
            }
            _ => Vec::new(),
        }
    }

    fn consenter_warnings(&self, channel: &JoinedChannel) -> Vec<String> {
        let rejection = self.keys.rejection(&channel.served.config(), Duty::Order).filter(|it| !it.spoils_blocks);
        rejection.iter().map(ToString::to_string).collect()
    }

    /// Explains why the channel does not count this node's block signatures. Gives a general text if the cause is not
    /// found.
    pub(crate) fn identity_fault(&self, config: &ChannelConfig) -> String {
        let rejection = self.keys.rejection(config, Duty::Order);
        rejection
            .map_or_else(|| "the channel does not accept the identity of this node".to_owned(), |it| it.to_string())
    }

    /// Describes the mismatch of TLS keys for which the other members refuse this node's links, if there is one.
    pub(crate) fn link_fault(&self, us: &Consenter) -> Option<String> {
        self.renewals.tls_keys.load().mismatch(us)
    }

    /// The followed channels that need the operator, each with cause and remedy: the channel may count on this node as
    /// a consenter, or its orderers give this node no more blocks.
    pub(crate) fn omissions_as_follower(&self) -> Vec<(ChannelId, String)> {
        let omission = |(id, entry): (&ChannelId, &Entry)| {
            let Entry::Follower { following, .. } = entry else { return None };
            let intended = following.intended.load_full().filter(|intended| is_omission(intended, following));
            let why = match following.progress.sources() {
                Sources::Refuse if following.relayed.is_none() => Some(LOCKED_OUT),
                Sources::Silent => Some(CUT_OFF),
                _ => None,
            };
            let expired = || {
                following
                    .relayed
                    .as_ref()
                    .and_then(|_| self.renewals.distrust_of_nodes(&following.progress.config.borrow()))
            };
            Some((
                id.clone(),
                intended.map(|intended| intended.to_string()).or_else(expired).or_else(|| why.map(str::to_owned))?,
            ))
        };
        self.table.entries().iter().filter_map(omission).collect()
    }

    /// Checks whether an incoming inquiry is the probe that this node has sent to a consenter's address, which shows
    /// that the address leads here.
    pub(crate) fn on_inquiry(&self, inquiry: &Inquiry) {
        if let Some(Entry::Follower { following, .. }) = self.table.entries().get(&inquiry.channel) {
            following.intended.load().iter().for_each(|intended| intended.on_inquiry(inquiry));
        }
    }

    /// What is wrong with the identity or keys of a follower, if that spoils its work.
    pub(crate) fn follower_fault(&self, following: &Following) -> Option<String> {
        let is_suspect = following.progress.is_forbidden.load(Ordering::Relaxed)
            || following.intended.load().is_some()
            || following.group_under_other_keys.is_some();
        let failures = is_suspect.then(|| self.follower_findings(following).failures)?;
        (!failures.is_empty()).then(|| failures.join("; "))
    }

    /// What is wrong with the identity and keys of a follower. A rejected identity is a failure only if the orderers
    /// have refused it ever since the join, because a node that was later removed from one channel may still order
    /// others.
    fn follower_findings(&self, following: &Following) -> Findings {
        let (config, mut findings) = (Arc::clone(&following.progress.config.borrow()), Findings::default());
        // A consenter that was started with the wrong keys must not look ready as a follower, or a rolling deployment
        // would go on and take the other consenters out too.
        if let Some(group) = following.group_under_other_keys.as_ref().filter(|group| group.is_of(&config)) {
            findings.add(following.relayed.is_none(), lost_membership(group));
        }
        let is_forbidden = following.progress.is_forbidden.load(Ordering::Relaxed);
        let never_worked = is_forbidden && following.ledger.height().saturating_sub(1) <= following.join_number;
        // Always warn of a standalone frontend's bad identity. Its blocks are pushed to it, so no refusal would reveal
        // the flaw until the identity is needed, and its serving state never does.
        let is_frontend = !self.keys.may_vote && following.relayed.is_some();
        let of_updates = || is_frontend.then(|| self.keys.rejection(&config, Duty::Update)).flatten();
        match self.keys.rejection(&config, Duty::Follow).or_else(of_updates) {
            Some(rejection) if is_frontend => findings.add(false, rejection),
            Some(rejection) if is_forbidden || !rejection.is_stranger() => findings.add(never_worked, rejection),
            // The orderers refuse an identity that our configuration accepts. They do not send this node the
            // configuration that took its right away.
            None if is_forbidden => findings.add(false, LOCKED_OUT),
            _ => {}
        }
        if let Some(intended) = following.intended.load().as_ref().filter(|intended| !is_omission(intended, following))
        {
            findings.add(intended.is_certain(), intended);
        }
        findings
    }

    fn is_member(&self, config: &ChannelConfig) -> bool {
        group_of(config).is_ok_and(|group| self.keys.membership(&group).is_some())
    }
}

const LOCKED_OUT: &str = "the channel's orderers refuse to send it blocks (FORBIDDEN): its identity must satisfy \
                          /Channel/Readers of the newest configuration, and must not have expired. If it has left for \
                          good, remove the channel here";

const CUT_OFF: &str = "none of the channel's orderers answers, so its newest blocks may be missing here. If this node's \
                       organisation was removed from the channel, they may refuse its TLS certificate: then remove the \
                       channel here. Otherwise start them, or check their addresses, the firewall and the clock of this \
                       machine";

/// The message for a node whose data folder is a consenter's, but whose keys are not. It also covers a node that was
/// removed while it was down: if the orderers refuse it, it never learns of its removal.
fn lost_membership(group: &OrderingGroup) -> String {
    format!(
        "the data folder is that of a consenter in group {}, but this node's keys are no consenter's, so it only \
         follows. If it is still meant to be one, do not remove the channel: give it its own MSP folder, TLS keys and \
         data folder, or name its new key in a config update. If an update has removed it from the consenters, and it \
         cannot pull that block, remove the channel here",
        group.id()
    )
}

/// Should the suspicion that this follower is meant to be a consenter fail only `/readyz?all`, and not the channel's
/// serving state? That state shows no guesses, and for a relayed channel it is only about serving clients.
fn is_omission(intended: &IntendedConsenter, following: &Following) -> bool {
    intended.may_be_this_node() && (!intended.is_certain() || following.relayed.is_some())
}

/// Sends the clients of a channel elsewhere while the block signatures of this node do not count in it.
pub(crate) async fn watch_consenter(keys: OurKeys, channel: Arc<JoinedChannel>) {
    let (mut sequences, mut logged) = (channel.served.watch_sequence(), None);
    let mut renewals = keys.identity.watch_renewals();
    loop {
        sequences.mark_unchanged();
        let rejection = keys.rejection(&channel.newest_config(), Duty::Order);
        channel.served.set_outage(Outage::RejectedIdentity, rejection.as_ref().is_some_and(|it| it.spoils_blocks));
        match rejection.as_ref().filter(|_| rejection != logged) {
            Some(new) if new.spoils_blocks => tracing::error!(channel = %channel.served.id(), "{new}"),
            Some(new) => tracing::warn!(channel = %channel.served.id(), "{new}"),
            None => {}
        }
        logged = rejection;
        tokio::select! {
            changed = sequences.changed() => if changed.is_err() { return },
            // The wait cannot fail, because `keys` owns the sender.
            _ = renewals.changed() => {}
        }
    }
}

/// Under each configuration, looks for the consenter that this follower is meant to be.
pub(crate) async fn watch_follower(weak: Weak<Fitness>, following: Following) {
    let mut configs = following.progress.config.subscribe();
    loop {
        let config = Arc::clone(&configs.borrow_and_update());
        let Some(fitness) = weak.upgrade() else { return };
        let is_member = fitness.is_member(&config);
        following.is_member.store(is_member, Ordering::Relaxed);
        let others = if is_member { &[] } else { config.consenters() };
        let others: Vec<_> = others.iter().map(|other| (other, fitness.hosting.dialled(other.address()))).collect();
        if let Some(rejection) = fitness.keys.rejection(&config, Duty::Follow).filter(|it| !it.is_stranger()) {
            tracing::warn!(channel = %config.channel_id(), "{rejection}");
        }
        let keys = fitness.renewals.tls_keys.load_full();
        drop(fitness);
        let looking = async {
            following.intended.store(None);
            if let Some(intended) = keys.find_intended_consenter(others).await.map(Arc::new) {
                tracing::warn!(channel = %config.channel_id(), "{intended}");
                following.intended.store(Some(Arc::clone(&intended)));
                let found = weak.upgrade().map(|it| (it.hosting.dialled(intended.address()), Arc::clone(&it.life)));
                if let Some((address, life)) = found {
                    // Wait until the step that started this task has put the channel into the channel table. Before
                    // that, this node would not recognise its own probe.
                    drop(life.hold(Work::Node("looking for the consenter that it is meant to be")).await);
                    keys.find_probe_receiver(&intended, &address, config.channel_id()).await;
                }
            }
            std::future::pending().await
        };
        tokio::select! {
            () = looking => {}
            // The wait cannot fail, because `following` owns the sender.
            _ = configs.changed() => {}
        }
    }
}
