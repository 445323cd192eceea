//! Finds omissions: tasks that an operator has still to do, although the channel is served.
//!
//! The channel goes on meanwhile, but its group tolerates one fault less, or this node's copy ages. So `/readyz?all`
//! fails until the task is done.

use std::collections::BTreeMap;

use blockcutter::update_rule::Signers;
use channel_life::guard;
use channel_life::serving::Presence;
use fabric_channel::{ChannelConfig, Consenter};
use fabric_proto::ChannelId;
use frontend_shim::status::Counters;
use serde::Serialize;

use super::Health;
use crate::groups::hosting::HostedGroup;
use crate::warning::{Subject, Warning};

/// Something that the operator has still to do for a channel. Each variant holds the cause with its remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Omission {
    /// A file of a running journal is missing or damaged, so a restart would cost this node its vote.
    FlawedJournal(String),
    /// This node waits for its readmission to a former group of the channel. A stop would prolong the wait.
    Rejoining(String),
    Other(String),
}

impl Omission {
    #[must_use]
    pub fn text(&self) -> &str {
        let (Self::FlawedJournal(text) | Self::Rejoining(text) | Self::Other(text)) = self;
        text
    }
}

impl Health {
    /// For each channel, the most serious task that the operator has still to do, if any.
    pub(crate) fn omissions(&self, counters: &Counters) -> BTreeMap<ChannelId, Omission> {
        let rejoining = self.table.expected_rejoins().into_iter().filter_map(|(group, id)| {
            match self.hosting.member_state(group) {
                Ok(member_state) if member_state.votes => None,
                Ok(_) => Some((
                    id,
                    Omission::Rejoining(format!("this node does not vote yet in the former group {group}: wait")),
                )),
                Err(error) => Some((id, Omission::Other(error.to_string()))),
            }
        });
        let hosted = self.hosting.list().into_iter().flat_map(|hosted| self.omissions_in(&hosted));
        let served = |why: String| self.channels.list().into_iter().map(move |it| (it.id().clone(), why.clone()));
        let refused = self
            .renewals
            .expired_authorities()
            .into_iter()
            .chain(self.renewals.distrust_of_clients().into_iter().flat_map(served));
        let unsent = self.channels.list().into_iter();
        let unsent =
            unsent.filter_map(|it| Some((it.id().clone(), unsent_block(it.traffic().longest_unsent_block()?))));
        let distrusted = self.channels.list().into_iter();
        let distrusted = distrusted
            .filter_map(|it| Some((it.id().clone(), self.renewals.distrust_of_listeners(&it.config(), counters)?)));
        let faults = unsent.chain(self.hosting.failed_starts()).chain(hosted).chain(refused).chain(distrusted);
        let flawed = self.hosting.list().into_iter().flat_map(|hosted| hosted.flawed_journal());
        let others = faults.chain(self.fitness.omissions_as_follower()).map(|(id, text)| (id, Omission::Other(text)));
        // The map keeps the last entry for each channel, so the omissions that `/ok-to-stop` depends on must come last.
        others.chain(rejoining).chain(flawed).collect()
    }

    /// The channels whose peers are certain to refuse this node's TLS certificate, each with the reason. Expiry is left
    /// out: no rolling restart spreads it, and a wrong clock here would take the node from its clients.
    pub(crate) fn refusals_by_peers(&self) -> BTreeMap<ChannelId, String> {
        let mut refusals = BTreeMap::new();
        if let Some(why) = self.renewals.lack_of_server_usage() {
            return self.channels.list().iter().map(|it| (it.id().clone(), why.clone())).collect();
        }
        if !self.renewals.has_one_listener() || !self.hosting.collects() {
            return refusals;
        }
        for hosted in self.hosting.list() {
            let host = &hosted.group.sessions;
            for (id, channel) in host.channels.list().iter() {
                let config = channel.served.config();
                let us = config.consenters().get(hosted.me.index()).filter(|_| host.group.is_of(&config));
                refusals.extend(
                    us.and_then(|us| self.renewals.distrust_of_files(&config, us)).map(|why| (id.clone(), why)),
                );
            }
        }
        refusals
    }

    /// The channels whose peers can get blocks only from this node, with the remedy. That may be intended, so it does
    /// not fail readiness.
    pub(crate) fn sole_endpoints(&self) -> BTreeMap<ChannelId, String> {
        let mut channels = BTreeMap::new();
        for hosted in self.hosting.list().into_iter().filter(|_| self.hosting.collects()) {
            let host = &hosted.group.sessions;
            for (id, channel) in host.channels.list().iter() {
                let config = channel.served.config();
                let us = config.consenters().get(hosted.me.index()).filter(|_| host.group.is_of(&config));
                let sole = self.table.guard_findings(id).and_then(|found| found.sole_endpoint.clone());
                if us.zip(sole).is_some_and(|(us, sole)| us.address().eq_ignore_ascii_case(&sole)) {
                    channels.insert(id.clone(), SOLE_ENDPOINT.to_owned());
                }
            }
        }
        channels
    }

