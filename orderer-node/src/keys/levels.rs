//! The levels, or versions of the replicated rules ([`blockcutter::level`]), that the members of a group have
//! announced.
//!
//! A group rises in these steps:
//!
//! 1. Each member announces its highest level, with a signature by its pinned key for each level to which it consents.
//! 2. A member that is linked with all others and has their signatures submits `RaiseLevel` with them.
//! 3. Members verify the signatures before they hold the request. The new rules apply from the next command on.
//! 4. Nodes tell frontends the level in force every five seconds, and a frontend uses the level that `f + 1` report.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use blockcutter::level::Members;
use blockcutter::limits::CONSENT_BYTES_MAX;
use blockcutter::{Command, Level};
use bytes::Bytes;
use fabric_channel::PublicKey;
use frontend_shim::identity::signing::SigningKey;
use frontend_shim::identity::token::TokenError;
use frontend_shim::release::{Notice, RELEASE_NOTICE};
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{GroupId, ReplicaId};
use replica_host::net::framing::{FIRST_NOTICE, Frame, encode_frame};

/// One member's announcement: which levels (versions of the replicated rules) it can execute, and to which it lets its
/// group rise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LevelMessage {
    /// The highest level that the member's release can execute.
    pub(crate) highest: Level,
    /// One signature for each level, from the second level up to the highest that the member consents to.
    consents: Vec<Bytes>,
}

impl LevelMessage {
    /// Signs the announcement of a member that consents to the levels up to `consented`. If the key is in an HSM, this
    /// blocks the thread.
    pub(crate) fn sign(
        group: GroupId,
        me: ReplicaId,
        consented: Level,
        pinned: &SigningKey,
    ) -> Result<Self, TokenError> {
        let consent = |level: Level| pinned.try_sign(&level.consent(group, me)).map(Bytes::from);
        let consents = raised_up_to(consented).map(consent).collect::<Result<_, _>>()?;
        Ok(Self { highest: Level::HIGHEST, consents })
    }

    /// The highest level to which the member consents.
    pub(crate) fn consented(&self) -> Level {
        raised_up_to(self.highest).take(self.consents.len()).last().unwrap_or(Level::FIRST)
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.u16(self.highest.0);
        writer.count(self.consents.len());
        self.consents.iter().for_each(|consent| writer.bytes(consent));
        // The last field is for nodes of release 0.3.0. They read it as the level that a new group inherits, and
        // consent to that level once `f + 1` members send it. Without the field, such a node would keep a new group at
        // level 1.
        writer.u16(self.consented().0);
        writer.finish()
    }

    /// Decodes a level message. Ignores consents to levels that this release does not know, and any fields behind
    /// the consents. The result shares no memory with the frame.
    pub(crate) fn decode(payload: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(payload);
        let highest = Level(reader.u16()?);
        let read = |reader: &mut Reader| match reader.bytes()? {
            consent if consent.len() > CONSENT_BYTES_MAX => Err(CodecError::Count(consent.len() as u64)),
            consent => Ok(Bytes::copy_from_slice(&consent)),
        };
        let mut consents = reader.list(LEVELS_MAX, 4, read)?;
        consents.truncate(raised_up_to(highest.min(Level::HIGHEST)).count());
        Ok(Self { highest, consents })
    }
}

/// What each member has last announced about its levels and its release. A member that has never connected has no
/// entry.
#[derive(Debug)]
pub(crate) struct Levels {
    members: Members,
    messages: Mutex<Vec<Option<LevelMessage>>>,
    releases: Mutex<BTreeMap<ReplicaId, Notice>>,
}

impl Levels {
    pub(super) fn new(group: GroupId, pins: Vec<PublicKey>) -> Self {
        Self {
            messages: Mutex::new(vec![None; pins.len()]),
            releases: Mutex::default(),
            members: Members::new(group, pins),
        }
    }

    pub(crate) const fn members(&self) -> &Members {
        &self.members
    }

    /// Records a member's level message, without the consents whose signatures do not verify.
    pub(crate) fn record(&self, member: ReplicaId, mut message: Option<LevelMessage>) {
        if let Some(LevelMessage { highest, consents, .. }) = &mut message {
            let is_signed = |(level, consent): &(Level, &Bytes)| self.members.consents(member, *level, consent);
            consents.truncate(raised_up_to(*highest).zip(consents.iter()).take_while(is_signed).count());
        }
        if let Some(known) = self.messages().get_mut(member.index()) {
            *known = message;
        }
    }

    pub(crate) fn of(&self, member: ReplicaId) -> Option<LevelMessage> {
        self.messages().get(member.index())?.clone()
    }

    /// Records which release a member runs. `None` forgets it.
    pub(crate) fn record_release(&self, member: ReplicaId, message: Option<Notice>) {
        let mut releases = self.releases.lock().unwrap_or_else(PoisonError::into_inner);
        releases.remove(&member);
        releases.extend(message.map(|message| (member, message)));
    }

    pub(crate) fn release_of(&self, member: ReplicaId) -> Option<Notice> {
        self.releases.lock().unwrap_or_else(PoisonError::into_inner).get(&member).cloned()
    }

