//! The control message in which one end of a connection names its release. It is sent between nodes, and between a
//! frontend and a node, from version 2 of their protocols on.
//!
//! Control messages of unknown kinds, bytes after the known fields and numbers with unknown names are ignored, so a
//! later release can add them freely. Anything that the other end must understand needs a new protocol name in the TLS
//! handshake.
//!
//! Both ends offer their protocols in the TLS handshake, and the newest common one is used. A new message may also be
//! sent once its receiver has announced that it reads it. Any other unknown message is an error, and closes the link.

use blockcutter::{Level, shared};
use bytes::Bytes;
use mod_smart::Limits;
use mod_smart::codec::{CodecError, Reader, Writer};
use replica_host::net::framing::{encode_frame, small_bytes};

use super::version::VERSION;

/// The frame kind of a [`Notice`].
pub const RELEASE_NOTICE: u8 = 129;

/// The message in which a process names its release, the levels of the ordering rules that it supports and runs, and
/// the limits that must be equal at both ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The release's version, escaped for a log line.
    pub release: String,
    /// The highest level, or version of the ordering rules, that the release supports.
    pub highest: Level,
    /// In a notice from a node to a frontend: the level of the ordering rules that the group runs.
    pub level: Level,
    shared: Vec<(String, u64)>,
}

impl Notice {
    /// The notice that this release sends in a session between a frontend and a node.
    #[must_use]
    pub fn in_session(level: Level) -> Self {
        Self::new(level, shared::built_in(&Limits::default()))
    }

    /// The notice that this release sends to the other members of a group with these limits.
    #[must_use]
    pub fn among_members(limits: &Limits) -> Self {
        Self::new(Level::FIRST, shared::of_members(limits))
    }

    fn new(level: Level, shared: Vec<(&str, u64)>) -> Self {
        let shared = shared.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Self { release: VERSION.to_owned(), highest: Level::HIGHEST, level, shared }
    }

    /// Describes the first limit that must be equal at both ends, but differs between the two notices. `None` if there
    /// is none.
    #[must_use]
    pub fn difference(&self, theirs: &Self) -> Option<String> {
        self.shared.iter().find_map(|(name, here)| {
            let (_, there) = theirs.shared.iter().find(|(other, there)| other == name && there != here)?;
            Some(format!("`{name}` is {here} here and {there} there"))
        })
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.bytes(self.release.as_bytes());
        writer.u16(self.highest.0);
        writer.u16(self.level.0);
        writer.count(self.shared.len());
        for (name, value) in &self.shared {
            writer.bytes(name.as_bytes());
            writer.u64(*value);
        }
        encode_frame(RELEASE_NOTICE, &[&writer.finish()])
    }

    /// Decodes the payload of a notice. The result shares no memory with it.
    pub fn decode(payload: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(payload);
        let (release, highest, level) = (word(&mut reader)?, Level(reader.u16()?), Level(reader.u16()?));
        let shared = reader.list(NUMBERS_MAX, 4 + 8, |reader| Ok((word(reader)?, reader.u64()?)))?;
        Ok(Self { release, highest, level, shared })
    }
}

fn word(reader: &mut Reader) -> Result<String, CodecError> {
    Ok(small_bytes(reader, WORD_BYTES_MAX)?.escape_ascii().to_string())
}

const WORD_BYTES_MAX: usize = 64;
const NUMBERS_MAX: usize = 256;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn one_of_a_later_release_is_read_and_compared_as_far_as_it_is_known() {
        let ours = Notice::among_members(&Limits::default());
        let mut later = Notice { release: "9.0\n".to_owned(), highest: Level(9), ..ours.clone() };
        later.shared[0] = ("new".to_owned(), 1);
        let payload = later.encode().slice(5..);
        let read = Notice::decode([&payload[..], b"more"].concat().into()).unwrap();
        assert_eq!((read.release.as_str(), read.highest, ours.difference(&read)), ("9.0\\n", Level(9), None));
        assert!((0..payload.len()).all(|length| Notice::decode(payload.slice(..length)).is_err()));

        let other = Notice::among_members(&Limits { checkpoint_interval: 7, ..Limits::default() });
        assert_eq!(ours.difference(&other).unwrap(), "`checkpoint_interval` is 150 here and 7 there");
    }
}
