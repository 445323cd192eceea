//! The faults of nodes that a frontend can detect.

/// A kind of fault of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Misbehaviour {
    /// A block signature that does not verify, or is another node's.
    WrongSignature,
    /// A block header or metadata value that is not the certified one, or two for one number.
    WrongHeader,
    /// A body that does not belong to its header.
    WrongBody,
    /// The node sent no block body, although it had the turn or was asked.
    SilentBody,
    /// A block that was not asked for.
    BeyondCredit,
    /// Bytes that are no message, or a message out of place.
    Garbage,
    /// The node refuses a session.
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
