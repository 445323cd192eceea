//! Finds the consenter that this node is meant to be, although its keys are not that consenter's.
//!
//! A node does not know the address at which others reach it, and the names in its certificate may be those of a whole
//! domain. So it dials the consenters' addresses: where its own TLS key answers, it has reached itself.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use fabric_channel::{Certificate, Consenter};
use futures::future::join_all;
use ordering_frontend::identity::signing::SigningKey;
use replica_host::net::directory::Contact;
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{ALPN_FRONTEND, Spki, TlsError};

/// The place of a consenter that a follower is taken for.
#[derive(Debug)]
pub(in crate::channels::registrar) struct Seat(Consenter);

/// What this node shows to other nodes.
#[derive(Clone, Debug)]
pub(in crate::channels::registrar) struct TlsKeys {
    client: TlsIdentity,
    client_key: Option<Spki>,
    server_key: Option<Spki>,
}

impl Seat {
    /// On type BFT it is a guess: a plain follower may share its organisation's TLS key with a consenter.
    pub(in crate::channels::registrar) const fn is_certain(&self) -> bool {
        self.0.identity.is_none()
    }
}

impl TlsKeys {
    pub(in crate::channels::registrar) fn new(client: TlsIdentity, server_key: Option<Bytes>) -> Self {
        Self { client_key: client.spki().ok(), client, server_key: server_key.map(Spki::from_der) }
    }

    /// After a renewal, which may have brought a new server key.
    pub(in crate::channels::registrar) fn renewed(&self, server_key: Option<&SigningKey>) -> Self {
        let known = || self.server_key.as_ref().map(|key| key.der().clone());
        Self::new(self.client.current(), server_key.map(|key| key.spki_der().to_vec().into()).or_else(known))
    }

    /// Empty if it is not known.
    pub(in crate::channels::registrar) fn client_key(&self) -> Bytes {
        self.client_key.as_ref().map(|key| key.der().clone()).unwrap_or_default()
    }

    /// Does this consenter's enrolment key stand in for its TLS keys?
    pub(in crate::channels::registrar) fn is_vouched_for(&self, us: &Consenter) -> bool {
        us.identity.is_some() && self.client.delegated().is_some()
    }

    /// Which TLS key of this node is not the one that the configuration gives it, if any.
    pub(in crate::channels::registrar) fn mismatch(&self, us: &Consenter) -> Option<String> {
        let differs = |key: &Option<Spki>, named: &Certificate| key.is_some() && !is_key_of(key, named);
        let (what, setting) = if differs(&self.server_key, &us.server_tls_cert) {
            ("server", SERVER_CERTIFICATE)
        } else if differs(&self.client_key, &us.client_tls_cert) {
            ("client", CLIENT_CERTIFICATE)
        } else {
            return None;
        };
        let who = if self.is_vouched_for(us) { "nodes of earlier releases" } else { "the others" };
        Some(format!(
            "the TLS {what} key of this node is not the one that the channel names for consenter {}, so {who} \
             refuse its new links: correct {setting} and restart it, or name its certificate in a config update",
            us.id
        ))
    }

    /// Looks among these consenters, each with the address to dial. Does not end while one that may be us is silent.
    pub(super) async fn find_seat(&self, mut consenters: Vec<(&Consenter, String)>) -> Option<Seat> {
        let has_our_key = |consenter: &&Consenter| is_key_of(&self.server_key, &consenter.server_tls_cert);
        match consenters.iter().map(|(consenter, _)| *consenter).filter(has_our_key).collect::<Vec<_>>()[..] {
            [] => {}
            [only] => return Some(Seat(only.clone())),
            // A key that nodes share does not tell them apart.
            _ => return None,
        }
        let (key, mut pause) = (self.server_key.as_ref()?, PAUSE_MIN);
        loop {
            let answers = join_all(consenters.iter().map(|(_, address)| self.dial(address, key))).await;
            let mut silent = Vec::new();
            for ((consenter, address), answer) in consenters.into_iter().zip(answers) {
                match answer {
                    Ok(()) => return Some(Seat(consenter.clone())),
                    Err(TlsError::Io(_) | TlsError::TimedOut) => silent.push((consenter, address)),
                    Err(_) => {}
                }
            }
            if silent.is_empty() {
                return None;
            }
            tokio::time::sleep(pause).await;
            (consenters, pause) = (silent, (pause * 2).min(PAUSE_MAX));
        }
    }

    async fn dial(&self, address: &str, key: &Spki) -> Result<(), TlsError> {
        let contact = Contact { address: address.to_owned(), server_key: key.clone(), client_key: key.clone() };
        contact.dial(&self.client, ALPN_FRONTEND).await.map(drop)
    }
}

fn is_key_of(key: &Option<Spki>, certificate: &Certificate) -> bool {
    key.as_ref().is_some_and(|key| key.der() == certificate.spki_der())
}

impl fmt::Display for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(consenter) = self;
        let (id, address) = (consenter.id, consenter.address());
        if self.is_certain() {
            return write!(
                f,
                "the channel names this node as consenter {id} at {address}, but with another TLS server key, so it \
                 only follows: correct {SERVER_CERTIFICATE}, or name the new certificate in a config update"
            );
        }
        write!(
            f,
            "this node has the TLS key of consenter {id} at {address}, but another signing key, so it only follows: if \
             it is meant to be that consenter, correct General.LocalMSPDir (node.toml: msp.dir), or name the new \
             certificate in a config update"
        )
    }
}

const SERVER_CERTIFICATE: &str =
    "General.TLS.Certificate or General.Cluster.ServerCertificate (node.toml: tls.certificate, cluster.certificate)";
const CLIENT_CERTIFICATE: &str = "General.Cluster.ClientCertificate";

/// The listener of a node that starts, or the route to it, may not be up yet.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(600);
