//! What must hold for the model peer of each channel, and whenever the operator has finished a procedure.
//!
//! A group and an instance have one decision, ever. Every certified block extends the model peer's chain, has no
//! envelope twice unless its first block is pruned, and has none that was sent for another chain of the name. What a frontend has acknowledged gets
//! into a certified block. No node deletes the chain that its operator has joined. After each procedure every node has
//! every block and votes in each of its groups that can work, and every channel orders an envelope.

use std::fmt::Write as _;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use channel_life::serving::Verdict;
use channel_life::trial::GroupReplies;
use fabric_proto::common::HeaderType;
use fabric_proto::{ChannelId, canonical};

use super::chain::{Block, Era, Route};
use super::{NODES, World};
use crate::channel::genesis::payload;
use crate::checkers::Violation;
use crate::queue::Place;

impl World {
    /// Sends a new envelope for the chain that exists under the name, if it is that of the route.
    pub(super) fn send_envelope(&mut self, route: &Route, is_of_peer: bool) -> u64 {
        let id = route.era.channel();
        let (envelope, number) = (self.new_envelope(id), self.numbers);
        if is_of_peer {
            self.on_sent(id, &envelope);
        }
        self.note(|| format!("envelope {number} of {id} goes to group {}", route.era.group.id()));
        self.submit(route, route.envelopes(route.era.config.sequence(), envelope))
    }

    pub(super) fn new_envelope(&mut self, id: &ChannelId) -> Bytes {
        let (kind, creator) = (HeaderType::EndorserTransaction, Bytes::from_static(b"client"));
        canonical::encode(&payload(id.as_str(), kind, creator, self.next_number(), vec![1]), b"signature")
    }

    pub(super) fn on_sent(&mut self, id: &ChannelId, envelope: &Bytes) {
        self.peers.get_mut(id).into_iter().for_each(|peer| _ = peer.sent.insert(envelope.clone()));
    }

    /// A disaster loses what was acknowledged and is in no block.
    pub(super) fn forgive(&mut self) {
        self.submissions.clear();
        self.peers.values_mut().for_each(|peer| peer.owed.clear());
    }

    pub(super) fn on_acknowledged(&mut self, envelope: &Bytes) {
        self.peers
            .values_mut()
            .filter(|peer| peer.sent.contains(envelope))
            .for_each(|peer| _ = peer.owed.insert(envelope.clone()));
    }

    pub(super) fn on_certified(&mut self, block: &Rc<Block>) {
        let (id, number) = (block.era.channel(), block.tip.number);
        let Some(peer) = self.peers.get_mut(id).filter(|peer| peer.newest.era.genesis == block.era.genesis) else {
            return;
        };
        if peer.newest.follows(block.tip) {
            return;
        }
        if block.parent.as_ref().is_none_or(|parent| parent.tip != peer.newest.tip) {
            return self.violate(
                "one chain",
                format!("block {number} of {id} is certified and does not fit the peer's chain"),
            );
        }
        let parent = std::mem::replace(&mut peer.newest, Rc::clone(block));
        peer.owed.retain(|envelope| !block.data.contains(envelope));
        if block.era.number != number
            && let Some(envelope) = block.data.iter().find(|envelope| !peer.commit(envelope))
        {
            let origin = parent.holding(envelope).map_or("another chain".to_owned(), |it| format!("block {it}"));
            self.violate("validity", format!("block {number} of {id} has an envelope of {origin}"));
        }
        // The later blocks under a configuration have the same signers.
        if parent.era.number == parent.tip.number
            && let Err(why) =
                block.delivered().map_err(|it| it.to_string()).and_then(|it| parent.verifier().verify(id, &it))
        {
            self.violate("validity", format!("peers refuse block {number} of {id}: {why}"));
        }
    }

    /// Whether a node is well and says so: it follows, or has the channel open and votes, also in the former groups
    /// that can work.
    fn is_ready(&self, place: Place, id: &ChannelId) -> bool {
        if self.late == Some((place, id.clone())) || self.is_faulty(place) {
            return true;
        }
        let (Some(peer), Some(ledger)) = (self.peers.get(id), self.kept_up(place, id)) else { return false };
        let (newest, era) = (&peer.newest, &peer.newest.era);
        let orders =
            || self.route(place, id).is_some_and(|route| self.member_state((place, route.era.group.id())).votes);
        let is_back = |era: &Rc<Era>| {
            era.replica_at(place).is_none()
                || self.member_state((place, era.group.id())).votes
                || !GroupReplies { view: era.group.view(), replies: &self.collect_replies(&era.group, id) }
                    .can_readmit()
        };
        ledger.certified().is_some_and(|block| block.tip == newest.tip)
            && (era.replica_at(place).is_none() || orders())
            && self.verdict(place, id).is_some_and(Verdict::is_well)
            && (self.faulty.is_some() || ledger.spans().iter().all(is_back))
    }

