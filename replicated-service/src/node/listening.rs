//! The node's one port, for the links of its replicas and the sessions of clients.

use std::net::SocketAddr;
use std::sync::Arc;

use replica_host::net::listener::{
    Acceptors, FRONTEND_PLACES, Listener, ListenerHandle, ListenerLimits, MESH_CONNECTIONS_MAX, PlaceLimits, Priority,
    Security, acceptor, classifying_acceptor,
};
use replica_host::tls::{self, ClientAuth, Spki};
use service_protocol::limits::CONNECTIONS_MAX;
use service_protocol::membership::Membership;
use service_protocol::succession::Lineage;
use tokio::task::JoinSet;

use super::shared::Shared;
use super::{polling, session};
use crate::error::Error;
use crate::key::{SecretKey, key_in};

/// A port that takes connections.
pub(super) struct Listening {
    listener: ListenerHandle,
    serving: JoinSet<()>,
}

impl Listening {
    pub(super) fn start(listener: Listener, shared: &Arc<Shared>) -> Result<Self, Error> {
        let lineage = shared.lineage.subscribe();
        let classify = move |certificate: &_| {
            let lineage = lineage.borrow();
            match Spki::of_certificate(certificate).ok().as_ref().and_then(key_in) {
                Some(key) if lineage.newest().replica_of(key).is_some() => Priority::Member,
                Some(key) if lineage.newest().admits(key) => Priority::Client,
                _ => Priority::Stranger,
            }
        };
        let (mesh, links) = acceptor(MESH_CONNECTIONS_MAX);
        let places = PlaceLimits { connections_max: CONNECTIONS_MAX, ..FRONTEND_PLACES };
        let (frontend, sessions) = classifying_acceptor(places, Arc::new(classify));
        let protocols = [tls::ALPN_MESH_2, tls::ALPN_MESH, tls::ALPN_FRONTEND];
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
        drop(self.listener);
        self.serving.shutdown().await;
    }
}

/// Binds the given address, else this node's in the newest membership that names it.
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
