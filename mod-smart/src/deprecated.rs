//! The old names of renamed public items.

use crate::{RequestId, RequestState, Sessions};

impl Sessions {
    /// The old name of [`Sessions::state_of`].
    #[deprecated(since = "0.2.0", note = "use `state_of`")]
    #[must_use]
    pub fn standing(&self, id: RequestId) -> RequestState {
        self.state_of(id)
    }
}

/// The old path of [`crate::event`] and [`crate::action`].
#[deprecated(since = "0.2.0", note = "use `event` and `action`")]
pub mod surface {
    pub use crate::action::*;
    pub use crate::event::*;
}