    /// Warns of linked members that sign no blocks of a channel that is open here, or have other blocks. Only their own
    /// status says why.
    pub(crate) fn idle_consenters(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for hosted in self.hosting.list() {
            let (host, presences) = (&hosted.group.sessions, hosted.presences());
            let own = host.keyring.reports().own();
            for (id, _) in
                host.channels.list().iter().filter(|(_, it)| *it.open.borrow() && it.moved.borrow().is_none())
            {
                for (member, presence) in presences.iter().filter(|(member, _)| *member != hosted.me) {
                    let what = match presence {
                        Presence::Reporting(it) if it.contradicts(&own, id) => "has other blocks than this node",
                        Presence::Reporting(it) if !it.channels.contains(id) => "signs none of its blocks",
                        _ => continue,
                    };
                    warnings.extend(host.group.consenter(*member).map(|it| {
                        Warning::of_channel(
                            id,
                            format!("consenter {} at {} {what}: see its status", it.id, it.address()),
                        )
                    }));
                }
            }
        }
        warnings
    }

    /// Warns if a channel lists this node's address as an endpoint although the node serves no clients. It is only a
    /// warning, because a proxy at that address may send clients elsewhere.
    pub(crate) fn unserved_endpoints(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for hosted in self.hosting.list().into_iter().filter(|_| !self.hosting.collects()) {
            let host = &hosted.group.sessions;
            for (id, channel) in host.channels.list().iter() {
                let config = channel.served.config();
                let us = config.consenters().get(hosted.me.index()).filter(|_| host.group.is_of(&config));
                let address = us.map(Consenter::address).filter(|ours| config.endpoints().any(|it| it == ours));
                warnings.extend(address.map(|address| Warning {
                    subject: Subject::Reach(Some(id.to_string())),
                    text: format!(
                        "its endpoint {address} is the address of this node, which serves no clients: set \
                         BFT.EmbeddedFrontend, or name other endpoints (`channel update endpoints`)"
                    ),
                }));
            }
        }
        warnings
    }

    fn omissions_in(&self, hosted: &HostedGroup) -> Vec<(ChannelId, String)> {
        let host = &hosted.group.sessions;
        let open = host.validator.open_channels();
        let ours = open.iter().filter(|(_, config)| host.group.is_of(config));
        let omissions = ours.filter_map(|(id, config)| {
            if let Some(channel) = host.channels.get(id) {
                let us = config.consenters().get(hosted.me.index())?;
                let outgrown = || hosted.group.replica.checkpoints.is_outgrown().then(|| OUTGROWN.to_owned());
                let distrust =
                    || self.renewals.distrust_of_peers(config, us).or_else(|| self.renewals.lost_authority(config, us));
                let fault = self.fitness.link_fault(us).or_else(distrust).or_else(outgrown);
                return Some((id.clone(), fault.or_else(|| void_signatures(config, &channel.served.signers(), us))?));
            }
            (hosted.orders_for_others(id) && !self.table.entries().contains_key(id))
                .then(|| (id.clone(), NOT_JOINED.to_owned()))
        });
        omissions.collect()
    }
}

impl HostedGroup {
    fn flawed_journal(&self) -> Vec<(ChannelId, Omission)> {
        let Some(flaw) = self.group.replica.damage.journal_flaw() else { return Vec::new() };
        let why = format!(
            "this node would lose its vote at a restart ({flaw}): restart it only if the channel has enough other \
             consenters, and they all pass /readyz?all (docs/backup-and-recovery.md#a-damaged-journal)"
        );
        self.group
            .sessions
            .channels
            .list()
            .keys()
            .map(|id| (id.clone(), Omission::FlawedJournal(why.clone())))
            .collect()
    }

    /// Does the group order this channel, and does at least one correct member report having it? The group's state
    /// alone does not tell, because a channel that was removed everywhere stays open in it.
    pub(super) fn orders_for_others(&self, id: &ChannelId) -> bool {
        let host = &self.group.sessions;
        let keepers = || {
            let has_it = |it: &Presence| matches!(it, Presence::Reporting(it) if it.channels.contains(id));
            self.presences().into_iter().filter(|(_, it)| has_it(it)).map(|(member, _)| member).collect()
        };
        host.validator.open_channels().get(id).is_some_and(|config| host.group.is_of(config))
            && host.view.is_believable(keepers())
    }
}

/// On type BFT, explains why this node's block signatures do not count, if the channel rejects the certificate that it
/// lists for this node. Peers go by that certificate, however valid the one in the node's files is.
fn void_signatures(config: &ChannelConfig, signers: &Signers, us: &Consenter) -> Option<String> {
    us.identity.as_ref()?;
    let why = guard::signature_counts(config, signers, us).err()?;
    Some(format!(
        "the block signatures of this node do not count, since the channel names it with a certificate that it does not \
         accept ({why}): name a valid one with `orderer renew` (docs/consenters.md#renew-a-certificate). If its key \
         may be stolen, replace that instead (docs/consenters.md#replace-the-enrolment-key)"
    ))
}

fn unsent_block(bytes: u64) -> String {
    format!(
        "a block of {bytes} bytes was not sent, and no peer gets past it here: raise General.MaxSendMsgSize above that, \
         and restart this node. A block can be larger than the AbsoluteMaxBytes of its channel"
    )
}

const OUTGROWN: &str = "the state of its group is too large for a checkpoint, so the journal grows: lower the batch sizes \
                        or timeouts of the group's channels, or move some to another group (docs/reference/limits.md)";

const SOLE_ENDPOINT: &str = "its peers get no blocks while this node is away, since it is the only endpoint that they can \
                             use: plan for that pause, or add or correct other endpoints (`channel update endpoints`)";

const NOT_JOINED: &str = "this node is one of its consenters, but has not joined it: join it with the newest config block \
                          (docs/channels.md#osnadmin)";
