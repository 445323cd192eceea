//! Builds and seals, that is signs, a frontend's requests outside the relay's task, which then only numbers and sends
//! them.

use std::collections::BTreeMap;
use std::sync::Arc;

use blockcutter::RequestBatchBuilder;
use bytes::Bytes;
use fabric_proto::ChannelId;
use frontend_client::dispatch::EnvelopeDigest;
use mod_smart::codec::Writer;
use mod_smart::{GroupId, ReplicaId, Request, RequestId, Sealed, Voters};
use replica_host::keys::frontend::FrontendKey;
use replica_host::stages::Stage;
use tokio::task::JoinHandle;

use crate::admission::order::Order;
use crate::links::digests::RequestDigests;
use crate::links::frame::ToNode;
use crate::links::hint::{Abridged, Hint, reference};

/// Encodes and signs the requests of one frontend.
#[derive(Clone)]
pub(super) struct Sealer {
    pub(super) group: GroupId,
    pub(super) key: Arc<FrontendKey>,
    pub(super) digests: RequestDigests,
}

/// An envelope of a request.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) channel: ChannelId,
    pub(super) order: Order,
    /// The envelope's digest, if the dispatcher of a frontend inside a consenter has computed it.
    pub(super) digest: Option<EnvelopeDigest>,
    /// The nodes that have announced that they got this envelope from its client too, and so are sent only its digest.
    /// `None` unless the leader's dispatcher has batched the envelope.
    pub(super) gathered: Option<Voters>,
}

/// A signed request that is ready to be sent, with the clients that wait for it.
pub(super) struct Ready<W> {
    pub(super) frame: Bytes,
    pub(super) request: Sealed<Request>,
    /// Shorter frames for the nodes that already have some of the request's envelopes. Those envelopes are replaced by
    /// their digests.
    pub(super) abridged: BTreeMap<ReplicaId, Bytes>,
    pub(super) waiters: W,
}

impl Sealer {
    /// Builds and signs a request in a new task, on a blocking thread if the request is large.
    pub(super) fn start<W: Send + 'static>(
        &self,
        id: RequestId,
        batch: RequestBatchBuilder,
        entries: Vec<Entry>,
        waiters: W,
    ) -> JoinHandle<Ready<W>> {
        let (sealer, is_small) = (self.clone(), batch.bytes() <= SEALED_IN_TASK_BYTES_MAX);
        let seal = move || Stage::Seal.within(move || sealer.seal(id, batch, entries, waiters));
        if is_small { tokio::spawn(async move { seal() }) } else { tokio::task::spawn_blocking(seal) }
    }

    fn seal<W>(&self, id: RequestId, batch: RequestBatchBuilder, entries: Vec<Entry>, waiters: W) -> Ready<W> {
        let write = |writer: &mut Writer| batch.write(writer);
        let (frame, request) =
            Request::seal_in_frame(ToNode::submit_head, id, batch.bytes(), write, self.group, &*self.key);
        if let Some(digests) = batch.digests() {
            self.digests.insert(request.digest(), &digests.into());
        }
        let holders = entries.iter().filter_map(|it| it.gathered).fold(0, |all, holders| all | holders.bits());
        let abridge = |node| (node, Hint::Abridged(Abridged::new(&request, abridged_body(&entries, node))).encode());
        Ready { frame, abridged: Voters::from_bits(holders).iter().map(abridge).collect(), request, waiters }
    }
}

impl Entry {
    pub(super) fn add_to(&self, batch: &mut RequestBatchBuilder) {
        match self.order.clone() {
            Order::Envelope { sequence, envelope } => {
                batch.push_digested(&self.channel, sequence, envelope, self.digest);
            }
            Order::Config { sequence, envelope } => batch.push_config(&self.channel, sequence, envelope),
        }
    }
}

/// Encodes a request's body for one node, with digests in the place of the envelopes that this node already has.
fn abridged_body(entries: &[Entry], node: ReplicaId) -> Bytes {
    let mut batch = RequestBatchBuilder::new();
    for entry in entries {
        match entry.digest.filter(|_| entry.gathered.is_some_and(|holders| holders.contains(node))) {
            Some(digest) => batch.push(&entry.channel, entry.order.sequence(), reference(&digest)),
            None => entry.add_to(&mut batch),
        }
    }
    batch.finish()
}

/// The largest request that is signed on an async task. Hashing and signing it takes about 0.2 ms, too little to
/// justify a blocking thread.
const SEALED_IN_TASK_BYTES_MAX: usize = 256 << 10;
