//! Takes renewed certificates and TLS keys from their files while the process runs
//! (docs/consenters.md#renew-a-certificate).
//!
//! The files may change at any moment, so a certificate that could cut this process off from a channel is held back,
//! with a warning.

mod authorities;
mod refusals;
mod vetting;

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use arc_swap::ArcSwap;
use fabric_channel::{Certificate, CertificateError};
use fabric_proto::ChannelId;
use frontend_shim::channels::{Channel, Channels};
use frontend_shim::identity::local_msp::LocalMsp;
use frontend_shim::identity::signing::SigningKey;
use replica_host::tls::identity::{TlsIdentity, load_certificates};
use serde::{Deserialize, Serialize};

use crate::channel_table::ChannelView;
use crate::channel_table::intended_consenter::TlsKeys;
use crate::data_folder::join_block::{OurKeys, group_of};
use crate::error_text::describe;
use crate::groups::hosting::Hosting;
use crate::tasks::spawn_blocking;

/// A certificate whose expiry is monitored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WatchedCertificate {
    /// What the certificate is for: `signing`, `tls`, `cluster`, `operations`, `admin`.
    pub name: String,
    /// When the certificate expires, in seconds since 1970.
    pub not_after_unix_s: i64,
}

impl WatchedCertificate {
    /// Watches a certificate, given in DER.
    ///
    /// # Errors
    /// It does not parse.
    pub fn new(name: &str, der: &[u8]) -> Result<Self, CertificateError> {
        let certificate = Certificate::from_der(der)?;
        Ok(Self { name: name.to_owned(), not_after_unix_s: certificate.not_after_unix_s() })
    }
}

/// What a certificate is for.
#[derive(Clone, Debug)]
pub(crate) enum Credential {
    /// The enrolment certificate, whose key signs blocks and requests.
    Enrolment(LocalMsp),
    /// A TLS certificate, with the parties that see it in handshakes.
    Tls(Audience, TlsIdentity),
}

/// Who sees a TLS certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// Callers of the HTTP listener of this name.
    Http(&'static str),
    /// Applications and peers, on a listener of their own.
    Clients,
    /// Applications, peers and other nodes, on one listener.
    Everybody,
    /// Nodes that connect to this one. On channels of type etcdraft, this certificate's key identifies this node.
    Members,
    /// Nodes that this one connects to.
    Dialled,
}

/// The certificates of a process that may be renewed.
#[derive(Debug)]
pub(crate) struct Renewals {
    table: ChannelView,
    hosting: Arc<Hosting>,
    /// The channels that clients see.
    channels: Channels,
    keys: OurKeys,
    /// The TLS keys in use towards other nodes.
    pub(super) tls_keys: ArcSwap<TlsKeys>,
    /// The credentials whose files are polled. The lock is held while the files are read.
    watched: Mutex<Vec<Watched>>,
    found: Mutex<Found>,
    /// The TLS identity of the first listener for peers, with its audience.
    shown_to_peers: OnceLock<(Audience, TlsIdentity)>,
    /// The TLS identities of a standalone frontend's TCP listeners. Peers may use any one of them.
    shown_on_tcp: OnceLock<Vec<TlsIdentity>>,
}

/// The result of the last check of the certificate files.
#[derive(Clone, Debug, Default)]
struct Found {
    in_use: Vec<WatchedCertificate>,
    /// The earliest time, over all channels, at which an authority of the TLS certificate that peers see expires.
    authority_end: Option<i64>,
    held_back: Vec<String>,
}

#[derive(Debug)]
struct Watched {
    credential: Credential,
    /// The inode, length and change time of each of the credential's files when they were last read.
    stamps: Vec<Option<Stamp>>,
    read_at: Instant,
    /// The renewed certificate that is not in use yet, or why its files could not be read.
    waiting: Option<Result<Renewed, String>>,
}

/// Inode, length and time of the last change.
type Stamp = (u64, u64, i64, i64);

