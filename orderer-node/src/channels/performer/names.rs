//! Handles a channel that cannot be ordered yet, because its group's state may still hold an earlier chain of the same
//! name.

use blockcutter::Level;
use channel_life::life::{Input, NameState};
use channel_life::name_reuse::{Holders, Occupant};
use fabric_proto::ChannelId;
use mod_smart::GroupId;

use super::Performer;
use crate::channel_table::entry::Entry;

impl Performer<'_> {
    /// Reports to the channels' state machine which chain the group's state holds under this channel name, and whether
    /// it can be closed. `None` while the group does not run.
    pub(super) fn look_at_name(&self, id: &ChannelId, group: GroupId) -> Option<Input> {
        let hosted = self.registrar.hosting.find(group)?;
        let rules = hosted.group.sessions.validator.rules();
        let occupant = rules.ordered_range(id).map(|range| Occupant {
            opened_at: range.opened_at,
            has_blocks: range.tip != range.opened_at,
            is_moved: range.is_moved,
        });
        let others = hosted.presences().into_iter().filter(|(member, _)| *member != hosted.me);
        let holders = Holders::among(others.map(|(_, presence)| presence), id);
        let host = &hosted.group.sessions;
        let consents = |member| host.keyring.levels().of(member).is_none_or(|it| it.consented() >= Level::GUARDED);
        let may_close = rules.level() >= Level::GUARDED || host.view.replicas().all(consents);
        Some(Input::Name(id.clone(), NameState { occupant, base: rules.closings().base(id), holders, may_close }))
    }

    pub(super) fn hold_back(&self, id: &ChannelId, group: GroupId, readable: Option<usize>) -> anyhow::Result<()> {
        let ledger = self.registrar.ledgers.opened_ledger(id)?;
        if let Some(span) = readable {
            self.registrar.serve(&self.span(id, span)?.config, &ledger)?;
        }
        self.registrar
            .table
            .entries_mut()
            .insert(id.clone(), Entry::HeldBack { group, height: self.registrar.next_final(&ledger) });
        Ok(())
    }
}
