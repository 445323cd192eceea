//! Resolves the section `BFT.Ordering`.

use std::time::Duration;

use mod_smart::Limits;
use mod_smart::limits::BATCH_REQUESTS_MAX;
use replica_host::settings::{FaultModel, GroupSettings, SettingKey, WrittenSettings};

use super::error::ConfigError;
use super::group_life::GroupLife;
use super::settings::Settings;

pub(super) fn limits(settings: &Settings) -> Result<Limits, ConfigError> {
    let default = Limits::default();
    let request_timeout = settings.duration(&key("RequestTimeout"), default.request_timeout)?;
    let limits = Limits {
        request_timeout,
        request_timeout_max: settings
            .duration(&key("RequestTimeoutMax"), default.request_timeout_max.max(request_timeout))?,
        decision_time: settings.duration(&key("DecisionTime"), default.decision_time)?,
        checkpoint_interval: settings.number(&key("CheckpointInterval"))?.unwrap_or(default.checkpoint_interval),
        batch_requests_max: settings.number(&key("BatchRequestsMax"))?.unwrap_or(default.batch_requests_max),
        ..default
    };
    let require = |name, holds, why: &str| if holds { Ok(()) } else { Err(settings.wrong(&key(name), why)) };
    require("RequestTimeout", request_timeout >= Duration::from_millis(1), "must be at least a millisecond")?;
    require("RequestTimeoutMax", limits.request_timeout_max >= request_timeout, "is less than the request timeout")?;
    require("CheckpointInterval", limits.checkpoint_interval > 0, "must be at least 1")?;
    let is_in_range = (1..=BATCH_REQUESTS_MAX).contains(&limits.batch_requests_max);
    require("BatchRequestsMax", is_in_range, &format!("must be from 1 to {BATCH_REQUESTS_MAX}"))?;
    Ok(limits)
}

pub(super) fn group_life(settings: &Settings) -> Result<GroupLife, ConfigError> {
    let level = settings.number(&key("Level"))?;
    let rest_time = settings.duration(&key("RestTime"), GroupLife::default().rest_time)?;
    Ok(GroupLife {
        level: GroupLife::level(level).map_err(|why| settings.wrong(&key("Level"), why))?,
        is_level_written: level.is_some(),
        rest_time: GroupLife::rest_time(rest_time).map_err(|why| settings.wrong(&key("RestTime"), why))?,
        ledger_bytes_max: GroupLife::ledger_bytes_max(settings.number(&key("LedgerMiBMax"))?)
            .map_err(|why| settings.wrong(&key("LedgerMiBMax"), why))?,
        scrub_bytes_per_second: GroupLife::scrub_bytes_per_second(settings.number(&key("ScrubMiBPerSecond"))?),
        serves_followed: settings.is_on(&key("ServeFollowed"))?,
        take_over_without: GroupLife::take_over_without(&settings.items(&key("TakeOverWithout")))
            .map_err(|why| settings.wrong(&key("TakeOverWithout"), why))?,
    })
}

/// The settings that all members of a group must share.
pub(super) fn group_settings(settings: &Settings) -> Result<GroupSettings, ConfigError> {
    let models = [("byzantine", FaultModel::Byzantine), ("crash", FaultModel::Crash)];
    let written = WrittenSettings {
        fault_model: settings.choice(&key("FaultModel"), &models)?,
        delta: settings.number(&key("Delta"))?,
        heavy: Some(settings.numbers(&key("Heavy"))?),
        leaders: Some(settings.numbers(&key("Leaders"))?),
        window: settings.number(&key("Window"))?,
        tentative: Some(settings.is_on(&key("Tentative"))?),
    };
    GroupSettings::try_from(written).map_err(|flaw| {
        let name = match flaw.key() {
            SettingKey::Heavy => "Heavy",
            SettingKey::Leaders => "Leaders",
            SettingKey::Window => "Window",
            SettingKey::Tentative => "Tentative",
        };
        settings.wrong(&key(name), flaw.to_string())
    })
}

fn key(name: &str) -> String {
    format!("BFT.Ordering.{name}")
}
