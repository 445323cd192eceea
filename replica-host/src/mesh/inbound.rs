//! The inbound link: everything that one peer sends to this replica arrives here.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mod_smart::{GroupId, ReplicaId};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::dialer;
use super::event::{Credit, MeshEvent};
use super::frame::{Hello, MESH_VERSION, MeshFrame, MeshFrameError};
use super::limits::READ_PAUSE;
use super::peer::PeerState;
use super::shared::Shared;
use crate::keys::BindError;
use crate::net::framing::{FIRST_NOTICE, FRAME_BYTES_MAX, Frame, FrameError, FrameReader, FrameWriter};
use crate::tls::Spki;

/// Why a Hello is rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum HelloReject {
    #[error("no Hello in time")]
    Silent,
    #[error("{0}")]
    Garbled(String),
    #[error("version {0} of the mesh protocol is not the version {MESH_VERSION} that this node speaks")]
    Version(u16),
    #[error("ordering group {0} is not served here")]
    Group(GroupId),
    #[error("ordering group {0} has no channel here and has ended; it starts again for those who keep asking")]
    Ended(GroupId),
    #[error("ordering group {0} is not served here: {1}")]
    Settings(GroupId, String),
    #[error("the group has no replica {0} to take links from")]
    Replica(ReplicaId),
    #[error("the certificate is not the one that the channel configuration names for replica {0}")]
    Pin(ReplicaId),
    #[error(transparent)]
    Binding(#[from] BindError),
    #[error("the last link was closed because of garbage; too soon for another")]
    Banned,
}

impl From<MeshFrameError> for HelloReject {
    fn from(error: MeshFrameError) -> Self {
        match error {
            MeshFrameError::Version(version) => Self::Version(version),
            other => Self::Garbled(other.to_string()),
        }
    }
}

/// May the owner of this TLS key have a link as the replica that its Hello names?
pub(super) fn verify_hello(shared: &Shared, hello: &Hello, key: &Spki) -> Result<(), HelloReject> {
    let peer = shared.peers.get(&hello.replica).ok_or(HelloReject::Replica(hello.replica))?;
    if !peer.directory.is_client_key(hello.replica, key) {
        return Err(HelloReject::Pin(hello.replica));
    }
    if shared.stop.is_cancelled() {
        shared.is_wanted.store(true, Ordering::Relaxed);
        return Err(HelloReject::Ended(shared.group));
    }
    if peer.is_banned() {
        return Err(HelloReject::Banned);
    }
    if hello.binding.replica != hello.replica {
        return Err(HelloReject::Pin(hello.replica));
    }
    Ok(shared.keyring.bind(&hello.binding)?)
}

/// Answers a peer's verified Hello, and then receives its frames until the link or the mesh ends.
pub(super) async fn run_link<R, W>(
    shared: &Shared,
    from: ReplicaId,
    source: IpAddr,
    reader: FrameReader<R>,
    writer: FrameWriter<W>,
) where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let Some(peer) = shared.peers.get(&from) else { return };
    let replaced = CancellationToken::new();
    peer.replace_inbound(replaced.clone(), source);
    shared.announcements.forget_notices(from);
    peer.meter.on_inbound();
    peer.signal_link_up();
    let end = tokio::select! {
        end = receive(shared, peer, reader, writer) => end,
        () = replaced.cancelled() => LinkEnd::Replaced,
        () = shared.stop.cancelled() => LinkEnd::Stopping,
    };
    // Mark this link as ended, so that the next one does not count as replacing it.
    replaced.cancel();
    peer.meter.on_inbound_end();
    match end {
        LinkEnd::Garbage(reason, why) => peer.reject_garbage(reason, &why, shared.limits.penalty),
        other => tracing::debug!(replica = %from, end = ?other, "a peer's link has ended"),
    }
}

async fn receive<R, W>(
    shared: &Shared,
    peer: &Arc<PeerState>,
    mut reader: FrameReader<R>,
    mut writer: FrameWriter<W>,
) -> LinkEnd
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let silence_max = shared.limits.silence_max;
    let answering = async {
        writer.write_frame(dialer::hello(shared)).await?;
        writer.flush().await
    };
    if !matches!(timeout(silence_max, answering).await, Ok(Ok(()))) {
        return LinkEnd::Lost;
    }
    reader.allow(FRAME_BYTES_MAX);
    let Err(end) = read_frames(silence_max, reader, writer, |frame| on_frame(shared, peer, frame)).await;
    end
}

/// Passes each frame to `on_frame` and answers pings, until the link ends. Any byte is a sign of life, because a large
/// frame may take minutes on a slow link. The peer's pings wait behind such a frame, so pongs are also sent unasked.
async fn read_frames<F: Future<Output = Result<Next, LinkEnd>>>(
    silence_max: Duration,
    mut reader: FrameReader<impl AsyncRead + Unpin>,
    mut writer: FrameWriter<impl AsyncWrite + Unpin>,
    mut on_frame: impl FnMut(Frame) -> F,
) -> Result<Infallible, LinkEnd> {
    let (pong_interval, mut heard_at, mut ponged_at) = (silence_max / 3, Instant::now(), Instant::now());
    loop {
        let arrived = reader.arrived_bytes();
        let next = match timeout(pong_interval, reader.read_frame()).await {
            Ok(Ok(Some(frame))) => on_frame(frame).await?,
            Ok(Ok(None) | Err(FrameError::Io(_))) => return Err(LinkEnd::Lost),
            Ok(Err(error)) => return Err(LinkEnd::Garbage("framing", error.to_string())),
            Err(_) if reader.arrived_bytes() > arrived => Next::Read,
            Err(_) if heard_at.elapsed() < 3 * pong_interval => continue,
            Err(_) => return Err(LinkEnd::Lost),
        };
        heard_at = Instant::now();
        if matches!(next, Next::Pong) || heard_at - ponged_at >= pong_interval {
            let pong = async {
                writer.write_frame(MeshFrame::Pong.encode()).await?;
                writer.flush().await
            };
            timeout(silence_max, pong).await.ok().and_then(Result::ok).ok_or(LinkEnd::Lost)?;
            ponged_at = heard_at;
        }
    }
}

