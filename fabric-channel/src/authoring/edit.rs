//! Common edits of a configuration tree.
//!
//! An edit keeps everything that it does not change, unknown fields included. It refuses only meaningless requests,
//! such as removing a consenter that does not exist. [`super::Outcome`] checks whether the result is a valid channel.

mod access;
mod batch;
mod consenters;
mod marks;
mod organization;

pub use access::{set_acl, unset_acl};
pub use batch::BatchEdit;
use bytes::Bytes;
pub use consenters::{
    ConsenterEdit, ConsenterSelector, NewConsenter, add_consenter, remove_consenter, replace_consenter,
};
pub use marks::{make_marks_portable, set_group_mark, set_incarnation, set_settings};
pub use organization::{
    OrganizationSide, add_organization, application_organization, endpoints, orderer_organization, remove_organization,
    set_endpoints,
};
use thiserror::Error;

use super::message::Fields;
use crate::config::config_tree::{ConfigTree, Group, Value};
use crate::x509::error::CertificateError;

/// Why an edit cannot be applied.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EditError {
    /// A group or value that the edit needs is missing.
    #[error("{0} is missing in this configuration")]
    Missing(String),
    /// A value that the edit changes does not parse.
    #[error("{0} does not parse")]
    Malformed(String),
    /// The element to add exists already.
    #[error("{0} exists already")]
    Exists(String),
    /// The resource has no ACL entry.
    #[error("/Channel/Application/ACLs: nothing is set for {0:?}")]
    NoAcl(String),
    /// The consensus type is neither BFT nor etcdraft.
    #[error(
        "/Channel/Orderer/ConsensusType: consenters of type {0:?} cannot be edited, only of \"BFT\" and \"etcdraft\""
    )]
    ConsensusType(String),
    /// No consenter matches the selector.
    #[error("there is no consenter {wanted}; there are {present}")]
    UnknownConsenter {
        /// The id or address that was asked for.
        wanted: String,
        /// The ids and addresses of the existing consenters.
        present: String,
    },
    /// More than one consenter has the selected address.
    #[error("several consenters have the address {0}: name one by its id")]
    AmbiguousConsenter(String),
    /// Another consenter has this id.
    #[error("consenter id {0} is in use")]
    IdInUse(u32),
    /// Another consenter has this address.
    #[error("another consenter has the address {0}")]
    AddressInUse(String),
    /// The consenter with this id has the same signing key.
    #[error("consenter {0} has the same signing key")]
    KeyInUse(u32),
    /// The identity certificate does not parse.
    #[error("the identity of consenter {id}: {why}")]
    Identity {
        /// The id of the consenter.
        id: u32,
        /// Why the certificate does not parse.
        why: CertificateError,
    },
    /// A new consenter of type BFT lacks a required field, which the text names.
    #[error("a consenter of type BFT needs {0}")]
    Needed(&'static str),
    /// The edit gives a consenter of type etcdraft a field that only type BFT has.
    #[error("a consenter of type etcdraft has no {0}")]
    NotKept(&'static str),
    /// The edit would remove the last consenter.
    #[error("the last consenter cannot be removed")]
    LastConsenter,
}

/// The group at a path below `/Channel`.
fn group_mut<'a>(tree: &'a mut ConfigTree, names: &[&str]) -> Result<&'a mut Group, EditError> {
    let missing = || EditError::Missing(path_of(names));
    let mut group = tree.root.as_mut().ok_or_else(missing)?;
    for name in names {
        group = group.groups.get_mut(*name).ok_or_else(missing)?;
    }
    Ok(group)
}

fn path_of(names: &[&str]) -> String {
    names.iter().fold("/Channel".to_owned(), |path, name| path + "/" + name)
}

/// Applies `edit` to the protobuf message in the group's value `key`. An absent value is created, with `Admins` as its
/// `mod_policy`.
fn edit_value(
    group: &mut Group,
    path: &str,
    key: &str,
    edit: impl FnOnce(&mut Fields) -> Result<(), EditError>,
) -> Result<(), EditError> {
    let created = || Value { mod_policy: ADMINS.to_owned(), ..Value::default() };
    let value = group.values.entry(key.to_owned()).or_insert_with(created);
    let mut fields = read_fields(&value.value, || format!("{path}/{key}"))?;
    edit(&mut fields)?;
    value.value = fields.write();
    Ok(())
}

fn read_fields(message: &Bytes, path: impl FnOnce() -> String) -> Result<Fields, EditError> {
    Fields::read(message).map_err(|_| EditError::Malformed(path()))
}

const ADMINS: &str = "Admins";