    pub(super) fn end_faults(&mut self) -> Result<(), Violation> {
        self.nodes.iter_mut().for_each(|node| (node.fuse, node.refusal_after) = (None, None));
        self.wait_for("liveness", "every node runs", |world| (0..NODES).all(|place| world.process(place).is_some()))
    }

    /// Ends all faults, and waits until every node is ready and nothing is owed. Then each channel must order an
    /// envelope.
    pub(super) fn settle(&mut self) -> Result<(), Violation> {
        self.end_faults()?;
        let ids: Vec<ChannelId> = self.peers.keys().cloned().collect();
        self.wait_until_ready()?;
        for id in &ids {
            let mut sent = None;
            self.wait_for("liveness", "an envelope is acknowledged", |world| {
                match sent.map(|number| world.is_acknowledged(number)) {
                    Some(Some(true)) => return true,
                    Some(None) => {}
                    None | Some(Some(false)) => {
                        sent = world.any_route(id).map(|route| world.send_envelope(&route, true))
                    }
                }
                false
            })?;
        }
        self.wait_until_nothing_is_owed()?;
        self.wait_until_ready()
    }

    pub(super) fn wait_until_ready(&mut self) -> Result<(), Violation> {
        self.wait_for("liveness", "every node is ready, with every block", |world| {
            world.peers.keys().all(|id| (0..NODES).all(|place| world.is_ready(place, id)))
        })
    }

    pub(super) fn wait_until_nothing_is_owed(&mut self) -> Result<(), Violation> {
        self.wait_for("acknowledged", "all that was acknowledged is delivered", |world| {
            world.peers.values().all(|it| it.owed.is_empty())
        })
    }

    /// In the end no group runs that orders no channel, unless it has lost its quorum and waits with a request.
    pub(super) fn check_quiescence(&mut self) -> Result<(), Violation> {
        let mut asleep_since = None;
        self.wait_for("rest", "the groups without channels sleep", |world| {
            let orders = |place, group| {
                world.peers.keys().filter_map(|id| world.route(place, id)).any(|it| it.era.group.id() == group)
            };
            let holds = |hosted_id| world.group_state(hosted_id).is_some_and(|state| state.holds_requests);
            let is_lost = |group| (0..NODES).filter(|place| world.member_state((*place, group)).votes).count() < 3;
            let is_asleep = world.histories.keys().all(|&group| {
                let is_quiescent = |place| world.run_of((place, group)).is_none() || orders(place, group);
                (0..NODES).all(is_quiescent) || is_lost(group) && (0..NODES).any(|place| holds((place, group)))
            });
            asleep_since = is_asleep.then(|| asleep_since.unwrap_or(world.now));
            asleep_since.is_some_and(|since| world.now >= since.after(world.quiescence_time))
        })
    }

    /// Through a correct node that says that it takes envelopes.
    pub(super) fn any_route(&mut self, id: &ChannelId) -> Option<Route> {
        let first = self.random.usize(..NODES);
        let takes =
            |place: &Place| !self.is_faulty(*place) && self.verdict(*place, id).is_some_and(Verdict::takes_envelopes);
        (0..NODES).map(|at| (first + at) % NODES).filter(takes).find_map(|place| self.route(place, id))
    }

    pub(super) fn wait_for(
        &mut self,
        property: &'static str,
        what: &str,
        is_so: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), Violation> {
        if self.run_until(TIMEOUT, is_so) {
            return Ok(());
        }
        let state = self.describe();
        self.note(|| state);
        Err(Violation { property, what: format!("waited in vain until {what}") })
    }

    fn describe(&self) -> String {
        let mut text = String::from("the state:");
        self.peers.iter().for_each(|(id, peer)| _ = write!(text, "\n  {} envelopes of {id} are owed", peer.owed.len()));
        for (place, process) in (0..self.nodes.len()).filter_map(|place| Some((place, self.process(place)?))) {
            for (id, role) in &process.roles {
                let ledger = self.ledger(place, id);
                _ = write!(text, "\n  {place} {id}: {role:?}, height {}, {} certified", ledger.height(), ledger.next);
            }
            for (group, hosted) in &process.groups {
                let Some(run) = &hosted.run else { continue };
                let channels: Vec<_> =
                    hosted.channels.iter().map(|(id, it)| (id.as_str(), it.is_open, it.has_moved)).collect();
                let (delivered, is_silent, pending) =
                    (run.replica.delivered(), run.replica.is_silent(), run.replica.pending());
                _ = write!(
                    text,
                    "\n  {place} {group}: delivered {delivered}, silent {is_silent}, pending {pending:?}, {channels:?}"
                );
            }
        }
        text
    }
}

const TIMEOUT: Duration = Duration::from_secs(180);
