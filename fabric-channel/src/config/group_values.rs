//! Reading the values of one configuration group.
//!
//! A group may hold only the keys its place in the tree allows, and each value is a message of a type fixed by its key.
//! An absent value reads as the empty message, as in Fabric; whether that is acceptable is decided where the value is
//! used. See fabric-channel/CONTRACT.md#valid-configurations.

use bytes::Bytes;
use fabric_proto::common::OrdererAddresses;
use fabric_proto::msp::MspConfig;
use fabric_proto::{go, wire};
use prost::{Message, Name};

use crate::config::bundle_error::BundleError;
use crate::config_tree::Group;
use crate::msp::manager::MspsBuilder;
use crate::wire_fields::contents;

/// The values of a group, with the group's path for errors.
pub(crate) struct GroupValues<'a> {
    path: String,
    group: &'a Group,
}

impl<'a> GroupValues<'a> {
    /// Wraps a group for reading its values, and fails if it has a value whose key is not in `allowed`. `path` is
    /// absolute, such as `/Channel/Orderer`.
    pub(crate) fn read(path: impl Into<String>, group: &'a Group, allowed: &[&str]) -> Result<Self, BundleError> {
        let path = path.into();
        let unexpected = group.values.keys().find(|key| !allowed.contains(&key.as_str()));
        if let Some(key) = unexpected {
            return Err(BundleError::UnexpectedKey { path, key: key.clone() });
        }
        Ok(Self { path, group })
    }

    /// Fails if the group has child groups.
    pub(crate) fn without_groups(self) -> Result<Self, BundleError> {
        if self.group.groups.is_empty() {
            return Ok(self);
        }
        Err(BundleError::SubGroups { path: self.path })
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.group.values.contains_key(key)
    }

    /// Decodes the group's value `key`. An absent value gives the empty message.
    pub(crate) fn message<M: Message + Default + Name>(&self, key: &str) -> Result<M, BundleError> {
        let Some(value) = self.group.values.get(key) else {
            return Ok(M::default());
        };
        self.decode(key, value.value.clone())
    }

    /// Checks that the message under `key` parses, without keeping it. The fields of a message parse together if each
    /// does alone, so a long list is never held in memory.
    pub(crate) fn check<M: Message + Default + Name>(&self, key: &str) -> Result<(), BundleError> {
        let mut rest = self.bytes(key);
        while !rest.is_empty() {
            let length = wire::fields(&rest).flatten().next().map_or(rest.len(), |field| field.raw().len());
            self.decode::<M>(key, rest.split_to(length))?;
        }
        Ok(())
    }

    /// The message under `key`, which must consist of one list, cut to its first `count` entries.
    pub(crate) fn first_entries<M: Message + Default + Name>(&self, key: &str, count: usize) -> Result<M, BundleError> {
        self.check::<M>(key)?;
        let bytes = self.bytes(key);
        let mut entries = 0;
        let kept = wire::fields(&bytes).flatten().take_while(|field| {
            entries += usize::from(field.number == 1 && field.content().is_some());
            entries <= count
        });
        self.decode(key, bytes.slice(..kept.map(|field| field.raw().len()).sum::<usize>()))
    }

    /// The addresses in the `OrdererAddresses` message under `key`. The vector is allocated without spare capacity,
    /// because a hostile list can have an entry for every two bytes.
    pub(crate) fn addresses(&self, key: &str) -> Result<Vec<String>, BundleError> {
        self.check::<OrdererAddresses>(key)?;
        let bytes = self.bytes(key);
        let mut addresses = Vec::with_capacity(contents(&bytes, 1).count());
        addresses.extend(contents(&bytes, 1).map(|address| String::from_utf8_lossy(address).into_owned()));
        Ok(addresses)
    }

    fn decode<M: Message + Default + Name>(&self, key: &str, bytes: Bytes) -> Result<M, BundleError> {
        go::decode::<M>(bytes).map_err(|why| BundleError::MalformedValue {
            path: self.path.clone(),
            key: key.to_owned(),
            why: why.to_string(),
        })
    }

    /// The encoded value under `key`; empty if it is absent.
    pub(crate) fn bytes(&self, key: &str) -> Bytes {
        self.group.values.get(key).map(|value| value.value.clone()).unwrap_or_default()
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }
}

/// Reads the MSP of an organization and returns its ID.
pub(crate) fn read_msp(values: &GroupValues<'_>, msps: &mut MspsBuilder<'_>) -> Result<String, BundleError> {
    values.message::<MspConfig>("MSP")?;
    msps.add(&values.bytes("MSP")).map_err(|why| BundleError::Msp { path: values.path().to_owned(), why })
}
