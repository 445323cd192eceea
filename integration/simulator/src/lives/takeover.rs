//! Continues the chains of Fabric's orderers, by the real rules.

use std::rc::Rc;
use std::time::Duration;

use channel_life::life::{Event, Found, Input};
use channel_life::notes::Mark;
use channel_life::takeover;
use fabric_channel::Consenter;
use fabric_proto::ChannelId;

use super::chain::Ledger;
use super::state::memory::Role;
use super::state::node::{Disk, Node};
use super::{HostedId, World};
use crate::queue::Place;

impl World {
    /// Copies the old files at a start, and returns the channels for which that fails. None if the node crashes meanwhile.
    pub(super) fn import(&mut self, place: Place) -> Option<Vec<(ChannelId, Found)>> {
        let mut failed = Vec::new();
        for (id, newest) in self.nodes[place].disk.old_chains.clone() {
            let disk = &mut self.nodes[place].disk;
            if !takeover::imports(disk.marks.get(&id).copied(), disk.joined.contains_key(&id))
                || disk.removing.contains(&id)
            {
                continue;
            }
            let ledger = disk.ledgers.entry(id.clone()).or_default();
            let Some(newest) = newest else {
                failed.push((id, Found::NotTakenOver("its files are damaged".to_owned())));
                continue;
            };
            ledger.take_certified(&newest);
            let mark = Mark::Asking(ledger.next - 1);
            self.burn_fuse(place)?;
            self.nodes[place].disk.marks.insert(id.clone(), mark);
            self.burn_fuse(place)?;
            self.nodes[place].disk.joined.insert(id, Rc::clone(newest.at(0)?));
        }
        Some(failed)
    }

    /// Fetches the later blocks of the members that answer, and votes for the newest when it is time.
    pub(super) fn ask_to_go_on(
        &mut self,
        hosted_id @ (place, _): HostedId,
        id: &ChannelId,
        others: &[Option<Ledger>],
    ) -> Option<()> {
        let node = &mut self.nodes[place];
        let channel = node.process.as_mut()?.groups.get_mut(&hosted_id.1)?.channels.get_mut(id)?;
        let wait = channel.takeover.as_mut()?;
        if channel.is_open {
            channel.takeover = None;
            node.disk.end_takeover(id);
            return None;
        }
        let (era, ledger) = (&channel.era, node.disk.ledgers.get_mut(id)?);
        others.iter().flatten().filter_map(Ledger::certified).for_each(|block| ledger.take_certified(block));
        let level = era.members().filter(|it| others[*it].is_some()).filter_map(|it| era.replica_at(it)).collect();
        let absent = node.takes_over_without.iter().filter_map(|it| era.replica_at(*it)).collect();
        let awaited = wait.awaited(era.group.view(), level, absent);
        let consenters = awaited.iter().filter_map(|member| era.group.consenter(member));
        channel.takeover_awaits = consenters.map(Consenter::address).collect();
        let newest = ledger.newest.as_ref().filter(|_| awaited.is_empty())?;
        node.disk.marks.insert(id.clone(), Mark::Asking(newest.tip.number));
        channel.vote = Some(newest.opening_vote());
        Some(())
    }

    /// A follower reports the first block of a group once, and its role period goes on.
    pub(super) fn look_for_continuation(&mut self, place: Place, id: &ChannelId) -> Option<()> {
        let (Role::Following { role_period: Some(role_period) }
        | Role::Relaying { role_period: Some(role_period), .. }) = *self.role(place, id)?
        else {
            return None;
        };
        let Node { disk, process, .. } = &mut self.nodes[place];
        let follower = process.as_mut()?.followers.get_mut(id).filter(|it| it.is_taking_over)?;
        disk.ledgers.get(id)?.newest.as_ref().filter(|newest| newest.is_ordered())?;
        follower.is_taking_over = false;
        self.count("followers that saw a takeover end");
        self.tell_after(Duration::ZERO, place, Input::Event(id.clone(), role_period, Event::Continued));
        Some(())
    }
}

impl Disk {
    pub(super) fn end_takeover(&mut self, id: &ChannelId) {
        if let Some(&Mark::Asking(last)) = self.marks.get(id) {
            self.marks.insert(id.clone(), Mark::Open(last));
        }
    }
}
