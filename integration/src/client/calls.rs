//! Single Broadcast and Deliver calls.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use fabric_proto::common::Status;
use orderer_node::client::{BroadcastClient, DeliverClient, Endpoint, EnvelopeFactory, Seek};
use prost::Message as _;

/// Sends envelopes on one stream, all at once, and insists on SUCCESS for each.
///
/// # Errors
/// The connection fails, or an answer is another one.
pub async fn broadcast(endpoint: &Endpoint, envelopes: impl IntoIterator<Item = Bytes>) -> anyhow::Result<()> {
    let client = BroadcastClient::open(&endpoint.connect().await?);
    let mut pending = Vec::new();
    for envelope in envelopes {
        pending.push(client.submit(envelope).await);
    }
    // A refusal ends the stream, and says more than the submissions that fail after it.
    for pending in pending {
        let answer = pending?.answer().await?;
        ensure!(answer.status == Status::Success, "{}: {answer:?}", endpoint.name());
    }
    Ok(())
}

/// What a node answers to one envelope.
///
/// # Errors
/// It does not answer.
pub async fn answer(endpoint: &Endpoint, envelope: Bytes) -> anyhow::Result<(Status, String)> {
    let client = BroadcastClient::open(&endpoint.connect().await?);
    let answer = client.submit(envelope).await?.answer().await?;
    Ok((answer.status, answer.info))
}

/// The encoded blocks below `height`.
///
/// # Errors
/// The stream fails or ends early.
pub async fn blocks(endpoint: &Endpoint, user: &EnvelopeFactory, height: u64) -> anyhow::Result<Vec<Vec<u8>>> {
    let connection = endpoint.connect().await?;
    let mut stream = DeliverClient::open(&connection, user, Seek::range(0, height - 1)).await?;
    let mut blocks = Vec::new();
    let reading = async {
        while let Some(block) = stream.next().await? {
            blocks.push(block.encode_to_vec());
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(Duration::from_secs(60), reading).await.context("Deliver takes too long")??;
    ensure!(blocks.len() as u64 == height, "{} blocks of {height}", blocks.len());
    Ok(blocks)
}
