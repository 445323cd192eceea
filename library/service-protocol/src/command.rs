//! The bodies of ordered requests, and which of them a member may accept for ordering.
//!
//! A member votes only for requests that [`validate`] accepts. So one correct member has checked whatever is decided,
//! and execution verifies no signature.

use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader, Writer};
use mod_smart::{Client, GroupId, Keyring, ReplicaId, Request, Signature, Signer};

use crate::folder::{FolderId, Folders, read_folders, write_folders};
use crate::identity::{Caller, Introduction};
use crate::limits::{CALL_OPERATIONS_MAX, MESSAGE_BYTES_MAX, OPERATION_BYTES_MAX};
use crate::membership::Membership;

/// The decoded body of an ordered request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Operations of a client.
    Call(Call),
    /// A member's reading of its clock, from which the agreed time is computed.
    Reading(Reading),
}

/// The operations that a caller (one connected client) sends under one signature. A caller has one call in flight at a
/// time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Proves for which long-term client key the per-connection key that signs this call acts.
    pub introduction: Introduction,
    /// Counts the calls (batches of operations) of this connected client, from 1.
    pub number: u64,
    /// Set if these operations were sent before, in another request. The value is a lower bound on how many calls of
    /// all clients the service had executed by then. With it, members tell whether they may have forgotten executing
    /// this call.
    pub repeated_since: Option<u64>,
    /// The operations, in the order of their execution.
    pub operations: Vec<Operation>,
}

/// One ordered operation of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// An operation for [`crate::service::Service::execute`].
    Execute(Bytes),
    /// An ordered read, for [`crate::service::Service::query`].
    Query(Bytes),
    /// Replaces the membership.
    Change(Change),
}

/// An administrator's request for another membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The membership that is to replace the current one.
    pub next: Membership,
    /// The random id of each next member's data folder, as reported to the administrator just before the change. A
    /// member that still has that folder knows that it has lost no votes, and may vote at once in the new group.
    pub folders: Folders,
}

/// A reading of a member's clock. The reading has a signature of its own, because members resubmit each other's request
/// bodies in their own names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The member whose clock was read.
    pub member: ReplicaId,
    /// Microseconds since 1970.
    pub micros: u64,
    /// Fresh random bytes.
    pub nonce: [u8; 32],
    /// The random id of the member's data folder. It travels with each clock reading, so that a change of the
    /// membership can name the folder even if the member is down by then.
    pub folder: FolderId,
    signature: Signature,
}

/// Why a request is invalid, so that no member may accept it for ordering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// The body is too long, or does not decode.
    #[error("its body is malformed: {0}")]
    Malformed(#[from] CodecError),
    /// A signature is wrong: the client's on its per-connection key, or the member's on its clock reading.
    #[error("a signature in its body is wrong")]
    Signature,
    /// The membership does not admit the client.
    #[error("its client may not use this service")]
    NotAdmitted,
}

/// Checks the body of a request. The verdict depends only on the request and the membership, so all members agree.
///
/// `verified` caches the last introduction (a client's signature on its per-connection key) that was found valid, so
/// that it is not verified again.
///
/// # Errors
/// No correct client or member sends this request.
pub fn validate(
    request: &Request,
    membership: &Membership,
    keyring: &dyn Keyring,
    verified: &mut Option<(Caller, Introduction)>,
) -> Result<(), Invalid> {
    if request.body.is_empty() && matches!(request.id.client, Client::Replica(_)) {
        return Ok(());
    }
    match (Command::decode(request.body.clone())?, request.id.client) {
        (Command::Call(Call { introduction, .. }), Client::Frontend(caller)) => {
            let shown = (Caller(caller.0), introduction);
            if !membership.admits(introduction.client) {
                return Err(Invalid::NotAdmitted);
            }
            if *verified != Some(shown) && !introduction.is_of(shown.0, keyring) {
                return Err(Invalid::Signature);
            }
            *verified = Some(shown);
            Ok(())
        }
        // A replica resubmits, in its own name, the request bodies of client sessions that have ended. Such a request
        // is valid, but execution skips it, because the client sends the operations again itself.
        (Command::Call(_), Client::Replica(_)) => Ok(()),
        (Command::Reading(reading), Client::Replica(_)) if reading.is_signed(membership, keyring) => Ok(()),
        (Command::Reading(_), _) => Err(Invalid::Signature),
    }
}

