//! Pushes signed blocks to a frontend at its pace: decided ones in order, tentative ones as they come.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use block_store::ledger::{LedgerError, StoredBlock};
use block_store::tentative_blocks::TentativeBlock;
use bytes::Bytes;
use fabric_proto::ChannelId;
use fabric_proto::common::{BlockMetadata, Metadata, MetadataSignature};
use fabric_proto::metadata::parse_signatures_slot;
use frontend_client::finality::Finality;
use frontend_client::limits::{LEDGER_RETRY_AFTER, WINDOW_BLOCKS_MAX};
use frontend_client::message::{Push, body_source};
use frontend_shim::links::frame::ToFrontend;
use mod_smart::{FrontendId, Regency};
use prost::Message as _;
use replica_host::stages::Stage;
use tokio::sync::{Semaphore, mpsc, watch};

use super::host::SessionHost;
use super::rights::{NoRight, Reader, Right};
use crate::execution::joined::JoinedChannel;
use crate::execution::signer::TOKEN_PAUSE;
use crate::fault::Fault;
use crate::tasks::spawn_blocking;

/// The range of block numbers that a frontend has last subscribed to. Blocks beyond it are not pushed yet.
pub(super) type Credit = watch::Receiver<Range<u64>>;

/// Pushes the blocks of one channel to one frontend, from the ledger, as fast as the frontend takes them.
pub(super) struct Pusher {
    pub(super) host: Arc<SessionHost>,
    pub(super) reader: Arc<Reader>,
    pub(super) frontend: FrontendId,
    pub(super) channel: ChannelId,
    pub(super) joined: Arc<JoinedChannel>,
    pub(super) pushes: mpsc::Sender<Bytes>,
    /// The header hashes, by block number, of the tentative blocks whose bodies were pushed before their decision.
    /// These bodies need not be sent again.
    pub(super) sent_early: Arc<Mutex<BTreeMap<u64, [u8; 32]>>>,
}

impl Pusher {
    /// Waits until the frontend may read the channel, then pushes its blocks from number `from` on. Ends when nothing
    /// is left to push, or with the reason when the frontend loses that right.
    pub(super) async fn run_while_permitted(&self, from: u64, credit: Credit) -> Option<NoRight> {
        self.reader.wait_until_permitted(&self.joined).await;
        tokio::select! {
            () = self.run(from, credit.clone()) => self.reader.right(&self.joined).err(),
            () = self.run_tentative(from, credit.clone()) => None,
            () = self.run_renewals(from, credit) => None,
            no_right = self.reader.loses(&self.joined) => Some(no_right),
        }
    }

    async fn run(&self, from: u64, mut credit: Credit) {
        let mut heights = self.joined.ledger.watch();
        let (mut number, mut unreadable) = (from.max(1), None);
        loop {
            // Skip the blocks that the frontend has from other nodes. They would only delay the block that it needs.
            let wanted = number.max(credit.borrow().start);
            number = self.skip_pruned(wanted);
            if credit.wait_for(|credit| number < credit.end).await.is_err() {
                return;
            }
            if heights.wait_for(|heights| number < heights.height).await.is_err() {
                return;
            }
            if self.is_of_next_group(number) {
                return;
            }
            match self.push_decided(number).await {
                Ok(true) => number += 1,
                Ok(false) => return,
                // Retry a block that cannot be read. The frontend may need this node's signature to advance, and
                // subscribes again only after advancing.
                Err(error) => {
                    if unreadable.replace(number) != Some(number) {
                        self.log_unreadable(number, &error);
                    }
                    tokio::time::sleep(LEDGER_RETRY_AFTER).await;
                }
            }
        }
    }

    /// After each renewal of this node's signing certificate, pushes again the blocks that still lack enough
    /// signatures. The old certificate may be the reason why they do.
    async fn run_renewals(&self, from: u64, credit: Credit) {
        let (mut renewals, ledger) = (self.host.signer.watch_renewals(), &self.joined.ledger);
        while renewals.changed().await.is_ok() {
            // A node without a frontend does not know which blocks have enough signatures. So also use the frontend's
            // subscribed range to tell which blocks it may still need.
            let until = credit.borrow().end;
            let first = ledger.certified_height().max(from).max(until.saturating_sub(WINDOW_BLOCKS_MAX)).max(1);
            for number in (first..until.min(ledger.height())).take_while(|number| !self.is_of_next_group(*number)) {
                self.push_once(number, false).await;
            }
        }
    }

