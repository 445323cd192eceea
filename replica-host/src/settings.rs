//! The settings that the members of an ordering group must share, and how connections state them.
//!
//! The rules are those of [`mod_smart::settings`].

pub mod handshake;
#[cfg(test)]
mod tests;

pub use mod_smart::settings::{
    Difference, FaultModel, GroupSettings, Misfit, PLAIN, SettingKey, SettingsFlaw, Settled, WrittenSettings,
};
