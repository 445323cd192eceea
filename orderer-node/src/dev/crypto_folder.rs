//! Generates the keys of a small network in the layout of Fabric's cryptogen (fabric-channel/CONTRACT.md#local-msp).
//!
//! There is one orderer organisation with an orderer per node, and one peer organisation with a peer and a user. Each
//! has an enrolment CA and a TLS CA, and assigns roles by organisational unit (NodeOUs). Existing keys are never
//! overwritten. The folder is renamed into place when it is complete.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use replica_host::disk::private;

use super::authority::{Authority, Issued, Lifetime, Purpose};

/// Domain of the organisation that runs the orderers.
pub(super) const ORDERER_DOMAIN: &str = "orderer.example.com";
/// Domain of the organisation that runs a peer.
pub(super) const PEER_DOMAIN: &str = "org1.example.com";

/// Makes the folder `root` for `nodes` orderers.
///
/// # Errors
/// `root` exists already, or cannot be written.
pub fn make(root: &Path, nodes: u16) -> anyhow::Result<()> {
    if root.exists() {
        bail!("{} exists already; keys are not written over", root.display());
    }
    let unfinished = root.with_extension("unfinished");
    if unfinished.exists() {
        // An interrupted run has left a half-written folder of keys. Its keys were never used, so delete it.
        fs::remove_dir_all(&unfinished).with_context(|| format!("cannot remove {}", unfinished.display()))?;
    }
    let lifetime = Lifetime::from_now();
    let orderers = Organisation::new(&unfinished.join("ordererOrganizations"), ORDERER_DOMAIN, lifetime)?;
    for number in 1..=nodes {
        orderers.write_member("orderers", &format!("o{number}"), "orderer")?;
    }
    orderers.write_user("Admin", "admin")?;
    let peers = Organisation::new(&unfinished.join("peerOrganizations"), PEER_DOMAIN, lifetime)?;
    peers.write_member("peers", "peer0", "peer")?;
    peers.write_user("Admin", "admin")?;
    peers.write_user("User1", "client")?;
    fs::rename(&unfinished, root).with_context(|| format!("cannot create {}", root.display()))
}

/// Enrols `count` further members with the role `unit` at the peer organisation in `root`. Returns the certificate and
/// the key of each, as PEM.
///
/// # Errors
/// The organisation's authority cannot be read.
pub fn enrol(root: &Path, unit: &'static str, count: usize) -> anyhow::Result<Vec<(String, String)>> {
    let read = |name: &str| {
        let file = root.join("peerOrganizations").join(PEER_DOMAIN).join("ca").join(name);
        fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))
    };
    let authority = Authority::from_pem(read(&format!("ca.{PEER_DOMAIN}-cert.pem"))?, &read("priv_sk")?)?;
    let issue = |number| {
        let issued = authority.issue(&format!("{unit}{number}@{PEER_DOMAIN}"), Purpose::Enrolment { unit })?;
        Ok((issued.certificate_pem, issued.key_pem))
    };
    (1..=count).map(issue).collect()
}

/// An organisation whose keys are being generated, with its two CAs.
struct Organisation {
    folder: PathBuf,
    domain: &'static str,
    enrolment: Authority,
    tls: Authority,
}

impl Organisation {
    fn new(parent: &Path, domain: &'static str, lifetime: Lifetime) -> anyhow::Result<Self> {
        let organisation = Self {
            folder: parent.join(domain),
            domain,
            enrolment: Authority::new("ca", domain, lifetime)?,
            tls: Authority::new("tlsca", domain, lifetime)?,
        };
        for (name, authority) in [("ca", &organisation.enrolment), ("tlsca", &organisation.tls)] {
            let folder = organisation.folder.join(name);
            let file = folder.join(format!("{name}.{domain}-cert.pem"));
            write(&file, Mode::Public, authority.certificate_pem())?;
            write(&folder.join("priv_sk"), Mode::Private, &authority.key_pem())?;
        }
        organisation.write_authorities(&organisation.folder.join("msp"))?;
        Ok(organisation)
    }

