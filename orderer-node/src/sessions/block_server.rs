//! Serves blocks to a node that is catching up.
//!
//! Only a consenter of the channel's newest configuration may read ([`super::rights`]), or a removed consenter whose
//! removal is not certified yet. The right is checked after each read of the ledger. Requests are answered one at a
//! time, straight from the ledger to the socket, so a reader costs a few hundred kilobytes of memory, or one block. Its
//! pipelined requests wait in its socket. A reader that stalls is disconnected. Connections with the same TLS key share
//! a limit on concurrent disk reads.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use block_store::fetch::{ANSWER_BYTES_MAX, BLOCKS_MAX, FetchRequest, FetchResponse, FetchedBlock, LINKS_MAX};
use block_store::ledger::{Ledger, LedgerError};
use fabric_proto::ChannelId;
use fabric_proto::common::BlockMetadata;
use frontend_shim::links::frame::{Read, VERSION};
use prost::Message as _;
use replica_host::net::framing::{FrameReader, FrameWriter};
use replica_host::tls::Spki;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::end::SessionEnd;
use super::host::{Caller, SessionHost};
use crate::execution::joined::JoinedChannel;
use crate::sessions::rights::{Reader, Right};
use crate::tasks::spawn_blocking;

/// Serves blocks to a node that is catching up, until either side closes the connection.
pub(crate) async fn serve<R, W>(
    host: Option<&SessionHost>,
    read: Read,
    caller: &Caller,
    reader: FrameReader<R>,
    mut writer: FrameWriter<W>,
) -> Result<(), SessionEnd>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let refusal = match host {
        _ if read.version != VERSION => format!("this node speaks version {VERSION}, not {}", read.version),
        None => format!("this node does not serve ordering group {}", read.group),
        Some(host) => match Reader::new(host, caller, None) {
            Ok(known) => {
                return ReaderSession { host, caller: Arc::new(known), turns: disk_read_permits_of(caller), writer }
                    .serve(reader)
                    .await;
            }
            Err(error) => error.to_string(),
        },
    };
    Err(refuse(&mut writer, refusal).await)
}

/// Tries to tell the node that asked for blocks why it is refused.
async fn refuse<W: AsyncWrite + Unpin>(writer: &mut FrameWriter<W>, reason: String) -> SessionEnd {
    let telling = async {
        writer.write_frame(FetchResponse::Refused(reason.clone()).encode()).await?;
        writer.shutdown().await
    };
    if !matches!(timeout(READER_STALLED_MAX, telling).await, Ok(Ok(()))) {
        tracing::debug!("could not tell a reader why it is refused");
    }
    SessionEnd::Refused(reason)
}

struct ReaderSession<'a, W> {
    host: &'a SessionHost,
    caller: Arc<Reader>,
    turns: Arc<Semaphore>,
    writer: FrameWriter<W>,
}

