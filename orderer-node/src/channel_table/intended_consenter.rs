//! Finds the consenter that this node is meant to be, although its keys are not that consenter's.
//!
//! A node does not know the address at which others reach it, and the names in its certificate may be those of a whole
//! domain. So it dials the consenters' addresses: where its own TLS key answers, it has reached itself. On type BFT a
//! plain follower may share that key with a consenter, so there it also sends a random number, and sees whether that
//! arrives.

use std::fmt;
use std::sync::OnceLock;
use std::time::Duration;

use block_store::group::enrolment_key_of;
use bytes::Bytes;
use channel_life::trial::Inquiry;
use fabric_channel::{Certificate, Consenter};
use fabric_proto::ChannelId;
use frontend_shim::identity::signing::SigningKey;
use futures::future::join_all;
use mod_smart::GroupId;
use replica_host::net::directory::Contact;
use replica_host::net::framing::encode_frame;
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{ALPN_FRONTEND, Spki, TlsError};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// The consenter that a follower is probably meant to be.
#[derive(Debug)]
pub(crate) struct IntendedConsenter {
    consenter: Consenter,
    /// Does the channel configuration list this node's TLS key for the consenter? If not, the match rests only on that
    /// key answering at the consenter's address.
    is_key_named: bool,
    /// A random group id. This node sends an inquiry about it to the consenter's address, to see whether the inquiry
    /// arrives at this node itself.
    probe: GroupId,
    /// Whether the probe that was sent to the consenter's address arrived at this node or at another one.
    probe_receiver: OnceLock<ProbeReceiver>,
}

#[derive(Debug, PartialEq, Eq)]
enum ProbeReceiver {
    ThisNode,
    Another,
}

/// The TLS keys that this node shows to other nodes.
#[derive(Clone, Debug)]
pub(crate) struct TlsKeys {
    client: TlsIdentity,
    client_key: Option<Spki>,
    server_key: Option<Spki>,
}

impl IntendedConsenter {
    fn of(consenter: &Consenter, is_key_named: bool) -> Option<Self> {
        let mut probe = GroupId([0; 32]);
        aws_lc_rs::rand::fill(&mut probe.0).ok()?;
        Some(Self { consenter: consenter.clone(), is_key_named, probe, probe_receiver: OnceLock::new() })
    }

    /// Is the match more than a guess? It is on type etcdraft, where the TLS key identifies a consenter, so that no
    /// plain follower has the key that answers at a consenter's address.
    pub(crate) const fn is_certain(&self) -> bool {
        self.consenter.identity.is_none()
    }

    /// Has no other node turned out to be that consenter?
    pub(crate) fn may_be_this_node(&self) -> bool {
        self.probe_receiver.get() != Some(&ProbeReceiver::Another)
    }

    pub(crate) fn address(&self) -> String {
        self.consenter.address()
    }

    pub(crate) fn on_inquiry(&self, inquiry: &Inquiry) {
        if inquiry.group == self.probe {
            self.probe_receiver.get_or_init(|| ProbeReceiver::ThisNode);
        }
    }
}

impl TlsKeys {
    pub(crate) fn new(client: TlsIdentity, server_key: Option<Bytes>) -> Self {
        Self { client_key: client.spki().ok(), client, server_key: server_key.map(Spki::from_der) }
    }

    /// The keys after a renewal, which may have brought a new server key.
    pub(crate) fn renewed(&self, server_key: Option<&SigningKey>) -> Self {
        let known = || self.server_key.as_ref().map(|key| key.der().clone());
        Self::new(self.client.current(), server_key.map(|key| key.spki_der().to_vec().into()).or_else(known))
    }

    /// The TLS client key in DER. Empty if the key is not known.
    pub(crate) fn client_key(&self) -> Bytes {
        self.client_key.as_ref().map(|key| key.der().clone()).unwrap_or_default()
    }

    /// Can this node link as consenter `us` with any TLS key, because its enrolment key vouches for that key?
    fn is_vouched_for(&self, us: &Consenter) -> bool {
        us.identity.is_some() && self.client.delegated().is_some()
    }

    /// Describes the TLS key of this node that differs from the one configured for consenter `us`. `None` if no such
    /// difference keeps the other nodes from accepting its links.
    pub(crate) fn mismatch(&self, us: &Consenter) -> Option<String> {
        if self.is_vouched_for(us) {
            return None;
        }
        let differs = |key: &Option<Spki>, named: &Certificate| key.is_some() && !is_key_of(key, named);
        let (what, setting) = if differs(&self.server_key, &us.server_tls_cert) {
            ("server", SERVER_CERTIFICATE)
        } else if differs(&self.client_key, &us.client_tls_cert) {
            ("client", CLIENT_CERTIFICATE)
        } else {
            return None;
        };
        Some(format!(
            "the TLS {what} key of this node is not the one that the channel names for consenter {}, so the others \
             refuse its new links: correct {setting} and restart it, or name its certificate in a config update",
            us.id
        ))
    }

