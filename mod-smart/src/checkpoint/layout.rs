//! The bytes of a checkpoint's state: joins and splits the table of client sessions and the application's snapshot.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::codec::{CodecError, Reader, Writer};
use crate::limits::STATE_CHUNK_BYTES;

/// The chunk at `index` of a state that is split into chunks of equal size ([`super::Chunking::Fixed`]).
#[must_use]
pub fn chunk(state: &Bytes, index: u32) -> Option<Bytes> {
    let start = (index as usize).checked_mul(STATE_CHUNK_BYTES)?;
    (start < state.len()).then(|| state.slice(start..state.len().min(start + STATE_CHUNK_BYTES)))
}

/// Joins the encoded table of client sessions and the application's snapshot into one state.
#[must_use]
pub fn join_state(sessions: &Bytes, application: &Bytes) -> Bytes {
    let mut writer = Writer::with_capacity(sessions.len() + application.len() + 8);
    writer.bytes(sessions);
    writer.bytes(application);
    writer.finish()
}

/// Splits a state into the encoded table of client sessions and the application's snapshot.
pub fn split_state(state: Bytes) -> Result<(Bytes, Bytes), CodecError> {
    let mut reader = Reader::new(state);
    let (sessions, application) = (reader.bytes()?, reader.bytes()?);
    reader.finish()?;
    Ok((sessions, application))
}

/// Splits a state, given as chunks, into the encoded table of client sessions and the application's snapshot. The
/// snapshot is returned as pieces that share the chunks' memory.
pub fn split_chunks(chunks: Vec<Bytes>) -> Result<(Bytes, Vec<Bytes>), CodecError> {
    let mut rest = VecDeque::from(chunks);
    let sessions_bytes = Reader::new(take_front(&mut rest, 4)?).u32()?;
    let sessions = take_front(&mut rest, sessions_bytes as usize)?;
    let application_bytes = Reader::new(take_front(&mut rest, 4)?).u32()? as usize;
    match rest.iter().map(Bytes::len).sum::<usize>().checked_sub(application_bytes) {
        None => Err(CodecError::Truncated),
        Some(0) => Ok((sessions, rest.into())),
        Some(left) => Err(CodecError::Trailing(left)),
    }
}

/// Concatenates pieces. Each is released once it is copied, so that the bytes are not held twice.
#[must_use]
pub fn join_pieces(mut pieces: Vec<Bytes>) -> Bytes {
    if pieces.len() == 1 {
        return pieces.remove(0);
    }
    let mut whole = Vec::with_capacity(pieces.iter().map(Bytes::len).sum());
    pieces.into_iter().for_each(|piece| whole.extend_from_slice(&piece));
    whole.into()
}

/// Removes the first `bytes` bytes from `chunks`. The result is a copy, so that it keeps no chunk alive.
fn take_front(chunks: &mut VecDeque<Bytes>, bytes: usize) -> Result<Bytes, CodecError> {
    let mut taken = Vec::new();
    while taken.len() < bytes {
        let first = chunks.front_mut().ok_or(CodecError::Truncated)?;
        taken.extend_from_slice(&first.split_to(first.len().min(bytes - taken.len())));
        if first.is_empty() {
            chunks.pop_front();
        }
    }
    Ok(taken.into())
}