async fn on_frame(shared: &Shared, peer: &Arc<PeerState>, frame: Frame) -> Result<Next, LinkEnd> {
    if frame.kind >= FIRST_NOTICE && frame.kind != super::frame::LONG_BINDING {
        return on_control_message(shared, peer, frame).await;
    }
    let decoded = MeshFrame::decode(frame).map_err(|error| LinkEnd::Garbage("malformed", error.to_string()))?;
    match decoded {
        MeshFrame::Consensus { group, .. } | MeshFrame::Introduce { group, .. } if group != shared.group => {
            Err(LinkEnd::Garbage("group", format!("a frame of group {group}")))
        }
        MeshFrame::Consensus { message, .. } => {
            peer.meter.on_received(message.len() as u64);
            let charge = shared.limits.charge(message.len());
            let share = Arc::clone(&peer.inflight).acquire_many_owned(charge).await.map_err(|_| LinkEnd::Stopping)?;
            let event = MeshEvent::Frame { from: peer.replica, message, credit: Credit { _share: share } };
            shared.events.send(event).await.map_err(|_| LinkEnd::Stopping)?;
            Ok(Next::Read)
        }
        MeshFrame::Introduce { .. } => Ok(Next::Read),
        MeshFrame::Binding(binding) => {
            if let Err(error) = shared.keyring.bind(&binding) {
                reject_binding(peer, &format!("vote key not believed: {error}")).await;
            }
            Ok(Next::Read)
        }
        MeshFrame::Ping => Ok(Next::Pong),
        MeshFrame::Hello(_) | MeshFrame::Refused(_) | MeshFrame::Pong => {
            Err(LinkEnd::Garbage("unexpected", "a frame that does not belong here".to_owned()))
        }
    }
}

/// Passes a control message to the application, then pauses. Control messages are rare, so the pause slows down only a
/// flood.
async fn on_control_message(shared: &Shared, peer: &PeerState, frame: Frame) -> Result<Next, LinkEnd> {
    let (replica, member) = (peer.replica, peer.member());
    let noted = shared.announcements.on_notice(shared.me, replica, frame);
    // A differing setting is logged but does not close the link, because operators change a setting on one node after
    // another.
    if let Some(difference) = noted.map_err(|error| LinkEnd::Garbage("malformed", error.to_string()))?
        && let Some(held_back) = peer.setting_pace.due()
    {
        tracing::warn!(%replica, member, held_back, "a number that must be equal on all members differs: {difference}");
    }
    sleep(READ_PAUSE).await;
    Ok(Next::Read)
}

/// Counts and logs a vote key that a peer has passed on and the keyring refuses. That need not be the peer's fault: a
/// malicious replica may have told it another vote key than us. So the link stays, and a short pause slows down a
/// flood.
async fn reject_binding(peer: &PeerState, why: &str) {
    peer.meter.on_reject("binding");
    if let Some(held_back) = peer.gossip_pace.due() {
        tracing::warn!(replica = %peer.replica, member = peer.member(), held_back, "{why}");
    }
    sleep(READ_PAUSE).await;
}

enum Next {
    Read,
    Pong,
}

#[derive(Debug)]
enum LinkEnd {
    /// The connection is closed, broken or silent.
    Lost,
    /// The peer has dialled again, or the link was closed because one of its messages failed verification.
    Replaced,
    Stopping,
    /// The peer sent what no correct replica sends. Holds the label for the counter, and the text for the log.
    Garbage(&'static str, String),
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;
    use crate::net::framing::encode_frame;

    #[tokio::test(start_paused = true)]
    async fn a_frame_that_takes_minutes_arrives_and_its_sender_hears_pongs_meanwhile() {
        let ((near, mut far), (answers, heard)) = (tokio::io::duplex(1000), tokio::io::duplex(1000));
        let (silence_max, began, mut arrived) = (Duration::from_secs(15), Instant::now(), Vec::new());
        let sending = async {
            for piece in encode_frame(1, &[&[7; 1195]]).chunks(10) {
                sleep(Duration::from_secs(1)).await;
                far.write_all(piece).await.unwrap();
            }
        };
        let hearing = async {
            let mut heard = FrameReader::new(heard, 100);
            while began.elapsed() < Duration::from_secs(115) {
                timeout(silence_max / 2, heard.read_frame()).await.unwrap().unwrap().unwrap();
            }
            heard
        };
        let (reader, writer) = (FrameReader::new(near, FRAME_BYTES_MAX), FrameWriter::new(answers));
        let reading = read_frames(silence_max, reader, writer, |frame| {
            arrived.push(frame.payload.len());
            std::future::ready(Ok(Next::Read))
        });
        let ((), _, Err(end)) = tokio::join!(sending, hearing, reading);
        assert!(matches!(end, LinkEnd::Lost) && began.elapsed().as_secs() == 120 + 15, "silence still ends the link");
        assert_eq!(arrived, [1195]);
    }
}
