//! Passes the events of a channel's tasks on to the node's `Life`.

use std::sync::Weak;

use channel_life::life::{Event, Input, RolePeriod};
use fabric_proto::ChannelId;

use super::registrar::Registrar;
use crate::tasks::spawn;

/// Lets a channel's background task report events to the channels' state machine. `role_period` identifies the role for which
/// the task was started, so events are ignored once the role has changed.
#[derive(Clone)]
pub(crate) struct Reporter {
    pub(crate) registrar: Weak<Registrar>,
    pub(crate) id: ChannelId,
    pub(crate) role_period: RolePeriod,
}

impl Reporter {
    pub(crate) fn report(&self, event: Event) {
        if let Some(registrar) = self.registrar.upgrade() {
            // Use a new task, because the event may change the channel's role, which aborts the reporting task.
            spawn(registrar.tell(Input::Event(self.id.clone(), self.role_period, event)));
        }
    }
}
