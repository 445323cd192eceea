//! The faults of nodes that a frontend can detect.

/// A kind of fault of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misbehaviour {
    /// A block signature that does not verify, or is another node's.
    WrongSignature,
    /// A block header or metadata value that differs from the one with enough signatures, or two different ones for one
    /// block number.
    WrongHeader,
    /// A body that does not belong to its header.
    WrongBody,
    /// The node sent no block body, although it was its turn to send it, or it was asked.
    SilentBody,
    /// The node sent a block beyond the range that the frontend allows, or a block body that was not asked for.
    BeyondCredit,
    /// Bytes that are no message, or a message out of place.
    Garbage,
    /// The node refuses to open a session with this frontend.
    Refused,
}

impl Misbehaviour {
    /// How many variants there are.
    pub const KINDS: usize = Self::Refused as usize + 1;
}

impl std::fmt::Display for Misbehaviour {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::WrongSignature => "sent a wrong block signature",
            Self::WrongHeader => "sent a wrong block header",
            Self::WrongBody => "sent a wrong block body",
            Self::SilentBody => "did not send a block body",
            Self::BeyondCredit => "sent a block that was not asked for",
            Self::Garbage => "sent garbage",
            Self::Refused => "refused the session",
        })
    }
}
