//! Turns the collected settings into a [`Config`].

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::PathBuf;

use blockcutter::Verification;
use frontend_shim::api::service::StreamLimits;
use frontend_shim::audit::AuditSettings;
use frontend_shim::limits::CONNECTIONS_MAX;
use frontend_shim::traces::TraceSettings;
use replica_host::files::value;
use replica_host::journal::Durability;

use super::cluster::{Cluster, cluster, tls};
use super::environment::Environment;
use super::error::ConfigError;
use super::keys::{JOURNAL_DIR, KEY_STORE, KEY_STORE_PATH, LITERAL_KEYS};
use super::listen_address::ListenAddress;
use super::listeners::listeners;
use super::model::{Config, FabricFolders, LocalMspFiles, Sockets};
use super::notice::Notice;
use super::services::{
    Authentication, CERTIFICATE_EXPIRY_WARNING, GrpcLimits, HttpListener, Keepalive, MetricsProvider, Participation,
    Statsd, StatsdNetwork, Throttling,
};
use super::settings::Settings;
use super::{bccsp, ordering};

type Resolving<T> = Result<T, ConfigError>;

/// Resolves the settings, and adds a notice for each one that is not applied as written.
pub(super) fn resolve(settings: &Settings, environment: &Environment, notices: &mut Vec<Notice>) -> Resolving<Config> {
    refuse_system_channel(settings)?;
    notices.extend(LITERAL_KEYS.into_iter().filter_map(|key| stray_characters(settings, key)));
    let host = settings.word("General.ListenAddress")?.unwrap_or(DEFAULT_HOST);
    let port = settings.port("General.ListenPort")?.unwrap_or(DEFAULT_PORT);
    let listen_address = settings.host_and_port("General.ListenAddress", host, port)?;
    let general_tls = tls(settings, "General")?;
    let Cluster { listen, server, client } = cluster(settings, &listen_address, general_tls.as_ref())?;
    let data_dir = settings.file("FileLedger.Location")?.unwrap_or_else(|| PathBuf::from(DEFAULT_LEDGER));
    let embedded_frontend = settings.flag("BFT.EmbeddedFrontend", true)?;
    let durabilities = [("full", Durability::Full), ("none", Durability::None)];
    let verifications = [("full", Verification::Full), ("frontends", Verification::Frontends)];
    let connections_max = settings.number("BFT.ConnectionsMax")?.and_then(NonZeroU32::new);
    let listeners = listeners(settings, general_tls.as_ref())?;
    Ok(Config {
        listen_address,
        tls: general_tls,
        cluster: listen,
        mesh_identity: server,
        mesh_client_identity: client,
        listeners,
        token: bccsp::token(settings, notices)?,
        msp: msp(settings)?,
        data_dir,
        journal_dir: settings.file(JOURNAL_DIR)?,
        // `fabric_folders` depends on what is on the disk, so `load` fills it in later.
        fabric_folders: FabricFolders::default(),
        channels: settings.files("BFT.Channels")?,
        durability: settings.choice("BFT.Durability", &durabilities)?.unwrap_or(Durability::Full),
        verification: settings.choice("BFT.Verification", &verifications)?.unwrap_or(Verification::Full),
        limits: ordering::limits(settings)?,
        group_life: ordering::group_life(settings)?,
        group_settings: ordering::group_settings(settings)?,
        sockets: sockets(settings, embedded_frontend)?,
        embedded_frontend,
        signature_tables: settings.flag("BFT.SignatureTables", true)?,
        stage_times: settings.flag("BFT.StageTimes", true)?,
        stage_times_exact: settings.is_on("BFT.StageTimesExact")?,
        connections_max: connections_max.map_or(CONNECTIONS_MAX, |connections| connections.get() as usize),
        audit: audit(settings)?,
        traces: TraceSettings::from_variables(environment.beginning_with("")),
        log: environment.value("FABRIC_LOGGING_SPEC").unwrap_or("info").to_owned(),
        addresses: address_overrides(settings, notices)?,
        admin: admin(settings, notices)?,
        operations: http_listener(settings, "Operations")?,
        metrics: metrics(settings, notices)?,
        participation: participation(settings, notices)?,
        authentication: authentication(settings)?,
        grpc: grpc(settings)?,
        throttling: throttling(settings)?,
        certificate_expiry_warning: settings
            .duration("General.Cluster.CertExpirationWarningThreshold", CERTIFICATE_EXPIRY_WARNING)?,
        log_format: environment.value("FABRIC_LOGGING_FORMAT").unwrap_or_default().to_owned(),
    })
}

