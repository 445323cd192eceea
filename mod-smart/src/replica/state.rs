//! The data of a replica: [`Replica`] and its parts.
//!
//! The parts are plain values with no reference back to the replica. The files in `replica/` add the methods that
//! handle events, and move data between the parts.

pub(super) mod catch_up;
pub(super) mod checkpoints;
pub(super) mod deadlines;
pub(super) mod distance;
pub(super) mod early_proposals;
pub(super) mod fetching;
pub(super) mod hand_over;
pub(super) mod history;
pub(super) mod incoming;
pub(super) mod instance;
pub(super) mod leader_timeout;
pub(super) mod pace;
pub(super) mod pending;
pub(super) mod pipeline;
pub(super) mod promises;
pub(super) mod readmission;
pub(super) mod regencies;
pub(super) mod shares;
pub(super) mod tentative;
pub(super) mod transfer;

use std::collections::BTreeMap;

use self::catch_up::{CatchUp, PeerState};
use self::checkpoints::Checkpoints;
use self::deadlines::Deadlines;
use self::distance::Distance;
use self::early_proposals::EarlyProposals;
use self::fetching::Fetching;
use self::hand_over::HandOvers;
use self::history::History;
use self::instance::Instances;
use self::leader_timeout::LeaderTimeout;
use self::pending::Pending;
use self::pipeline::Pipeline;
use self::promises::Promises;
use self::readmission::Readmission;
use self::regencies::Regencies;
use self::shares::Shares;
use self::tentative::Ahead;
use self::transfer::Transfer;
use super::dropped::Dropped;
use crate::id::{InstanceId, Regency, ReplicaId, Time};
use crate::limits::Limits;
use crate::quorum::View;
use crate::sessions::Sessions;

/// A replica of an ordering group.
#[derive(Debug)]
pub struct Replica {
    pub(super) me: ReplicaId,
    pub(super) view: View,
    pub(super) limits: Limits,
    pub(super) regencies: Regencies,
    /// The last delivered instance.
    pub(super) delivered: InstanceId,
    /// The proofs of the last deliveries.
    pub(super) history: History,
    pub(super) instances: Instances,
    pub(super) pending: Pending,
    pub(super) ahead: Ahead,
    pub(super) sessions: Sessions,
    pub(super) peers: BTreeMap<ReplicaId, PeerState>,
    pub(super) catch_up: CatchUp,
    pub(super) fetching: Fetching,
    pub(super) leader_timeout: LeaderTimeout,
    pub(super) deadlines: Deadlines,
    pub(super) distance: Distance,
    pub(super) shares: Shares,
    pub(super) pipeline: Pipeline,
    pub(super) early_proposals: EarlyProposals,
    pub(super) checkpoints: Checkpoints,
    pub(super) transfer: Transfer,
    pub(super) readmission: Readmission,
    pub(super) promises: Promises,
    pub(super) hand_overs: HandOvers,
    pub(super) status_due: Time,
    /// When a client session ended whose requests are still in the pool of pending requests. `None` if there is no such
    /// session.
    pub(super) ended_at: Option<Time>,
    /// The last delivered instance and the regency at the time when the full request pool last dropped bodies that no
    /// batch needs. No more can be dropped until either changes, so the pool is not searched again.
    pub(super) made_space_at: Option<(InstanceId, Regency)>,
    /// The message of the last event with the reason, if the replica dropped that message. Only the host reads this
    /// field.
    pub(super) dropped: Option<Dropped>,
}

impl Replica {
    /// A replica of a new group, with an empty history.
    ///
    /// # Panics
    /// `me` is no member of the view, or a limit contradicts another: a mistake of the program, not of its input.
    #[must_use]
    pub fn new(me: ReplicaId, view: View, limits: Limits) -> Self {
        assert!(view.has(me), "a replica is a member of its view");
        assert!(limits.instances_open_max >= 1 && limits.batch_requests_max >= 1 && limits.checkpoint_interval >= 1);
        assert!(limits.batch_requests_max <= crate::limits::BATCH_REQUESTS_MAX);
        assert!(limits.instances_open_max <= crate::limits::INSTANCES_OPEN_MAX as u64);
        Self {
            sessions: Sessions::with_capacity(limits.session_window, view.clients_max()),
            pending: Pending::new(me, limits.instances_open_max),
            me,
            view,
            limits,
            regencies: Regencies::default(),
            delivered: InstanceId(0),
            history: History::default(),
            instances: Instances::new(),
            ahead: Ahead::default(),
            peers: BTreeMap::new(),
            catch_up: CatchUp::default(),
            fetching: Fetching::default(),
            leader_timeout: LeaderTimeout::default(),
            deadlines: Deadlines::default(),
            distance: Distance::default(),
            shares: Shares::default(),
            pipeline: Pipeline::default(),
            early_proposals: EarlyProposals::default(),
            checkpoints: Checkpoints::default(),
            transfer: Transfer::default(),
            readmission: Readmission::default(),
            promises: Promises::default(),
            hand_overs: HandOvers::default(),
            status_due: Time(0),
            ended_at: None,
            made_space_at: None,
            dropped: None,
        }
    }
}
