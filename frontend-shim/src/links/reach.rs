//! Looks for the consenters of a new configuration, so that [`reach`] can say whether they could continue a channel.

use std::sync::Arc;
use std::time::Duration;

use block_store::group::{OrderingGroup, contact_of};
use channel_life::guard::reach::{self, Session, Sighting};
use fabric_channel::{ChannelConfig, Consenter};
use futures::future::join_all;
use mod_smart::ReplicaId;
use replica_host::net::directory::{Contact, Directory};
use replica_host::tls::ALPN_FRONTEND;
use replica_host::tls::identity::TlsIdentity;
use tokio::time::{sleep, timeout};

use crate::links::node_handle::NodeHandle;

/// What a frontend has of the present group.
pub(crate) struct Lookout<'a> {
    pub(crate) group: &'a OrderingGroup,
    pub(crate) nodes: &'a [Arc<NodeHandle>],
    pub(crate) directory: &'a Directory,
    pub(crate) identity: &'a TlsIdentity,
}

impl Lookout<'_> {
    /// # Errors
    /// The consenters that are found could not order anything.
    pub(crate) async fn check(&self, next: &ChannelConfig) -> Result<(), String> {
        let coming = self.group.coming(next).map_err(|error| error.to_string())?;
        let sightings = join_all(next.consenters().iter().map(async |it| (it, self.look_for(it).await))).await;
        let check = if self.group.is_of(next) { reach::check_relink } else { reach::check_move };
        check(coming.view(), &sightings)
    }

    async fn look_for(&self, consenter: &Consenter) -> Sighting {
        let contact = self.directory.contact_to_come(contact_of(consenter));
        let Some(node) = self.member(|member, _| member.pinned_key() == consenter.pinned_key()) else {
            // A change to type BFT pins other keys of the same nodes, and has a check of its own.
            let in_its_place = |member: &Consenter, replica| {
                member.identity.is_some() && consenter.identity.is_some() && self.is_at(replica, &contact)
            };
            let is_taken = self.member(in_its_place).is_some_and(NodeHandle::is_connected);
            let session = if is_taken { Session::OtherSigningKey } else { Session::None };
            return Sighting { answers: self.answers(&contact).await, is_unchanged: false, session };
        };
        let is_unchanged = self.directory.contacts(node.replica).contains(&contact);
        // Many a node cannot reach its own public address.
        let answers = node.is_in_process() && self.is_at(node.replica, &contact) || self.answers(&contact).await;
        if answers && is_unchanged {
            // Its session may just be on its way, as after a crash or a move.
            drop(timeout(ANSWER_TIMEOUT, connected(node)).await);
        }
        let session = match node.client_key() {
            _ if !node.is_connected() => Session::None,
            Some(key) if key != *contact.client_key.der() => Session::OtherClientKey,
            _ => Session::Stands,
        };
        Sighting { answers, is_unchanged, session }
    }

    fn member(&self, is_it: impl Fn(&Consenter, ReplicaId) -> bool) -> Option<&NodeHandle> {
        let is_it = |node: &&NodeHandle| self.group.consenter(node.replica).is_some_and(|it| is_it(it, node.replica));
        self.nodes.iter().map(Arc::as_ref).find(is_it)
    }

    fn is_at(&self, member: ReplicaId, contact: &Contact) -> bool {
        let known = self.directory.contacts(member);
        known.iter().any(|known| known.address == contact.address && known.server_key == contact.server_key)
    }

    async fn answers(&self, contact: &Contact) -> bool {
        timeout(ANSWER_TIMEOUT, contact.dial(self.identity, ALPN_FRONTEND)).await.is_ok_and(|dialled| dialled.is_ok())
    }
}

async fn connected(node: &NodeHandle) {
    while !node.is_connected() {
        node.show_up();
        sleep(LOOK_AGAIN_AFTER).await;
    }
}

/// A node that works answers sooner. Two of these fit into an envelope's deadline.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(250);