fn sockets(settings: &Settings, embedded_frontend: bool) -> Resolving<Sockets> {
    let (broadcast, status) = (settings.file("BFT.Sockets.Broadcast")?, settings.file("BFT.Sockets.Status")?);
    if broadcast.is_some() && broadcast == status {
        return Err(settings.wrong("BFT.Sockets.Status", "is the same socket as that of Broadcast"));
    }
    if broadcast.is_some() && !embedded_frontend {
        return Err(
            settings.wrong("BFT.Sockets.Broadcast", "is served by the embedded frontend, which is switched off")
        );
    }
    Ok(Sockets { broadcast, status })
}

/// Reads `BFT.AddressOverrides`. Two names may share an address, for example that of a proxy. If a name is repeated,
/// its last address counts.
fn address_overrides(settings: &Settings, notices: &mut Vec<Notice>) -> Resolving<BTreeMap<String, String>> {
    let key = "BFT.AddressOverrides";
    let pair = |item: &String| {
        let is_address = |text: &&str| !text.starts_with(':') && text.parse::<ListenAddress>().is_ok();
        let addresses: Vec<_> = value::unquoted(item).split('=').map(str::trim).collect();
        match addresses[..] {
            [named, dialled] if addresses.iter().all(is_address) => Ok((named.to_owned(), dialled.to_owned())),
            _ => Err(settings.wrong(key, format!("= {item:?} is not like orderer2.example.com:7050=10.0.0.2:7050"))),
        }
    };
    let mut addresses = BTreeMap::new();
    for item in &settings.items(key) {
        let (named, dialled) = pair(item)?;
        if let Some(earlier) = addresses.insert(named.clone(), dialled) {
            notices.push(Notice::warning(format!(
                "{key} {named:?} is repeated, so its address {earlier:?} is ignored: delete one, or correct its name"
            )));
        }
    }
    Ok(addresses)
}

/// Refuses settings that bootstrap from a system channel, which date from before Fabric v2.3. Fabric v3 refuses them
/// too.
fn refuse_system_channel(settings: &Settings) -> Resolving<()> {
    let key = ["General.BootstrapMethod", "General.GenesisMethod"].into_iter().find(|key| settings.is_set(key));
    let Some(key) = key else { return Ok(()) };
    match settings.word(key)? {
        Some(method) if !method.eq_ignore_ascii_case("none") => Err(settings.wrong(
            key,
            format!(
                "= {method:?} asks for a system channel, which is not supported: set General.BootstrapMethod to none (or \
                 ORDERER_GENERAL_BOOTSTRAPMETHOD=none), and join each channel with `osnadmin channel join`"
            ),
        )),
        _ => Ok(()),
    }
}

/// Warns if a value that is taken literally, such as a PIN or a path, has quotes or white space around it. Deployment
/// tools may pass those on. As in Fabric, they count as part of the value.
fn stray_characters(settings: &Settings, key: &str) -> Option<Notice> {
    settings.text(key).ok()?.filter(|text| value::unquoted(text) != *text)?;
    let origin = settings.origin(key);
    Some(Notice::warning(format!("{origin}: {key} has quotes or white space around it, which count as part of it")))
}

