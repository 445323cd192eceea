//! The writing half of a frontend session.

use bytes::Bytes;
use frontend_shim::links::frame::ToFrontend;
use replica_host::net::framing::FrameWriter;
use tokio::io::AsyncWrite;
use tokio::sync::{mpsc, watch};

use super::SessionEnd;

/// Tells the other side why it is served no more.
pub(super) async fn refuse<W: AsyncWrite + Unpin>(
    writer: &mut FrameWriter<W>,
    reason: String,
) -> Result<(), SessionEnd> {
    writer.write_frame(ToFrontend::Refused(reason.clone()).encode()).await?;
    writer.shutdown().await?;
    Err(SessionEnd::Refused(reason))
}

/// The writing half: answers before blocks, many frames in one write. Once there is a refusal nothing that waits is
/// sent before it.
pub(super) async fn write_all<W: AsyncWrite + Unpin>(
    mut writer: FrameWriter<W>,
    first: Bytes,
    (mut answers, mut pushes): (mpsc::Receiver<Bytes>, mpsc::Receiver<Bytes>),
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
