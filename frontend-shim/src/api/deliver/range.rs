//! Serves the blocks of one requested range.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use block_store::ledger::{BlockPieces, PIECE_BYTES, StoredBlock, is_too_much_held};
use bytes::Bytes;
use channel_life::serving::PeerRequest;
use fabric_proto::common::Status;
use fabric_proto::orderer::SeekInfo;
use fabric_proto::orderer::seek_info::{SeekBehavior, SeekContentType};
use fabric_proto::orderer::seek_position::Type as Position;
use tokio::sync::{Semaphore, watch};
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, error, warn};

use super::access::Access;
use super::in_force::{config_block_of, governing_sequence};
use super::tolerance::OutageTolerance;
use crate::api::counted_request::CountedRequest;
use crate::channels::{Channel, ChannelState};
use crate::limits::DELIVER_READS_MAX;

/// Whether a Deliver stream may yield a block's message in several pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BlockChunking {
    /// Every item of the stream is a whole gRPC message.
    Whole,
    /// A large block is read and yielded in pieces whenever the blocks that all streams hold take too much memory.
    PiecesUnderPressure,
}

/// A block that is ready to be sent.
pub(super) enum Block {
    /// The whole gRPC message with the block, and the stored block if the message shares its memory. While the stored
    /// block is held, other streams find it in the ledger's cache.
    Whole(Bytes, Option<Arc<StoredBlock>>),
    InPieces(BlockPieces),
}

/// The range of blocks that one Deliver request asks for, and the progress in serving it.
pub(super) struct BlockRange {
    channel: Arc<Channel>,
    next: u64,
    stop: u64,
    /// Whether the ledger's newest configuration has been seen in force. The request waits for that once, before its
    /// first block, so that its reader is checked against the newest Readers policy.
    is_current: bool,
    is_done: bool,
    behavior: Behavior,
    tolerance: OutageTolerance,
    is_header_only: bool,
    certified: watch::Receiver<u64>,
    state: watch::Receiver<ChannelState>,
    access: Access,
    counted: CountedRequest,
    /// The start block and the identity of the reader, if the reader is a peer that follows the chain. They are
    /// reported if that peer needs a pruned block.
    peer: Option<PeerRequest>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behavior {
    BlockUntilReady,
    FailIfNotReady,
}

impl BlockRange {
    /// Turns the request's start and stop positions into block numbers, or returns the status that refuses the request.
    ///
    /// In a pruned ledger `oldest` is the first block of the unbroken chain. From `oldest` to `oldest` still means the
    /// genesis block, because scripts fetch it in that way.
    pub(super) fn resolve(
        channel: Arc<Channel>,
        seek: &SeekInfo,
        tolerance: OutageTolerance,
        access: Access,
        counted: CountedRequest,
        peer: Option<PeerRequest>,
    ) -> Result<Self, Status> {
        let certified = channel.ledger().watch_certified();
        let (Some(start), Some(stop)) = (&seek.start, &seek.stop) else {
            return Err(Status::BadRequest);
        };
        let height = *certified.borrow();
        let next = match start.r#type {
            Some(Position::Oldest(_)) if start == stop => 0,
            Some(Position::Oldest(_)) => channel.ledger().first_offered().min(height.saturating_sub(1)),
            Some(Position::Newest(_)) => height.saturating_sub(1),
            Some(Position::Specified(specified)) if specified.number <= height => specified.number,
            Some(Position::NextCommit(_)) => height,
            Some(Position::Specified(_)) | None => return Err(Status::NotFound),
        };
        let stop = match stop.r#type {
            Some(Position::Oldest(_)) => next,
            Some(Position::Newest(_)) if start == stop => next,
            Some(Position::Newest(_)) => height.saturating_sub(1),
            Some(Position::Specified(specified)) if specified.number < next => {
                let is_pruned = matches!(start.r#type, Some(Position::Oldest(_)));
                return Err(if is_pruned { Status::NotFound } else { Status::BadRequest });
            }
            Some(Position::Specified(specified)) => specified.number,
            Some(Position::NextCommit(_)) | None => return Err(Status::BadRequest),
        };
        let fails = seek.behavior == i32::from(SeekBehavior::FailIfNotReady);
        Ok(Self {
            next,
            stop,
            is_current: false,
            is_done: false,
            behavior: if fails { Behavior::FailIfNotReady } else { Behavior::BlockUntilReady },
            tolerance,
            is_header_only: seek.content_type == i32::from(SeekContentType::HeaderWithSig),
            certified,
            state: channel.watch_state(),
            channel,
            access,
            counted,
            peer,
        })
    }