    /// Finds the consenter that has this node's TLS server key, by the configuration or by dialling its address. Keeps
    /// trying while an address that may be this node's does not answer.
    pub(crate) async fn find_intended_consenter(
        &self,
        mut consenters: Vec<(&Consenter, String)>,
    ) -> Option<IntendedConsenter> {
        let has_our_key = |consenter: &&Consenter| is_key_of(&self.server_key, &consenter.server_tls_cert);
        match consenters.iter().map(|(consenter, _)| *consenter).filter(has_our_key).collect::<Vec<_>>()[..] {
            [] => {}
            [only] => return IntendedConsenter::of(only, true),
            // Several consenters share this TLS key, so it does not tell which of them this node is.
            _ => return None,
        }
        let (key, mut pause) = (self.server_key.as_ref()?, PAUSE_MIN);
        loop {
            let answers = join_all(consenters.iter().map(|(_, address)| self.dial(address, key, None))).await;
            let mut silent = Vec::new();
            for ((consenter, address), answer) in consenters.into_iter().zip(answers) {
                match answer {
                    Ok(_) => return IntendedConsenter::of(consenter, false),
                    Err(error) if is_unanswered(&error) => silent.push((consenter, address)),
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

    /// Finds out whether the intended consenter's address leads to this node, by sending the probe there until some
    /// node answers.
    pub(crate) async fn find_probe_receiver(&self, intended: &IntendedConsenter, address: &str, channel: &ChannelId) {
        let inquiry = Inquiry { group: intended.probe, members: intended.probe, channel: channel.clone() };
        let frame = encode_frame(Inquiry::KIND, &[&inquiry.encode()]);
        while let Some(key) =
            self.server_key.as_ref().filter(|_| !intended.is_certain() && intended.probe_receiver.get().is_none())
        {
            match tokio::time::timeout(PROBE_TIME_MAX, self.is_answered(intended, address, key, &frame)).await {
                // This node records its own probe before it answers. So if nothing is recorded yet, another node has
                // answered.
                Ok(true) => _ = intended.probe_receiver.set(ProbeReceiver::Another),
                _ => tokio::time::sleep(PROBE_PAUSE).await,
            }
        }
    }

    /// Sends the probe, and returns whether a node has answered. A server with another TLS key than ours counts only if
    /// the consenter's enrolment key vouches for it, because it may be an ingress without a route.
    async fn is_answered(&self, intended: &IntendedConsenter, address: &str, key: &Spki, frame: &[u8]) -> bool {
        let vouching = enrolment_key_of(&intended.consenter);
        let Ok(mut stream) = self.dial(address, key, vouching.as_ref()).await else { return false };
        let is_sent = stream.write_all(frame).await.is_ok() && stream.flush().await.is_ok();
        is_sent && stream.read_u8().await.is_ok()
    }

    async fn dial(
        &self,
        address: &str,
        key: &Spki,
        vouching: Option<&Spki>,
    ) -> Result<impl AsyncRead + AsyncWrite + Unpin + use<>, TlsError> {
        let contact = Contact { address: address.to_owned(), server_key: key.clone(), client_key: key.clone() };
        contact.dial_member(vouching, &self.client, ALPN_FRONTEND).await
    }
}

const fn is_unanswered(error: &TlsError) -> bool {
    matches!(error, TlsError::Io(_) | TlsError::TimedOut)
}

fn is_key_of(key: &Option<Spki>, certificate: &Certificate) -> bool {
    key.as_ref().is_some_and(|key| key.der() == certificate.spki_der())
}

impl fmt::Display for IntendedConsenter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, address) = (self.consenter.id, self.address());
        if self.is_certain() {
            return write!(
                f,
                "the channel names this node as consenter {id} at {address}, but with another TLS server key, so it \
                 only follows: correct {SERVER_CERTIFICATE}, or name the new certificate in a config update"
            );
        }
        let answers = !self.is_key_named || self.probe_receiver.get() == Some(&ProbeReceiver::ThisNode);
        let what = if answers { "answers for" } else { "has the TLS key of" };
        write!(
            f,
            "this node {what} consenter {id} at {address}, but has another signing key, so it only follows: if \
             it is meant to be that consenter, correct General.LocalMSPDir, or name the new \
             certificate in a config update; if not, restart it with a TLS key of its own"
        )
    }
}

const SERVER_CERTIFICATE: &str = "General.TLS.Certificate or General.Cluster.ServerCertificate";
const CLIENT_CERTIFICATE: &str = "General.Cluster.ClientCertificate";

/// The first pause before silent consenters are dialled again. It is short, because the listener of a starting node, or
/// the route to it, may come up soon.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(600);
const PROBE_TIME_MAX: Duration = Duration::from_secs(10);
const PROBE_PAUSE: Duration = Duration::from_secs(3);
