//! Reads and writes the numbers, byte strings and lists that every encoding is built from.

use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Why decoding failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    #[error("truncated")]
    Truncated,
    /// The input goes on after the value.
    #[error("{0} bytes after the end of the value")]
    Trailing(usize),
    #[error("unknown tag {0}")]
    Tag(u8),
    /// A list or a byte string is longer than its bound allows.
    #[error("count {0} is above its bound")]
    Count(u64),
    /// The members of a set are not in ascending order, each once.
    #[error("a set out of order")]
    Order,
}

/// Takes values from the front of a byte string without copying the parts.
#[derive(Debug)]
pub struct Reader {
    pub(crate) rest: Bytes,
}

impl Reader {
    #[must_use]
    pub const fn new(bytes: Bytes) -> Self {
        Self { rest: bytes }
    }

    /// Checks that the whole input was consumed.
    ///
    /// # Errors
    /// Bytes are left over.
    pub fn finish(self) -> Result<(), CodecError> {
        if self.rest.is_empty() { Ok(()) } else { Err(CodecError::Trailing(self.rest.len())) }
    }

    /// How many bytes are left.
    #[must_use]
    pub fn left(&self) -> usize {
        self.rest.len()
    }

    /// The remaining input, without consuming it.
    #[must_use]
    pub fn rest(&self) -> Bytes {
        self.rest.clone()
    }

    pub fn u8(&mut self) -> Result<u8, CodecError> {
        self.rest.try_get_u8().map_err(|_| CodecError::Truncated)
    }

    /// Reads one byte, which must be 0 or 1.
    pub fn bool(&mut self) -> Result<bool, CodecError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(CodecError::Tag(tag)),
        }
    }

    pub fn u16(&mut self) -> Result<u16, CodecError> {
        self.rest.try_get_u16().map_err(|_| CodecError::Truncated)
    }

    pub fn u32(&mut self) -> Result<u32, CodecError> {
        self.rest.try_get_u32().map_err(|_| CodecError::Truncated)
    }

    pub fn u64(&mut self) -> Result<u64, CodecError> {
        self.rest.try_get_u64().map_err(|_| CodecError::Truncated)
    }

    /// Reads a byte string with a four-byte length prefix. The result shares the input's memory.
    pub fn bytes(&mut self) -> Result<Bytes, CodecError> {
        let length = self.u32()? as usize;
        if length > self.rest.len() {
            return Err(CodecError::Truncated);
        }
        Ok(self.rest.split_to(length))
    }

    /// Exactly `N` bytes.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], CodecError> {
        let mut array = [0; N];
        self.rest.try_copy_to_slice(&mut array).map_err(|_| CodecError::Truncated)?;
        Ok(array)
    }

    /// A list: its count in four bytes, then its members. The count must not exceed `count_max`, nor what the rest of
    /// the input can hold when every member takes at least `member_bytes_min` bytes.
    ///
    /// # Errors
    /// A count above its bound, a short input, or a member that does not decode.
    pub fn list<T>(
        &mut self,
        count_max: usize,
        member_bytes_min: usize,
        mut member: impl FnMut(&mut Self) -> Result<T, CodecError>,
    ) -> Result<Vec<T>, CodecError> {
        let count = self.u32()? as usize;
        if count > count_max {
            return Err(CodecError::Count(count as u64));
        }
        if count.saturating_mul(member_bytes_min.max(1)) > self.rest.len() {
            return Err(CodecError::Truncated);
        }
        (0..count).map(|_| member(self)).collect()
    }
}

/// Appends values to a growing byte string. The counterpart of [`Reader`], method by method.
#[derive(Debug, Default)]
pub struct Writer {
    bytes: BytesMut,
}

impl Writer {
    /// An empty writer with this many bytes preallocated.
    #[must_use]
    pub fn with_capacity(bytes: usize) -> Self {
        Self { bytes: BytesMut::with_capacity(bytes) }
    }

    /// The bytes written.
    #[must_use]
    pub fn finish(self) -> Bytes {
        self.bytes.freeze()
    }

    pub(crate) fn written(&mut self) -> &mut [u8] {
        &mut self.bytes
    }

    pub fn u8(&mut self, value: u8) {
        self.bytes.put_u8(value);
    }

    /// Appends 0 or 1.
    pub fn bool(&mut self, value: bool) {
        self.u8(value.into());
    }

    pub fn u16(&mut self, value: u16) {
        self.bytes.put_u16(value);
    }

    pub fn u32(&mut self, value: u32) {
        self.bytes.put_u32(value);
    }

    pub fn u64(&mut self, value: u64) {
        self.bytes.put_u64(value);
    }

    /// Appends a byte string with a four-byte length prefix.
    ///
    /// # Panics
    /// The string is longer than 4 GiB, which every limit of the protocol excludes.
    pub fn bytes(&mut self, value: &[u8]) {
        assert!(u32::try_from(value.len()).is_ok(), "a byte string above 4 GiB");
        self.u32(value.len() as u32);
        self.raw(value);
    }

    /// Appends bytes without a length prefix.
    pub fn raw(&mut self, value: &[u8]) {
        self.bytes.put_slice(value);
    }

    /// Appends the length of a list. The caller appends the members next.
    pub fn count(&mut self, count: usize) {
        assert!(u32::try_from(count).is_ok(), "a list above 2^32 members");
        self.u32(count as u32);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_length_beyond_the_input_is_truncation_and_allocates_nothing() {
        let mut reader = Reader::new(Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 1]));
        assert_eq!(reader.bytes(), Err(CodecError::Truncated));
        let mut reader = Reader::new(Bytes::from_static(&[0, 0xff, 0xff, 0xff, 1]));
        assert_eq!(reader.list(usize::MAX, 32, Reader::array::<32>), Err(CodecError::Truncated));
    }

    #[test]
    fn a_value_that_does_not_end_its_input_is_refused() {
        let mut reader = Reader::new(Bytes::from_static(&[0, 1, 2]));
        assert_eq!(reader.u16(), Ok(1));
        assert_eq!(reader.finish(), Err(CodecError::Trailing(1)));
    }
}
