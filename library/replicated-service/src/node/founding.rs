//! Fetches the state with which a membership begins (its founding state) from its members and those of the previous
//! membership, all in parallel.
//!
//! A member that has missed the change reuses the chunks that its own service's present state already has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::bail;
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt as _};
use mod_smart::Manifest;
use mod_smart::checkpoint::ChunkedState;
use replica_host::work_pool::blocking::spawn_blocking;
use service_protocol::executor::Image;
use service_protocol::membership::Member;
use service_protocol::message::{ToClient, ToMember};
use service_protocol::succession::Lineage;

use super::execution::{Execution, Job};
use super::store::image_of;
use crate::error::Error;
use crate::key::SecretKey;
use crate::link::Link;

/// Fetches the state with which the newest membership begins, and retries until it has the state.
///
/// # Errors
/// This release cannot read the state, or the state is of another membership with that number.
pub(super) async fn fetch(
    lineage: Lineage,
    helpers: Vec<Member>,
    key: &SecretKey,
    execution: &Execution,
) -> Result<Image, Error> {
    let (number, manifest) = (lineage.newest().number(), believed_manifest(&lineage, &helpers, key).await);
    let download = Download::new(&manifest, execution).await?;
    let (chunks_here, chunks_to_fetch) = (download.chunks.len(), download.missing.len());
    tracing::info!(
        membership = number,
        bytes = manifest.bytes(),
        chunks_here,
        chunks_to_fetch,
        "fetching the state with which it begins"
    );
    let download = Mutex::new(download);
    let from = async |helper: &Member| {
        while let Err(error) = download_from(helper, key, number, &manifest, &download).await {
            tracing::debug!(member = helper.id, "no chunk of the founding state: {error:#}");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };
    // Download from all other nodes in parallel, until the first download ends. A download ends only when no chunk is
    // missing.
    helpers.iter().map(&from).collect::<FuturesUnordered<_>>().next().await;
    let chunks = download.into_inner().unwrap_or_else(PoisonError::into_inner).chunks;
    let image = image_of(chunks.into_values().collect())?;
    if image.membership() != lineage.newest() {
        return Err(Error::config(format_args!(
            "membership {number} is another one here than the members have ordered: start this node with their file"
        )));
    }
    Ok(image)
}

async fn believed_manifest<'a>(lineage: &Lineage, helpers: &'a [Member], key: &SecretKey) -> Manifest {
    let question = &ToMember::FetchManifest { membership: lineage.newest().number() };
    let claim = |helper: &'a Member| async move {
        loop {
            if let Ok(mut link) = Link::visit(helper, key).await
                && let Ok(ToClient::Manifest(Some(manifest))) = link.ask(question).await
            {
                return (helper.key, manifest);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };
    let (mut claiming, mut claims) = (helpers.iter().map(claim).collect::<FuturesUnordered<_>>(), Vec::new());
    while let Some(claim) = claiming.next().await {
        claims.push(claim);
        if let Some(manifest) = lineage.believed_manifest(&claims) {
            return manifest.clone();
        }
    }
    if !helpers.is_empty() {
        tracing::error!("too few members name the same founding state: the service is not deterministic, or they lie");
    }
    std::future::pending().await
}

#[derive(Default)]
struct Download {
    chunks: BTreeMap<u32, Bytes>,
    missing: BTreeSet<u32>,
    last_asked: u32,
}

impl Download {
    /// Begins a download with the chunks that the service's present state has already.
    async fn new(manifest: &Manifest, execution: &Execution) -> Result<Self, Error> {
        let image = execution.ask(Job::Image).await?;
        let digests = manifest.digests().iter().copied().collect();
        let search = move || Some(ChunkedState::new(&Bytes::new(), &image.encode(), None).ok()?.find(&digests));
        let found = spawn_blocking(search).await.map_err(Error::node)?.unwrap_or_default();
        let mut download = Self::default();
        for (index, digest) in (0..).zip(manifest.digests()) {
            match found.get(digest) {
                Some(chunk) => drop(download.chunks.insert(index, chunk.clone())),
                None => _ = download.missing.insert(index),
            }
        }
        Ok(download)
    }

    /// The next chunk to ask for, cycling through the missing ones. So the last chunks are asked of several nodes, and
    /// a slow node holds nothing up.
    fn next(&mut self) -> Option<u32> {
        self.last_asked = *self.missing.range(self.last_asked + 1..).next().or(self.missing.first())?;
        Some(self.last_asked)
    }
}

async fn download_from(
    helper: &Member,
    key: &SecretKey,
    membership: u64,
    manifest: &Manifest,
    download: &Mutex<Download>,
) -> anyhow::Result<()> {
    let (mut link, lock) =
        (Link::visit(helper, key).await?, || download.lock().unwrap_or_else(PoisonError::into_inner));
    loop {
        let Some(index) = lock().next() else { return Ok(()) };
        match link.ask(&ToMember::FetchChunk { membership, index }).await? {
            ToClient::Chunk(Some(chunk)) if manifest.has(index, &chunk) => {
                let mut download = lock();
                download.missing.remove(&index);
                download.chunks.insert(index, chunk);
            }
            _ => bail!("it does not have chunk {index}, or has sent other bytes"),
        }
    }
}

const RETRY_PAUSE: Duration = Duration::from_millis(250);
