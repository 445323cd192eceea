//! Common edits of a configuration tree.
//!
//! An edit keeps everything that it does not change, unknown fields included. It refuses only meaningless requests,
//! such as removing a consenter that does not exist. [`super::Outcome`] checks whether the result is a valid channel.

mod access;
mod batch;
mod consenters;
mod error;
mod lookup;
mod marks;
mod organization;

pub use access::{set_acl, unset_acl};
pub use batch::BatchEdit;
pub use consenters::{
    ConsenterEdit, ConsenterSelector, NewConsenter, add_consenter, remove_consenter, replace_consenter,
};
pub use error::EditError;
pub use marks::{make_marks_portable, set_group_mark, set_incarnation, set_settings};
pub use organization::{
    OrganizationSide, add_organization, application_organization, endpoints, orderer_organization, remove_organization,
    set_endpoints,
};
