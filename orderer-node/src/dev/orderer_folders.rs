//! Matches the folders below `ordererOrganizations/` with the consenters of a channel.
//!
//! The certificate in the channel configuration identifies a consenter: its identity on type BFT, its server TLS
//! certificate on type etcdraft. Folder names are ignored. A matching folder is then loaded as the node will load it,
//! so that a wrong certificate or key is reported before anything starts.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use fabric_channel::{Certificate, Consenter};
use frontend_shim::identity::local_msp::LocalMsp;
use replica_host::tls::identity::TlsIdentity;

/// The folders `ordererOrganizations/*/orderers/*` of a folder in cryptogen's layout.
pub(super) struct OrdererFolders {
    searched: PathBuf,
    found: Vec<OrdererFolder>,
}

/// One orderer folder, with the results of reading its certificates.
struct OrdererFolder {
    path: PathBuf,
    identity: anyhow::Result<Certificate>,
    server_tls: anyhow::Result<Certificate>,
}

/// Which of a consenter's certificates is used to find its folder: the identity on type BFT, else that for TLS.
#[derive(Clone, Copy)]
enum CertificateKind {
    Identity,
    ServerTls,
}

impl OrdererFolders {
    /// Finds the folders below `crypto`.
    ///
    /// # Errors
    /// `crypto` is not a folder with orderer organisations in it.
    pub(super) fn find(crypto: &Path) -> anyhow::Result<Self> {
        let searched = crypto.join("ordererOrganizations");
        let mut found = Vec::new();
        for organisation in folders_in(&searched)? {
            for path in folders_in(&organisation.join("orderers"))? {
                let identity = first_certificate(&path.join("msp/signcerts"));
                let server_tls = read_certificate(&path.join("tls/server.crt"));
                found.push(OrdererFolder { path, identity, server_tls });
            }
        }
        if found.is_empty() {
            bail!("no orderer folders in {}/*/orderers", searched.display());
        }
        Ok(Self { searched, found })
    }

    /// The folder of a consenter whose organisation is `msp_id`, after a check of everything in it that a node needs.
    ///
    /// # Errors
    /// No folder has its certificate, or something in the folder does not fit.
    pub(super) fn folder_of(&self, consenter: &Consenter, msp_id: &str) -> anyhow::Result<&Path> {
        let kind = if consenter.identity.is_some() { CertificateKind::Identity } else { CertificateKind::ServerTls };
        let wanted = kind.of_consenter(consenter);
        let folder = self.found.iter().find(|folder| kind.of_folder(folder).is_some_and(|it| it.der() == wanted.der()));
        let folder = folder.ok_or_else(|| self.reject_missing(consenter, kind))?;
        folder.check(consenter, msp_id)?;
        Ok(&folder.path)
    }

    fn reject_missing(&self, consenter: &Consenter, kind: CertificateKind) -> anyhow::Error {
        let wanted = kind.of_consenter(consenter);
        let mut text = format!(
            "consenter {} ({}): no folder in {}/*/orderers has its {}, {}",
            consenter.id,
            consenter.address(),
            self.searched.display(),
            kind.name(),
            wanted.subject_text(),
        );
        for folder in &self.found {
            match kind.of_read(folder) {
                Err(error) => text += &format!("; {error:#}"),
                Ok(other) if other.subject_text() == wanted.subject_text() => {
                    text += &format!("; {} has a certificate of the same name, but another one", folder.path.display());
                }
                Ok(_) => {}
            }
        }
        anyhow!(text)
    }
}

impl OrdererFolder {
    fn check(&self, consenter: &Consenter, msp_id: &str) -> anyhow::Result<()> {
        LocalMsp::load(&self.path.join("msp"), msp_id)?;
        let (certificate, key) = (self.path.join("tls/server.crt"), self.path.join("tls/server.key"));
        TlsIdentity::load(&certificate, &key)?;
        let server_tls = self.server_tls.as_ref().map_err(|error| anyhow!("{error:#}"))?;
        for (named, what) in [(&consenter.server_tls_cert, "server"), (&consenter.client_tls_cert, "client")] {
            if named.der() != server_tls.der() {
                bail!(
                    "{}: not the {what} TLS certificate that the channel names for consenter {}, {}",
                    certificate.display(),
                    consenter.id,
                    named.subject_text(),
                );
            }
        }
        Ok(())
    }
}

impl CertificateKind {
    fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity certificate",
            Self::ServerTls => "server TLS certificate",
        }
    }

    fn of_consenter(self, consenter: &Consenter) -> &Certificate {
        match self {
            Self::Identity => consenter.pinned_certificate(),
            Self::ServerTls => &consenter.server_tls_cert,
        }
    }

    fn of_read(self, folder: &OrdererFolder) -> &anyhow::Result<Certificate> {
        match self {
            Self::Identity => &folder.identity,
            Self::ServerTls => &folder.server_tls,
        }
    }

    fn of_folder(self, folder: &OrdererFolder) -> Option<&Certificate> {
        self.of_read(folder).as_ref().ok()
    }
}

/// The subfolders of a folder, sorted by name.
pub(super) fn folders_in(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
        let path = entry.with_context(|| format!("cannot read {}", folder.display()))?.path();
        if path.is_dir() {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// The first file of a folder, by name, as a certificate.
///
/// # Errors
/// The folder is empty, or the file is no certificate.
pub(super) fn first_certificate(folder: &Path) -> anyhow::Result<Certificate> {
    let unreadable = || format!("cannot read {}", folder.display());
    let entries = fs::read_dir(folder).with_context(unreadable)?;
    let mut files =
        entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>().with_context(unreadable)?;
    files.sort();
    let first = files.first().with_context(|| format!("{}: no certificate in this folder", folder.display()))?;
    read_certificate(first)
}

fn read_certificate(path: &Path) -> anyhow::Result<Certificate> {
    let name = || path.display().to_string();
    let bytes = replica_host::files::read(path).map_err(|error| anyhow::anyhow!("cannot read {error}"))?;
    let pem = replica_host::files::credentials::certificates_for_fabric(&bytes).with_context(name)?;
    Certificate::from_pem(&pem).with_context(name)
}
