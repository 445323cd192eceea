//! The life of all channels at one node: joining, ordering, following, moving and removing them, and stopping the
//! groups that have no channel left.
//!
//! Each [`Input`] returns [`Step`]s, which the host (the node or the simulator) performs in order. If a step yields a
//! new input, the steps for that input come before the remaining ones. What a step records on disk is durable before
//! the step that depends on it, so a crash may separate any two steps: the next start finds the channel's role from the
//! disk alone.

mod channel;
mod departures;
mod folders;
mod group_timers;
mod groups;
mod input;
mod machine;
mod scope;
mod step;
mod survey;
#[cfg(test)]
mod tests;

pub use self::departures::{Departures, needs_those_who_leave};
pub use self::folders::{Folders, Journals, Missing};
pub use self::input::{Event, Failure, Found, GroupState, Input, NameState};
pub use self::machine::Life;
pub use self::scope::Scope;
pub use self::step::{Arrival, ChannelStep, GroupStep, Occasion, Opening, Refusal, RolePeriod, Step, Why};
pub use self::survey::{Role, Span, Survey};
