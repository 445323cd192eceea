//! The frontend inside a node: with it, one process is a Fabric orderer.
//!
//! It is an ordinary frontend with shortcuts. Its session with our own replica runs over memory. It shares the node's
//! ledger, so it is sent no block bodies. It learns from the replica's mesh when another node is up, and from
//! the replica which envelopes the other frontends have submitted.

use std::sync::Arc;

use block_store::group::OrderingGroup;
use fabric_proto::ChannelId;
use frontend_client::message::Bodies;
use frontend_shim::admission::order::Submit;
use frontend_shim::channels::Channel;
use frontend_shim::identity::signing::SigningIdentity;
use frontend_shim::links::counters::FrontendCounters;
use frontend_shim::links::frontend::{
    FrontendError, FrontendHandle, FrontendSetup, MemberFrontend, NodeAddress, NodeEndpoint,
};
use frontend_shim::links::trial::OwnNode;
use mod_smart::{Limits, ReplicaId, Voters};
use replica_host::mesh::{MeshHandle, PeerCounters};
use replica_host::net::directory::Directory;
use replica_host::stages::Stage;
use replica_host::tls::identity::TlsIdentity;
use tokio::io::DuplexStream;
use tokio::sync::watch;

use crate::execution::observer::Observer;
use crate::sessions::{self, Caller, SessionHost};
use crate::tasks::spawn;

/// A frontend of one group, running in this process.
#[derive(Clone)]
pub struct EmbeddedFrontend(FrontendHandle);

impl std::fmt::Debug for EmbeddedFrontend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "EmbeddedFrontend({})", self.0.id())
    }
}

/// A frontend that is not started yet. Starting takes two steps, because the group needs the frontend's observer in
/// order to start, and the frontend needs the running group.
pub(crate) struct Prepared {
    frontend: MemberFrontend,
    /// The node's end of the in-memory session with this frontend.
    session: DuplexStream,
}

impl Prepared {
    /// Prepares a frontend that presents `identity` and `enrolment` to the other nodes, and finds their addresses in
    /// `directory`.
    ///
    /// # Errors
    /// The frontend's credential cannot be issued under the TLS certificate.
    pub(crate) fn new(
        me: ReplicaId,
        group: OrderingGroup,
        identity: &TlsIdentity,
        enrolment: &SigningIdentity,
        directory: &Arc<Directory>,
    ) -> Result<Self, FrontendError> {
        let (ours, session) = tokio::io::duplex(IN_PROCESS_BYTES);
        let others = group.view().replicas().filter(|replica| *replica != me);
        let mut nodes = vec![NodeEndpoint { replica: me, address: NodeAddress::InProcess(ours) }];
        nodes.extend(others.map(|replica| NodeEndpoint { replica, address: NodeAddress::Dial(Arc::clone(directory)) }));
        let setup = FrontendSetup {
            group,
            nodes,
            identity: identity.clone(),
            enrolment: enrolment.clone(),
            bodies: Bodies::SharedLedger,
            session_window: Limits::default().session_window,
        };
        Ok(Self { frontend: MemberFrontend::prepare(setup, me)?, session })
    }

    pub(crate) fn observer(&self) -> Observer {
        Observer::of(self.frontend.dispatch())
    }

    /// Starts the frontend, without channels. It shares the work of submitting with other frontends only if the group
    /// was started with [`Self::observer`].
    pub(crate) fn start(self, host: Arc<SessionHost>, mesh: &MeshHandle) -> EmbeddedFrontend {
        let (me, replicas, status) = (host.me, host.view.replicas(), host.status.clone());
        // Report no leader while the replica is out of sync or transferring state. It executes nothing then, so the
        // frontend may leave to the leader only envelopes that other frontends have too.
        let leader = move || Some(status.borrow()).filter(|it| it.is_synced && !it.is_transferring).map(|it| it.leader);
        let (status, protocol) = (host.status.clone(), Arc::clone(&host.protocol));
        self.frontend
            .dispatch()
            .follow_progress(move || (status.borrow().delivered, protocol.highest_claimed_by_most()));
        let weak = Arc::downgrade(&host);
        self.frontend.reconnect_by(move || {
            let (ours, session) = tokio::io::duplex(IN_PROCESS_BYTES);
            serve(weak.upgrade().filter(|host| !host.inbox.is_closed())?, session);
            Some(ours)
        });
        let frontend = match host.observer.dispatch() {
            Some(_) => self.frontend.start(Box::new(leader)),
            None => self.frontend.start_alone(),
        };
        serve(host, self.session);
        // Use a weak reference: the mesh runs until its last handle is dropped, and its tasks hold the frontend.
        let counters = mesh.weak_counters();
        frontend.follow_links(move || linked_among(me, counters()));
        for replica in replicas {
            if let Some(signs) = mesh.link_up_signal(replica) {
                spawn(mesh.until_closed(pass_on(signs, replica, frontend.clone())));
            }
        }
        EmbeddedFrontend(frontend)
    }
}

