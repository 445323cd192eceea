//! The links of a node that does not run, opened with its keys and at its address.

use std::sync::Arc;

use anyhow::Context as _;
use block_store::group::ordering_group;
use fabric_channel::{ChannelConfig, Consenter};
use fabric_proto::common::Block;
use frontend_shim::identity::local_msp::LocalMsp;
use mod_smart::{ReplicaId, View};
use orderer_node::keys::NodeKeyring;
use prost::Message as _;
use replica_host::keys::{VoteBinding, VoteKey, VoteKeys};
use replica_host::mesh::{Mesh, MeshAcceptor, MeshEvent, MeshHandle, MeshLimits, MeshSetup};
use replica_host::net::directory::Directory;
use replica_host::net::listener::{Acceptors, Listener, ListenerHandle, ListenerLimits, Security, acceptor};
use replica_host::tls::identity::TlsIdentity;
use replica_host::tls::{self, ALPN_MESH, ClientAuth};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use crate::material::{self, ORDERER_MSP_ID};
use crate::site::{NodeId, Site};

/// To and from the other members. Clients and frontends are not served.
pub(super) struct Links {
    pub(super) me: ReplicaId,
    pub(super) view: View,
    pub(super) vote_key: VoteKey,
    pub(super) keyring: Arc<VoteKeys>,
    pub(super) mesh: MeshHandle,
    _listener: ListenerHandle,
    _acceptor: AbortOnDropHandle<()>,
}

impl Links {
    pub(super) async fn open(site: &Site, id: NodeId) -> anyhow::Result<(Self, mpsc::Receiver<MeshEvent>)> {
        let config = ChannelConfig::from_block(&Block::decode(site.genesis().clone())?)?;
        let group = ordering_group(&config)?;
        let (me, view, folder) = (ReplicaId(id as u16 - 1), group.view().clone(), material::orderer(id));
        let msp = LocalMsp::load(&folder.join("msp"), ORDERER_MSP_ID)?;
        let server = TlsIdentity::load(&folder.join("tls/server.crt"), &folder.join("tls/server.key"))?;
        let pin = |consenter: &Consenter| Some(consenter.identity.as_ref()?.certificate.public_key().clone());
        let pins = group.consenters().iter().map(pin).collect::<Option<_>>().context("a consenter has no identity")?;
        let authorities = config.msps().iter().filter(|msp| config.is_orderer_msp(msp.id())).cloned();
        let announcements = Arc::new(NodeKeyring::new(group.id(), pins, authorities.collect()));
        let (vote_key, keyring) = (VoteKey::derive(msp.identity().key()), Arc::clone(announcements.vote_keys()));
        let (mesh, events) = Mesh::start(MeshSetup {
            group: group.id(),
            terms: group.handshake_parameters(),
            me,
            identity: server.clone(),
            binding: VoteBinding::sign(group.id(), me, &vote_key, msp.identity().key()),
            peers: view.replicas().filter(|replica| *replica != me).collect(),
            directory: Arc::new(Directory::of_group(&group)),
            keyring: Arc::clone(&keyring),
            announcements,
            limits: MeshLimits::default(),
        })?;

        let ((to_mesh, accepted), of_mesh) = (acceptor(CONNECTIONS_MAX), MeshAcceptor::new());
        of_mesh.open(&mesh);
        let _acceptor = AbortOnDropHandle::new(tokio::spawn(of_mesh.run(accepted)));
        let security = Security::Tls(tls::server_config(&server, &[ALPN_MESH], ClientAuth::Requested)?);
        let acceptors = Acceptors { grpc: None, mesh: Some(to_mesh), frontend: None };
        let listener = Listener::bind(site.address(id).parse()?).await?;
        let _listener = listener.start(security, acceptors, ListenerLimits::default());
        Ok((Self { me, view, vote_key, keyring, mesh, _listener, _acceptor }, events))
    }
}

const CONNECTIONS_MAX: usize = 64;