#[derive(Debug)]
struct Renewed {
    certificate: Certificate,
    /// Set for a TLS certificate. For [`Audience::Members`] it also has the key in the form that signs for a consenter.
    tls: Option<(TlsIdentity, Option<Arc<SigningKey>>)>,
}

/// A node's answer to `orderer renew`: the certificates that it uses, and its channels.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct InUse {
    /// Why a certificate in the files is not in use, or why the one in use should not be put into a channel's
    /// configuration.
    pub(crate) held_back: Vec<String>,
    /// The enrolment certificate in PEM. With the two TLS certificates, it is what a channel lists for a consenter.
    pub(crate) identity: String,
    pub(crate) client_tls: String,
    pub(crate) server_tls: String,
    /// The joined channels, each with this node's consenter id there, if it is known to have one.
    pub(crate) channels: Vec<(String, Option<u32>)>,
    /// The channels that may count on the node as a consenter.
    #[serde(default)]
    pub(crate) expected: Vec<String>,
}

impl Renewals {
    pub(super) fn new(
        table: ChannelView,
        hosting: Arc<Hosting>,
        channels: Channels,
        keys: OurKeys,
        tls_keys: TlsKeys,
    ) -> Self {
        Self {
            table,
            hosting,
            channels,
            keys,
            tls_keys: ArcSwap::from_pointee(tls_keys),
            watched: Mutex::default(),
            found: Mutex::default(),
            shown_to_peers: OnceLock::new(),
            shown_on_tcp: OnceLock::new(),
        }
    }

    /// Watches the files of this credential, and renews the credential when they change.
    pub(crate) fn keep_current(&self, credential: Credential) {
        if let Credential::Tls(audience @ (Audience::Clients | Audience::Everybody), identity) = &credential {
            self.shown_to_peers.get_or_init(|| (*audience, identity.clone()));
        }
        lock(&self.watched).push(Watched { credential, stamps: Vec::new(), read_at: Instant::now(), waiting: None });
    }

    /// Records the TLS identities of a standalone frontend's listeners. Call it only if all use TLS over TCP, because
    /// peers could otherwise use another listener.
    pub(crate) fn note_listeners(&self, shown: Vec<TlsIdentity>) {
        self.shown_on_tcp.get_or_init(|| shown);
    }

    /// The expiry of these certificates after any renewals, followed by that of the TLS authority through which peers
    /// trust this process.
    pub(crate) fn renewed(&self, certificates: &[WatchedCertificate]) -> Vec<WatchedCertificate> {
        let found = lock(&self.found);
        let now = |first: &WatchedCertificate| {
            let named = found.in_use.iter().filter(|it| it.name == first.name);
            named.min_by_key(|it| it.not_after_unix_s).unwrap_or(first).clone()
        };
        let authority = |not_after_unix_s| WatchedCertificate { name: "tls_authority".to_owned(), not_after_unix_s };
        certificates.iter().map(now).chain(found.authority_end.map(authority)).collect()
    }

    /// Reads and applies all certificate files without waiting for the next poll. Blocks the thread.
    pub(crate) fn renew_now(&self) -> anyhow::Result<InUse> {
        lock(&self.watched).iter_mut().for_each(|watched| watched.stamps.clear());
        self.renew();
        let watched = lock(&self.watched);
        let pem = |audience| {
            let found = watched.iter().find(|it| it.credential.audience() == audience);
            anyhow::Ok(found.context("this process is no node")?.credential.certificate()?.to_pem())
        };
        let consenter_id = |id: &ChannelId| {
            let group = group_of(&self.table.ordered(id)?.newest_config()).ok()?;
            Some(group.consenter(self.keys.membership(&group)?.me)?.id)
        };
        let expected =
            self.table.entries().iter().filter(|(_, it)| it.is_expected()).map(|(id, _)| id.to_string()).collect();
        // Report a TLS certificate that peers refuse, so that `orderer renew` writes no update that names it.
        let distrust = |id: &ChannelId| {
            let (config, us) = (self.table.ordered(id)?.newest_config(), consenter_id(id)?);
            let why = self.distrust_of_peers(&config, config.consenters().iter().find(|it| it.id == us)?)?;
            Some(format!("channel {id}: {why}"))
        };
        let mut held_back = self.held_back();
        let is_named_by_channels = self.has_one_listener();
        let refusal = self.distrust_of_clients().filter(|_| is_named_by_channels);
        held_back.extend(refusal.or_else(|| self.table.joined().iter().find_map(distrust)));
        Ok(InUse {
            expected,
            held_back,
            identity: pem(None)?,
            client_tls: pem(Some(Audience::Dialled))?,
            server_tls: pem(Some(Audience::Members))?,
            channels: self.table.joined().iter().map(|id| (id.to_string(), consenter_id(id))).collect(),
        })
    }

