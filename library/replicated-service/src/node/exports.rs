//! Opens the exports (streams of the storage or of a checkpoint) that other members ask for, between two jobs of the
//! service's thread.

use std::io::{self, Read};

use bytes::{Buf as _, Bytes};
use service_protocol::executor::Image;
use service_protocol::service::Storage;
use tokio::sync::oneshot;

use super::exchange::{Export, position_of};

/// An open stream of the storage or of a checkpoint for another member, and the version that it leads to.
pub(super) struct Opened {
    pub(super) version: u64,
    pub(super) reader: Box<dyn Read + Send>,
}

#[derive(Default)]
pub(super) struct Exports {
    /// The downloads that other members have requested, and that wait for a version of the storage or for a checkpoint.
    waiting: Vec<(Export, oneshot::Sender<Opened>)>,
    /// The state of the newest checkpoint, or the state with which the membership began.
    checkpoint: Option<Image>,
}

impl Exports {
    pub(super) fn ask(&mut self, export: Export, answer: oneshot::Sender<Opened>) {
        self.waiting.push((export, answer));
    }

    pub(super) fn on_checkpoint(&mut self, image: &Image) {
        self.checkpoint = Some(image.clone());
    }

    /// Opens the requested downloads whose storage version or checkpoint has been reached. The answer channel is
    /// dropped if there is nothing to offer.
    pub(super) fn open_due(&mut self, storage: Option<&mut dyn Storage>) {
        let Some(storage) = storage else { return self.waiting.clear() };
        self.waiting.retain(|(_, answer)| !answer.is_closed());
        let (version, checkpoint) = (storage.version(), self.checkpoint.as_ref());
        let is_due = |(export, _): &mut (Export, _)| match *export {
            Export::Changes { to, .. } => to <= version,
            Export::Copy { since, at } => since.max(at) <= version,
            Export::Checkpoint(position) => Some(position) <= checkpoint.map(position_of),
        };
        for (export, answer) in self.waiting.extract_if(.., is_due) {
            let opened = match export {
                Export::Changes { from, to } => {
                    storage.changes(from, to).map(|it| it.map(|reader| Opened { version: to, reader }))
                }
                Export::Copy { since, .. } => storage.copy(since).map(|reader| Some(Opened { version, reader })),
                Export::Checkpoint(_) => Ok(checkpoint.map(Opened::of)),
            };
            match opened {
                Ok(Some(opened)) => drop(answer.send(opened)),
                Ok(None) => {}
                Err(error) => tracing::warn!(%error, "cannot offer the storage to another member"),
            }
        }
    }
}

impl Opened {
    fn of(checkpoint: &Image) -> Self {
        let reader = PieceReader { piece: Bytes::new(), later: checkpoint.encode().pieces.into_iter() };
        Self { version: checkpoint.delivered().0, reader: Box::new(reader) }
    }
}

/// Reads a state without joining its pieces.
struct PieceReader {
    piece: Bytes,
    later: std::vec::IntoIter<Bytes>,
}

impl Read for PieceReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.piece.is_empty() {
            self.piece = self.later.find(|piece| !piece.is_empty()).unwrap_or_default();
        }
        (&mut self.piece).reader().read(buffer)
    }
}
