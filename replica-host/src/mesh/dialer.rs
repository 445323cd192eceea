//! The outbound link: everything that this replica sends to one peer leaves here.

use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until, timeout};

use super::event::MeshEvent;
use super::frame::{Hello, MeshFrame, MeshFrameError};
use super::gossip::SentVoteKeys;
use super::limits::{HELLO_TIME_MAX, MeshLimits};
use super::peer::PeerState;
use super::shared::Shared;
use crate::keys::BindError;
use crate::net::directory::DialError;
use crate::net::framing::{COALESCE_BYTES, FrameError, FrameReader, FrameWriter, HELLO_FRAME_BYTES_MAX};
use crate::net::restart::needs_restart;
use crate::tls::ALPN_MESH;

/// The cap on the minimum pause before redialling after a short-lived link. That pause is `redial_min` or this,
/// whichever is shorter, and holds even if the peer shows that it is up. Otherwise the peer could have links made and
/// cut without a pause.
const REDIAL_DELAY_MAX: Duration = Duration::from_millis(50);

/// Keeps a link to the peer up until the mesh ends.
pub(super) async fn keep_dialling(shared: Arc<Shared>, peer: Arc<PeerState>) {
    let stop = shared.stop.clone();
    let dialling = async {
        while needs_restart(redial(&shared, &peer)).await {
            peer.meter.on_disconnected();
        }
    };
    tokio::select! {
        () = dialling => {}
        () = stop.cancelled() => {}
    }
    peer.meter.on_disconnected();
    drop_queued_frames(&peer);
}

async fn redial(shared: &Shared, peer: &PeerState) {
    let mut wait = shared.limits.redial_min;
    let mut down_since = Instant::now();
    let mut up = peer.up.subscribe();
    loop {
        let (end, up_for) = run_once(shared, peer, down_since, &mut up).await;
        if matches!(end, LinkEnd::EventsClosed) {
            return;
        }
        if up_for.is_none() {
            log_failure(shared, peer, &end);
        }
        let mut rest = Duration::ZERO;
        if let Some(time) = up_for {
            on_cut(shared, peer);
            down_since = Instant::now();
            if time >= shared.limits.steady_after {
                wait = shared.limits.redial_min;
            } else {
                rest = shared.limits.redial_min.min(REDIAL_DELAY_MAX);
            }
        }
        let rested = Instant::now() + rest;
        wait = pause(&shared.limits, peer, wait, &mut up).await;
        if Instant::now() < rested {
            sleep_until(rested).await;
        }
    }
}

/// Notes that an established outbound link was lost. Warns if such losses suggest that a second process runs with this
/// node's keys.
fn on_cut(shared: &Shared, peer: &PeerState) {
    peer.duplicates().on_cut();
    if let Some(sign) = shared.duplicate_warning()
        && let Some(held_back) = shared.duplicate_pace.due()
    {
        tracing::warn!(held_back, "this node may run twice: {sign}");
    }
}

/// Waits before the next dial, and returns the back-off for the one after. If the peer has dialled us, even during the
/// failed attempt, the wait ends at once and the back-off is reset: the peer may be gone again soon, and what it misses
/// must be resent later.
async fn pause(limits: &MeshLimits, peer: &PeerState, wait: Duration, up: &mut watch::Receiver<u64>) -> Duration {
    let wait_max = if peer.meter.is_heard() { limits.redial_heard_max } else { limits.redial_max };
    let wait = wait.min(wait_max);
    tokio::select! {
        Ok(()) = up.changed() => limits.redial_min,
        () = sleep(wait) => wait * 2,
    }
}