    /// Why certificates in the files are not in use.
    pub(crate) fn held_back(&self) -> Vec<String> {
        lock(&self.found).held_back.clone()
    }

    /// Reads the certificate files that have changed, and puts each renewed certificate into use if that is safe.
    fn renew(&self) {
        let (mut all, mut found) = (lock(&self.watched), Found::default());
        for Watched { credential, stamps, read_at, waiting } in all.iter_mut() {
            let now: Vec<_> = credential.files().iter().map(|file| stamp(file)).collect();
            // Also retry unchanged files that could not be read, because the failure may be temporary.
            if *stamps != now || matches!(waiting, Some(Err(_))) && read_at.elapsed() >= READ_AGAIN_AFTER {
                *read_at = Instant::now();
                (*stamps, *waiting) = (now, credential.read().map_err(|error| describe(&error)).transpose());
            }
            // Check a held-back certificate again at every poll, because channels change and clocks advance.
            let taken = waiting.as_ref().map(|read| self.take(credential, read.as_ref().map_err(Clone::clone)?));
            match taken {
                Some(Err(why)) => {
                    let warning = format!("the new {} is not in use: {why}", credential.description());
                    found.held_back.extend((!found.held_back.contains(&warning)).then_some(warning));
                }
                _ => *waiting = None,
            }
            let in_use = credential.name().zip(credential.certificate().ok());
            found.in_use.extend(in_use.map(|(name, certificate)| WatchedCertificate {
                name: name.to_owned(),
                not_after_unix_s: certificate.not_after_unix_s(),
            }));
        }
        let shown = self.chain_for_peers();
        let end_in = |channel: &Arc<Channel>| authorities::end_in(&channel.config(), &shown);
        found.authority_end = self.channels.list().iter().filter_map(end_in).min();
        let before = std::mem::replace(&mut *lock(&self.found), found.clone());
        found.held_back.iter().filter(|it| !before.held_back.contains(it)).for_each(|it| tracing::warn!("{it}"));
    }

    fn take(&self, credential: &Credential, Renewed { certificate, tls }: &Renewed) -> Result<(), String> {
        let old = credential.certificate().map_err(|error| error.to_string())?;
        let new_file = tls.as_ref().map(|(next, _)| file_of(next)).unwrap_or_default();
        self.vet(credential, &old, certificate, &new_file, SystemTime::now())?;
        match (credential, tls) {
            (Credential::Enrolment(msp), _) => msp.identity().renew(certificate.clone()),
            (Credential::Tls(_, identity), Some((next, key))) => {
                identity.renew(next);
                if let Some(key) = key {
                    self.keys.tls.store(Some(Arc::clone(key)));
                }
                self.tls_keys.rcu(|keys| keys.renewed(key.as_deref()));
            }
            (Credential::Tls(..), None) => {}
        }
        let until = prost_types::Timestamp { seconds: certificate.not_after_unix_s(), nanos: 0 };
        tracing::info!(%until, serial = hex::encode(certificate.serial()), "the new {} is in use", credential.description());
        Ok(())
    }
}

impl Credential {
    const fn audience(&self) -> Option<Audience> {
        match self {
            Self::Enrolment(_) => None,
            Self::Tls(audience, _) => Some(*audience),
        }
    }

