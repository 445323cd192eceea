//! The section of an HTTP listener: `[admin]` or `[operations]`.

use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;

use super::Place;
use crate::config::{CertificateFiles, ConfigError, HttpListener, TlsFiles};

/// What was written. TLS is there if its certificate is.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WrittenHttp {
    listen_address: String,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    #[serde(default)]
    client_root_cas: Vec<PathBuf>,
}

impl WrittenHttp {
    /// With TLS the admin listener insists on client certificates, as in Fabric; the operations listener lets each path
    /// decide.
    pub(crate) fn resolve(self, place: &Place<'_>, section: &'static str) -> Result<HttpListener, ConfigError> {
        let address = place.address(section, &self.listen_address)?;
        let server = match (self.certificate, self.key) {
            (None, None) if section == "admin" && !self.client_root_cas.is_empty() => {
                let why = "`client_root_cas` needs TLS, or the port would admit everybody: add `certificate` and `key`";
                return Err(place.wrong(section, why));
            }
            (None, None) => return Ok(HttpListener { address, tls: None }),
            (Some(certificate), Some(key)) => {
                CertificateFiles { certificate: place.file(certificate), key: place.file(key) }
            }
            _ => return Err(place.wrong(section, "`certificate` and `key` go together")),
        };
        let client_root_cas = self.client_root_cas.into_iter().map(|file| place.file(file)).collect();
        Ok(HttpListener {
            address,
            tls: Some(TlsFiles {
                server,
                client_auth_required: section == "admin",
                client_root_cas,
                time_shift: Duration::ZERO,
            }),
        })
    }
}