impl Reading {
    /// Signs a clock reading with `key`, the member's long-term key.
    #[must_use]
    pub fn sign(
        group: GroupId,
        member: ReplicaId,
        folder: FolderId,
        micros: u64,
        nonce: [u8; 32],
        key: &dyn Signer,
    ) -> Self {
        Self { member, micros, nonce, folder, signature: key.sign(&Self::preimage(group, micros, nonce, folder)) }
    }

    fn is_signed(&self, membership: &Membership, keyring: &dyn Keyring) -> bool {
        let preimage = Self::preimage(membership.view().group(), self.micros, self.nonce, self.folder);
        let member = membership.members().get(self.member.index());
        member.is_some_and(|member| member.key.has_signed(&preimage, &self.signature, keyring))
    }

    fn preimage(group: GroupId, micros: u64, nonce: [u8; 32], folder: FolderId) -> Vec<u8> {
        [b"replicated service clock 1", &group.0[..], &micros.to_be_bytes(), &nonce, &folder.0].concat()
    }
}

impl Operation {
    /// How many bytes this operation takes in an encoded call, or a few more.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Execute(bytes) | Self::Query(bytes) => bytes.len() + 8,
            Self::Change(_) => crate::limits::CALL_BYTES_FULL,
        }
    }

    fn write(&self, writer: &mut Writer) {
        match self {
            Self::Execute(bytes) | Self::Query(bytes) => {
                writer.u8(if matches!(self, Self::Execute(_)) { 1 } else { 2 });
                writer.bytes(bytes);
            }
            Self::Change(Change { next, folders }) => {
                writer.u8(3);
                next.write(writer);
                write_folders(folders, writer);
            }
        }
    }

    /// Reads the operations of a call. Nothing may follow a membership change: a call with thousands of changes would
    /// take seconds to check.
    fn read_all(reader: &mut Reader) -> Result<Vec<Self>, CodecError> {
        reader.list(CALL_OPERATIONS_MAX, 1, |reader| match Self::read(reader)? {
            Self::Change(_) if reader.left() > 0 => Err(CodecError::Trailing(reader.left())),
            operation => Ok(operation),
        })
    }

    fn read(reader: &mut Reader) -> Result<Self, CodecError> {
        match reader.u8()? {
            1 => read_operation(reader).map(Self::Execute),
            2 => read_operation(reader).map(Self::Query),
            3 => Ok(Self::Change(Change { next: Membership::read(reader)?, folders: read_folders(reader)? })),
            tag => Err(CodecError::Tag(tag)),
        }
    }
}

/// Reads the bytes of an operation or a result.
pub(crate) fn read_operation(reader: &mut Reader) -> Result<Bytes, CodecError> {
    let bytes = reader.bytes()?;
    if bytes.len() > OPERATION_BYTES_MAX { Err(CodecError::Count(bytes.len() as u64)) } else { Ok(bytes) }
}

impl Call {
    /// Encodes the call as the body of a request.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(128 + self.operations.iter().map(Operation::bytes).sum::<usize>());
        writer.u8(1);
        self.introduction.write(&mut writer);
        writer.u64(self.number);
        writer.bool(self.repeated_since.is_some());
        self.repeated_since.into_iter().for_each(|since| writer.u64(since));
        writer.count(self.operations.len());
        self.operations.iter().for_each(|operation| operation.write(&mut writer));
        writer.finish()
    }
}

impl Reading {
    /// Encodes the reading as the body of a request.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(160);
        writer.u8(2);
        writer.u16(self.member.0);
        writer.u64(self.micros);
        writer.raw(&self.nonce);
        writer.raw(&self.folder.0);
        writer.raw(&self.signature.0);
        writer.finish()
    }
}

impl Command {
    /// Decodes the body of a request.
    pub fn decode(body: Bytes) -> Result<Self, CodecError> {
        if body.len() > MESSAGE_BYTES_MAX {
            return Err(CodecError::Count(body.len() as u64));
        }
        let mut reader = Reader::new(body);
        let command = match reader.u8()? {
            1 => Self::Call(Call {
                introduction: Introduction::read(&mut reader)?,
                number: reader.u64()?,
                repeated_since: if reader.bool()? { Some(reader.u64()?) } else { None },
                operations: Operation::read_all(&mut reader)?,
            }),
            2 => Self::Reading(Reading {
                member: ReplicaId(reader.u16()?),
                micros: reader.u64()?,
                nonce: reader.array()?,
                folder: FolderId(reader.array()?),
                signature: Signature(reader.array()?),
            }),
            tag => return Err(CodecError::Tag(tag)),
        };
        reader.finish()?;
        Ok(command)
    }
}
