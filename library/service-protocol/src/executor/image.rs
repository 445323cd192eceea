//! The replicated state as bytes, for checkpoints and for the next membership.
//!
//! ```text
//! format u32 | length of the head u32 | head, with the length of each page | the pages of the service
//! ```

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use mod_smart::InstanceId;
use mod_smart::checkpoint::{Chunking, Snapshot};
use mod_smart::codec::{CodecError, Reader, Writer};

use super::clock::Clock;
use super::head::Head;
use super::replies::Replies;
use crate::folder::{FolderId, read_folders, write_folders};
use crate::identity::PublicKey;
use crate::membership::Membership;
use crate::service::{BadState, State};

/// The whole replicated state at one point of the order. An image shares the memory of the service's pages.
#[derive(Clone, Debug)]
pub struct Image {
    head: Box<Head>,
    state: State,
}

impl Image {
    pub(super) fn new(head: Head, state: State) -> Self {
        Self { head: Box::new(head), state }
    }

    pub(super) fn into_parts(self) -> (Head, State) {
        (*self.head, self.state)
    }

    /// The membership that is in force in this state.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        &self.head.membership
    }

    /// The service's own part of the state.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// The last instance of the current membership's group that this state includes.
    #[must_use]
    pub const fn delivered(&self) -> InstanceId {
        self.head.delivered
    }

    /// The random id of the last data folder that this member is known to have had.
    #[must_use]
    pub fn folder_of(&self, member: PublicKey) -> Option<FolderId> {
        self.head.folders.get(&member).copied()
    }

    /// Encodes the image as a snapshot, with each page of the service as a separate piece.
    #[must_use]
    pub fn encode(&self) -> Snapshot {
        let Head { membership, delivered, position, clock, replies, folders } = &*self.head;
        let mut head = Writer::with_capacity(4096);
        membership.write(&mut head);
        head.u64(delivered.0);
        head.u64(*position);
        clock.write(&mut head);
        replies.write(&mut head);
        write_folders(folders, &mut head);
        head.count(self.state.pages().len());
        self.state.pages().iter().for_each(|page| head.u64(page.len() as u64));
        let mut first = Writer::with_capacity(8);
        first.u32(FORMAT);
        first.bytes(&head.finish());
        let pieces = std::iter::once(first.finish()).chain(self.state.pages().iter().cloned()).collect();
        Snapshot { pieces, chunking: Chunking::ByPiece }
    }

    /// Decodes the replicated state from the concatenation of these pieces. A page is copied only if it spans several
    /// pieces.
    ///
    /// # Errors
    /// The pieces are not an image, or are an image of a later release.
    pub fn decode(pieces: Vec<Bytes>) -> Result<Self, BadState> {
        let mut rest = Pieces { bytes: pieces.iter().map(Bytes::len).sum(), pieces: pieces.into() };
        let mut start = Reader::new(rest.take(8)?);
        let format = start.u32()?;
        if format != FORMAT {
            return Err(BadState::new(format!("the state has format {format}, and this release reads {FORMAT}")));
        }
        let mut reader = Reader::new(rest.take(start.u32()?.into())?);
        let head = Head {
            membership: Membership::read(&mut reader)?,
            delivered: InstanceId(reader.u64()?),
            position: reader.u64()?,
            clock: Clock::read(&mut reader)?,
            replies: Replies::read(&mut reader)?,
            folders: read_folders(&mut reader)?,
        };
        let pages = reader.list(usize::MAX, 8, |reader| rest.take(reader.u64()?))?;
        reader.finish()?;
        if rest.bytes > 0 {
            return Err(CodecError::Trailing(rest.bytes).into());
        }
        Ok(Self::new(head, State::from_pages(pages)))
    }
}

/// Bytes in pieces, which are taken from the front.
struct Pieces {
    pieces: VecDeque<Bytes>,
    bytes: usize,
}

impl Pieces {
    fn take(&mut self, length: u64) -> Result<Bytes, CodecError> {
        let length =
            usize::try_from(length).ok().filter(|length| *length <= self.bytes).ok_or(CodecError::Truncated)?;
        self.bytes -= length;
        let mut joined = BytesMut::new();
        while joined.len() < length
            && let Some(mut piece) = self.pieces.pop_front()
        {
            let part = piece.split_to(piece.len().min(length - joined.len()));
            if !piece.is_empty() {
                self.pieces.push_front(piece);
            }
            if part.len() == length {
                return Ok(part);
            }
            joined.reserve(length - joined.len());
            joined.extend_from_slice(&part);
        }
        Ok(joined.freeze())
    }
}

const FORMAT: u32 = 1;
