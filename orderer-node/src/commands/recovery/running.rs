//! Finds out whether a running node has stored the recovery blocks. Its ledgers are locked, so `orderer recover` asks
//! the node.
//!
//! `GET /block-hash/CHANNEL/NUMBER` on the status socket answers 200 with the header hash in hexadecimal, or with
//! nothing if the node lacks that block. It answers 409 with the reason while the channel's ledger is not open.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Router, extract};
use fabric_proto::ChannelId;
use frontend_shim::status::query;

use super::exchange::Exchange;
use super::request::Request;
use crate::error_text::describe;
use crate::health::Health;
use crate::status::socket::ShortPath;
use crate::tasks::spawn_blocking;

/// The channels of a recovery that the running node at this socket has stored.
pub(crate) async fn recovered_channels(request: &Request, socket: &Path) -> anyhow::Result<Vec<ChannelId>> {
    let mut channels = request.channel.clone();
    if channels.is_empty() {
        channels.extend(Exchange::channels(&request.folder)?);
    }
    ensure!(!channels.is_empty(), NOT_STORED);
    let (socket, mut wait) = (ShortPath::to(socket), request.guide.then.wait());
    for id in &channels {
        let proposed = Exchange::proposed(&request.folder, id).context(NOT_STORED)?;
        let route = format!("/block-hash/{id}/{}", proposed.number);
        let stored = loop {
            match query(socket.path(), &route).await.context("the node runs or starts: stop it first, or wait")? {
                Ok(hash) => break hash,
                Err(why) => wait.pause(&format!("channel {id}: {why}")).await?,
            }
        };
        ensure!(!stored.is_empty(), NOT_STORED);
        ensure!(
            stored == hex::encode(proposed.hash()),
            "channel {id}: the node runs with another block {} ({stored}) than the folder proposes. If the channel orders, \
             give up this folder. Otherwise stop the node first",
            proposed.number
        );
    }
    Ok(channels)
}

/// The status socket's route by which `orderer recover` asks for a block's hash.
pub(crate) fn routes(health: Arc<Health>) -> Router {
    Router::new().route("/block-hash/{channel}/{number}", get(on_block_hash)).with_state(health)
}

async fn on_block_hash(
    State(health): State<Arc<Health>>,
    extract::Path((channel, number)): extract::Path<(String, u64)>,
) -> (StatusCode, String) {
    let reading = spawn_blocking(move || block_hash(&health, &channel, number));
    match reading.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(hash) => (StatusCode::OK, hash.map(hex::encode).unwrap_or_default()),
        Err(error) => (StatusCode::CONFLICT, describe(&error)),
    }
}

/// The header hash of a block, or `None` if the node lacks the block. May read a file.
fn block_hash(health: &Health, channel: &str, number: u64) -> anyhow::Result<Option<[u8; 32]>> {
    let id = ChannelId::new(channel)?;
    if health.service(&id).is_none_or(|service| service.info.height <= number) {
        return Ok(None);
    }
    let why_not = || health.failure(&id).unwrap_or_else(|| "its ledger is not open yet".to_owned());
    let (_, ledger) = health.table.config_and_ledger(&id).with_context(why_not)?;
    Ok(ledger.read(number)?.map(|block| block.header.hash()))
}

const NOT_STORED: &str = "the node runs, and has not stored the recovery blocks: stop the node first";
