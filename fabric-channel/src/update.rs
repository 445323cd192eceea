//! Configuration updates: from a CONFIG_UPDATE envelope to the next configuration.
//!
//! ```text
//! read set    the versions that the update was computed from, which must still hold
//! write set   the new elements; an element is changed if its version is not that of the read set
//! delta       the changed elements: each needs the next version, and its present mod_policy satisfied
//! result      the present elements overlaid with the delta, followed from the root along the member lists
//! ```
//!
//! It follows from the last line that an update that changes a group's member list must rewrite the group with the next
//! version, and that a member left out is removed. An element that its group does not list is dropped silently.
//!
//! Every orderer and every peer runs this and has to come to the same result, so it follows Fabric's algorithm to the
//! letter, also where that is odd. Nothing here depends on the clock: certificates that have expired still sign. See
//! fabric-channel/CONTRACT.md#config-transactions, fabric-channel/CONTRACT.md#config-updates and
//! fabric-channel/CONTRACT.md#policies.
//!
//! [`propose`] does not check that the result is a valid channel ([`crate::Bundle`]) or that it can be ordered.
//! [`config_change`] adds the orderer's rules, [`consenter_set`] those for another set of consenters, and
//! [`config_transaction`] wraps the result in a CONFIG envelope and verifies one.

mod algorithm;
mod authorisation;
pub(crate) mod bft_rules;
pub mod config_change;
pub mod config_transaction;
pub mod consenter_set;
mod element;
mod error;
mod evaluation;
pub mod group_marks;
pub(crate) mod maintenance;
mod preimages;
pub(crate) mod raft_rules;
mod reading;
mod result;
pub(crate) mod transition;
mod unauthorised;
mod validation;

pub use element::{ElementKey, ElementKind};
pub use error::{UpdateError, UpdateSet};
pub(crate) use evaluation::most_signatures_count;
pub use evaluation::propose;
pub use preimages::Preimages;
pub use result::ProposedConfig;
pub use unauthorised::{SignatureReport, Unauthorised, UnauthorisedElement};
pub use validation::{ValidationError, validate};