    /// The next block, or the status that ends the range.
    pub(super) async fn next(&mut self, chunking: BlockChunking, send_bytes_max: usize) -> Result<Block, Status> {
        if self.is_done {
            self.counted.succeed();
            return Err(Status::Success);
        }
        self.wait_for_next().await?;
        if !self.is_current {
            // Wait for the ledger's newest configuration, so that a reader whom a later config block has removed gets
            // no earlier blocks either.
            let height = *self.certified.borrow();
            if !self.channel.configs_in_force().covers_height(height) {
                let newest = self.read(height.saturating_sub(1)).await?;
                self.wait_for_config(&newest).await?;
                self.channel.configs_in_force().on_height(height);
            }
            self.is_current = true;
        }
        let stored = self.read(self.next).await.inspect_err(|status| {
            if *status == Status::NotFound {
                self.note_pruned();
            }
        })?;
        self.wait_for_config(&stored).await?;
        self.access.check(&self.channel).await.map_err(|reject| {
            debug!(channel = %self.channel.id(), %reject, "a reader is given no more blocks");
            reject.status()
        })?;
        self.is_done = self.next == self.stop;
        self.next += 1;
        self.channel.traffic().on_block_sent();
        self.channel.trace_delivered(stored.number);
        // A config block is sent whole even to readers of headers: they verify later blocks by its configuration.
        if self.is_header_only && !stored.config {
            return Ok(Block::Whole(stored.header_message(), None));
        }
        // The size of the response: the block is its only field, after a tag and a length.
        let bytes = 1 + prost::length_delimiter_len(stored.encoded_len()) + stored.encoded_len();
        if bytes > send_bytes_max && self.channel.traffic().on_block_unsent(bytes) {
            error!(channel = %self.channel.id(), bytes,
                "a block is not sent, so no peer gets past it: raise General.MaxSendMsgSize");
        }
        if chunking == BlockChunking::PiecesUnderPressure && stored.encoded_len() > PIECE_BYTES && is_too_much_held() {
            return Ok(Block::InPieces(BlockPieces::of(Arc::clone(self.channel.ledger()), &stored)));
        }
        Ok(Block::Whole(stored.message(), Some(stored)))
    }

    /// Records that a peer has asked for a pruned block. Requests with `BEST_EFFORT` are left out: they may come from a
    /// follower orderer, which can look like a peer but skips pruned blocks by itself.
    fn note_pruned(&self) {
        if let (Some(peer), OutageTolerance::Strict { .. }) = (&self.peer, &self.tolerance) {
            let pruned_below = Some(self.channel.ledger().first());
            self.channel.on_peer_request(PeerRequest { block: self.next, pruned_below, ..peer.clone() });
        }
    }

    /// Whether the channel's state and outages still allow sending blocks to this reader. Marks the state as seen
    /// before it looks at the outages, so that a change in between still wakes the stream.
    fn is_served(&mut self) -> bool {
        let state = *self.state.borrow_and_update();
        self.tolerance.is_served(&self.channel, state)
    }

    async fn wait_for_next(&mut self) -> Result<(), Status> {
        loop {
            if !self.is_served() {
                return Err(Status::ServiceUnavailable);
            }
            if self.next < *self.certified.borrow_and_update() {
                return Ok(());
            }
            if self.behavior == Behavior::FailIfNotReady {
                return Err(Status::NotFound);
            }
            if !self.tolerance.may_wait(&self.channel) {
                return Err(Status::ServiceUnavailable);
            }
            let is_open = tokio::select! {
                changed = self.certified.changed() => changed.is_ok(),
                changed = self.state.changed() => changed.is_ok(),
            };
            if !is_open {
                return Err(Status::ServiceUnavailable);
            }
        }
    }

