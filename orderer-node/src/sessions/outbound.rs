//! The writing half of a frontend session.

use bytes::Bytes;
use frontend_shim::links::frame::ToFrontend;
use replica_host::net::framing::FrameWriter;
use tokio::io::AsyncWrite;
use tokio::sync::{mpsc, watch};

use super::end::SessionEnd;

/// Sends the caller the reason for its refusal, and closes the connection.
pub(super) async fn refuse<W: AsyncWrite + Unpin>(
    writer: &mut FrameWriter<W>,
    reason: String,
) -> Result<(), SessionEnd> {
    writer.write_frame(ToFrontend::Refused(reason.clone()).encode()).await?;
    writer.shutdown().await?;
    Err(SessionEnd::Refused(reason))
}

/// The writing half of a session. Sends answers before blocks, and many frames in one write. A refusal overtakes
/// everything that is queued.
pub(super) async fn write_all<W: AsyncWrite + Unpin>(
    mut writer: FrameWriter<W>,
    first: Bytes,
    mut answers: mpsc::Receiver<Bytes>,
    mut pushes: mpsc::Receiver<Bytes>,
    mut refusal: watch::Receiver<Option<String>>,
) -> Result<(), SessionEnd> {
    writer.write_frame(first).await?;
    loop {
        let reason = refusal.borrow_and_update().clone();
        if let Some(reason) = reason {
            return refuse(&mut writer, reason).await;
        }
        while !refusal.has_changed().unwrap_or(true)
            && let Ok(frame) = answers.try_recv().or_else(|_| pushes.try_recv())
        {
            writer.write_frame(frame).await?;
        }
        writer.flush().await?;
        let frame = tokio::select! {
            biased;
            _ = refusal.changed() => continue,
            frame = answers.recv() => frame,
            frame = pushes.recv() => frame,
        };
        let Some(frame) = frame else { return Ok(()) };
        writer.write_frame(frame).await?;
    }
}