fn msp(settings: &Settings) -> Resolving<LocalMspFiles> {
    let dir = settings.file("General.LocalMSPDir")?.unwrap_or_else(|| settings.beside("msp"));
    let keystore = settings.file(KEY_STORE_PATH)?.or(settings.file(KEY_STORE)?).unwrap_or_else(|| dir.join("keystore"));
    let id = settings.text("General.LocalMSPID")?.unwrap_or("SampleOrg").to_owned();
    Ok(LocalMspFiles { dir, keystore, id })
}

fn audit(settings: &Settings) -> Resolving<Option<AuditSettings>> {
    let key = "BFT.Audit.MaxSize";
    let written = settings.bytes(key, AuditSettings::BYTES_MAX as usize, u32::MAX)?;
    let bytes_max = AuditSettings::check_size(written as u32).map_err(|why| settings.wrong(key, why))?;
    Ok(settings.file("BFT.Audit.Dir")?.map(|dir| AuditSettings { dir, bytes_max }))
}

fn http_listener(settings: &Settings, section: &str) -> Resolving<Option<HttpListener>> {
    let tls = tls(settings, section)?;
    let address = settings.address(&format!("{section}.ListenAddress"))?;
    Ok(address.map(|address| HttpListener { address, tls }))
}

fn admin(settings: &Settings, notices: &mut Vec<Notice>) -> Resolving<Option<HttpListener>> {
    // Our sample file enables TLS without naming a certificate, and the node must start with that file.
    let lacks_keys = ["Certificate", "PrivateKey"].iter().all(|name| !settings.is_set(&format!("Admin.TLS.{name}")));
    if lacks_keys && settings.is_on("Admin.TLS.Enabled")? {
        notices.push(Notice::warning(
            "Admin.TLS has no certificate, so osnadmin cannot connect: set Admin.TLS.Certificate, PrivateKey and \
             ClientRootCAs. With Admin.TLS.Enabled false, whoever reaches the port can fetch blocks and remove channels",
        ));
        return Ok(None);
    }
    if !lacks_keys && !settings.is_set("Admin.TLS.Enabled") {
        let why = "is missing, although Admin.TLS has a certificate: set it to true, or to false for a port that is \
                   open to all";
        return Err(settings.wrong("Admin.TLS.Enabled", why));
    }
    let admin = http_listener(settings, "Admin")?;
    match &admin {
        None => notices.push(Notice::warning(
            "Admin.ListenAddress is not set: the channel participation API is not served, and osnadmin cannot join channels",
        )),
        Some(HttpListener { tls: Some(tls), .. }) if !tls.client_auth_required => {
            return Err(settings.wrong("Admin.TLS.ClientAuthRequired", "must be true, because Admin.TLS.Enabled is"));
        }
        Some(_) => {}
    }
    Ok(admin)
}

fn metrics(settings: &Settings, notices: &mut Vec<Notice>) -> Resolving<MetricsProvider> {
    match settings.word("Metrics.Provider")?.map(str::to_ascii_lowercase).as_deref() {
        None | Some("disabled") => Ok(MetricsProvider::Disabled),
        Some("prometheus") => Ok(MetricsProvider::Prometheus),
        Some("statsd") => Ok(MetricsProvider::Statsd(statsd(settings)?)),
        Some(other) => {
            let origin = settings.origin("Metrics.Provider");
            let text = format!(
                "{origin}: Metrics.Provider = {other:?} is unknown, so there are no metrics; prometheus, statsd or disabled are known"
            );
            notices.push(Notice::warning(text));
            Ok(MetricsProvider::Disabled)
        }
    }
}

fn statsd(settings: &Settings) -> Resolving<Statsd> {
    let network =
        settings.choice("Metrics.Statsd.Network", &[("udp", StatsdNetwork::Udp), ("tcp", StatsdNetwork::Tcp)])?;
    let missing = || settings.wrong("Metrics.Statsd.Address", "is missing, and Metrics.Provider is statsd");
    let address: ListenAddress = settings.address("Metrics.Statsd.Address")?.ok_or_else(missing)?;
    Ok(Statsd {
        network: network.unwrap_or(StatsdNetwork::Udp),
        address,
        write_interval: settings.duration("Metrics.Statsd.WriteInterval", std::time::Duration::from_secs(30))?,
        prefix: settings.text("Metrics.Statsd.Prefix")?.unwrap_or_default().to_owned(),
    })
}

