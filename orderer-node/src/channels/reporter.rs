//! Passes the events of a channel's tasks on to the node's `Life`.

use std::sync::Weak;

use channel_life::life::{Event, Input, Stint};
use fabric_proto::ChannelId;

use super::registrar::Registrar;
use crate::tasks::spawn;

/// Reports the events of one channel. The `Life` ignores them once the stint, the period in one role, has ended.
#[derive(Clone)]
pub(crate) struct Reporter {
    pub(crate) registrar: Weak<Registrar>,
    pub(crate) id: ChannelId,
    pub(crate) stint: Stint,
}

impl Reporter {
    pub(crate) fn report(&self, event: Event) {
        if let Some(registrar) = self.registrar.upgrade() {
            // Use a new task, because the reporting task is aborted when its stint ends.
            spawn(registrar.tell(Input::Event(self.id.clone(), self.stint, event)));
        }
    }
}
