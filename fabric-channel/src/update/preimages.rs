//! The bytes that the signatures of an update cover: each signature's own header, followed by the update.

/// Builds the signed bytes of an update's signatures, one signature at a time. All share one copy of the update, so
/// that memory does not grow with the number of signatures times the update's length.
#[derive(Debug)]
pub struct Preimages<'a> {
    update: &'a [u8],
    /// Room for a signature header, followed by a copy of the update. Empty until it is needed.
    buffer: Vec<u8>,
}

impl<'a> Preimages<'a> {
    /// `update` is the marshalled `ConfigUpdate`.
    #[must_use]
    pub const fn new(update: &'a [u8]) -> Self {
        Self { update, buffer: Vec::new() }
    }

    /// What the signature with this marshalled `SignatureHeader` covers.
    pub fn of(&mut self, header: &[u8]) -> &[u8] {
        let length = header.len() + self.update.len();
        if self.buffer.len() < length {
            // Reserve twice the header's length, or ever longer headers would each cost a copy of the update.
            self.buffer = vec![0; 2 * header.len()];
            self.buffer.extend_from_slice(self.update);
        }
        let start = self.buffer.len() - length;
        self.buffer[start..][..header.len()].copy_from_slice(header);
        &self.buffer[start..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_header_stands_before_the_update_whatever_came_before() {
        let mut preimages = Preimages::new(b"update");
        for header in [&b""[..], b"ab", b"c", b"defg", b"longer than all", b""] {
            assert_eq!(preimages.of(header), [header, b"update"].concat());
        }
    }
}
