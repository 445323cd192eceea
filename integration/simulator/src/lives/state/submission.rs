//! A frontend's request that is not acknowledged yet.

use std::rc::Rc;

use blockcutter::Command;
use mod_smart::{Request, Sealed, Time, Voters};

use crate::lives::chain::Era;
use crate::queue::Place;

/// One request, in a session of its own.
pub(in crate::lives) struct Submission {
    pub era: Rc<Era>,
    pub command: Command,
    pub request: Sealed<Request>,
    /// The node whose own frontend has made it.
    pub frontend_at: Option<Place>,
    pub holders: Voters,
    pub deadline: Time,
}