    /// The first block from `number` on that is not pruned. The frontend must get the earlier blocks from other nodes.
    fn skip_pruned(&self, number: u64) -> u64 {
        let first = self.joined.ledger.first();
        if number < first
            && self.reader.wants_bodies()
            && let Some(held_back) = self.host.pruned_pace.due()
        {
            tracing::warn!(channel = %self.channel, number, first, held_back,
                "a frontend asks for blocks that are pruned here; it needs a quorum of nodes that have them, or \
                 begins at a later block (docs/frontends.md#where-its-blocks-come-from)");
        }
        number.max(first)
    }

    /// Pushes the blocks that are signed before their decision, each once per regency (a leader's period), until the
    /// session ends. A block may be skipped, because it is pushed in any case as soon as it is decided.
    async fn run_tentative(&self, from: u64, credit: Credit) {
        let mut changes = self.joined.served.tentative().watch();
        let mut pushed: BTreeMap<u64, (Regency, [u8; 32])> = BTreeMap::new();
        loop {
            changes.mark_unchanged();
            let height = self.joined.ledger.height();
            pushed = pushed.split_off(&height);
            for block in self.joined.served.tentative().from(height.max(from)) {
                let (number, version) = (block.header.number, (block.regency, block.header_hash));
                if !self.may_have_new_blocks()
                    || number >= credit.borrow().end
                    || pushed.insert(number, version) == Some(version)
                {
                    continue;
                }
                let with_body = self.is_our_turn(number);
                if with_body {
                    self.sent_early().insert(number, block.header_hash);
                }
                let Some(push) = self.tentative_push(&block, with_body) else { continue };
                if !self.send(push).await {
                    return;
                }
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Answers a frontend's request for one block with its body.
    pub(super) async fn push_again(&self, number: u64) {
        if !self.reader.wants_bodies() || !self.may_have_new_blocks() || self.is_of_next_group(number) {
            return;
        }
        if number < self.joined.ledger.height() {
            self.push_once(number, true).await;
        } else if let Some(block) =
            self.joined.served.tentative().from(number).first().filter(|it| it.header.number == number)
            // Check the frontend's right again: the configuration that removes it may have come just before this block.
            && self.may_have_new_blocks()
            && let Some(push) = self.tentative_push(block, true)
        {
            self.send(push).await;
        }
    }

    /// Whether block `number` comes after the channel's move to another group, which signs it instead of this one.
    fn is_of_next_group(&self, number: u64) -> bool {
        self.joined.moved.borrow().is_some_and(|last| number > last.number)
    }

    fn may_have_new_blocks(&self) -> bool {
        matches!(self.reader.right(&self.joined), Ok(Right::Consenter | Right::Frontend))
    }

    /// Checks the frontend's right to the stored block `number`. `None` if nothing of it may be sent. Otherwise says
    /// whether its body may be sent, or only its header and signature.
    async fn permits_body(&self, number: u64) -> Option<bool> {
        let right = self.reader.right(&self.joined).ok()?;
        if right != Right::FormerMember {
            return Some(self.reader.wants_bodies());
        }
        // A removed member gets signatures only up to this group's last block. Wait for that block's number, which
        // becomes known a moment after its configuration, or only after a restart.
        let mut moved = self.joined.moved.subscribe();
        let last = moved.wait_for(Option::is_some).await.ok()?.as_ref()?.number;
        (number <= last).then_some(false)
    }

    fn is_our_turn(&self, number: u64) -> bool {
        self.reader.wants_bodies() && body_source(self.frontend, number, &self.host.view) == self.host.me
    }

    fn sent_early(&self) -> MutexGuard<'_, BTreeMap<u64, [u8; 32]>> {
        self.sent_early.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tentative_push(&self, block: &TentativeBlock, with_body: bool) -> Option<Push> {
        Some(Push {
            channel: self.channel.clone(),
            number: block.header.number,
            finality: Finality::Tentative(block.regency),
            previous_hash: block.header.previous_hash.as_ref().try_into().ok()?,
            data_hash: block.header.data_hash.as_ref().try_into().ok()?,
            metadata_value: block.metadata_value.clone(),
            signature: block.signature.encode_to_vec().into(),
            body: with_body.then(|| block.data.clone()),
        })
    }

    /// Pushes a decided block, and returns whether to go on. Nodes take turns to send bodies. This node includes the
    /// body if it is its turn, unless it has already sent it with the tentative block.
    async fn push_decided(&self, number: u64) -> Result<bool, LedgerError> {
        let Some(block) = self.read(number).await? else { return Ok(true) };
        let is_new = || self.take_sent_early(number).is_none_or(|hash| hash != block.header.hash());
        Ok(self.push(&block, self.is_our_turn(number) && is_new()).await)
    }

    fn take_sent_early(&self, number: u64) -> Option<[u8; 32]> {
        let mut sent_early = self.sent_early();
        let later = sent_early.split_off(&number.saturating_add(1));
        std::mem::replace(&mut *sent_early, later).remove(&number)
    }

    async fn push_once(&self, number: u64, with_body: bool) {
        match self.read(number).await {
            Ok(Some(block)) => _ = self.push(&block, with_body).await,
            Ok(None) => {}
            Err(error) => self.log_unreadable(number, &error),
        }
    }

    /// Reads a block from the cache, or else on one of a limited number of blocking threads. A hung disk must hold
    /// neither a runtime worker nor all blocking threads.
    async fn read(&self, number: u64) -> Result<Option<Arc<StoredBlock>>, LedgerError> {
        if let Some(block) = self.joined.ledger.cached(number) {
            return Ok(Some(block));
        }
        let (turn, ledger) = (READS.acquire().await, Arc::clone(&self.joined.ledger));
        let read = move || {
            let _turn = turn;
            ledger.read(number)
        };
        spawn_blocking(read).await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
    }

    fn log_unreadable(&self, number: u64, error: &LedgerError) {
        replica_host::paced!(
            self.joined.served.push_pace(),
            error!(channel = %self.channel, number, %error, "cannot read a block for a frontend")
        );
    }

    /// Pushes a stored block. Returns whether the frontend can be sent further blocks.
    async fn push(&self, block: &Arc<StoredBlock>, with_body: bool) -> bool {
        // Check the frontend's right only after the block is stored, because this block may be the one that removes the
        // frontend.
        let Some(permits_body) = self.permits_body(block.number).await else { return false };
        let Some(push) = self.push_of(block, with_body && permits_body).await else { return false };
        self.send(push).await
    }

    /// Queues a push, copying its body only once the queue has room. Returns `false` if the session has ended.
    async fn send(&self, push: Push) -> bool {
        self.pushes.reserve().await.map(|place| place.send(ToFrontend::Push(push).encode())).is_ok()
    }

    async fn push_of(&self, block: &Arc<StoredBlock>, with_body: bool) -> Option<Push> {
        let slot = signatures_of(block.metadata())?;
        let signature = self.own_signature(block, slot.value.clone()).await?;
        Some(Push {
            channel: self.channel.clone(),
            number: block.number,
            finality: Finality::Decided,
            previous_hash: block.header.previous_hash.as_ref().try_into().ok()?,
            data_hash: block.header.data_hash.as_ref().try_into().ok()?,
            metadata_value: slot.value,
            signature: signature.encode_to_vec().into(),
            body: with_body.then(|| block.data()),
        })
    }

    /// This node's signature of the block over the metadata `value`. The stored signature is used if there is one. A
    /// block that other nodes made may lack it, and is then signed here.
    ///
    /// Signing never uses the verify pool. A block is often certified before this node pushes it. If the block then
    /// waited behind the requests of an overloaded node, so would the next one, and frontends would fall minutes
    /// behind.
    async fn own_signature(&self, block: &Arc<StoredBlock>, value: Bytes) -> Option<MetadataSignature> {
        let (signer, style) = (&self.host.signer, self.joined.style);
        let stored = signatures_of(block.appended_metadata()).filter(|slot| slot.value == value);
        if let Some(own) = stored.and_then(|slot| signer.find_own(style, slot.signatures)) {
            return Some(own);
        }
        // Retry while the HSM fails, because a frontend does not subscribe again within a session.
        while !self.pushes.is_closed() {
            let (signer, value, der) = (signer.clone(), value.clone(), block.header.der());
            // Move the permit into the signing job, because the job keeps running even if this push is cancelled.
            let turn = Arc::clone(&self.host.push_signing_permits).acquire_owned().await;
            let sign = move || {
                let _turn = turn;
                Stage::SignBlock.within(|| signer.sign(style, &value, &der))
            };
            match self.host.sign.run(sign).await? {
                Err(Fault::Token(_)) => tokio::time::sleep(TOKEN_PAUSE).await,
                signed => return signed.ok(),
            }
        }
        None
    }
}

/// Decodes the SIGNATURES entry of an encoded `common.BlockMetadata`.
fn signatures_of(metadata: Bytes) -> Option<Metadata> {
    parse_signatures_slot(&BlockMetadata::decode(metadata).ok()?).ok()
}

static READS: Semaphore = Semaphore::const_new(PUSH_READS_MAX);

/// How many ledger reads for pushing blocks to frontends may run at a time, in the whole process.
const PUSH_READS_MAX: usize = 32;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use block_store::ledger::Ledger;
    use fabric_proto::common::IdentifierHeader;
    use futures::FutureExt as _;
    use replica_host::net::framing::FrameReader;
    use tokio::time::timeout;

    use super::*;
    use crate::execution::catch_up::tests::world::{World, channel};
    use crate::execution::signer::BlockSigner;
    use crate::keys::test_token::{failing_once, in_file};
    use crate::sessions::Caller;

    const DEADLINE: Duration = Duration::from_secs(60);

    /// The signature and the signer's consenter id that `replica` pushes for block `number` of `ledger`.
    async fn pushed(world: &World, replica: u16, ledger: &Arc<Ledger>, number: u64) -> (Bytes, u32) {
        pushed_by(world.host(replica, ledger), number).await
    }

    fn pusher_of(host: Arc<SessionHost>) -> (Pusher, mpsc::Receiver<Bytes>) {
        let (pushes, queue) = mpsc::channel(1);
        let joined = host.channels.get(&channel()).unwrap();
        let (frontend, sent_early) = (FrontendId([0; 32]), Arc::default());
        let reader = Arc::new(Reader::new(&host, &Caller::Embedded, None).unwrap());
        (Pusher { host, reader, frontend, channel: channel(), joined, pushes, sent_early }, queue)
    }

    async fn next_push(queue: &mut mpsc::Receiver<Bytes>) -> Push {
        let frame = FrameReader::new(&timeout(DEADLINE, queue.recv()).await.unwrap().unwrap()[..], 1 << 20)
            .read_frame()
            .await
            .unwrap()
            .unwrap();
        let ToFrontend::Push(push) = ToFrontend::decode(frame).unwrap() else { panic!("a push") };
        push
    }

    async fn pushed_by(host: Arc<SessionHost>, number: u64) -> (Bytes, u32) {
        // Keep the verify pool's thread busy for the whole test, as clients' requests would.
        let (done, working) = std::sync::mpsc::channel::<()>();
        let checks = host.verify.clone();
        let checking = tokio::spawn(async move { checks.run(move || working.recv()).await });
        tokio::task::yield_now().await;

        let (pusher, mut queue) = pusher_of(host);
        let pushing = tokio::time::timeout(Duration::from_secs(20), pusher.push_decided(number));
        assert!(pushing.await.expect("no block waits for what clients send").unwrap());
        drop(done);
        checking.await.unwrap();
        let signature = MetadataSignature::decode(next_push(&mut queue).await.signature).unwrap();
        let signer = IdentifierHeader::decode(signature.identifier_header).unwrap().identifier;
        (signature.signature, signer)
    }

    /// A second signature would wait behind all clients' requests, and a frontend that is behind would stay behind.
    #[tokio::test]
    async fn certified_blocks_are_pushed_with_the_signature_they_were_stored_with_however_much_is_to_be_checked() {
        let world = World::new();
        let ledger = world.ledger();
        world.grow(&ledger, 3, 0);
        let (before, signer) = pushed(&world, 1, &ledger, 2).await;
        assert_eq!(signer, 2, "the number of replica 1 in the channel");
        world.certify(&ledger, 2, &[0, 2, 3]);
        assert!(ledger.read(2).unwrap().unwrap().certified);
        assert_eq!(pushed(&world, 1, &ledger, 2).await, (before, signer));
    }

    #[tokio::test]
    async fn a_block_that_another_node_has_signed_is_pushed_with_our_signature() {
        let world = World::new();
        let ledger = world.ledger();
        world.grow(&ledger, 3, 2);
        assert_eq!(pushed(&world, 2, &ledger, 1).await.1, 3);
        assert_eq!(pushed(&world, 2, &ledger, 2).await.1, 3, "not certified");
    }

    #[tokio::test]
    async fn blocks_that_a_frontend_has_got_from_others_are_left_out() {
        let world = World::new();
        let ledger = world.ledger();
        world.grow(&ledger, 20, 0);
        let ((pusher, mut queue), (credit, given)) = (pusher_of(world.host(1, &ledger)), watch::channel(1..100));
        let _pushing = tokio::spawn(async move { pusher.run(1, given).await });
        let mut numbers = vec![next_push(&mut queue).await.number];
        credit.send_replace(15..100);
        while numbers.last() < Some(&15) {
            numbers.push(next_push(&mut queue).await.number);
        }
        // One block may be in the queue already, and one on its way.
        assert!(numbers.len() <= 4 && numbers.last() == Some(&15), "{numbers:?}");
    }

    #[tokio::test]
    async fn pushes_that_are_given_up_leave_few_signatures_ahead_of_new_blocks() {
        let world = World::new();
        let ledger = world.ledger();
        world.grow(&ledger, 2, 0);
        let (mut host, identity) = (world.host(2, &ledger), Arc::new(in_file()));
        Arc::get_mut(&mut host).unwrap().signer = BlockSigner::new(Arc::clone(&identity));
        let (done, working) = std::sync::mpsc::channel::<()>();
        assert!(host.sign.run(move || working.recv()).now_or_never().is_none());

        let ((pusher, _queue), block) = (pusher_of(host), ledger.read(1).unwrap().unwrap());
        for _ in 0..100 {
            assert!(pusher.push_of(&block, false).now_or_never().is_none());
        }
        // Each job in the queue holds the identity.
        let holders = Arc::strong_count(&identity);
        assert!(holders < 20, "{holders}");
        drop(done);
        let pushing = tokio::time::timeout(Duration::from_secs(20), pusher.push_of(&block, false));
        assert!(pushing.await.unwrap().is_some());
    }

    #[tokio::test]
    async fn an_error_of_a_pusher_holds_back_no_error_of_deliver() {
        let world = World::new();
        let ledger = world.ledger();
        let (pusher, _queue) = pusher_of(world.host(1, &ledger));
        pusher.log_unreadable(1, &LedgerError::WrongTip { number: 1 });
        assert_eq!(pusher.joined.served.read_pace().due(), Some(0));
    }

    #[tokio::test]
    async fn a_block_is_pushed_once_the_token_signs_again() {
        let world = World::new();
        let ledger = world.ledger();
        world.grow(&ledger, 2, 2);
        let mut host = world.host(2, &ledger);
        Arc::get_mut(&mut host).unwrap().signer = BlockSigner::new(Arc::new(failing_once(|| ())));
        assert!(!pushed_by(host, 1).await.0.is_empty());
    }
}
