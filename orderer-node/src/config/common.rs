//! The settings that both forms of the configuration have: their defaults, their bounds, and their names in each form.
//!
//! A reader only finds what was written.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use blockcutter::Verification;
use mod_smart::Limits;
use mod_smart::limits::BATCH_REQUESTS_MAX;
use replica_host::journal::Durability;
use replica_host::settings::{GroupSettings, SettingKey, WrittenSettings};

use super::sections::connections_max;
use super::{
    Authentication, CERTIFICATE_EXPIRY_WARNING, GroupLife, GrpcLimits, ListenAddress, LocalMspFiles, MetricsProvider,
    Participation, Resolved, Sockets, Throttling,
};

/// What was written. None stands for the default.
pub(super) struct Common {
    pub listen_address: ListenAddress,
    pub msp: LocalMspFiles,
    pub data_dir: PathBuf,
    pub channels: Vec<PathBuf>,
    pub durability: Option<Durability>,
    pub verification: Option<Verification>,
    pub sockets: Sockets,
    pub embedded_frontend: Option<bool>,
    pub stage_times: Option<bool>,
    pub stage_times_exact: bool,
    pub connections_max: Option<NonZeroU32>,
    pub log: Option<String>,
    pub ordering: Ordering,
}

/// The same of the section on ordering.
pub(super) struct Ordering {
    pub request_timeout: Option<Duration>,
    pub request_timeout_max: Option<Duration>,
    pub decision_time: Option<Duration>,
    pub checkpoint_interval: Option<u64>,
    pub batch_requests_max: Option<usize>,
    pub level: Option<u16>,
    pub rest_time: Option<Duration>,
    pub ledger_mib_max: Option<u32>,
    pub scrub_mib_per_second: Option<u32>,
    pub serve_followed: bool,
    pub take_over_without: Vec<String>,
    pub group: WrittenSettings,
}

/// A value that cannot be used.
pub(super) struct Flaw {
    /// Its key in `orderer.yaml`.
    pub yaml_key: &'static str,
    /// Its key in `node.toml`.
    pub toml_key: &'static str,
    pub why: String,
}

/// Its names in `orderer.yaml` and in `node.toml`.
#[derive(Clone, Copy)]
struct Key(&'static str, &'static str);

impl Key {
    fn wrong(self, why: impl ToString) -> Flaw {
        Flaw { yaml_key: self.0, toml_key: self.1, why: why.to_string() }
    }

    fn require(self, holds: bool, why: impl ToString) -> Result<(), Flaw> {
        if holds { Ok(()) } else { Err(self.wrong(why)) }
    }
}

impl Common {
    /// A node without TLS, tokens and HTTP listeners. Each form has its own rules for those.
    pub(super) fn resolve(self) -> Result<Resolved, Flaw> {
        let (sockets, embedded_frontend) = (self.sockets, self.embedded_frontend.unwrap_or(true));
        let is_apart = sockets.broadcast.is_none() || sockets.broadcast != sockets.status;
        STATUS_SOCKET.require(is_apart, "is the same socket as that of Broadcast")?;
        let is_served = sockets.broadcast.is_none() || embedded_frontend;
        BROADCAST_SOCKET.require(is_served, "is served by the embedded frontend, which is switched off")?;
        Ok(Resolved {
            listen_address: self.listen_address,
            msp: self.msp,
            data_dir: self.data_dir,
            channels: self.channels,
            durability: self.durability.unwrap_or(Durability::Full),
            verification: self.verification.unwrap_or(Verification::Full),
            sockets,
            embedded_frontend,
            stage_times: self.stage_times.unwrap_or(true),
            stage_times_exact: self.stage_times_exact,
            connections_max: connections_max(self.connections_max),
            log: self.log.unwrap_or_else(|| "info".to_owned()),
            limits: self.ordering.limits()?,
            group_life: self.ordering.life()?,
            group_settings: group_settings(self.ordering.group)?,
            tls: None,
            cluster: None,
            mesh_identity: None,
            mesh_client_identity: None,
            token: None,
            journal_dir: None,
            addresses: std::collections::BTreeMap::new(),
            admin: None,
            operations: None,
            metrics: MetricsProvider::Disabled,
            participation: Participation::default(),
            authentication: Authentication::default(),
            grpc: GrpcLimits::default(),
            throttling: Throttling::default(),
            certificate_expiry_warning: CERTIFICATE_EXPIRY_WARNING,
            log_format: String::new(),
        })
    }
}

