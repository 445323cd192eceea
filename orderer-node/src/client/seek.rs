//! The range of blocks that a Deliver request asks for.

use fabric_proto::orderer::seek_info::{SeekBehavior, SeekContentType, SeekErrorResponse};
use fabric_proto::orderer::seek_position::Type as PositionType;
use fabric_proto::orderer::{SeekInfo, SeekNewest, SeekNextCommit, SeekOldest, SeekPosition, SeekSpecified};

/// The start or end of a range of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The genesis block.
    Oldest,
    /// The newest block at the time of the request.
    Newest,
    /// The next block to be committed. Valid only as the start of a range.
    NextCommit,
    /// The block with this number.
    Number(u64),
    /// No end. Valid only as the end of a range.
    Never,
}

/// Which parts of a block are delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// Whole blocks.
    Blocks,
    /// Blocks without their data, except config blocks.
    HeadersWithSignatures,
}

/// A range of blocks. The server waits for blocks that do not exist yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seek {
    /// The first block, inclusive.
    pub from: Position,
    /// The last block, inclusive.
    pub to: Position,
    /// Which parts of each block to send.
    pub content: Content,
}

impl Seek {
    /// Whole blocks from a number on, without end.
    #[must_use]
    pub const fn from(number: u64) -> Self {
        Self { from: Position::Number(number), to: Position::Never, content: Content::Blocks }
    }

    /// Whole blocks from one number to another, both included.
    #[must_use]
    pub const fn range(from: u64, to: u64) -> Self {
        Self { from: Position::Number(from), to: Position::Number(to), content: Content::Blocks }
    }

    /// This range of blocks, with another choice of which parts of each block to send.
    #[must_use]
    pub const fn with_content(mut self, content: Content) -> Self {
        self.content = content;
        self
    }

    pub(super) fn message(&self, error_response: SeekErrorResponse) -> SeekInfo {
        let content = match self.content {
            Content::Blocks => SeekContentType::Block,
            Content::HeadersWithSignatures => SeekContentType::HeaderWithSig,
        };
        SeekInfo {
            start: Some(self.from.message()),
            stop: Some(self.to.message()),
            behavior: SeekBehavior::BlockUntilReady.into(),
            error_response: error_response.into(),
            content_type: content.into(),
        }
    }
}

impl Position {
    fn message(self) -> SeekPosition {
        let kind = match self {
            Self::Oldest => PositionType::Oldest(SeekOldest {}),
            Self::Newest => PositionType::Newest(SeekNewest {}),
            Self::NextCommit => PositionType::NextCommit(SeekNextCommit {}),
            Self::Number(number) => PositionType::Specified(SeekSpecified { number }),
            Self::Never => PositionType::Specified(SeekSpecified { number: u64::MAX }),
        };
        SeekPosition { r#type: Some(kind) }
    }
}