impl<W: AsyncWrite + Unpin> ReaderSession<'_, W> {
    async fn serve<R: AsyncRead + Unpin>(mut self, reader: FrameReader<R>) -> Result<(), SessionEnd> {
        let replica = &self.host.inbox;
        tokio::select! {
            answered = self.answer(reader) => answered?,
            () = replica.closed() => return Ok(()),
        }
        // Ignore a failure to close the connection cleanly: the other node may be gone for good.
        let _ = timeout(READER_STALLED_MAX, self.writer.shutdown()).await;
        Ok(())
    }

    /// Answers requests until the reader closes the connection or is idle for [`READER_IDLE_MAX`].
    async fn answer<R: AsyncRead + Unpin>(&mut self, mut reader: FrameReader<R>) -> Result<(), SessionEnd> {
        self.tell(&FetchResponse::Welcome).await?;
        self.writer.flush().await?;
        loop {
            let Ok(frame) = timeout(READER_IDLE_MAX, reader.read_frame()).await else { return Ok(()) };
            let Some(frame) = frame? else { return Ok(()) };
            let ask = FetchRequest::decode(frame).map_err(|error| SessionEnd::Garbage(error.to_string()))?;
            match ask {
                FetchRequest::Links { channel, last, count } => self.send_links(&channel, last, count).await?,
                FetchRequest::Blocks { channel, from, count } => self.send_blocks(&channel, from, count).await?,
            }
            let flushing = timeout(READER_STALLED_MAX, self.writer.flush()).await;
            flushing.unwrap_or_else(|_| Err(stalled()))?;
        }
    }

    /// Runs `reading` on the channel's ledger, or refuses a caller that may not read the channel.
    async fn read<T: Send + 'static>(
        &mut self,
        channel: &ChannelId,
        reading: impl FnOnce(&Ledger) -> Result<T, LedgerError> + Send + 'static,
    ) -> Result<T, SessionEnd> {
        let (caller, joined) = (Arc::clone(&self.caller), self.host.channels.get(channel));
        let permitted = on_blocking_thread(Arc::clone(&self.turns), move || {
            let Some(joined) = joined else { return Ok(Err("it is not joined".to_owned())) };
            if let Err(why) = check(&caller, &joined) {
                return Ok(Err(why));
            }
            let read = reading(&joined.ledger)?;
            // Check the caller's right again, because the config block that removes it may be among the blocks just
            // read.
            Ok(check(&caller, &joined).map(|()| read))
        });
        match permitted.await? {
            Ok(read) => Ok(read),
            Err(why) => {
                Err(refuse(&mut self.writer, format!("channel {channel} is not for you to read here: {why}")).await)
            }
        }
    }

    async fn send_links(&mut self, channel: &ChannelId, last: u64, count: u16) -> Result<(), SessionEnd> {
        let count = usize::from(count).min(LINKS_MAX);
        let links = self.read(channel, move |ledger| ledger.links(last, count)).await?;
        self.tell(&FetchResponse::Links(links)).await
    }

    async fn send_blocks(&mut self, channel: &ChannelId, from: u64, count: u16) -> Result<(), SessionEnd> {
        let until = from.saturating_add(u64::from(count).min(BLOCKS_MAX as u64));
        let (mut next, mut bytes) = (from, 0);
        while next < until && bytes < ANSWER_BYTES_MAX {
            let blocks = self.read(channel, move |ledger| read_some(ledger, next..until)).await?;
            if blocks.is_empty() {
                break;
            }
            for block in blocks {
                bytes += block.body.len();
                self.tell(&FetchResponse::Block(block)).await?;
                next += 1;
            }
        }
        self.tell(&FetchResponse::End(next)).await
    }

    async fn tell(&mut self, told: &FetchResponse) -> Result<(), SessionEnd> {
        let writing = timeout(READER_STALLED_MAX, self.writer.write_frame(told.encode())).await;
        Ok(writing.unwrap_or_else(|_| Err(stalled()))?)
    }
}

/// Reads blocks from the start of `numbers`, until one is missing or [`READ_AT_ONCE_BYTES`] are reached.
fn read_some(ledger: &Ledger, numbers: Range<u64>) -> Result<Vec<FetchedBlock>, LedgerError> {
    let (mut blocks, mut bytes) = (Vec::new(), 0);
    for number in numbers {
        let Some(block) = given(ledger, number)? else { break };
        bytes += block.body.len();
        blocks.push(block);
        if bytes >= READ_AT_ONCE_BYTES {
            break;
        }
    }
    Ok(blocks)
}

/// Reads block `number` in the form in which it is sent. Block 0 is never served, because every consenter has it.
fn given(ledger: &Ledger, number: u64) -> Result<Option<FetchedBlock>, LedgerError> {
    let Some(block) = ledger.read(number)?.filter(|_| number > 0) else { return Ok(None) };
    let metadata = BlockMetadata::decode(block.metadata()).unwrap_or_default();
    let signatures = metadata.metadata.into_iter().next().unwrap_or_default();
    Ok(Some(FetchedBlock { number, signatures, body: block.data() }))
}

/// Refuses, with the reason, a caller that is not a consenter of the channel. A removed member is let through while the
/// block that removed it still lacks signatures.
fn check(caller: &Reader, channel: &JoinedChannel) -> Result<(), String> {
    match caller.right(channel) {
        Ok(Right::Consenter) => Ok(()),
        Ok(_) if caller.is_member() && awaits_last_certificate(channel) => Ok(()),
        _ => Err(format!("config sequence {} does not name you as a consenter", channel.newest_config().sequence())),
    }
}

