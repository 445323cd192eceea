//! How a node starts and crashes.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use blockcutter::Level;
use channel_life::life::{Found, Input, Life, Scope, Span, Survey};
use channel_life::recovery::is_by_recovery;
use fabric_proto::ChannelId;

use super::chain::{Era, Ledger};
use super::state::memory::{Hosted, Role};
use super::state::node::Process;
use super::{Happening, HostedId, NODES, World};
use crate::queue::Place;

impl World {
    pub(super) fn process(&self, place: Place) -> Option<&Process> {
        self.nodes[place].process.as_ref()
    }

    pub(super) fn process_mut(&mut self, place: Place) -> Option<&mut Process> {
        self.nodes[place].process.as_mut()
    }

    pub(super) fn hosted(&self, (place, group): HostedId) -> Option<&Hosted> {
        self.process(place)?.groups.get(&group)
    }

    pub(super) fn hosted_mut(&mut self, (place, group): HostedId) -> Option<&mut Hosted> {
        self.process_mut(place)?.groups.get_mut(&group)
    }

    /// Whether the frontend here, standalone or the node's own, can have a session with the other.
    pub(super) fn reaches(&self, place: Place, other: Place) -> bool {
        !self.nodes[place].cut_off_from.contains(&other)
    }

    pub(super) fn role(&self, place: Place, id: &ChannelId) -> Option<&Role> {
        self.process(place)?.roles.get(id)
    }

    pub(super) fn ledger(&self, place: Place, id: &ChannelId) -> Ledger {
        self.nodes[place].disk.ledgers.get(id).cloned().unwrap_or_default()
    }

    /// The ledger from which the node serves readers. A plain follower serves none.
    pub(super) fn served(&self, place: Place, id: &ChannelId) -> Option<Ledger> {
        self.kept_up(place, id).filter(|_| !matches!(self.role(place, id), Some(Role::Following { .. })))
    }

    /// The ledger of a channel that the node orders or follows.
    pub(super) fn kept_up(&self, place: Place, id: &ChannelId) -> Option<Ledger> {
        matches!(self.role(place, id)?, Role::Ordering { .. } | Role::Following { .. } | Role::Relaying { .. })
            .then(|| self.ledger(place, id))
    }

    pub(super) fn start(&mut self, place: Place) {
        if self.process(place).is_some() {
            return;
        }
        self.note(|| format!("{place} starts"));
        let (number, life) = (
            self.next_number(),
            Life::new(self.quiescence_time, if place < NODES { Scope::Ordered } else { Scope::Frontend }),
        );
        let (roles, groups, remembered, monitors, signers, followers, destinations, fast_forwards) = Default::default();
        self.nodes[place].process = Some(Process {
            number,
            life,
            roles,
            groups,
            remembered,
            monitors,
            signers,
            is_gathering: false,
            followers,
            destinations,
            fast_forwards,
        });
        let Some(mut found) = self.import(place) else { return };
        for id in self.nodes[place].disk.removing.clone() {
            drop(self.tell(place, Input::ResumeRemoval(id), None));
        }
        let joined: Vec<ChannelId> = self.nodes[place].disk.joined.keys().cloned().collect();
        found.extend(joined.into_iter().map(|id| (id.clone(), Found::Joined(self.survey(place, &id)))));
        drop(self.tell(place, Input::Start(found), None));
        self.after_delay(Happening::Tick(place, number));
    }

    /// It starts again by itself, as under a supervisor.
    pub(super) fn crash(&mut self, place: Place) {
        self.stop(place);
        let down =
            Duration::from_millis(if self.random.bool() { self.random.u64(..500) } else { self.random.u64(..20_000) });
        self.queue.after(self.now, down, Happening::Start(place));
    }

    pub(super) fn stop(&mut self, place: Place) {
        self.note(|| format!("{place} stops"));
        (self.nodes[place].process, self.nodes[place].fuse) = (None, None);
    }

    pub(super) fn survey(&mut self, place: Place, id: &ChannelId) -> Survey {
        let (may_close, disk) = (self.agreed_level([place]) >= Level::GUARDED, &mut self.nodes[place].disk);
        let (Some(join), ledger) = (disk.joined.get(id), disk.ledgers.entry(id.clone()).or_default()) else {
            return Survey::default();
        };
        if join.tip.number == 0 && ledger.newest.is_none() {
            *ledger = Ledger { newest: Some(Rc::clone(join)), next: 1, ..Ledger::default() };
        }
        let (height, next) = (ledger.height(), ledger.next);
        let eras = if height > join.tip.number { ledger.spans() } else { Vec::new() };
        let ends = eras.iter().skip(1).map(|later| later.founded_at.number).chain([height.saturating_sub(1)]);
        let span = |(era, last): (&Rc<Era>, u64)| Span {
            founded_at: era.founded_at,
            has_begun: last > era.founded_at.number && ledger.at(last).is_some_and(|block| block.is_ordered()),
            is_given_up: last > era.founded_at.number
                && ledger.at(last).is_some_and(|it| is_by_recovery(&it.outline())),
            group: era.group.id(),
            configured: era.group.id(),
            members: era.group.plain_id(),
            is_member: era.replica_at(place).is_some(),
            has_folder: disk.groups.contains_key(&era.group.id()),
            has_other_orderers: true,
            may_close,
        };
        Survey {
            genesis: eras.first().map(|era| era.genesis).unwrap_or_default(),
            height,
            next,
            spans: eras.iter().zip(ends).map(span).collect(),
            left: disk.left.get(id).cloned().unwrap_or_default(),
            notes: Arc::new(disk.notes.clone()),
            fenced: disk.fenced.clone(),
            mark: disk.marks.get(id).copied(),
        }
    }
}
