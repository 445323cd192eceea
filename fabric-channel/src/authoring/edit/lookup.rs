//! Finds the group or the value that an edit changes.

use bytes::Bytes;

use super::error::EditError;
use crate::authoring::message::Fields;
use crate::config_tree::{ConfigTree, Group, Value};

/// The group at a path below `/Channel`.
pub(super) fn group_mut<'a>(tree: &'a mut ConfigTree, names: &[&str]) -> Result<&'a mut Group, EditError> {
    let missing = || EditError::Missing(path_of(names));
    let mut group = tree.root.as_mut().ok_or_else(missing)?;
    for name in names {
        group = group.groups.get_mut(*name).ok_or_else(missing)?;
    }
    Ok(group)
}

pub(super) fn path_of(names: &[&str]) -> String {
    names.iter().fold("/Channel".to_owned(), |path, name| path + "/" + name)
}

/// Applies `edit` to the protobuf message in the group's value `key`. An absent value is created, with `Admins` as its
/// `mod_policy`.
pub(super) fn edit_value(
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

pub(super) const ADMINS: &str = "Admins";
