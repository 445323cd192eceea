//! The configuration of a channel, parsed and validated.
//!
//! `bundle` validates a [`crate::config_tree`] as every peer does. `channel_config` adds what this service needs to
//! order the channel. The other modules each read one group or value.

pub(crate) mod bft_options;
pub(crate) mod bundle;
pub(crate) mod bundle_error;
pub(crate) mod capabilities;
pub(crate) mod channel_config;
pub(crate) mod consenter;
pub(crate) mod content;
pub mod go_duration;
pub(crate) mod group_values;
pub(crate) mod membership;
pub(crate) mod named_settings;
pub(crate) mod names;
pub(crate) mod orderer_group;
