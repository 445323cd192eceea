//! What a node's process remembers of its channels and groups.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use block_store::group::OrderingGroup;
use blockcutter::{Command, Ordering, Output, Rules, Tip};
use bytes::Bytes;
use channel_life::life::RolePeriod;
use channel_life::missed_move::Searches;
use channel_life::report::MemberReport;
use channel_life::takeover::Wait;
use fabric_proto::ChannelId;
use frontend_client::dispatch::Dispatcher;
use frontend_client::executed::Noted;
use mod_smart::{Digest, GroupId, InstanceId, Replica, ReplicaId, Time};
use replica_host::replica::own_requests::OwnRequests;

use crate::lives::chain::{Block, Era, Route};
use crate::queue::Place;

/// What the node does for a channel. Its role_period is taken when its end is reported.
#[derive(Clone, Debug)]
pub(in crate::lives) enum Role {
    Ordering { group: GroupId, role_period: Option<RolePeriod>, searches: Searches },
    Following { role_period: Option<RolePeriod> },
    Relaying { span: usize, role_period: Option<RolePeriod> },
    Waiting,
    Failed,
}

/// A group that runs at a node, or is on call there.
pub(in crate::lives) struct Hosted {
    pub group: OrderingGroup,
    /// In the order of the view.
    pub members: Vec<Place>,
    pub channels: BTreeMap<ChannelId, Attached>,
    pub run: Option<Run>,
    /// When it fell asleep, and up to which instance it had no backlog then.
    pub slept: (Time, InstanceId),
}

/// A channel in a group.
pub(in crate::lives) struct Attached {
    pub era: Rc<Era>,
    pub vote: Option<Command>,
    pub takeover: Option<Wait>,
    pub takeover_awaits: Vec<String>,
    pub is_open: bool,
    pub has_moved: bool,
    /// Since when the members have not agreed on the value of the block that is fetched next.
    pub unclear_since: Option<Time>,
}

/// The states of a group after each of its decisions.
pub(in crate::lives) type History = Vec<Rc<State>>;

pub(in crate::lives) struct State {
    pub requests: Vec<Digest>,
    pub ordering: Ordering,
    pub rules: Rules,
    pub blocks: Vec<Rc<Block>>,
    pub noted: Noted,
    pub outputs: Vec<Output>,
    pub backlog: Vec<BacklogEntry>,
}

impl Attached {
    pub fn new(era: &Rc<Era>, vote: Option<Command>, has_moved: bool) -> Self {
        Self {
            era: Rc::clone(era),
            vote,
            takeover: None,
            takeover_awaits: Vec::new(),
            is_open: false,
            has_moved,
            unclear_since: None,
        }
    }
}

impl State {
    pub fn first(group: &OrderingGroup) -> Rc<Self> {
        let view = group.view().clone();
        let ordering = if group.has_marks() { Ordering::new(view) } else { Ordering::without_marks(view) };
        Rc::new(Self {
            requests: Vec::new(),
            rules: ordering.rules(),
            ordering,
            blocks: Vec::new(),
            noted: Noted::default(),
            outputs: Vec::new(),
            backlog: Vec::new(),
        })
    }

    pub fn has_closed_since(&self, before: &Self) -> bool {
        self.rules.closings().bases().any(|(id, base)| base > before.rules.closings().base(id))
    }

    pub fn tip(&self, id: &ChannelId) -> Option<Tip> {
        self.ordering.tip(id)
    }
}

/// A replica from its start to its end.
pub(in crate::lives) struct Run {
    pub me: ReplicaId,
    pub replica: Replica,
    pub since: Time,
    pub own_requests: OwnRequests,
    pub dispatcher: Dispatcher<Admitted>,
    /// When each client's envelope came that has not left the dispatcher, by the number of its call.
    pub calls: BTreeMap<u64, Time>,
    /// The last delivery that each member has reported, and when.
    pub claims: BTreeMap<ReplicaId, (InstanceId, Time)>,
    /// When each of its own requests was last asked for.
    pub asked: BTreeMap<Bytes, Time>,
    pub wake_at: Option<Time>,
    pub state: Rc<State>,
    pub backlog: Vec<BacklogEntry>,
    pub links: u64,
    pub is_noted: bool,
    /// How many of its own empty requests it has seen decided.
    pub witnessed: u64,
    /// What it had delivered when it last asked for a decision, to be readmitted.
    pub no_op_at: InstanceId,
    pub trials: usize,
    /// What it has last told the other members.
    pub report: Option<Arc<MemberReport>>,
}

/// An envelope that a group has ordered after its channel had moved.
#[derive(Clone, Debug)]
pub(in crate::lives) struct BacklogEntry {
    pub channel: ChannelId,
    pub sequence: u64,
    pub envelope: Bytes,
    pub submission: Option<u64>,
    /// When the node first tried to pass it on.
    pub since: Option<Time>,
    pub is_spooled: bool,
    /// Does it come from the disk, or from the history that a restored node catches up with?
    pub is_replay: bool,
}

impl BacklogEntry {
    pub fn spooled(&self) -> Self {
        Self { is_spooled: true, is_replay: true, ..Self::new(&self.channel, self.sequence, &self.envelope) }
    }

    pub fn new(channel: &ChannelId, sequence: u64, envelope: &Bytes) -> Self {
        Self {
            channel: channel.clone(),
            sequence,
            envelope: envelope.clone(),
            submission: None,
            since: None,
            is_spooled: false,
            is_replay: false,
        }
    }
}

/// An envelope with what its frontend knew of the channel when it came.
#[derive(Clone, Debug)]
pub(in crate::lives) struct Admitted {
    pub route: Route,
    pub envelope: Bytes,
    /// The number of the client's call that waits for it. None waits for a forwarded copy.
    pub call: Option<u64>,
}
