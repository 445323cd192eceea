//! Dials the consenters of a proposed configuration, so that [`reach`] can tell whether they could continue the
//! channel. If they form a new group, they must also reach a consensus decision in a [trial](channel_life::trial).

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use block_store::group::{OrderingGroup, contact_of, enrolment_key_of};
use channel_life::guard::reach::{self, ConsenterProbe, Handshake, Session};
use channel_life::guard::{Known, Refusal};
use channel_life::trial::{GroupReplies, Outcome, Proposal, Reply, founders};
use fabric_channel::{ChannelConfig, Consenter};
use futures::future::join_all;
use mod_smart::{ReplicaId, Voters};
use replica_host::net::directory::{Contact, Directory};
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{ALPN_FRONTEND, Spki};
use tokio::time::{sleep, timeout};

use crate::admission::order::Order;
use crate::channels::Channel;
use crate::links::node_handle::NodeHandle;
use crate::links::trial::{self, ANSWER_TIMEOUT, OwnNode, Route, TrialConnection};

/// Probes the consenters of a new configuration, using the frontend's sessions with the present group.
pub(crate) struct ConsenterProber<'a> {
    pub(crate) group: &'a OrderingGroup,
    pub(crate) nodes: &'a [Arc<NodeHandle>],
    pub(crate) directory: &'a Directory,
    pub(crate) identity: &'a TlsIdentity,
    pub(crate) own_node: Option<&'a OwnNode>,
}

