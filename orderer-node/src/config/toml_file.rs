//! Reads the TOML form of the configuration.

mod http;
mod ordering;
#[cfg(test)]
pub(super) mod tests;

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use blockcutter::Verification;
use frontend_shim::extras::Extras;
use frontend_shim::traces::TraceSettings;
use input_files::toml::TomlError;
use input_files::unknown_key;
use replica_host::journal::Durability;
use serde::Deserialize;

pub(crate) use self::http::WrittenHttp;
use self::ordering::WrittenOrdering;
use super::common::Common;
use super::needed_files::needed_files;
use super::orderer_yaml::Notice;
use super::sections::{WrittenAudit, WrittenMsp, WrittenNode, address_overrides};
use super::{
    CertificateFiles, ClusterListen, ListenAddress, LocalMspFiles, MetricsProvider, NO_AUDIT_LOG, NotAnAddress,
    Resolved, Sockets, TlsFiles,
};

/// Why a configuration cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read configuration {path}: {source}")]
    Read {
        /// The configuration file.
        path: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
    /// The file is not TOML, lacks a key, or has a value of the wrong kind.
    #[error("{path}:{line}: {why}")]
    Form {
        /// The configuration file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// What is wrong there.
        why: String,
    },
    /// A key that means nothing.
    #[error("{path}:{line}: unknown key `{key}`{}", unknown_key::hint(nearest.as_deref()))]
    UnknownKey {
        /// The configuration file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// The key as written.
        key: String,
        /// The known key that it most resembles, if it resembles one.
        nearest: Option<String>,
    },
    /// A value that cannot be what its key wants, or contradicts another.
    #[error("{path}: {key}: {why}")]
    Value {
        /// The configuration file.
        path: PathBuf,
        /// The key, with its section.
        key: &'static str,
        /// What is wrong with it.
        why: String,
    },
}

/// Reading of configuration files.
#[derive(Debug)]
pub struct Config;

impl Config {
    /// Reads a file and resolves what it says.
    ///
    /// # Errors
    /// See [`ConfigError`]; the text names the file and, where there is one, the line.
    pub fn load(path: &Path) -> Result<Resolved, ConfigError> {
        Self::parse(&read(path)?, path)
    }

    /// As [`Config::load`], with the extras and notices, and fails for a file that the node needs and cannot open.
    pub(crate) fn load_to_start(path: &Path) -> Result<(Resolved, Extras, Vec<Notice>), ConfigError> {
        let (config, mut extras, notices) = resolve(&read(path)?, path)?;
        extras.traces = TraceSettings::from_environment();
        for file in needed_files(&config) {
            input_files::check_readable(file.path)
                .map_err(|error| Place { path }.wrong(file.toml_key, format!("cannot read {error}")))?;
        }
        Ok((config, extras, notices))
    }

    /// Resolves the text of a file that is, or would be, at `path`.
    ///
    /// # Errors
    /// As [`Config::load`], except for the reading.
    pub fn parse(text: &str, path: &Path) -> Result<Resolved, ConfigError> {
        resolve(text, path).map(without_extras)
    }
}

/// For a caller that takes no extras. The choice of the arithmetic must not be lost, so it takes effect at once.
fn without_extras((config, extras, _): (Resolved, Extras, Vec<Notice>)) -> Resolved {
    extras.choose_arithmetic();
    config
}

fn read(path: &Path) -> Result<String, ConfigError> {
    input_files::read_text(path).map_err(|error| ConfigError::Read { path: error.path, source: error.cause.into() })
}

fn resolve(text: &str, path: &Path) -> Result<(Resolved, Extras, Vec<Notice>), ConfigError> {
    let mut written: Written = input_files::toml::read(text).map_err(|error| explain(error, path))?;
    let mut extras = Extras::default();
    extras.audit = written.audit.take().map(|audit| audit.resolve(path));
    extras.no_signature_tables = !written.signature_tables;
    let (addresses, warnings) = address_overrides("[[node]]", std::mem::take(&mut written.node));
    let notices = warnings.into_iter().map(Notice::warning).collect();
    Ok((Resolved { addresses, ..written.resolve(path)? }, extras, notices))
}

