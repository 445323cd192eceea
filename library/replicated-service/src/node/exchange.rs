//! What members and administrators ask a member about its state, outside the consensus.
//!
//! A question travels as a [`ToMember::Ask`] with an id that no client uses. A member of release 0.2.0 declines such a
//! question, or gives it to its [`Direct`](crate::Direct) handler if the asker is a client there.

use std::time::Duration;

use anyhow::bail;
use bytes::Bytes;
use mod_smart::InstanceId;
use mod_smart::codec::{CodecError, Reader, Writer};
use service_protocol::checkpoints::footprints::Position;
use service_protocol::executor::Image;
use service_protocol::message::{ToClient, ToMember};

use crate::link::Link;

pub(super) const EXCHANGE_ID: u64 = u64::MAX;

/// An export (the storage or checkpoint that one member streams to another) is cut into chunks of this length. A
/// shorter chunk is the last.
pub(super) const CHUNK_BYTES: usize = 2 << 20;

/// How long a member keeps an export (a stream of its storage or checkpoint) open while the downloading member asks for
/// nothing new. That member is silent while its own disk writes what it has received.
pub(super) const LEASE: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Opens an export (a stream of the member's storage or checkpoint) under this number, in place of the asker's
    /// earlier one. The answer is the version that the export leads to.
    Open(u64, Export),
    /// Asks for a chunk of an open download, by the download's number and the chunk's index. The index must be at or
    /// after that of the last chunk asked for. The answer is the exported version and the chunk, or empty if the chunk
    /// is not ready yet.
    Chunk(u64, u64),
    /// Ends the download that the asking member has open at this member.
    Close,
    /// Asks for the instance and the digest of each checkpoint that no quorum is known to have signed.
    Unconfirmed,
    /// Asks for the member's [`HealthReport`](super::health::HealthReport), and the digest of its state after its last
    /// decision up to this position.
    HealthReport(Position),
}

/// What a lagging member downloads from another member, if the service has a [`Storage`](crate::Storage).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Export {
    Changes {
        from: u64,
        to: u64,
    },
    /// A copy of the storage after the first decision that reaches the version `at`, so that busy members copy the same
    /// version. If no decision reaches `at` soon, a copy of the present version.
    Copy {
        since: u64,
        at: u64,
    },
    /// The state of the newest checkpoint, as soon as that checkpoint is at this position or later. The export's
    /// version is the checkpoint's instance.
    Checkpoint(Position),
}

pub(super) fn position_of(image: &Image) -> Position {
    (image.membership().number(), image.delivered())
}

impl Question {
    /// Sends this question and returns the answer. `None` if the member declines.
    pub(super) async fn ask(self, link: &mut Link) -> anyhow::Result<Option<Bytes>> {
        let (tag, numbers) = match self {
            Self::Open(number, Export::Changes { from, to }) => (1, [number, from, to]),
            Self::Open(number, Export::Copy { since, at }) => (2, [number, since, at]),
            Self::Chunk(number, index) => (3, [number, index, 0]),
            Self::Close => (4, [0; 3]),
            Self::Unconfirmed => (5, [0; 3]),
            Self::Open(number, Export::Checkpoint((membership, instance))) => (6, [number, membership, instance.0]),
            Self::HealthReport((membership, instance)) => (7, [0, membership, instance.0]),
        };
        let mut writer = Writer::with_capacity(25);
        writer.u8(tag);
        numbers.into_iter().for_each(|number| writer.u64(number));
        match link.ask(&ToMember::Ask { id: EXCHANGE_ID, question: writer.finish() }).await? {
            ToClient::Answer { id: EXCHANGE_ID, result } => Ok(result),
            _ => bail!("it answers a question with something else"),
        }
    }

    pub(super) fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let question = match (reader.u8()?, reader.u64()?, reader.u64()?, reader.u64()?) {
            (1, number, from, to) => Self::Open(number, Export::Changes { from, to }),
            (2, number, since, at) => Self::Open(number, Export::Copy { since, at }),
            (3, number, index, 0) => Self::Chunk(number, index),
            (4, 0, 0, 0) => Self::Close,
            (5, ..) => Self::Unconfirmed,
            (6, number, membership, instance) => {
                Self::Open(number, Export::Checkpoint((membership, InstanceId(instance))))
            }
            (7, _, membership, instance) => Self::HealthReport((membership, InstanceId(instance))),
            (tag, ..) => return Err(CodecError::Tag(tag)),
        };
        reader.finish().map(|()| question)
    }
}

/// The storage version in the first eight bytes of an answer.
pub(super) fn version_in(answer: &[u8]) -> Option<u64> {
    answer.first_chunk().copied().map(u64::from_be_bytes)
}
