//! Implements the channel participation API for this node.

use std::sync::Arc;
use std::time::Duration;

use block_store::ledger::Ledger;
use bytes::Bytes;
use fabric_channel::ConsensusType;
use fabric_proto::ChannelId;
use fabric_proto::common::{Block, Status};
use fabric_proto::metadata::last_config_index;
use frontend_shim::api::service::Service;
use frontend_shim::channels::Channels;
use futures::future::BoxFuture;
use prost::Message as _;
use tokio::time::{Instant, timeout};

use crate::channel_table::info::{BlockChoice, ChannelInfo, ChannelStatus, ConsensusRelation};
use crate::channels::participation::{FetchError, JoinBlock, JoinError, RemoveError, UpdateError};
use crate::channels::registrar::Registrar;
use crate::life_lock::deadline::Deadline;
use crate::runtime::hangs::hung_disk;
use crate::tasks::spawn_blocking;

/// What an administrator of this node can do.
#[derive(Clone)]
pub struct Administration {
    /// Joins and removes channels.
    pub registrar: Arc<Registrar>,
    /// Takes config updates the same way as from clients.
    pub service: Service,
    /// The channels whose blocks are served.
    pub channels: Channels,
}

impl Administration {
    /// The reason why a joined channel has failed and is not served here. `None` if it is served or has not failed.
    fn out_of_service(&self, id: &ChannelId) -> Option<String> {
        if self.channels.find(id.as_str()).is_some() || self.registrar.info(id)?.status != ChannelStatus::Failed {
            return None;
        }
        self.registrar.failure(id).map(|why| format!("channel {id} is out of service at this node: {why}"))
    }

    /// The ledger from which `osnadmin` may fetch blocks. Fabric's followers give no blocks, but a consenter that was
    /// removed from a BFT channel does. So on type BFT every follower here gives blocks once it is onboarded.
    fn readable_ledger(&self, id: &ChannelId, info: &ChannelInfo) -> Result<Arc<Ledger>, FetchError> {
        if let Some(channel) = self.channels.find(id.as_str()) {
            return Ok(Arc::clone(channel.ledger()));
        }
        if info.relation == ConsensusRelation::Consenter {
            return Err(FetchError::Unavailable(format!("this node does not serve channel {id} yet: try again")));
        }
        let (config, ledger) = self.registrar.table.config_and_ledger(id).ok_or(FetchError::Follower)?;
        let is_bft = matches!(config.consensus(), ConsensusType::Bft { .. });
        (is_bft && info.status == ChannelStatus::Active).then_some(ledger).ok_or(FetchError::Follower)
    }
}

impl crate::channels::participation::Registrar for Administration {
    fn list(&self) -> Vec<ChannelId> {
        self.registrar.list()
    }

    fn channels(&self) -> Option<Channels> {
        Some(self.channels.clone())
    }

    fn info(&self, id: &ChannelId) -> Option<ChannelInfo> {
        self.registrar.info(id)
    }

    fn failure(&self, id: &ChannelId) -> Option<String> {
        self.registrar.failure(id)
    }

    fn join(&self, block: JoinBlock) -> BoxFuture<'_, Result<ChannelInfo, JoinError>> {
        Box::pin(self.registrar.join_within(block.bytes, Deadline::AfterRequestAt(Instant::now())))
    }

    fn remove(&self, id: ChannelId) -> BoxFuture<'_, Result<(), RemoveError>> {
        Box::pin(async move { self.registrar.remove_within(&id, Deadline::AfterRequestAt(Instant::now())).await })
    }

    fn update(&self, id: ChannelId, envelope: Bytes) -> BoxFuture<'_, Result<ChannelInfo, UpdateError>> {
        Box::pin(async move {
            let info = self.info(&id).ok_or(UpdateError::NotFound)?;
            if let Some(why) = self.out_of_service(&id) {
                return Err(UpdateError::Unavailable(why));
            }
            if info.relation != ConsensusRelation::Consenter && self.channels.find(id.as_str()).is_none() {
                return Err(UpdateError::Follower);
            }
            let answer = self.service.broadcast(envelope).await;
            match answer.status() {
                // The update is in force even if the channel has been removed here since.
                Status::Success => Ok(self.info(&id).unwrap_or(info)),
                Status::ServiceUnavailable | Status::InternalServerError => Err(UpdateError::Unavailable(answer.info)),
                _ => Err(UpdateError::Refused(answer.info)),
            }
        })
    }

    fn fetch(&self, id: ChannelId, which: BlockChoice) -> BoxFuture<'_, Result<Bytes, FetchError>> {
        Box::pin(async move {
            let info = self.info(&id).ok_or(FetchError::NotFound)?;
            if let Some(why) = self.out_of_service(&id) {
                return Err(FetchError::Unreadable(why));
            }
            let ledger = self.readable_ledger(&id, &info)?;
            let reading = spawn_blocking(move || read(&ledger, which));
            let ended = timeout(READ_WAIT_MAX, reading).await.map_err(|_| overdue(&id))?;
            ended.unwrap_or_else(|_| Err(FetchError::Unavailable("this node is stopping".to_owned())))
        })
    }
}

fn overdue(id: &ChannelId) -> FetchError {
    let cause = hung_disk().unwrap_or_else(|| "see whether its disk hangs".to_owned());
    let seconds = READ_WAIT_MAX.as_secs();
    FetchError::Unavailable(format!("the ledger of channel {id} has given no block within {seconds} s; {cause}"))
}

/// Reads the chosen block from the disk. Only certified blocks are given out.
fn read(ledger: &Ledger, which: BlockChoice) -> Result<Bytes, FetchError> {
    let newest = ledger.certified_height().saturating_sub(1);
    let number = match which {
        BlockChoice::Newest => newest,
        BlockChoice::Oldest => 0,
        BlockChoice::Number(number) => number,
        BlockChoice::Config => last_config(&block(ledger, newest)?)?,
    };
    if number > newest {
        return Err(FetchError::NoSuchBlock(number));
    }
    block(ledger, number)
}

fn block(ledger: &Ledger, number: u64) -> Result<Bytes, FetchError> {
    let stored = ledger.read(number).map_err(|error| FetchError::Unreadable(error.to_string()))?;
    Ok(stored.ok_or(FetchError::NoSuchBlock(number))?.encoded())
}

fn last_config(encoded: &Bytes) -> Result<u64, FetchError> {
    let unreadable = |why: String| FetchError::Unreadable(why);
    let block = Block::decode(encoded.clone()).map_err(|error| unreadable(error.to_string()))?;
    last_config_index(&block).map_err(|error| unreadable(error.to_string()))
}

/// How long a fetch waits for the ledger. It is shorter than the HTTP server's timeout, so the caller learns the cause.
const READ_WAIT_MAX: Duration = Duration::from_secs(100);