/// Dials the peer once and runs the link. Returns why it ended, and how long the link was up, if it came up.
async fn run_once(
    shared: &Shared,
    peer: &PeerState,
    down_since: Instant,
    up: &mut watch::Receiver<u64>,
) -> (LinkEnd, Option<Duration>) {
    let (mut reader, writer) = match dial(shared, peer).await {
        Ok(link) => link,
        Err(end) => {
            peer.meter.on_dial_failed(end.refusal());
            return (end, None);
        }
    };
    let up_since = Instant::now();
    if up_since - down_since > shared.limits.outdated_after {
        drop_queued_frames(peer);
    }
    peer.meter.on_connected();
    peer.signal_link_up();
    // The link-up signal makes this dialer skip its back-off. Ignore the one that our own link has just raised: it is
    // no reason to dial again.
    up.mark_unchanged();
    if shared.events.send(MeshEvent::Connected(peer.replica)).await.is_err() {
        return (LinkEnd::EventsClosed, None);
    }
    let running = async {
        tokio::select! {
            end = write_frames(shared, peer, writer) => end,
            end = read_answers(shared, peer, &mut reader) => end,
        }
    };
    // The log lines are rate-limited, so that a peer that cuts every link cannot fill the log. A link's end is logged
    // only if its start was, so the last line about the peer is true.
    let (replica, mut is_logged) = (peer.replica, false);
    let log = |held_back: u64| {
        is_logged = true;
        tracing::info!(%replica, member = peer.member(), address = peer.addresses(), held_back, "link stands");
    };
    let end = peer.link_pace.during(running, log).await;
    if is_logged {
        tracing::info!(%replica, member = peer.member(), address = peer.addresses(), "link is down: {end}");
    }
    peer.meter.on_disconnected();
    let heard = shared.events.send(MeshEvent::Disconnected(peer.replica)).await;
    (heard.map_or(LinkEnd::EventsClosed, |()| end), Some(up_since.elapsed()))
}

/// Connects, and exchanges Hellos.
async fn dial(
    shared: &Shared,
    peer: &PeerState,
) -> Result<(FrameReader<impl AsyncRead + use<>>, FrameWriter<impl AsyncWrite + use<>>), LinkEnd> {
    let stream = peer.directory.dial(peer.replica, &shared.identity, ALPN_MESH).await?;
    let (near, far) = tokio::io::split(stream);
    let (mut reader, mut writer) = (FrameReader::new(near, HELLO_FRAME_BYTES_MAX), FrameWriter::new(far));
    let greeting = async {
        writer.write_frame(hello(shared)).await?;
        writer.flush().await?;
        let frame = match reader.read_frame().await {
            Ok(Some(frame)) => frame,
            Ok(None) => return Err(LinkEnd::Unanswered),
            Err(FrameError::Io(error)) if matches!(error.kind(), UnexpectedEof | ConnectionReset) => {
                return Err(LinkEnd::Unanswered);
            }
            Err(error) => return Err(error.into()),
        };
        on_answer(shared, peer, MeshFrame::decode(frame)?)
    };
    timeout(HELLO_TIME_MAX, greeting).await.map_err(|_| LinkEnd::Silent)??;
    Ok((reader, writer))
}

/// The application's control messages as last sent on one connection, so that only changed ones are sent again.
#[derive(Default)]
struct SentControlMessages(Vec<Bytes>);

impl SentControlMessages {
    fn news(&mut self, shared: &Shared) -> Vec<Bytes> {
        let sent = std::mem::replace(&mut self.0, shared.announcements.notices(shared.me));
        self.0.iter().filter(|frame| !sent.contains(frame)).cloned().collect()
    }
}

/// Our encoded Hello, which is the same on inbound and outbound links.
pub(super) fn hello(shared: &Shared) -> Bytes {
    let (binding, terms) = (shared.binding.clone(), shared.parameters.clone());
    MeshFrame::Hello(Hello { group: shared.group, replica: shared.me, binding, terms }).encode()
}

fn on_answer(shared: &Shared, peer: &PeerState, answer: MeshFrame) -> Result<(), LinkEnd> {
    let hello = match answer {
        MeshFrame::Hello(hello) => hello,
        MeshFrame::Refused(refusal) => return Err(LinkEnd::Refused(refusal.reason)),
        _ => return Err(LinkEnd::Unexpected),
    };
    if hello.group != shared.group || hello.replica != peer.replica || hello.binding.replica != hello.replica {
        return Err(LinkEnd::WrongReplica);
    }
    shared.keyring.bind(&hello.binding)?;
    Ok(())
}

fn drop_queued_frames(peer: &PeerState) {
    let mut dropped = 0;
    while peer.outbox.pop().is_some() {
        dropped += 1;
    }
    peer.meter.on_dropped(dropped);
}