/// Whether the ledger ends with the config block that moved the channel to other consenters, and that block is not
/// certified yet. The certificate may need the signatures of removed members, and a member that lags or has rejoined
/// needs the earlier blocks before it can sign.
fn awaits_last_certificate(channel: &JoinedChannel) -> bool {
    let (ledger, last) = (&channel.ledger, channel.moved.borrow().map(|tip| tip.number));
    last.is_some_and(|last| ledger.height() == last + 1 && ledger.certified_height() <= last)
}

/// The semaphore for disk reads that all connections with the caller's TLS key share, across all groups.
fn disk_read_permits_of(caller: &Caller) -> Arc<Semaphore> {
    static TURNS: Mutex<BTreeMap<Option<Spki>, Arc<Semaphore>>> = Mutex::new(BTreeMap::new());
    let key = match caller {
        Caller::Tls(certificate) => Spki::of_owner(certificate).ok(),
        Caller::Embedded => None,
    };
    let mut turns = TURNS.lock().unwrap_or_else(PoisonError::into_inner);
    turns.retain(|_, turns| Arc::strong_count(turns) > 1);
    Arc::clone(turns.entry(key).or_insert_with(|| Arc::new(Semaphore::new(READS_PER_KEY_MAX))))
}

/// Runs `reading` on a blocking thread, with a permit from `turns`. That thread holds the permit, because it keeps
/// running after the connection has ended.
async fn on_blocking_thread<T: Send + 'static>(
    turns: Arc<Semaphore>,
    reading: impl FnOnce() -> Result<T, LedgerError> + Send + 'static,
) -> Result<T, SessionEnd> {
    // Waiting for a permit does not notice a closed connection. Without a timeout, waiters would pile up behind a hung
    // disk.
    let late = |_| std::io::Error::new(std::io::ErrorKind::TimedOut, "the disk has not finished its earlier reads");
    let turn = timeout(READER_STALLED_MAX, turns.acquire_owned()).await.map_err(late)?;
    let reading = move || {
        let _turn = turn;
        reading()
    };
    let read = spawn_blocking(reading).await.map_err(std::io::Error::other)?;
    Ok(read.map_err(|error| {
        replica_host::paced!(error!(%error, "cannot read blocks for another node"));
        std::io::Error::other(error)
    })?)
}

fn stalled() -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::TimedOut, "it does not take what it asked for")
}

/// How many bytes of blocks are read from the ledger at a time for a node that catches up, unless a single block is
/// larger.
const READ_AT_ONCE_BYTES: usize = 256 << 10;

/// How many blocking threads may read ledgers for callers with one TLS key at a time. An answer that is being sent does
/// not count.
const READS_PER_KEY_MAX: usize = 16;

/// A node that fetches blocks is disconnected if it sends no request for this long.
const READER_IDLE_MAX: Duration = Duration::from_secs(60);

/// How long a node that fetches blocks may leave an answer unread, or wait for a permit to read from the disk, before
/// it is disconnected.
const READER_STALLED_MAX: Duration = Duration::from_secs(60);

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::execution::catch_up::tests::world::World;

    const DEADLINE: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_key_occupies_few_threads_even_with_connections_that_have_ended_and_holds_up_no_other() {
        let world = World::new();
        let [busy, other] = [0, 1].map(|member| Caller::Tls(world.tls[member].certificate().clone()));
        let begin_read = |_| {
            let (done, disk) = std::sync::mpsc::channel::<()>();
            assert!(on_blocking_thread(disk_read_permits_of(&busy), move || Ok(disk.recv())).now_or_never().is_none());
            done
        };
        let reads: Vec<_> = (0..2 * READS_PER_KEY_MAX).map(begin_read).collect();
        assert_eq!(reads.iter().filter(|done| done.send(()).is_ok()).count(), READS_PER_KEY_MAX);
        timeout(DEADLINE, on_blocking_thread(disk_read_permits_of(&busy), || Ok(()))).await.unwrap().unwrap();

        let _all = timeout(DEADLINE, disk_read_permits_of(&busy).acquire_many_owned(READS_PER_KEY_MAX as u32))
            .await
            .unwrap()
            .unwrap();
        timeout(DEADLINE, on_blocking_thread(disk_read_permits_of(&other), || Ok(()))).await.unwrap().unwrap();
    }
}
