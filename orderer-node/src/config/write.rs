//! Writes settings as the text of an `orderer.yaml`: for the command `config`, and for the processes of `dev`.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use blockcutter::Verification;
use fabric_channel::go_duration::format as duration;
use replica_host::journal::Durability;
use replica_host::settings::WrittenSettings;
use serde::Serialize;
use serde_json::{Value, json};

use super::keys::{JOURNAL_DIR, KEY_IDS, KEY_STORE_PATH, LISTENERS, SNAP_DIR, WAL_DIR};
use super::model::{ClientListener, Config, ListenOn};
use super::services::{CertificateFiles, MetricsProvider, StatsdNetwork, TlsFiles};

/// The content of an `orderer.yaml` that is being put together.
#[derive(Clone, Debug, Default)]
pub struct SettingsFile {
    root: Value,
    /// The first key whose value could not be written, such as a path that is not UTF-8.
    failure: Option<String>,
}

impl SettingsFile {
    /// All settings that are in force, with the defaults filled in. The PIN of a token is left out.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        let mut file = Self::default();
        file.set_general(config);
        file.set_limits(config);
        file.set_services(config);
        file.set_bft(config);
        file.set_ordering(config);
        file
    }

    /// Sets a key such as `General.TLS.Enabled`.
    pub fn set(&mut self, key: &str, value: impl Serialize) -> &mut Self {
        match serde_json::to_value(value) {
            Ok(value) => *key.split('.').fold(&mut self.root, |section, name| &mut section[name]) = value,
            Err(error) => drop(self.failure.get_or_insert_with(|| format!("{key}: {error}"))),
        }
        self
    }

    /// Writes into `BFT.Ordering` the settings that must be equal at all members of a group.
    pub fn set_shared(&mut self, shared: &WrittenSettings) -> &mut Self {
        let WrittenSettings { fault_model, delta, heavy, leaders, window, tentative } = shared;
        self.set("BFT.Ordering.FaultModel", fault_model)
            .set("BFT.Ordering.Delta", delta)
            .set("BFT.Ordering.Heavy", heavy)
            .set("BFT.Ordering.Leaders", leaders)
            .set("BFT.Ordering.Window", window)
            .set("BFT.Ordering.Tentative", tentative)
    }

    /// Sets `BFT.AddressOverrides`, from the addresses in the channels to those that are dialled instead.
    pub fn set_address_overrides(&mut self, addresses: &BTreeMap<String, String>) -> &mut Self {
        let pairs: Vec<_> = addresses.iter().map(|(named, dialled)| format!("{named}={dialled}")).collect();
        self.set("BFT.AddressOverrides", pairs)
    }

    pub fn text(&self) -> anyhow::Result<String> {
        match &self.failure {
            Some(failure) => anyhow::bail!("cannot write {failure}"),
            None => Ok(serde_saphyr::to_string(&self.root)?),
        }
    }

    fn set_general(&mut self, config: &Config) {
        self.set("General.ListenAddress", config.listen_address.host())
            .set("General.ListenPort", config.listen_address.port())
            .set("General.TLS.Enabled", config.tls.is_some())
            .set_tls("General.TLS", config.tls.as_ref())
            .set("General.LocalMSPDir", &config.msp.dir)
            .set("General.LocalMSPID", &config.msp.id)
            .set(KEY_STORE_PATH, &config.msp.keystore)
            .set("General.BCCSP.Default", if config.token.is_some() { "PKCS11" } else { "SW" })
            .set("General.Authentication.TimeWindow", duration(config.authentication.time_window))
            .set("General.Authentication.NoExpirationChecks", config.authentication.no_expiration_checks)
            .set_key_pair("General.Cluster.Client", &config.mesh_client_identity)
            .set("General.Cluster.CertExpirationWarningThreshold", duration(config.certificate_expiry_warning))
            .set("FileLedger.Location", &config.data_dir)
            .set(WAL_DIR, &config.fabric_folders.wal)
            .set(SNAP_DIR, &config.fabric_folders.snapshots);
        if let Some(cluster) = &config.cluster {
            self.set("General.Cluster.ListenAddress", cluster.listen_address.host())
                .set("General.Cluster.ListenPort", cluster.listen_address.port())
                .set_key_pair("General.Cluster.Server", &config.mesh_identity);
        }
        if let Some(token) = &config.token {
            let key_ids: Vec<_> = token.key_ids.iter().map(|key| json!({"SKI": key.ski, "ID": key.id})).collect();
            self.set("General.BCCSP.PKCS11.Library", &token.library)
                .set("General.BCCSP.PKCS11.Label", &token.label)
                .set("General.BCCSP.PKCS11.AltID", &token.alt_id)
                .set(KEY_IDS, key_ids);
        }
    }

    fn set_limits(&mut self, config: &Config) {
        let (grpc, streams) = (&config.grpc, &config.grpc.streams);
        let limit = |limit: Option<NonZeroU32>| limit.map_or(0, NonZeroU32::get);
        self.set("General.MaxRecvMsgSize", grpc.max_recv_message_size)
            .set("General.MaxSendMsgSize", grpc.max_send_message_size)
            .set("General.ConnectionTimeout", duration(grpc.connection_timeout))
            .set("General.Keepalive.ServerInterval", duration(grpc.keepalive.server_interval))
            .set("General.Keepalive.ServerTimeout", duration(grpc.keepalive.server_timeout))
            .set("General.MaxConcurrentStreams", limit(streams.per_connection))
            .set("General.Limits.DeliverSeekTimeout", duration(streams.seek_timeout.unwrap_or_default()))
            .set("General.Limits.Concurrency.DeliverPreAuth", limit(streams.deliver_waiting))
            .set("General.Limits.Concurrency.DeliverService", limit(streams.deliver_blocks))
            .set("General.Limits.Concurrency.DeliverHeaderService", limit(streams.deliver_headers))
            .set("General.Limits.Concurrency.ClusterReplication", limit(streams.replication))
            .set("General.Limits.Concurrency.BroadcastPreAuth", limit(streams.broadcast_waiting))
            .set("General.Limits.Concurrency.BroadcastService", limit(streams.broadcast_active))
            .set("General.Throttling.Rate", config.throttling.rate)
            .set("General.Throttling.InactivityTimeout", duration(config.throttling.inactivity_timeout));
    }

    fn set_services(&mut self, config: &Config) {
        for (section, listener) in [("Admin", &config.admin), ("Operations", &config.operations)] {
            let tls = listener.as_ref().and_then(|listener| listener.tls.as_ref());
            self.set(&format!("{section}.ListenAddress"), listener.as_ref().map(|it| it.address.to_string()))
                .set(&format!("{section}.TLS.Enabled"), tls.is_some())
                .set_tls(&format!("{section}.TLS"), tls);
        }
        self.set("ChannelParticipation.MaxRequestBodySize", config.participation.max_request_body_size);
        match &config.metrics {
            MetricsProvider::Disabled => self.set("Metrics.Provider", "disabled"),
            MetricsProvider::Prometheus => self.set("Metrics.Provider", "prometheus"),
            MetricsProvider::Statsd(statsd) => self
                .set("Metrics.Provider", "statsd")
                .set("Metrics.Statsd.Network", if statsd.network == StatsdNetwork::Tcp { "tcp" } else { "udp" })
                .set("Metrics.Statsd.Address", statsd.address.to_string())
                .set("Metrics.Statsd.WriteInterval", duration(statsd.write_interval))
                .set("Metrics.Statsd.Prefix", &statsd.prefix),
        };
    }

    fn set_bft(&mut self, config: &Config) {
        let listeners: Vec<_> = config.listeners.iter().map(|listener| self.entry_of(listener)).collect();
        self.set(JOURNAL_DIR, config.journal_dir_after_start())
            .set("BFT.Durability", if config.durability == Durability::Full { "full" } else { "none" })
            .set("BFT.Verification", if config.verification == Verification::Full { "full" } else { "frontends" })
            .set("BFT.EmbeddedFrontend", config.embedded_frontend)
            .set("BFT.SignatureTables", config.signature_tables)
            .set("BFT.StageTimes", config.stage_times)
            .set("BFT.StageTimesExact", config.stage_times_exact)
            .set("BFT.ConnectionsMax", config.connections_max)
            .set("BFT.Channels", &config.channels)
            .set_address_overrides(&config.addresses)
            .set(LISTENERS, listeners)
            .set("BFT.Audit.Dir", config.audit.as_ref().map(|audit| &audit.dir))
            .set("BFT.Audit.MaxSize", config.audit.as_ref().map(|audit| audit.bytes_max))
            .set("BFT.Sockets.Broadcast", &config.sockets.broadcast)
            .set("BFT.Sockets.Status", &config.sockets.status);
    }

    fn set_ordering(&mut self, config: &Config) {
        let (limits, life) = (&config.limits, &config.group_life);
        self.set("BFT.Ordering.RequestTimeout", duration(limits.request_timeout))
            .set("BFT.Ordering.RequestTimeoutMax", duration(limits.request_timeout_max))
            .set("BFT.Ordering.DecisionTime", duration(limits.decision_time))
            .set("BFT.Ordering.CheckpointInterval", limits.checkpoint_interval)
            .set("BFT.Ordering.BatchRequestsMax", limits.batch_requests_max)
            .set("BFT.Ordering.Level", life.is_level_written.then_some(life.level.0))
            .set("BFT.Ordering.RestTime", duration(life.rest_time))
            .set("BFT.Ordering.LedgerMiBMax", life.ledger_bytes_max.unwrap_or(0) >> 20)
            .set("BFT.Ordering.ScrubMiBPerSecond", life.scrub_bytes_per_second >> 20)
            .set("BFT.Ordering.ServeFollowed", life.serves_followed)
            .set("BFT.Ordering.TakeOverWithout", &life.take_over_without)
            .set_shared(&config.group_settings.clone().into());
    }

    /// The entry of a listener in `BFT.Listeners`.
    fn entry_of(&mut self, listener: &ClientListener) -> Value {
        let mut entry = Self::default();
        match &listener.on {
            ListenOn::Tcp(address) => entry.set("Address", address.to_string()),
            ListenOn::Unix { path, mode } => entry.set("Socket", path).set("Mode", mode.map(|it| format!("{it:04o}"))),
        };
        entry.set_tls("TLS", listener.tls.as_ref());
        self.failure = self.failure.take().or(entry.failure);
        entry.root
    }

    fn set_tls(&mut self, section: &str, tls: Option<&TlsFiles>) -> &mut Self {
        let Some(tls) = tls else { return self };
        self.set_key_pair(&format!("{section}."), &tls.server)
            .set(&format!("{section}.ClientAuthRequired"), tls.client_auth_required)
            .set(&format!("{section}.ClientRootCAs"), &tls.client_root_cas)
            .set(&format!("{section}.TLSHandshakeTimeShift"), duration(tls.time_shift))
    }

    /// Sets the keys that are `prefix` followed by `Certificate` and by `PrivateKey`.
    fn set_key_pair(&mut self, prefix: &str, files: &CertificateFiles) -> &mut Self {
        self.set(&format!("{prefix}Certificate"), &files.certificate).set(&format!("{prefix}PrivateKey"), &files.key)
    }
}