/// What was written.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    listen_address: String,
    #[serde(deserialize_with = "crate::config::sections::data_dir")]
    data_dir: PathBuf,
    durability: Option<WrittenDurability>,
    verification: Option<WrittenVerification>,
    #[serde(default)]
    channels: Vec<PathBuf>,
    embedded_frontend: Option<bool>,
    stage_times: Option<bool>,
    #[serde(default)]
    stage_times_exact: bool,
    #[serde(default = "yes")]
    signature_tables: bool,
    connections_max: Option<NonZeroU32>,
    log: Option<String>,
    msp: WrittenMsp,
    tls: Option<WrittenTls>,
    cluster: Option<WrittenCluster>,
    #[serde(default)]
    ordering: WrittenOrdering,
    #[serde(default)]
    sockets: WrittenSockets,
    audit: Option<WrittenAudit>,
    admin: Option<WrittenHttp>,
    operations: Option<WrittenHttp>,
    #[serde(default)]
    metrics: WrittenMetrics,
    #[serde(default)]
    node: Vec<WrittenNode>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum WrittenMetrics {
    #[default]
    Disabled,
    Prometheus,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum WrittenDurability {
    Full,
    None,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum WrittenVerification {
    Full,
    Frontends,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenTls {
    certificate: PathBuf,
    key: PathBuf,
    #[serde(default)]
    client_auth_required: bool,
    #[serde(default)]
    client_root_cas: Vec<PathBuf>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenCluster {
    listen_address: Option<String>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenSockets {
    broadcast: Option<PathBuf>,
    status: Option<PathBuf>,
}

impl Written {
    fn resolve(self, path: &Path) -> Result<Resolved, ConfigError> {
        let place = Place { path };
        let listen_address = place.address("listen_address", &self.listen_address)?;
        let tls = self.tls.map(|tls| tls.resolve(&place));
        let (cluster, cluster_identity) = match self.cluster {
            None => (None, None),
            Some(cluster) => cluster.resolve(&place, &listen_address)?,
        };
        let mesh_identity = cluster_identity.or_else(|| tls.as_ref().map(|tls| tls.server.clone()));
        if cluster.is_some() && mesh_identity.is_none() {
            return Err(
                place.wrong("cluster", "needs `certificate` and `key`, because there is no [tls] to take them from")
            );
        }
        if self.msp.id.is_empty() {
            return Err(place.wrong("msp.id", "is empty"));
        }
        let token = self.msp.token(path.parent().unwrap_or(Path::new("")));
        let msp_dir = place.file(self.msp.dir);
        let common = Common {
            listen_address,
            msp: LocalMspFiles { keystore: msp_dir.join("keystore"), dir: msp_dir, id: self.msp.id },
            data_dir: place.file(self.data_dir),
            channels: self.channels.into_iter().map(|block| place.file(block)).collect(),
            durability: self.durability.map(|written| match written {
                WrittenDurability::Full => Durability::Full,
                WrittenDurability::None => Durability::None,
            }),
            verification: self.verification.map(|written| match written {
                WrittenVerification::Full => Verification::Full,
                WrittenVerification::Frontends => Verification::Frontends,
            }),
            sockets: Sockets {
                broadcast: self.sockets.broadcast.map(|socket| place.file(socket)),
                status: self.sockets.status.map(|socket| place.file(socket)),
            },
            embedded_frontend: self.embedded_frontend,
            stage_times: self.stage_times,
            stage_times_exact: self.stage_times_exact,
            connections_max: self.connections_max,
            log: self.log,
            ordering: self.ordering.into(),
        };
        let common = common.resolve().map_err(|flaw| place.wrong(flaw.toml_key, flaw.why))?;
        Ok(Resolved {
            tls,
            cluster,
            mesh_client_identity: mesh_identity.clone(),
            mesh_identity,
            token,
            admin: self.admin.map(|admin| admin.resolve(&place, "admin")).transpose()?,
            operations: self.operations.map(|operations| operations.resolve(&place, "operations")).transpose()?,
            metrics: self.metrics.resolve(),
            ..common
        })
    }
}

impl WrittenTls {
    fn resolve(self, place: &Place<'_>) -> TlsFiles {
        TlsFiles {
            server: CertificateFiles { certificate: place.file(self.certificate), key: place.file(self.key) },
            client_auth_required: self.client_auth_required,
            client_root_cas: self.client_root_cas.into_iter().map(|file| place.file(file)).collect(),
            time_shift: Duration::ZERO,
        }
    }
}

impl WrittenCluster {
    fn resolve(
        self,
        place: &Place<'_>,
        main_address: &ListenAddress,
    ) -> Result<(Option<ClusterListen>, Option<CertificateFiles>), ConfigError> {
        let listen_address = match &self.listen_address {
            None => None,
            Some(text) => Some(place.address("cluster.listen_address", text)?),
        };
        if listen_address.as_ref() == Some(main_address) && main_address.port() != 0 {
            return Err(place.wrong("cluster.listen_address", "is the same address as listen_address"));
        }
        let identity = match (self.certificate, self.key) {
            (None, None) => None,
            (Some(certificate), Some(key)) => {
                Some(CertificateFiles { certificate: place.file(certificate), key: place.file(key) })
            }
            (Some(_), None) => return Err(place.wrong("cluster.key", "is missing, `certificate` is there")),
            (None, Some(_)) => return Err(place.wrong("cluster.certificate", "is missing, `key` is there")),
        };
        Ok((listen_address.map(|listen_address| ClusterListen { listen_address }), identity))
    }
}

/// The file's path, for relative paths and for errors.
pub(crate) struct Place<'a> {
    pub(crate) path: &'a Path,
}

impl WrittenMetrics {
    pub(crate) const fn resolve(&self) -> MetricsProvider {
        match self {
            Self::Disabled => MetricsProvider::Disabled,
            Self::Prometheus => MetricsProvider::Prometheus,
        }
    }
}

impl Place<'_> {
    fn file(&self, written: PathBuf) -> PathBuf {
        // An absolute path replaces the folder when joined.
        self.path.parent().map_or(written.clone(), |folder| folder.join(written))
    }

    fn address(&self, key: &'static str, text: &str) -> Result<ListenAddress, ConfigError> {
        text.parse().map_err(|error: NotAnAddress| self.wrong(key, format!("{text:?} {error}")))
    }

    pub(crate) fn wrong(&self, key: &'static str, why: impl Into<String>) -> ConfigError {
        ConfigError::Value { path: self.path.to_owned(), key, why: why.into() }
    }
}

fn explain(error: TomlError, path: &Path) -> ConfigError {
    let path = path.to_owned();
    match error {
        TomlError::UnknownKey { line, key, nearest, .. } => ConfigError::UnknownKey { path, line, key, nearest },
        TomlError::Form { line, why } => ConfigError::Form { path, line, why },
    }
}

const fn yes() -> bool {
    true
}
