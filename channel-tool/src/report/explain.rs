//! The parts of a report on an update: what it changes, who has to sign it, and what it means for the channel.

mod authorisation;
mod changes;
mod effect;
mod marks;
mod membership;

pub use authorisation::{Signers, describe_authorisation};
pub use changes::describe_changes;
pub use effect::{check_effect, check_genesis, describe_authors, describe_flaws};
pub use marks::check_marks;
pub use membership::{check_consenters, check_members};