fn participation(settings: &Settings, notices: &mut Vec<Notice>) -> Resolving<Participation> {
    let default = Participation::default();
    // The sample file of Fabric v2.5 sets `ChannelParticipation.Enabled` to false. Without a system channel, that API
    // is the only way to join a channel, so we override the value as Fabric v3 does.
    if !settings.flag("ChannelParticipation.Enabled", true)? {
        notices.push(Notice::warning(
            "ChannelParticipation.Enabled is false, and is taken as true, as in Fabric v3; to close the API, leave \
             Admin.ListenAddress empty",
        ));
    }
    let key = "ChannelParticipation.MaxRequestBodySize";
    Ok(Participation { max_request_body_size: settings.bytes(key, default.max_request_body_size, u32::MAX)? })
}

fn authentication(settings: &Settings) -> Resolving<Authentication> {
    let default = Authentication::default();
    Ok(Authentication {
        time_window: settings.duration("General.Authentication.TimeWindow", default.time_window)?,
        no_expiration_checks: settings.is_on("General.Authentication.NoExpirationChecks")?,
    })
}

fn grpc(settings: &Settings) -> Resolving<GrpcLimits> {
    let GrpcLimits { max_recv_message_size, max_send_message_size, connection_timeout, keepalive, .. } =
        GrpcLimits::default();
    Ok(GrpcLimits {
        max_recv_message_size: settings.bytes("General.MaxRecvMsgSize", max_recv_message_size, MESSAGE_BYTES_MAX)?,
        max_send_message_size: settings.bytes("General.MaxSendMsgSize", max_send_message_size, MESSAGE_BYTES_MAX)?,
        connection_timeout: settings.duration("General.ConnectionTimeout", connection_timeout)?,
        keepalive: Keepalive {
            server_interval: settings.duration("General.Keepalive.ServerInterval", keepalive.server_interval)?,
            server_timeout: settings.duration("General.Keepalive.ServerTimeout", keepalive.server_timeout)?,
        },
        streams: stream_limits(settings)?,
    })
}

fn stream_limits(settings: &Settings) -> Resolving<StreamLimits> {
    Ok(StreamLimits {
        per_connection: settings.limit("General.MaxConcurrentStreams")?,
        deliver_waiting: settings.limit("General.Limits.Concurrency.DeliverPreAuth")?,
        deliver_blocks: settings.limit("General.Limits.Concurrency.DeliverService")?,
        deliver_headers: settings.limit("General.Limits.Concurrency.DeliverHeaderService")?,
        replication: settings.limit("General.Limits.Concurrency.ClusterReplication")?,
        broadcast_waiting: settings.limit("General.Limits.Concurrency.BroadcastPreAuth")?,
        broadcast_active: settings.limit("General.Limits.Concurrency.BroadcastService")?,
        seek_timeout: settings.timeout("General.Limits.DeliverSeekTimeout")?,
    })
}

fn throttling(settings: &Settings) -> Resolving<Throttling> {
    let default = Throttling::default();
    Ok(Throttling {
        rate: settings.number("General.Throttling.Rate")?.unwrap_or(default.rate),
        inactivity_timeout: settings.duration("General.Throttling.InactivityTimeout", default.inactivity_timeout)?,
    })
}

const DEFAULT_HOST: &str = "127.0.0.1";
const DEFAULT_PORT: u16 = 7050;
pub(super) const DEFAULT_LEDGER: &str = "/var/hyperledger/production/orderer";
/// The highest value of `General.MaxRecvMsgSize` and `MaxSendMsgSize`, which are signed 32-bit numbers in Fabric.
const MESSAGE_BYTES_MAX: u32 = i32::MAX as u32;