/// Serves the node's end of a session with its own frontend.
fn serve(host: Arc<SessionHost>, session: DuplexStream) {
    spawn(async move {
        if let Err(end) = Stage::SessionSocket.follow(sessions::serve(&[host], session, Caller::Embedded)).await {
            tracing::error!(%end, "the session with our own frontend ended");
        }
    });
}

impl EmbeddedFrontend {
    /// Starts collecting the blocks of a channel. The channel's envelopes are accepted once it is open.
    ///
    /// # Errors
    /// The channel's ledger does not match the channel, or the channel is served already.
    pub fn add_channel(&self, channel: Arc<Channel>) -> Result<(), FrontendError> {
        self.0.add_channel(channel)
    }

    pub fn remove_channel(&self, channel: &ChannelId) {
        self.0.remove_channel(channel);
    }

    /// Waits until a channel of this frontend takes envelopes.
    pub async fn wait_until_taking(&self, channel: &ChannelId) {
        self.0.wait_until_taking(channel).await;
    }

    /// The interface through which envelopes are submitted to this frontend's group.
    #[must_use]
    pub fn as_submit(&self) -> Arc<dyn Submit> {
        Arc::new(self.0.clone())
    }

    /// Tells the frontend whether its group has no channels left. See [`FrontendHandle::set_quiescent`].
    pub(crate) fn set_quiescent(&self, is_quiescent: bool) {
        self.0.set_quiescent(is_quiescent);
    }

    /// The members with which the frontend has a session. See [`FrontendHandle::sessions`].
    pub(crate) fn sessions(&self) -> Voters {
        self.0.sessions()
    }

    /// See [`FrontendHandle::is_blocked`].
    pub(crate) fn is_blocked(&self, id: &ChannelId) -> bool {
        self.0.is_blocked(id)
    }

    /// Tells the frontend the TLS client key that a member has reported. See [`FrontendHandle::note_client_key`].
    pub(crate) fn note_client_key(&self, member: ReplicaId, key: &bytes::Bytes) {
        self.0.note_client_key(member, key);
    }

    /// Gives the frontend its in-memory connection to this node for trials. See [`FrontendHandle::reach_own_node`].
    pub(crate) fn reach_own_node(&self, connect: OwnNode) {
        self.0.reach_own_node(connect);
    }

    /// Ends the frontend's tasks and links.
    pub(crate) async fn stop(&self) {
        self.0.stop().await;
    }

    pub(crate) fn handle(&self) -> FrontendHandle {
        self.0.clone()
    }

    #[must_use]
    pub fn report(&self) -> FrontendCounters {
        self.0.counters()
    }
}

/// This member and the members that are linked with it in both directions.
pub(crate) fn linked(me: ReplicaId, mesh: &MeshHandle) -> Voters {
    linked_among(me, mesh.counters())
}

fn linked_among(me: ReplicaId, peers: Vec<PeerCounters>) -> Voters {
    let peers = peers.into_iter().filter(|peer| peer.is_linked());
    peers.map(|peer| ReplicaId(peer.replica)).chain([me]).collect()
}

/// Tells the frontend whenever another node shows that it is up, until the mesh ends.
async fn pass_on(mut signs: watch::Receiver<u64>, replica: ReplicaId, frontend: FrontendHandle) {
    while signs.changed().await.is_ok() {
        frontend.on_node_up(replica);
    }
}

/// Bytes that may be in flight between the frontend and our own replica in either direction.
const IN_PROCESS_BYTES: usize = 1 << 20;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use replica_host::mesh::{Mesh, MeshLimits, MeshSetup};

    use super::*;
    use crate::execution::catch_up::tests::world::World;
    use crate::keys::test_token::in_file;
    use crate::keys::{NodeKeyring, VoteBinding, VoteKey};

    #[tokio::test]
    async fn the_frontend_does_not_keep_its_mesh_alive() {
        let (world, identity, me) = (World::new(), in_file(), ReplicaId(0));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let addresses = world.config.consenters().iter().map(|consenter| (consenter.address(), address.clone()));
        let directory = Arc::new(Directory::following(&*world.group, addresses.collect(), Vec::new));
        let (group, pins) = (world.group.id(), vec![identity.certificate().public_key().clone(); 4]);
        let keyring = Arc::new(NodeKeyring::new(group, pins, Vec::new()));
        let binding =
            VoteBinding::try_sign(group, me, &VoteKey::from_secret([1; 32]), |it| identity.key().try_sign(it));
        let (mesh, _events) = Mesh::start(MeshSetup {
            group,
            terms: world.group.handshake_parameters(),
            me,
            identity: world.tls[0].clone(),
            binding: binding.unwrap(),
            peers: vec![ReplicaId(1)],
            directory: Arc::clone(&directory),
            keyring: Arc::clone(keyring.vote_keys()),
            announcements: keyring,
            limits: MeshLimits::default(),
        })
        .unwrap();
        let host = world.host(0, &world.ledger());
        let prepared = Prepared::new(me, (*world.group).clone(), &world.tls[0], &identity, &directory).unwrap();
        let _frontend = prepared.start(host, &mesh);
        let end = mesh.until_closed(std::future::pending::<()>());
        drop(mesh);
        assert!(tokio::time::timeout(Duration::from_secs(60), end).await.is_ok());
    }
}
