//! The node's one port, for the links of its replicas and the sessions of clients.

use std::net::SocketAddr;
use std::sync::Arc;

use replica_host::net::listener::{
    Acceptors, FRONTEND_PLACES, Listener, ListenerHandle, ListenerLimits, MESH_CONNECTIONS_MAX, PlaceLimits, Priority,
    Security, acceptor, classifying_acceptor,
};
use replica_host::tls::{self, ClientAuth};
use service_protocol::limits::CONNECTIONS_MAX;
use service_protocol::membership::Membership;
use service_protocol::succession::Lineage;
use tokio::task::JoinSet;
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::shared::Shared;
use super::{polling, session};
use crate::error::Error;
use crate::key::{SecretKey, holder_of};

/// The node's listener, with the tasks that serve its connections.
pub(super) struct Listening {
    listener: ListenerHandle,
    serving: JoinSet<()>,
}

impl Listening {
    pub(super) fn start(listener: Listener, shared: &Arc<Shared>) -> Result<Self, Error> {
        let lineage = shared.lineage.subscribe();
        let classify = move |certificate: &_| rank(lineage.borrow().newest(), certificate);
        let (mesh, links) = acceptor(MESH_CONNECTIONS_MAX);
        let places = PlaceLimits { connections_max: CONNECTIONS_MAX, ..FRONTEND_PLACES };
        let (frontend, sessions) = classifying_acceptor(places, Arc::new(classify));
        let protocols = [tls::ALPN_MESH, tls::ALPN_FRONTEND];
        let tls = tls::server_config(&shared.host.key.0.identity, &protocols, ClientAuth::Requested);
        let acceptors = Acceptors { grpc: None, mesh: Some(mesh), frontend: Some(frontend) };
        let listener = listener.start(Security::Tls(tls.map_err(Error::node)?), acceptors, ListenerLimits::default());
        let mut serving = JoinSet::new();
        serving.spawn(shared.host.meshes.clone().run(links));
        serving.spawn(session::serve_all(Arc::clone(shared), sessions));
        serving.spawn(polling::poll_members(Arc::clone(shared)));
        Ok(Self { listener, serving })
    }

    /// Closes the port, and ends all sessions.
    pub(super) async fn stop(mut self) {
        self.listener.close().await;
        self.serving.shutdown().await;
    }
}

fn rank(membership: &Membership, certificate: &CertificateDer<'static>) -> Priority {
    match holder_of(certificate) {
        Some((key, _)) if membership.replica_of(key).is_some() => Priority::Member,
        Some((key, _)) if membership.admits(key) => Priority::Client,
        _ => Priority::Stranger,
    }
}

/// Binds the given address, or else this node's address in the newest membership that names the node.
pub(super) async fn bind(given: Option<SocketAddr>, lineage: &Lineage, key: &SecretKey) -> Result<Listener, Error> {
    let address = match given {
        Some(address) => address,
        None => own_address(lineage, key).await?,
    };
    Listener::bind(address).await.map_err(Error::node)
}

async fn own_address(lineage: &Lineage, key: &SecretKey) -> Result<SocketAddr, Error> {
    let key = key.public();
    let Some(member) = lineage.last_two().flat_map(Membership::members).find(|member| member.key == key) else {
        return Err(Error::config(format_args!(
            "no member has the key {key}; a node that waits to be added needs an address to listen at, and one that \
             was added needs the newest membership file"
        )));
    };
    let found = tokio::net::lookup_host(&member.address).await.map(|mut addresses| addresses.next());
    found
        .ok()
        .flatten()
        .ok_or_else(|| Error::config(format_args!("cannot resolve {}, the address of this node", member.address)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use mod_smart::codec::Writer;
    use rcgen::{CertificateParams, CustomExtension, KeyPair, PublicKeyData as _, SigningKey as _};
    use replica_host::tls::Spki;

    use super::*;

    /// A certificate of `key` with a voucher signed by `owner`. Built by hand, because the host makes vouchers only for
    /// keys of its own choice.
    fn vouched(key: &KeyPair, owner: &KeyPair) -> CertificateDer<'static> {
        let label = b"ordering service delegation 1: the following TLS key acts for the key that signs this";
        let oid = [1, 2, 840, 113_556, 1, 8000, 2554, 21723, 36329, 58265, 19844, 41238, 12_306_224, 4_966_444];
        let mut voucher = Writer::default();
        voucher.bytes(&owner.subject_public_key_info());
        voucher.bytes(&owner.sign(&[&label[..], &key.subject_public_key_info()[..]].concat()).unwrap());
        let voucher = voucher.finish();
        let octet_string = [&[4, voucher.len() as u8][..], &voucher[..]].concat();
        let mut params = CertificateParams::default();
        params.custom_extensions.push(CustomExtension::from_oid_content(&oid, octet_string));
        let certificate: CertificateDer<'static> = params.self_signed(key).unwrap().into();
        assert_eq!(Spki::of_owner(&certificate).unwrap().der()[..], owner.subject_public_key_info()[..]);
        certificate
    }

    #[test]
    fn a_connection_has_the_rank_of_the_key_by_which_it_is_counted() {
        let [member, stranger] = [(); 2].map(|()| KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap());
        let plain: CertificateDer<'static> = CertificateParams::default().self_signed(&member).unwrap().into();
        let mut builder = Membership::builder("test").member(1, "127.0.0.1:1", holder_of(&plain).unwrap().0);
        for id in 2..=4 {
            builder = builder.member(id, format!("127.0.0.1:{id}"), SecretKey::generate().unwrap().public());
        }
        let membership = builder.named_clients_only().build().unwrap();
        assert_eq!(rank(&membership, &plain), Priority::Member);
        assert_eq!(rank(&membership, &vouched(&member, &stranger)), Priority::Stranger);
        assert_eq!(rank(&membership, &vouched(&stranger, &member)), Priority::Member);
    }
}
