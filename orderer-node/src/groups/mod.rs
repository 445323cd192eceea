//! The ordering groups as this process sees them: those in which it votes, and those to which it only relays.
//!
//! [`hosting::Hosting`] owns them all. It knows nothing of a channel's role here: the registrar tells it what to
//! attach.

pub(crate) mod consenter_name;
mod destinations;
pub mod embedded;
pub mod group;
pub mod hosting;
pub(crate) mod opening;
pub(crate) mod relays;