async fn write_frames<W: AsyncWrite + Unpin>(shared: &Shared, peer: &PeerState, mut writer: FrameWriter<W>) -> LinkEnd {
    let mut gossip = SentVoteKeys::new(Arc::clone(&shared.keyring), [shared.me, peer.replica]);
    let mut control = SentControlMessages::default();
    let mut pings = interval(shared.limits.ping_interval);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut urgent = shared.announcements.urgent_notices();
    loop {
        let (mut frames, is_consensus) = tokio::select! {
            frame = peer.outbox.next() => match frame {
                Some(first) => (waiting(peer, first), true),
                None => return LinkEnd::Closed,
            },
            () = gossip.changed() => (gossip.new_vote_keys(), false),
            Some(()) = async { urgent.as_mut()?.changed().await.ok() } => (control.news(shared), false),
            _ = pings.tick() => {
                peer.meter.round_trips().on_ping(Instant::now().into_std());
                (control.news(shared).into_iter().chain([MeshFrame::Ping.encode()]).collect(), false)
            }
        };
        let (count, bytes) = (frames.len(), frames.iter().map(Bytes::len).sum());
        // Send new vote keys first, because proofs in the other frames may need them.
        frames.splice(..0, gossip.new_vote_keys());
        let (writing, since) = (write_all(&mut writer, frames), Instant::now());
        match timeout(shared.limits.write_time_max(bytes), writing).await {
            Ok(Ok(())) if is_consensus => peer.meter.on_sent(count as u64, bytes as u64, since.elapsed()),
            Ok(Ok(())) => {}
            Ok(Err(error)) => return error.into(),
            Err(_) => return LinkEnd::Silent,
        }
    }
}

/// Returns `first` and as many further frames from the peer's outbox as fill one write.
fn waiting(peer: &PeerState, first: Bytes) -> Vec<Bytes> {
    let mut bytes = first.len();
    let mut frames = vec![first];
    while bytes < COALESCE_BYTES
        && let Some(frame) = peer.outbox.pop()
    {
        bytes += frame.len();
        frames.push(frame);
    }
    frames
}

async fn write_all<W: AsyncWrite + Unpin>(writer: &mut FrameWriter<W>, frames: Vec<Bytes>) -> std::io::Result<()> {
    for frame in frames {
        writer.write_frame(frame).await?;
    }
    writer.flush().await
}

/// Reads the acceptor's side of an outbound link, which carries only pongs, until the link ends.
async fn read_answers<R: AsyncRead + Unpin>(shared: &Shared, peer: &PeerState, reader: &mut FrameReader<R>) -> LinkEnd {
    loop {
        let frame = match timeout(shared.limits.silence_max, reader.read_frame()).await {
            Ok(Ok(Some(frame))) => frame,
            Ok(Ok(None)) => return LinkEnd::Closed,
            Ok(Err(error)) => return error.into(),
            Err(_) => return LinkEnd::Silent,
        };
        match MeshFrame::decode(frame) {
            Ok(MeshFrame::Pong) => peer.meter.round_trips().on_pong(Instant::now().into_std()),
            Ok(MeshFrame::Refused(refusal)) => return LinkEnd::Refused(refusal.reason),
            Ok(_) => return LinkEnd::Unexpected,
            Err(error) => return error.into(),
        }
    }
}

/// Logs a failed dial, rate-limited so that a peer that is down for hours does not fill the log. The limit is separate
/// from that for established links, so that failures do not suppress the line about a link that comes up.
fn log_failure(shared: &Shared, peer: &PeerState, end: &LinkEnd) {
    let (replica, member, address) = (peer.replica, peer.member(), peer.addresses());
    if shared.is_quiescent.load(Ordering::Relaxed) {
        tracing::debug!(%replica, member, address, "no link: {end}");
    } else if let Some(held_back) = peer.dial_pace.due() {
        tracing::warn!(%replica, member, address, held_back, "no link: {end}");
    }
}

/// Why a link did not come up, or went down.
#[derive(Debug, thiserror::Error)]
enum LinkEnd {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Framing(#[from] FrameError),
    #[error(transparent)]
    Frame(#[from] MeshFrameError),
    #[error(transparent)]
    Binding(#[from] BindError),
    #[error("the other side closed the connection")]
    Closed,
    #[error("the other side does not know this node: it may not have joined yet, or it expects another TLS key")]
    Unanswered,
    #[error("no sign of life from the other side")]
    Silent,
    #[error("the other side refuses the link: {0}")]
    Refused(String),
    #[error("the other side says that it is another replica, or of another group")]
    WrongReplica,
    #[error("the other side sent a frame that does not belong here")]
    Unexpected,
    /// The receiver of the mesh's events is gone.
    #[error("the node is stopping")]
    EventsClosed,
}

impl LinkEnd {
    /// The reason for the refusal, if the peer is running and has refused the link.
    fn refusal(&self) -> Option<String> {
        match self {
            Self::Refused(why) => Some(why.clone()),
            // An unanswered Hello counts as a refusal: the peer has proved its key in TLS, and it closes connections
            // with unknown keys without giving a reason.
            Self::Unanswered => Some(self.to_string()),
            _ => None,
        }
    }
}