    /// Waits until the configuration that governs this block is in force here. Otherwise a reader whom that
    /// configuration removes would be checked against the older one. A block may be in the ledger before its
    /// configuration is in force, for example after a restart.
    async fn wait_for_config(&mut self, block: &StoredBlock) -> Result<(), Status> {
        let unusable = |why: String| {
            replica_host::paced!(
                self.channel.no_config_pace,
                error!(channel = %self.channel.id(), number = block.number, "no configuration for a block: {why}")
            );
            Status::ServiceUnavailable
        };
        let config_block = config_block_of(block).map_err(unusable)?;
        if self.channel.configs_in_force().covers_config_block(config_block) {
            return Ok(());
        }
        let sequence = if config_block == block.number {
            governing_sequence(block).map_err(unusable)?
        } else {
            governing_sequence(&*self.read(config_block).await?).map_err(unusable)?
        };
        let (channel, number) = (Arc::clone(&self.channel), block.number);
        let mut waiting = pin!(self.wait_for_sequence(sequence));
        let in_time = tokio::time::timeout(CONFIG_WARNING_AFTER, waiting.as_mut()).await;
        if in_time.is_err() && channel.configs_in_force().on_late(config_block) {
            warn!(
                "channel {}: readers wait at block {number}, because config sequence {sequence} of block \
                 {config_block} is not in force here yet",
                channel.id()
            );
        }
        match in_time {
            Ok(result) => result?,
            Err(_) => waiting.await?,
        }
        channel.configs_in_force().on_config_block(config_block);
        Ok(())
    }

    async fn wait_for_sequence(&mut self, sequence: u64) -> Result<(), Status> {
        let mut sequences = self.channel.watch_sequence();
        while *sequences.borrow_and_update() < sequence {
            if !self.is_served() || !self.tolerance.may_wait(&self.channel) {
                return Err(Status::ServiceUnavailable);
            }
            let is_open = tokio::select! {
                changed = sequences.changed() => changed.is_ok(),
                changed = self.state.changed() => changed.is_ok(),
            };
            if !is_open {
                return Err(Status::ServiceUnavailable);
            }
        }
        Ok(())
    }

    async fn read(&self, number: u64) -> Result<Arc<StoredBlock>, Status> {
        if let Some(block) = self.channel.ledger().cached(number).filter(|block| block.certified) {
            return Ok(block);
        }
        let ledger = Arc::clone(self.channel.ledger());
        // Wait for a turn to read from the disk in a separate task. Otherwise a stream whose client does not read, and
        // which is therefore not polled, could hold a turn and delay other streams.
        let reading = AbortOnDropHandle::new(tokio::spawn(async move {
            let turn = READS.acquire().await;
            let read = tokio::task::spawn_blocking(move || (ledger.read(number), turn)).await;
            read.map(|(read, _turn)| read)
        }));
        match reading.await.and_then(|read| read) {
            Ok(Ok(Some(block))) => return Ok(block),
            Ok(Ok(None)) if number < self.channel.ledger().first() => return Err(Status::NotFound),
            Ok(Ok(None)) => replica_host::paced!(
                self.channel.missing_pace,
                error!(channel = %self.channel.id(), number, "a certified block is not in the ledger")
            ),
            Ok(Err(error)) => replica_host::paced!(
                self.channel.read_pace(),
                error!(channel = %self.channel.id(), number, %error, "a block cannot be read")
            ),
            // The task that reads the block fails only by a panic, or when the tokio runtime is shutting down.
            Err(_) => {}
        }
        Err(Status::ServiceUnavailable)
    }
}

/// Bounds how many blocks are read from the disk at a time. This bounds memory too, because a block is read whole
/// before the stream decides whether to send it in pieces.
static READS: Semaphore = Semaphore::const_new(DELIVER_READS_MAX);

/// How long a reader waits for a block's configuration to come into force before a warning is logged.
const CONFIG_WARNING_AFTER: Duration = Duration::from_secs(30);
