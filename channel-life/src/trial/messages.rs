//! The messages of a trial, the test run of a group. They have a connection of their own, in the protocol of frontends.
//! Bytes behind the known fields are ignored.

use bytes::Bytes;
use fabric_proto::ChannelId;
use mod_smart::GroupId;
use mod_smart::codec::{CodecError, Reader, Writer};

use crate::guard::Refusal;

/// Asks a node for its state in a group. It is the first frame of its connection, sent instead of a frontend's hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inquiry {
    /// The group that is asked about.
    pub group: GroupId,
    /// The group's id under the baseline settings `PLAIN`, by which a node records that it has given the group up in a
    /// disaster recovery.
    pub members: GroupId,
    /// The channel that is to be joined in the group, or moved to it.
    pub channel: ChannelId,
}

/// A node's answer to an [`Inquiry`]: its state in the group that was asked about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberState {
    /// Whether the node knows that the group has made a decision.
    pub has_begun: bool,
    /// Whether the node votes in the group, or would once it has started the group.
    pub votes: bool,
    /// Whether the node orders or follows the channel. Only the channel's orderers learn this, and only they may ask
    /// for a test run of the group.
    pub holds_channel: bool,
    /// Whether the node's replica runs, or starts when a member dials. False once all the group's channels are removed.
    pub is_on_call: bool,
}

/// Asks a member to start the new group for a test run. Carries the update that would move the channel there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Whether no member that was asked has known of a decision of the group.
    pub may_be_new: bool,
    /// The config sequence that the update applies to.
    pub sequence: u64,
    /// The update's CONFIG envelope, with the administrators' signatures.
    pub envelope: Bytes,
}

/// A member's result of a group's test run: it has seen the group decide and could open the channel there, or why not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome(pub Result<(), Refusal>);

impl Inquiry {
    /// The frame kind of an inquiry, and of all later frames on its connection.
    pub const KIND: u8 = 140;

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.raw(&self.group.0);
        writer.raw(&self.members.0);
        writer.bytes(self.channel.as_str().as_bytes());
        writer.finish()
    }

    /// None if the payload is malformed.
    #[must_use]
    pub fn decode(payload: Bytes) -> Option<Self> {
        let mut reader = Reader::new(payload);
        let (group, members) = (GroupId(reader.array().ok()?), GroupId(reader.array().ok()?));
        let channel = ChannelId::new(str::from_utf8(&reader.bytes().ok()?).ok()?).ok()?;
        Some(Self { group, members, channel })
    }
}

impl MemberState {
    /// The answer of a node that has given the group up in a disaster recovery, whatever files of the group it still
    /// has.
    pub const FENCED: Self = Self { has_begun: true, votes: false, holds_channel: false, is_on_call: false };

    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        [self.has_begun, self.votes, self.holds_channel, self.is_on_call]
            .into_iter()
            .for_each(|flag| writer.bool(flag));
        writer.finish()
    }

    pub fn decode(payload: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(payload);
        Ok(Self {
            has_begun: reader.bool()?,
            votes: reader.bool()?,
            holds_channel: reader.bool()?,
            is_on_call: reader.bool()?,
        })
    }
}

impl Proposal {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.bool(self.may_be_new);
        writer.u64(self.sequence);
        writer.bytes(&self.envelope);
        writer.finish()
    }

    pub fn decode(payload: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(payload);
        Ok(Self { may_be_new: reader.bool()?, sequence: reader.u64()?, envelope: reader.bytes()? })
    }
}

impl Outcome {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.bool(self.0.is_ok());
        let why = self.0.as_ref().err().map(Refusal::to_string).unwrap_or_default();
        writer.bytes(&why.as_bytes()[..why.len().min(REASON_BYTES_MAX)]);
        if let Err(refusal) = &self.0 {
            writer.bool(matches!(refusal, Refusal::Stops(_)));
        }
        writer.finish()
    }

    /// Decodes a member's result. The reason of a refusal is another node's raw text, which the frontend escapes with
    /// the rest of its answer to the client.
    pub fn decode(payload: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(payload);
        let (has_passed, why) = (reader.bool()?, reader.bytes()?);
        let why = String::from_utf8_lossy(&why[..why.len().min(REASON_BYTES_MAX)]).into_owned();
        if has_passed {
            return Ok(Self(Ok(())));
        }
        // An earlier release does not send the flag that says whether its failure is final. Treat such a failure as one
        // that may pass.
        let is_final = reader.left() > 0 && reader.bool()?;
        Ok(Self(Err(if is_final { Refusal::Stops(why) } else { Refusal::Undecided(why) })))
    }
}

const REASON_BYTES_MAX: usize = 1024;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_trial_stay_and_later_fields_are_ignored() {
        let longer = |bytes: &[u8]| Bytes::from([bytes, b"more"].concat());
        let inquiry =
            Inquiry { group: GroupId([1; 32]), members: GroupId([2; 32]), channel: ChannelId::new("c").unwrap() };
        assert_eq!(inquiry.encode(), [&[1; 32][..], &[2; 32], b"\0\0\0\x01c"].concat());
        assert_eq!(Inquiry::decode(longer(&inquiry.encode())), Some(inquiry));
        let member_state = MemberState { has_begun: true, votes: false, holds_channel: true, is_on_call: false };
        assert_eq!(
            (&member_state.encode()[..], MemberState::decode(longer(b"\x01\0\x01\0"))),
            (&b"\x01\0\x01\0"[..], Ok(member_state))
        );
        let proposal = Proposal { may_be_new: true, sequence: 7, envelope: Bytes::from_static(b"e") };
        assert_eq!(proposal.encode(), b"\x01\0\0\0\0\0\0\0\x07\0\0\0\x01e"[..]);
        assert_eq!(Proposal::decode(longer(&proposal.encode())), Ok(proposal));
        assert_eq!(Outcome(Ok(())).encode(), b"\x01\0\0\0\0"[..]);
    }

    #[test]
    fn a_failure_is_final_only_if_its_member_says_so() {
        let [wrong, late] = [Refusal::Stops, Refusal::Undecided].map(|kind| Outcome(Err(kind("x".to_owned()))));
        assert_eq!(wrong.encode(), b"\0\0\0\0\x01x\x01"[..]);
        assert_eq!(Outcome::decode(wrong.encode()), Ok(wrong));
        assert_eq!(Outcome::decode(late.encode()), Ok(late.clone()));
        assert_eq!(Outcome::decode(Bytes::from_static(b"\0\0\0\0\x01x")), Ok(late));
    }

    #[test]
    fn a_reason_is_bounded() {
        let read = |why: &str| {
            let sent = Outcome(Err(Refusal::Stops(why.to_owned()))).encode();
            Outcome::decode(sent).unwrap().0.unwrap_err().to_string()
        };
        assert_eq!(read(&"x".repeat(5000)).len(), REASON_BYTES_MAX);
    }
}