impl ConsenterProber<'_> {
    /// Checks that enough consenters of `next` are in reach to order the channel.
    pub(crate) async fn check(&self, next: &ChannelConfig) -> Result<(), Refusal> {
        let next_group = self.next_group(next)?;
        let probes = self.probe_all_consenters(next).await;
        match self.group.is_of(next) {
            true => reach::check_relink(next_group.view(), &probes),
            false => reach::check_move(next_group.view(), Voters::NONE, &probes),
        }
    }

    /// Checks an update that moves a channel to a new group of consenters. The group is started on trial, and must be
    /// seen to reach a decision and to sign a block validly.
    pub(crate) async fn try_move(&self, served: &Channel, next: &ChannelConfig, update: &Order) -> Result<(), Refusal> {
        let config = served.config();
        let current: &ChannelConfig = &config;
        let next_group = self.next_group(next)?;
        let (view, probes) = (next_group.view(), self.probe_all_consenters(next).await);
        reach::check_move(view, founders(current, next), &probes)?;
        let asking = probes.iter().map(|(consenter, seen)| self.inquire(consenter, *seen, &next_group, next));
        let (replies, connections): (Vec<_>, Vec<_>) = join_all(asking).await.into_iter().unzip();
        let group_replies = GroupReplies { view, replies: &replies };
        if group_replies.lacks_only_a_join(current, next) && self.do_all_consenters_answer(next).await {
            let channel = next.channel_id();
            tracing::warn!("channel {channel}: after this update it orders nothing until its new consenter has joined");
            return Ok(());
        }
        group_replies.check_move(current, next, SystemTime::now())?;
        let (signers, settings) =
            (served.signers(), served.settings().map(|noted| noted.settings.clone()).unwrap_or_default());
        let known = Known { signers: &signers, settings: &settings };
        let (sequence, envelope) = (update.sequence(), update.envelope().clone());
        let proposal = Proposal { may_be_new: group_replies.may_be_new(), sequence, envelope };
        let other_key = || Outcome(Err(Refusal::Stops("its address shows another TLS server key".to_owned())));
        let outcomes = probes.iter().map(|(_, seen)| (seen.handshake == Handshake::OtherKey).then(other_key));
        trial::propose(connections, outcomes.collect(), &next_group, next, known, &proposal).await
    }

    fn next_group(&self, next: &ChannelConfig) -> Result<OrderingGroup, Refusal> {
        self.group.coming(next).map_err(|error| Refusal::Stops(error.to_string()))
    }

    /// Whether every consenter of `next` answers at its address with the TLS key that `next` names. This node is
    /// dialled too, because so far no other node may have needed its address.
    async fn do_all_consenters_answer(&self, next: &ChannelConfig) -> bool {
        let dial = async |it| self.dial(&self.directory.rewrite_contact(contact_of(it)), None).await;
        join_all(next.consenters().iter().map(dial)).await.into_iter().all(|it| it == Handshake::NamedKey)
    }

    async fn inquire(
        &self,
        consenter: &Consenter,
        seen: ConsenterProbe,
        next_group: &OrderingGroup,
        next: &ChannelConfig,
    ) -> (Reply, Option<TrialConnection>) {
        let contact = self.directory.rewrite_contact(contact_of(consenter));
        let is_own = self.nodes.iter().any(|node| node.is_in_process() && self.is_at(node.replica, &contact));
        let route = match self.own_node {
            Some(own_node) if is_own => Route::Own(own_node),
            _ if seen.handshake == Handshake::NamedKey => {
                Route::Dial(contact, enrolment_key_of(consenter), self.directory.shown(self.identity))
            }
            _ => return (Reply::None, None),
        };
        trial::inquire(route, next_group, next.channel_id()).await
    }

    async fn probe_all_consenters<'c>(&self, next: &'c ChannelConfig) -> Vec<(&'c Consenter, ConsenterProbe)> {
        join_all(next.consenters().iter().map(async |it| (it, self.probe_consenter(it).await))).await
    }

    async fn probe_consenter(&self, consenter: &Consenter) -> ConsenterProbe {
        let contact = self.directory.rewrite_contact(contact_of(consenter));
        let Some(node) = self.member(|member, _| member.pinned_key() == consenter.pinned_key()) else {
            // No present member has this consenter's key. Look for a member that runs at the same address with another
            // signing key. A change from etcdraft to BFT is exempt: it identifies the same nodes by other keys, and has
            // a check of its own.
            let in_its_place = |member: &Consenter, replica| {
                member.identity.is_some() && consenter.identity.is_some() && self.is_at(replica, &contact)
            };
            let is_taken = self.member(in_its_place).is_some_and(NodeHandle::is_connected);
            let session = if is_taken { Session::OtherSigningKey } else { Session::None };
            return ConsenterProbe { handshake: self.dial(&contact, None).await, is_unchanged: false, session };
        };
        let known = self.directory.contacts(node.replica);
        let is_unchanged = known.contains(&contact);
        // A member may show TLS keys that its enrolment key vouches for, instead of those that the channel already
        // names. But keys that the update introduces must be the ones that it really uses.
        let keeps_keys =
            known.iter().any(|it| (&it.server_key, &it.client_key) == (&contact.server_key, &contact.client_key));
        let vouching = self.directory.long_term_key(node.replica).filter(|_| keeps_keys);
        // Do not dial our own node: many nodes cannot reach their own public address.
        let is_in_place = self.is_at(node.replica, &contact);
        let is_own = node.is_in_process() && is_in_place;
        let handshake = if is_own { Handshake::NamedKey } else { self.dial(&contact, vouching).await };
        let answers = handshake == Handshake::NamedKey;
        let session = || match node.client_key() {
            _ if !node.is_connected() && answers && is_in_place && !is_unchanged => Session::UnknownClientKey,
            _ if !node.is_connected() => Session::None,
            _ if vouching.is_some() => Session::Stands,
            Some(key) if key != *contact.client_key.der() => Session::OtherClientKey,
            None if answers => Session::UnknownClientKey,
            _ => Session::Stands,
        };
        // Wait briefly for a session with the member, and for its report of its TLS client key. Both may be on the way,
        // as after a crash or a change of consenters.
        let is_pending = || session() == Session::UnknownClientKey || answers && is_in_place && !node.is_connected();
        let settled = async {
            while is_pending() {
                node.signal_up();
                sleep(POLL_INTERVAL).await;
            }
        };
        drop(timeout(ANSWER_TIMEOUT, settled).await);
        ConsenterProbe { handshake, is_unchanged, session: session() }
    }

    fn member(&self, is_it: impl Fn(&Consenter, ReplicaId) -> bool) -> Option<&NodeHandle> {
        let is_it = |node: &&NodeHandle| self.group.consenter(node.replica).is_some_and(|it| is_it(it, node.replica));
        self.nodes.iter().map(Arc::as_ref).find(is_it)
    }

    fn is_at(&self, member: ReplicaId, contact: &Contact) -> bool {
        let known = self.directory.contacts(member);
        known.iter().any(|known| known.address == contact.address && known.server_key == contact.server_key)
    }

    async fn dial(&self, contact: &Contact, vouching: Option<&Spki>) -> Handshake {
        let dialling = contact.dial_member(vouching, self.directory.shown(self.identity), ALPN_FRONTEND);
        match timeout(ANSWER_TIMEOUT, dialling).await {
            Ok(Ok(_)) => Handshake::NamedKey,
            Ok(Err(error)) if error.is_other_key() => Handshake::OtherKey,
            Ok(Err(_)) | Err(_) => Handshake::None,
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(250);