    /// Writes the keys of an orderer or peer. `kind` is the parent folder, `unit` the role.
    fn write_member(&self, kind: &str, host: &str, unit: &'static str) -> anyhow::Result<()> {
        let name = format!("{host}.{}", self.domain);
        let folder = self.folder.join(kind).join(&name);
        let names = [&name, host, "localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
        let tls = self.tls.issue(&name, Purpose::Tls { names })?;
        self.write_msp(&folder.join("msp"), &name, unit)?;
        self.write_tls(&folder.join("tls"), "server", &tls)
    }

    /// Writes the keys of a user or administrator.
    fn write_user(&self, user: &str, unit: &'static str) -> anyhow::Result<()> {
        let name = format!("{user}@{}", self.domain);
        let folder = self.folder.join("users").join(&name);
        let tls = self.tls.issue(&name, Purpose::Tls { names: Vec::new() })?;
        self.write_msp(&folder.join("msp"), &name, unit)?;
        self.write_tls(&folder.join("tls"), "client", &tls)
    }

    fn write_msp(&self, msp: &Path, name: &str, unit: &'static str) -> anyhow::Result<()> {
        let identity = self.enrolment.issue(name, Purpose::Enrolment { unit })?;
        self.write_authorities(msp)?;
        write(&msp.join("keystore/priv_sk"), Mode::Private, &identity.key_pem)?;
        write(&msp.join(format!("signcerts/{name}-cert.pem")), Mode::Public, &identity.certificate_pem)
    }

    fn write_tls(&self, folder: &Path, role: &str, issued: &Issued) -> anyhow::Result<()> {
        write(&folder.join("ca.crt"), Mode::Public, self.tls.certificate_pem())?;
        write(&folder.join(format!("{role}.crt")), Mode::Public, &issued.certificate_pem)?;
        write(&folder.join(format!("{role}.key")), Mode::Private, &issued.key_pem)
    }

    /// Writes what every MSP folder of the organisation shares: the trusted CAs and the NodeOUs.
    fn write_authorities(&self, msp: &Path) -> anyhow::Result<()> {
        let certificate = format!("cacerts/ca.{}-cert.pem", self.domain);
        write(&msp.join(&certificate), Mode::Public, self.enrolment.certificate_pem())?;
        let tls = msp.join(format!("tlscacerts/tlsca.{}-cert.pem", self.domain));
        write(&tls, Mode::Public, self.tls.certificate_pem())?;
        write(&msp.join("config.yaml"), Mode::Public, &node_units(&certificate))?;
        // With NodeOUs, `admincerts` stays empty, but Fabric's tools warn if the folder is missing.
        create_folder(&msp.join("admincerts"))
    }
}

fn node_units(certificate: &str) -> String {
    let mut text = "NodeOUs:\n    Enable: true\n".to_owned();
    for (section, unit) in [("Client", "client"), ("Peer", "peer"), ("Admin", "admin"), ("Orderer", "orderer")] {
        text += &format!("    {section}OUIdentifier:\n        Certificate: {certificate}\n");
        text += &format!("        OrganizationalUnitIdentifier: {unit}\n");
    }
    text
}

/// Whether a file holds a private key.
#[derive(Clone, Copy)]
enum Mode {
    Private,
    Public,
}

fn write(path: &Path, mode: Mode, content: &str) -> anyhow::Result<()> {
    if let Some(folder) = path.parent() {
        create_folder(folder)?;
    }
    let context = || format!("cannot write {}", path.display());
    let created = match mode {
        Mode::Private => private::create_secret(path),
        Mode::Public => private::create_new(path),
    };
    let mut file = created.with_context(context)?;
    file.write_all(content.as_bytes()).with_context(context)
}

fn create_folder(folder: &Path) -> anyhow::Result<()> {
    private::create_folder(folder).with_context(|| format!("cannot create {}", folder.display()))
}
