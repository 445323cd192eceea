//! The old names of renamed public items.

use crate::own_votes::Retreat;
use crate::{Action, Event, RequestId, RequestState, Sessions};

impl Sessions {
    /// The old name of [`Sessions::state_of`].
    #[deprecated(since = "0.2.0", note = "use `state_of`")]
    #[must_use]
    pub fn standing(&self, id: RequestId) -> RequestState {
        self.state_of(id)
    }
}

impl Retreat {
    /// The old name of [`Self::note_received`].
    #[deprecated(since = "0.2.0", note = "use `note_received`")]
    pub fn hear(&mut self, event: &Event) {
        self.note_received(event);
    }

    /// The old name of [`Self::note_sent`].
    #[deprecated(since = "0.2.0", note = "use `note_sent`")]
    pub fn overhear(&mut self, actions: &[Action]) {
        self.note_sent(actions);
    }
}

/// The old path of [`crate::event`] and [`crate::action`].
#[deprecated(since = "0.2.0", note = "use `event` and `action`")]
pub mod surface {
    pub use crate::action::*;
    pub use crate::event::*;
}
