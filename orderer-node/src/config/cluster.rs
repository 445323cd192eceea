//! Resolves the TLS settings of the listeners.

use std::time::Duration;

use super::error::ConfigError;
use super::listen_address::ListenAddress;
use super::model::ClusterListen;
use super::services::{CertificateFiles, TlsFiles};
use super::settings::Settings;

/// The resolved `General.Cluster` section.
#[derive(Debug)]
pub(super) struct Cluster {
    /// The separate listener for connections from other nodes, if one is configured.
    pub listen: Option<ClusterListen>,
    /// The certificate and key presented to nodes that connect to this process.
    pub server: CertificateFiles,
    /// The certificate and key presented to nodes that this process dials.
    pub client: CertificateFiles,
}

/// Reads the `TLS` keys of a section. `None` if TLS is not enabled there.
pub(super) fn tls(settings: &Settings, section: &str) -> Result<Option<TlsFiles>, ConfigError> {
    let enabled = format!("{section}.TLS.Enabled");
    settings.is_on(&enabled)?.then(|| tls_files(settings, section, &format!("{enabled} is true"))).transpose()
}

/// Reads the keys below `TLS` in a section. `why_needed` ends the error for a missing certificate or key.
pub(super) fn tls_files(settings: &Settings, section: &str, why_needed: &str) -> Result<TlsFiles, ConfigError> {
    let key = |name: &str| format!("{section}.TLS.{name}");
    let needed = |name: &str| {
        let missing = || settings.wrong(&key(name), format!("is missing, and {why_needed}"));
        settings.file(&key(name))?.ok_or_else(missing)
    };
    Ok(TlsFiles {
        server: CertificateFiles { certificate: needed("Certificate")?, key: needed("PrivateKey")? },
        client_auth_required: settings.is_on(&key("ClientAuthRequired"))?,
        client_root_cas: settings.files(&key("ClientRootCAs"))?,
        time_shift: settings.duration(&key("TLSHandshakeTimeShift"), Duration::ZERO)?,
    })
}

/// Reads the section `General.Cluster`. Connections between nodes always use TLS, so a certificate is required.
pub(super) fn cluster(
    settings: &Settings,
    general: &ListenAddress,
    general_tls: Option<&TlsFiles>,
) -> Result<Cluster, ConfigError> {
    let (listen, server) = own_listener(settings, general)?.unzip();
    let certificate = settings.file("General.Cluster.ClientCertificate")?;
    let key = settings.file("General.Cluster.ClientPrivateKey")?;
    let client = match (certificate, key) {
        (None, None) => None,
        (Some(certificate), Some(key)) => Some(CertificateFiles { certificate, key }),
        (Some(_), None) => {
            return Err(settings.wrong("General.Cluster.ClientPrivateKey", "is missing, ClientCertificate is there"));
        }
        (None, Some(_)) => {
            return Err(settings.wrong("General.Cluster.ClientCertificate", "is missing, ClientPrivateKey is there"));
        }
    };
    // A standalone frontend only dials, so its client certificate is enough.
    let server = server.or_else(|| general_tls.map(|tls| tls.server.clone())).or_else(|| client.clone());
    let server = server.ok_or_else(|| no_tls(settings))?;
    Ok(Cluster { listen, client: client.unwrap_or_else(|| server.clone()), server })
}

/// The error for a process that has no certificate for its connections with nodes.
pub(super) fn no_tls(settings: &Settings) -> ConfigError {
    let why = "must be true, because nodes connect to each other with TLS and General.Cluster has no listener of its \
               own. For a standalone frontend, General.Cluster.ClientCertificate and ClientPrivateKey are enough";
    settings.wrong("General.TLS.Enabled", why)
}

/// Reads the separate listener for nodes. As in Fabric, either all four of its keys are set or none.
fn own_listener(
    settings: &Settings,
    general: &ListenAddress,
) -> Result<Option<(ClusterListen, CertificateFiles)>, ConfigError> {
    let [host_key, port_key, certificate_key, private_key] = LISTENER_KEYS;
    // In Fabric, port 0 means that no port is set.
    let port = settings.port(port_key)?.filter(|&port| port != 0);
    let host = settings.word(host_key)?;
    let certificate = settings.file(certificate_key)?;
    let key = settings.file(private_key)?;
    let (host, port, certificate, key) = match (host, port, certificate, key) {
        (None, None, None, None) => return Ok(None),
        (Some(host), Some(port), Some(certificate), Some(key)) => (host, port, certificate, key),
        (host, port, certificate, key) => {
            let are_set = [host.is_some(), port.is_some(), certificate.is_some(), key.is_some()];
            let missing =
                LISTENER_KEYS.iter().zip(are_set).find(|(_, is_set)| !is_set).map_or(port_key, |(key, _)| key);
            let why = format!("is missing: a listener of its own needs all of {}", LISTENER_KEYS.join(", "));
            return Err(settings.wrong(missing, why));
        }
    };
    let listen_address = settings.host_and_port(host_key, host, port)?;
    if listen_address == *general {
        return Err(settings.wrong(port_key, "is that of General.ListenPort, at the same address"));
    }
    Ok(Some((ClusterListen { listen_address }, CertificateFiles { certificate, key })))
}

const LISTENER_KEYS: [&str; 4] = [
    "General.Cluster.ListenAddress",
    "General.Cluster.ListenPort",
    "General.Cluster.ServerCertificate",
    "General.Cluster.ServerPrivateKey",
];
