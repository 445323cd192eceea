//! Finds what an operator has still to do, and no verdict shows.
//!
//! The channel goes on meanwhile, but its group tolerates one fault less, or this node's copy ages. So `/readyz?all`
//! fails until it is done.

use std::collections::BTreeMap;

use blockcutter::update_rule::Signers;
use channel_life::guard;
use channel_life::serving::Presence;
use fabric_channel::{ChannelConfig, Consenter};
use fabric_proto::ChannelId;
use frontend_shim::status::Counters;

use crate::channels::registrar::{HostedGroup, Inner, Registrar};
use crate::operations::status::subject::{Subject, Warning};
use crate::operations::status::{FLAWED_JOURNAL, REJOINING};

impl Registrar {
    /// What is still to be done for each channel, with the remedy.
    pub(crate) fn omissions(&self, counters: &Counters) -> BTreeMap<ChannelId, String> {
        let inner = &self.0;
        let rejoining =
            inner.remembered.expected().into_iter().filter_map(|(group, id)| match inner.hosting.standing(group) {
                Ok(standing) if standing.votes => None,
                Ok(_) => Some((id, format!("{REJOINING} in the former group {group}: wait"))),
                Err(error) => Some((id, error.to_string())),
            });
        let hosted = inner.hosting.list().into_iter().flat_map(|hosted| inner.omissions_in(&hosted));
        let served = |why: String| inner.channels.list().into_iter().map(move |it| (it.id().clone(), why.clone()));
        let refused =
            inner.expired_authorities().into_iter().chain(inner.distrust_of_clients().into_iter().flat_map(served));
        let unsent = inner.channels.list().into_iter();
        let unsent =
            unsent.filter_map(|it| Some((it.id().clone(), unsent_block(it.traffic().longest_unsent_block()?))));
        let distrusted = inner.channels.list().into_iter();
        let distrusted =
            distrusted.filter_map(|it| Some((it.id().clone(), inner.distrust_of_listeners(&it.config(), counters)?)));
        let faults = unsent.chain(inner.hosting.failed_starts()).chain(hosted).chain(refused).chain(distrusted);
        let flawed = inner.hosting.list().into_iter().flat_map(|hosted| hosted.flawed_journal());
        // The last one of a channel counts, and `/ok-to-stop` goes by those about a former group or a journal.
        faults.chain(inner.omissions_as_follower()).chain(rejoining).chain(flawed).collect()
    }

    /// The omissions that keep a channel's peers away for certain. Expiry is left out: no rolling restart spreads it,
    /// and a wrong clock here would take the node from its clients.
    pub(crate) fn refusals_by_peers(&self) -> BTreeMap<ChannelId, String> {
        let (inner, mut refusals) = (&self.0, BTreeMap::new());
        if let Some(why) = inner.lack_of_server_usage() {
            return inner.channels.list().iter().map(|it| (it.id().clone(), why.clone())).collect();
        }
        if !inner.has_one_listener() || !inner.hosting.collects() {
            return refusals;
        }
        for hosted in inner.hosting.list() {
            let host = &hosted.group.sessions;
            for (id, channel) in host.channels.list().iter() {
                let config = channel.served.config();
                let us = config.consenters().get(hosted.me.index()).filter(|_| host.group.is_of(&config));
                refusals.extend(us.and_then(|us| inner.distrust_of_files(&config, us)).map(|why| (id.clone(), why)));
            }
        }
        refusals
    }

    /// The channels whose peers get blocks only here, with the remedy. That may be meant, so it is no omission.
    pub(crate) fn sole_endpoints(&self) -> BTreeMap<ChannelId, String> {
        let (inner, mut channels) = (&self.0, BTreeMap::new());
        for hosted in inner.hosting.list().into_iter().filter(|_| inner.hosting.collects()) {
            let host = &hosted.group.sessions;
            for (id, channel) in host.channels.list().iter() {
                let config = channel.served.config();
                let us = config.consenters().get(hosted.me.index()).filter(|_| host.group.is_of(&config));
                let sole = inner.findings(id).and_then(|found| found.sole_endpoint.clone());
                if us.zip(sole).is_some_and(|(us, sole)| us.address().eq_ignore_ascii_case(&sole)) {
                    channels.insert(id.clone(), SOLE_ENDPOINT.to_owned());
                }
            }
        }
        channels
    }
}

impl Inner {
    /// Warns of members that are linked and do no work for a channel that is open here. Only their own status says why.
    pub(in crate::channels::registrar) fn idle_consenters(&self) -> Vec<Warning> {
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

    /// Warns of endpoints at this consenter's address, if it serves no clients. A proxy there may take them elsewhere.
    pub(in crate::channels::registrar) fn unserved_endpoints(&self) -> Vec<Warning> {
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
                let distrust = || self.distrust_of_peers(config, us).or_else(|| self.lost_authority(config, us));
                let fault = self.link_fault(us).or_else(distrust).or_else(outgrown);
                return Some((id.clone(), fault.or_else(|| void_signatures(config, &channel.served.signers(), us))?));
            }
            (hosted.orders_for_others(id) && !self.entries().contains_key(id))
                .then(|| (id.clone(), NOT_JOINED.to_owned()))
        });
        omissions.collect()
    }
}

impl HostedGroup {
    fn flawed_journal(&self) -> Vec<(ChannelId, String)> {
        let Some(flaw) = self.group.replica.damage.journal_flaw() else { return Vec::new() };
        let why = format!(
            "{FLAWED_JOURNAL} ({flaw}): restart it only if the channel has enough other consenters, and they all pass \
             /readyz?all (docs/backup-and-recovery.md#a-damaged-journal)"
        );
        self.group.sessions.channels.list().keys().map(|id| (id.clone(), why.clone())).collect()
    }

    /// Does the group order this channel, and a correct member have it? One that was removed everywhere stays open in
    /// the group's state.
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

/// On type BFT peers go by the certificate that the channel names, however valid the one in the node's files is.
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