    /// The name of the credential's [`WatchedCertificate`], if its expiry is watched.
    const fn name(&self) -> Option<&'static str> {
        match self.audience() {
            None => Some("signing"),
            Some(Audience::Http(name)) => Some(name),
            Some(Audience::Clients | Audience::Everybody) => Some("tls"),
            Some(Audience::Dialled) => Some("cluster"),
            Some(Audience::Members) => None,
        }
    }

    fn description(&self) -> String {
        match self {
            Self::Enrolment(_) => "enrolment certificate".to_owned(),
            Self::Tls(..) => format!("TLS certificate {}", self.files().first().cloned().unwrap_or_default().display()),
        }
    }

    fn files(&self) -> Vec<PathBuf> {
        match self {
            Self::Enrolment(msp) => msp.certificate_files(),
            Self::Tls(_, identity) => {
                identity.files().into_iter().flat_map(|(it, key)| [it.into(), key.into()]).collect()
            }
        }
    }

    /// The certificate in use.
    fn certificate(&self) -> anyhow::Result<Certificate> {
        Ok(match self {
            Self::Enrolment(msp) => msp.identity().current().certificate().clone(),
            Self::Tls(_, identity) => Certificate::from_der(identity.current().certificate())?,
        })
    }

    /// Reads the renewed credential from its files. None if they hold the credential in use.
    fn read(&self) -> anyhow::Result<Option<Renewed>> {
        match self {
            Self::Enrolment(msp) => {
                // Drop the error's source, because its text names the cause already.
                let certificate = msp.read_certificate().map_err(|error| anyhow::anyhow!("{error}"))?;
                check_newest(&certificate, &self.files())?;
                Ok((certificate.der() != self.certificate()?.der()).then_some(Renewed { certificate, tls: None }))
            }
            Self::Tls(audience, identity) => {
                let Some((file, key_file)) = identity.files() else { return Ok(None) };
                let next = TlsIdentity::load(file, key_file)?;
                if next.chain() == identity.current().chain() {
                    return Ok(None);
                }
                let certificate = Certificate::from_der(next.certificate())?;
                let key = (*audience == Audience::Members)
                    .then(|| SigningKey::load_matching(key_file, certificate.spki_der()));
                Ok(Some(Renewed { certificate, tls: Some((next, key.transpose()?.map(Arc::new))) }))
            }
        }
    }
}

/// Fails if `signcerts` holds a newer certificate than the one that is used. Only the first file by name is used, so an
/// old file can hide a renewal.
fn check_newest(counted: &Certificate, files: &[PathBuf]) -> anyhow::Result<()> {
    for file in files.iter().filter(|file| file.parent().is_some_and(|folder| folder.ends_with("signcerts"))) {
        let mut found =
            load_certificates(file).unwrap_or_default().into_iter().filter_map(|der| Certificate::from_der(&der).ok());
        let is_newer = found.any(|it| !it.is_ca() && it.not_before_unix_s() > counted.not_before_unix_s());
        ensure!(!is_newer, "an older one comes before {} by its name: take that out of the folder", file.display());
    }
    Ok(())
}

/// Checks the files for as long as the `Renewals` exist. Polling also sees the links that Kubernetes swaps.
pub(crate) async fn watch(weak: Weak<Renewals>) {
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        let Some(renewals) = weak.upgrade() else { return };
        drop(spawn_blocking(move || renewals.renew()).await);
    }
}

/// The certificate chain of a TLS identity, as in its file: the certificate first.
fn file_of(identity: &TlsIdentity) -> Vec<Certificate> {
    identity.current().chain().iter().map_while(|der| Certificate::from_der(der).ok()).collect()
}

fn stamp(file: &Path) -> Option<Stamp> {
    std::fs::metadata(file).ok().map(|it| (it.ino(), it.len(), it.ctime(), it.ctime_nsec()))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// The pause before unchanged certificate files are read again after a failure. It is long, because each reading may
/// log what it skips.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(60);
