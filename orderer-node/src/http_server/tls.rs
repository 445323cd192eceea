//! TLS of an HTTP server, as `Admin.TLS` or `Operations.TLS` of `orderer.yaml` describes it.
//! See fabric-channel/CONTRACT.md#orderer-settings.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use frontend_shim::identity::client_chains;
use replica_host::tls::identity::{TlsIdentity, load_certificates};
use replica_host::tls::{ClientAuth, TlsError, TrustedClients, server_config};
use rustls_pki_types::CertificateDer;

use crate::config::{CertificateFiles, TlsFiles};

/// An HTTP server's TLS certificate, and which client certificates it accepts.
#[derive(Clone, Debug)]
pub struct HttpTls {
    /// The server's certificate and private key.
    pub identity: TlsIdentity,
    /// Whether a client must present a certificate. Otherwise it is optional, but one that is presented must be valid.
    pub client_auth_required: bool,
    /// The CAs whose client certificates are accepted.
    pub client_root_cas: Vec<CertificateDer<'static>>,
    /// See [`TrustedClients::with_time_shift`].
    pub time_shift: Duration,
}

impl HttpTls {
    /// Reads the server's certificate, its key and the clients' CAs from PEM files.
    ///
    /// # Errors
    /// A file cannot be read, or does not hold what it should. The error names the file.
    pub fn load(
        certificate: &Path,
        key: &Path,
        client_auth_required: bool,
        client_root_cas: &[PathBuf],
    ) -> Result<Self, TlsError> {
        let mut authorities = Vec::new();
        for path in client_root_cas {
            authorities.extend(load_certificates(path)?);
        }
        let identity = TlsIdentity::load(certificate, key)?;
        Ok(Self { identity, client_auth_required, client_root_cas: authorities, time_shift: Duration::ZERO })
    }

    /// Like [`Self::load`], for the files and options of a `TLS` section of the settings.
    pub(crate) fn of(files: &TlsFiles) -> Result<Self, TlsError> {
        let CertificateFiles { certificate, key } = &files.server;
        let tls = Self::load(certificate, key, files.client_auth_required, &files.client_root_cas)?;
        Ok(tls.with_time_shift(files.time_shift))
    }

    /// Also accepts client certificates that were valid this long ago.
    #[must_use]
    pub const fn with_time_shift(mut self, time_shift: Duration) -> Self {
        self.time_shift = time_shift;
        self
    }

    pub(super) fn server_config(&self) -> Result<Arc<rustls::ServerConfig>, TlsError> {
        let trusted = TrustedClients::new(&self.client_root_cas, Vec::new())?.with_time_shift(self.time_shift);
        let trusted = Arc::new(trusted.verifying_with(client_chains::as_fabric).advising(ADVICE));
        let client_auth = match self.client_auth_required {
            true => ClientAuth::Required(trusted),
            false => ClientAuth::VerifiedIfPresented(trusted),
        };
        server_config(&self.identity, &[b"http/1.1"], client_auth)
    }
}

const ADVICE: &str = "; it must be a TLS certificate from an authority in Admin.TLS.ClientRootCAs or \
                      Operations.TLS.ClientRootCAs, and no enrolment certificate";