    /// Compares the built-in constants that two members have announced, and describes one that must be equal but
    /// differs. `None` if there is none, or a member's release is unknown.
    pub(crate) fn difference(&self, here: ReplicaId, there: ReplicaId) -> Option<String> {
        self.release_of(here)?.difference(&self.release_of(there)?)
    }

    /// The frames in which a member announces its level and its release.
    pub(super) fn frames_of(&self, member: ReplicaId) -> Vec<Bytes> {
        let level = self.of(member).map(|message| encode_frame(LEVEL_MESSAGE, &[&message.encode()]));
        level.into_iter().chain(self.release_of(member).map(|message| message.encode())).collect()
    }

    /// Handles a frame in which member `from` announces its level or its release. For a release, returns the
    /// [`Self::difference`] between its constants and this node's, if any.
    pub(super) fn on_control_message(
        &self,
        me: ReplicaId,
        from: ReplicaId,
        frame: Frame,
    ) -> Result<Option<String>, CodecError> {
        match frame.kind {
            LEVEL_MESSAGE => self.record(from, Some(LevelMessage::decode(frame.payload)?)),
            RELEASE_NOTICE => {
                self.record_release(from, Some(Notice::decode(frame.payload)?));
                return Ok(self.difference(me, from));
            }
            _ => {}
        }
        Ok(None)
    }

    /// The command that raises the group from level `from` to the next, if all members consent.
    pub(crate) fn raise(&self, from: Level) -> Option<Command> {
        let at = usize::from(from.0 - Level::FIRST.0);
        let consent = |message: &Option<LevelMessage>| message.as_ref()?.consents.get(at).cloned();
        let consents = self.messages().iter().map(consent).collect::<Option<_>>()?;
        Some(Command::RaiseLevel { level: Level(from.0 + 1), consents })
    }

    fn messages(&self) -> MutexGuard<'_, Vec<Option<LevelMessage>>> {
        self.messages.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The levels from the second up to `last`, in order. A group begins at the first, and is raised through each of these.
fn raised_up_to(last: Level) -> impl Iterator<Item = Level> {
    (Level::FIRST.0 + 1..=last.0).map(Level)
}

/// The frame type of a [`LevelMessage`] on the links between members.
const LEVEL_MESSAGE: u8 = FIRST_NOTICE;

/// The most consents that one level message may hold.
const LEVELS_MAX: usize = 256;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use blockcutter::{CommandReject, Rules, Verification, command};
    use mod_smart::Client;

    use super::*;
    use crate::keys::test_authority::pinned;

    const GROUP: GroupId = GroupId([7; 32]);

    #[test]
    fn a_level_is_asked_for_and_taken_only_with_the_consent_of_every_member() {
        let (keys, pins): (Vec<_>, Vec<_>) = (0..4).map(|_| pinned()).unzip();
        let levels = Levels::new(GROUP, pins);
        let record = |member, group, level, key: u16| {
            let message = LevelMessage::sign(group, ReplicaId(member), Level(level), &keys[usize::from(key)]).unwrap();
            levels.record(ReplicaId(member), Some(LevelMessage::decode(message.encode()).unwrap()));
            levels.raise(Level::FIRST)
        };
        (0..3).for_each(|member| assert_eq!(record(member, GROUP, 2, member), None));
        assert_eq!(
            [record(3, GROUP, 1, 3), record(3, GROUP, 2, 0), record(3, GroupId([8; 32]), 2, 3)],
            [None, None, None]
        );
        let Some(Command::RaiseLevel { level, consents }) = record(3, GROUP, 2, 3) else { panic!("all consent") };
        assert_eq!(levels.raise(level), None);

        let verify = |level, of: &[usize]| {
            let consents = of.iter().map(|member| consents[*member].clone()).collect();
            let body = command::encode(&[Command::RaiseLevel { level, consents }]);
            Rules::default().validate(
                &body,
                Client::Replica(ReplicaId(0)),
                Some(levels.members()),
                Verification::Frontends,
            )
        };
        assert_eq!(verify(level, &[0, 1, 2, 3]), Ok(()));
        for (level, of) in [(level, &[0, 1, 2][..]), (level, &[0, 1, 2, 2]), (level, &[]), (Level(3), &[0, 1, 2, 3])] {
            assert_eq!(verify(level, of), Err(CommandReject::Consents.into()));
        }
    }

    #[test]
    fn a_level_message_ends_with_the_level_that_nodes_of_0_3_0_inherit() {
        for level in [1, 4, 5] {
            let message = LevelMessage::sign(GROUP, ReplicaId(0), Level(level), &pinned().0).unwrap();
            assert!(message.encode().ends_with(&level.to_be_bytes()), "{level}");
        }
    }

    #[test]
    fn a_level_message_of_a_later_release_is_read_as_far_as_it_is_known() {
        let later = LevelMessage {
            highest: Level(9),
            ..LevelMessage::sign(GROUP, ReplicaId(0), Level(5), &pinned().0).unwrap()
        };
        let read = LevelMessage::decode([&later.encode()[..], b"more"].concat().into()).unwrap();
        assert_eq!((read.highest, read.consented()), (Level(9), Level::HIGHEST));
        assert!((0..20).all(|length| LevelMessage::decode(later.encode().slice(..length)).is_err()));
    }
}