impl Ordering {
    fn limits(&self) -> Result<Limits, Flaw> {
        let mut limits = Limits::default();
        limits.request_timeout = self.request_timeout.unwrap_or(limits.request_timeout);
        limits.request_timeout_max =
            self.request_timeout_max.unwrap_or(limits.request_timeout_max.max(limits.request_timeout));
        limits.decision_time = self.decision_time.unwrap_or(limits.decision_time);
        limits.checkpoint_interval = self.checkpoint_interval.unwrap_or(limits.checkpoint_interval);
        limits.batch_requests_max = self.batch_requests_max.unwrap_or(limits.batch_requests_max);
        REQUEST_TIMEOUT
            .require(limits.request_timeout >= Duration::from_millis(1), "must be at least a millisecond")?;
        REQUEST_TIMEOUT_MAX
            .require(limits.request_timeout_max >= limits.request_timeout, "is less than the request timeout")?;
        CHECKPOINT_INTERVAL.require(limits.checkpoint_interval > 0, "must be at least 1")?;
        let is_in_range = (1..=BATCH_REQUESTS_MAX).contains(&limits.batch_requests_max);
        BATCH_REQUESTS.require(is_in_range, format_args!("must be from 1 to {BATCH_REQUESTS_MAX}"))?;
        Ok(limits)
    }

    fn life(&self) -> Result<GroupLife, Flaw> {
        let rest_time = self.rest_time.unwrap_or(GroupLife::default().rest_time);
        Ok(GroupLife {
            level: GroupLife::level(self.level).map_err(|why| LEVEL.wrong(why))?,
            is_level_written: self.level.is_some(),
            rest_time: GroupLife::rest_time(rest_time).map_err(|why| REST_TIME.wrong(why))?,
            ledger_bytes_max: GroupLife::ledger_bytes_max(self.ledger_mib_max).map_err(|why| LEDGER_MAX.wrong(why))?,
            scrub_bytes_per_second: GroupLife::scrub_bytes_per_second(self.scrub_mib_per_second),
            serves_followed: self.serve_followed,
            take_over_without: GroupLife::take_over_without(&self.take_over_without)
                .map_err(|why| TAKE_OVER_WITHOUT.wrong(why))?,
        })
    }
}

fn group_settings(written: WrittenSettings) -> Result<GroupSettings, Flaw> {
    GroupSettings::try_from(written).map_err(|flaw| {
        let key = match flaw.key() {
            SettingKey::Heavy => Key("BFT.Ordering.Heavy", "ordering.heavy"),
            SettingKey::Leaders => Key("BFT.Ordering.Leaders", "ordering.leaders"),
            SettingKey::Window => Key("BFT.Ordering.Window", "ordering.window"),
            SettingKey::Tentative => Key("BFT.Ordering.Tentative", "ordering.tentative"),
        };
        key.wrong(flaw)
    })
}

const STATUS_SOCKET: Key = Key("BFT.Sockets.Status", "sockets.status");
const BROADCAST_SOCKET: Key = Key("BFT.Sockets.Broadcast", "sockets.broadcast");
const REQUEST_TIMEOUT: Key = Key("BFT.Ordering.RequestTimeout", "ordering.request_timeout_ms");
const REQUEST_TIMEOUT_MAX: Key = Key("BFT.Ordering.RequestTimeoutMax", "ordering.request_timeout_max_ms");
const CHECKPOINT_INTERVAL: Key = Key("BFT.Ordering.CheckpointInterval", "ordering.checkpoint_interval");
const BATCH_REQUESTS: Key = Key("BFT.Ordering.BatchRequestsMax", "ordering.batch_requests_max");
const LEVEL: Key = Key("BFT.Ordering.Level", "ordering.level");
const REST_TIME: Key = Key("BFT.Ordering.RestTime", "ordering.rest_time_ms");
const TAKE_OVER_WITHOUT: Key = Key("BFT.Ordering.TakeOverWithout", "ordering.take_over_without");
const LEDGER_MAX: Key = Key("BFT.Ordering.LedgerMiBMax", "ordering.ledger_mib_max");
