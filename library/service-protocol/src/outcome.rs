//! What became of a call (a client's signed batch of operations) and of each operation in it.

use bytes::Bytes;
use mod_smart::codec::{CodecError, Reader, Writer};

use crate::command::read_operation;
use crate::limits::{CALL_OPERATIONS_MAX, OPERATION_BYTES_MAX};

/// The members' answer to a client's batch of operations. Clients compare the encoded bytes of the members' answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The results of the first operations of the batch. The remaining operations were not executed, and the client
    /// sends them again in its next batch.
    Results(Vec<Result<Bytes, Failure>>),
    /// The batch of operations may have been executed, in whole or in part, and the members no longer know the results.
    Forgotten,
}

/// Why an operation has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The operation is too large, and was not sent.
    #[error("an operation has at most {OPERATION_BYTES_MAX} bytes")]
    OperationTooLarge,
    /// The operation was executed, but its result is too large to be sent.
    #[error(
        "the operation was executed, and its result has more than the {OPERATION_BYTES_MAX} bytes that can be sent"
    )]
    ResultTooLarge,
    /// The membership does not admit this client, so the operation was not sent.
    #[error("the membership does not name this key as a client")]
    NotAdmitted,
    /// A key that is not an administrator asked for a change. The membership stays as it is.
    #[error("the membership does not name this key as an administrator")]
    NotAdministrator,
    /// The requested membership does not follow the present one, which stays as it is.
    #[error("the new membership does not follow the present one: somebody else has changed it, or it has another name")]
    NotNext,
    /// The operation was executed once or not at all, and the members no longer know which. This takes a long
    /// interruption in which many other clients were served.
    #[error("the members no longer know whether the operation was executed, or with which result")]
    Forgotten,
    /// Correct members give different results. A read has changed nothing. Any other operation was executed once or not
    /// at all.
    #[error("the members give different results: the service is not deterministic, or is not the same at all members")]
    Disagreement,
    /// The state in memory is too large for a change of members. The membership stays as it is.
    #[error("the state in memory is too large for a change of members: shrink it to well below 4 GiB first")]
    StateTooLarge,
}

/// The failures that members can report. A failure's tag on the wire is its index here plus one.
const REPORTED: [Failure; 4] =
    [Failure::ResultTooLarge, Failure::NotAdministrator, Failure::NotNext, Failure::StateTooLarge];

impl Outcome {
    /// Encodes the outcome. [`Self::Forgotten`] is encoded as no bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Self::Results(results) = self else { return Bytes::new() };
        let mut writer = Writer::with_capacity(4 + results.iter().map(result_bytes).sum::<usize>());
        writer.count(results.len());
        for result in results {
            match result {
                Ok(bytes) => {
                    writer.u8(0);
                    writer.bytes(bytes);
                }
                Err(failure) => writer.u8((1..).zip(REPORTED).find(|(_, it)| it == failure).map_or(u8::MAX, |it| it.0)),
            }
        }
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        if bytes.is_empty() {
            return Ok(Self::Forgotten);
        }
        let mut reader = Reader::new(bytes);
        let results = reader.list(CALL_OPERATIONS_MAX, 1, |reader| match reader.u8()? {
            0 => read_operation(reader).map(Ok),
            tag => REPORTED.get(usize::from(tag) - 1).map(|failure| Err(*failure)).ok_or(CodecError::Tag(tag)),
        })?;
        reader.finish()?;
        Ok(Self::Results(results))
    }
}

/// The most bytes that one operation's result takes in an encoded reply.
pub(crate) fn result_bytes(result: &Result<Bytes, Failure>) -> usize {
    5 + result.as_ref().map_or(0, Bytes::len)
}
