//! Dictionary coding of PEM certificates: one that was sent or stored before becomes a number.
//!
//! Certificates are most of a signed transaction's bytes, and the same few occur again and again. A general compressor
//! would cost more than writing them does.
//!
//! ```text
//! packed      = unpacked length | literal | (certificate | literal)*
//! literal     = length | bytes
//! certificate = number, or 0 | definition
//! definition  = length u16 | checksum u32 | bytes
//! ```
//!
//! Other lengths and numbers are LEB128. A certificate's number is the position of its definition in the stream or file
//! of packed bytes. So a reader of a file can fetch a definition without reading what precedes it, and the checksum
//! (CRC-32C of number and bytes) tells it that it has the right one. A reader of a stream keeps the definitions: both
//! ends forget all of them at the same point, when one more would exceed [`DICTIONARY_BYTES_MAX`].
//!
//! Any bytes come back exactly. Nothing is parsed, and time is linear in the unpacked length.
//!
//! Packing takes about 0.08 µs for each KiB, or 0.6 µs if all certificates are new and short. Writing a KiB to the
//! journal takes 2 to 3 µs.

use std::collections::HashMap;
use std::hash::Hash;
use std::ops::Range;
use std::sync::LazyLock;

use memchr::memchr;
use memchr::memmem::Finder;

/// Compresses bytes by replacing each PEM certificate that it has seen before with a number.
#[derive(Debug, Default)]
pub struct Packer {
    known: Dictionary<Key>,
}

/// Restores what a [`Packer`] has packed.
#[derive(Debug, Default)]
pub struct Unpacker {
    known: Dictionary<u64>,
}

/// Why bytes cannot be unpacked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnpackError {
    /// The input is not in the packed format.
    #[error("packed bytes are malformed: {0}")]
    Malformed(&'static str),
    /// The input refers to a certificate by this number, but no certificate was defined under it.
    #[error("packed bytes name certificate {0}, which is not defined")]
    Undefined(u64),
}

impl Packer {
    /// Appends `input` to `output`, with known certificates replaced by numbers. `position` is the offset in the stream
    /// or file at which the first appended byte will be. Returns false and changes nothing if `input` has no
    /// certificate or is longer than [`UNPACKED_BYTES_MAX`].
    pub fn pack(&mut self, input: &[u8], position: u64, output: &mut Vec<u8>) -> bool {
        if input.len() > UNPACKED_BYTES_MAX {
            return false;
        }
        let mut next = find_certificate(input, 0);
        if next.is_none() {
            return false;
        }
        let (begin, mut done) = (output.len(), 0);
        output.reserve(input.len());
        push_number(output, input.len() as u64);
        while let Some(found) = next {
            push_literal(output, &input[done..found.start]);
            done = found.end;
            self.push_certificate(&input[found], position + (output.len() - begin) as u64, output);
            next = find_certificate(input, done);
        }
        push_literal(output, &input[done..]);
        true
    }

    fn push_certificate(&mut self, certificate: &[u8], position: u64, output: &mut Vec<u8>) {
        let key = key_of(certificate);
        if let Some(known) = self.known.entries.get(&key).filter(|known| *known.bytes == *certificate) {
            return push_number(output, known.number);
        }
        let number = position + 1;
        output.push(0);
        output.extend_from_slice(&(certificate.len() as u16).to_be_bytes());
        output.extend_from_slice(&checksum(number, certificate).to_be_bytes());
        output.extend_from_slice(certificate);
        self.known.insert(key, number, certificate);
    }
}

impl Unpacker {
    /// Appends the original of `packed`, which begins at `position` of its stream, to `output`. It appends no more than
    /// [`unpacked_length`] says. Everything that was packed before must have been unpacked, in order.
    ///
    /// # Errors
    /// The bytes are not what a packer wrote there.
    pub fn unpack(&mut self, packed: &[u8], position: u64, output: &mut Vec<u8>) -> Result<(), UnpackError> {
        self.unpack_from_file(packed, position, output, |number| Err(UnpackError::Undefined(number)))
    }

    /// Unpacks `packed`, which begins at `position` of a file, without needing what precedes it. `read` fetches
    /// definitions: it returns the [`DEFINITION_BYTES_MAX`] bytes at a position of the file, or those up to the file's
    /// end.
    ///
    /// # Errors
    /// The bytes are not what a packer wrote there, or `read` fails.
    pub fn unpack_from_file<E: From<UnpackError>>(
        &mut self,
        packed: &[u8],
        position: u64,
        output: &mut Vec<u8>,
        mut read: impl FnMut(u64) -> Result<Vec<u8>, E>,
    ) -> Result<(), E> {
        let mut rest = packed;
        let mut missing = take_length(&mut rest)?;
        output.reserve_exact(missing);
        let mut append = |bytes: &[u8]| {
            missing = missing.checked_sub(bytes.len()).ok_or(UnpackError::Malformed("longer than announced"))?;
            output.extend_from_slice(bytes);
            Ok::<_, UnpackError>(())
        };
        loop {
            let length = take_length(&mut rest)?;
            append(rest.split_off(..length).ok_or(CUT_SHORT)?)?;
            if rest.is_empty() {
                break;
            }
            let number = take_number(&mut rest)?;
            if number == 0 {
                let number = position + (packed.len() - rest.len()) as u64;
                let (_, certificate) = take_definition(&mut rest)?;
                append(certificate)?;
                self.known.insert(number, number, certificate);
            } else if let Some(known) = self.known.entries.get(&number) {
                append(&known.bytes)?;
            } else {
                let bytes = read(number)?;
                let definition = take_definition(&mut &bytes[..]).ok();
                let intact = definition.filter(|(sum, certificate)| *sum == checksum(number, certificate));
                let (_, certificate) = intact.ok_or(UnpackError::Undefined(number))?;
                append(certificate)?;
                self.known.insert(number, number, certificate);
            }
        }
        if missing == 0 { Ok(()) } else { Err(UnpackError::Malformed("shorter than announced").into()) }
    }
}

/// Does a [`Packer`] find a certificate in these bytes?
#[must_use]
pub fn has_certificate(input: &[u8]) -> bool {
    find_certificate(input, 0).is_some()
}

/// Appends `input` in the packed format, but as one literal, without replacing any certificate.
pub fn pack_as_it_is(input: &[u8], output: &mut Vec<u8>) {
    push_number(output, input.len() as u64);
    push_literal(output, input);
}

/// The length that packed bytes announce for their original: at most [`UNPACKED_BYTES_MAX`].
pub fn unpacked_length(mut packed: &[u8]) -> Result<usize, UnpackError> {
    take_length(&mut packed)
}

#[derive(Debug, Default)]
struct Dictionary<K> {
    entries: HashMap<K, Known>,
    /// The total size of the certificates inserted since the dictionary was last empty. Replaced entries still count:
    /// only the packer replaces entries, and packer and unpacker must clear their dictionaries at the same point.
    bytes: usize,
}

#[derive(Debug)]
struct Known {
    number: u64,
    bytes: Box<[u8]>,
}

impl<K: Hash + Eq> Dictionary<K> {
    fn insert(&mut self, key: K, number: u64, certificate: &[u8]) {
        if self.bytes + certificate.len() > DICTIONARY_BYTES_MAX {
            self.entries.clear();
            self.bytes = 0;
        }
        self.bytes += certificate.len();
        self.entries.insert(key, Known { number, bytes: certificate.into() });
    }
}

/// A certificate's look-up key: the last bytes of its signature. Hashing the whole certificate would cost more than the
/// rest of the packing. Of two certificates with one key, the later replaces the earlier.
type Key = [u8; 32];

fn key_of(certificate: &[u8]) -> Key {
    certificate[..certificate.len() - END.len()].last_chunk().copied().unwrap_or_default()
}

/// Finds the next PEM certificate at or after offset `from`. Every failed attempt advances by about
/// [`CERTIFICATE_BYTES_MIN`] or more, so that many BEGIN markers cost no more than few.
fn find_certificate(input: &[u8], mut from: usize) -> Option<Range<usize>> {
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(BEGIN));
    loop {
        let start = from + FINDER.find(input.get(from..)?)?;
        let earliest = start + CERTIFICATE_BYTES_MIN - END.len();
        let window = input.get(earliest..input.len().min(start + CERTIFICATE_BYTES_MAX))?;
        // Base64 has no dash, so the first dash must begin the END marker.
        let dash = memchr(b'-', window).unwrap_or(window.len());
        if window[dash..].starts_with(END) {
            return Some(start..earliest + dash + END.len());
        }
        from = earliest + dash;
    }
}

fn checksum(number: u64, certificate: &[u8]) -> u32 {
    crc32c::crc32c_append(number as u32, certificate)
}

fn push_literal(output: &mut Vec<u8>, bytes: &[u8]) {
    push_number(output, bytes.len() as u64);
    output.extend_from_slice(bytes);
}

fn push_number(output: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        output.push(number as u8 | 0x80);
        number >>= 7;
    }
    output.push(number as u8);
}

fn take_number(rest: &mut &[u8]) -> Result<u64, UnpackError> {
    let mut number = 0;
    for shift in (0..63).step_by(7) {
        let byte = *rest.split_off_first().ok_or(CUT_SHORT)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(UnpackError::Malformed("a number is too long"))
}

fn take_length(rest: &mut &[u8]) -> Result<usize, UnpackError> {
    let length = usize::try_from(take_number(rest)?).ok().filter(|length| *length <= UNPACKED_BYTES_MAX);
    length.ok_or(UnpackError::Malformed("a length is out of range"))
}

/// Consumes the definition of a certificate from the front of `rest`, and returns its checksum and the certificate.
fn take_definition<'a>(rest: &mut &'a [u8]) -> Result<(u32, &'a [u8]), UnpackError> {
    let head = rest.split_off(..DEFINITION_HEAD_BYTES).ok_or(CUT_SHORT)?;
    let length = usize::from(u16::from_be_bytes([head[0], head[1]]));
    if !(CERTIFICATE_BYTES_MIN..=CERTIFICATE_BYTES_MAX).contains(&length) {
        return Err(UnpackError::Malformed("the length of a certificate is out of range"));
    }
    Ok((u32::from_be_bytes([head[2], head[3], head[4], head[5]]), rest.split_off(..length).ok_or(CUT_SHORT)?))
}

/// The longest input that is packed. This bounds the memory and the time of one call.
///
/// Part of the stored formats and of the link protocol: readers refuse more.
pub const UNPACKED_BYTES_MAX: usize = 4 << 20;

/// Bytes of certificates that a packer or an unpacker keeps: about 600 with P-256 keys.
///
/// Part of the link protocol: both ends must forget at the same point, whatever their releases.
pub const DICTIONARY_BYTES_MAX: usize = 512 << 10;

/// The size limit of a certificate's definition in packed bytes: its length, its checksum and the certificate.
pub const DEFINITION_BYTES_MAX: usize = DEFINITION_HEAD_BYTES + CERTIFICATE_BYTES_MAX;

const DEFINITION_HEAD_BYTES: usize = 6;

/// Certificates shorter than this or longer than `CERTIFICATE_BYTES_MAX` are not replaced. The lower bound limits the
/// look-ups for each byte, and the dictionary's entries.
///
/// Both are part of the stored formats and of the link protocol: readers refuse a definition of another length.
const CERTIFICATE_BYTES_MIN: usize = 384;
const CERTIFICATE_BYTES_MAX: usize = 4096;

const BEGIN: &[u8] = b"-----BEGIN CERTIFICATE-----";
const END: &[u8] = b"-----END CERTIFICATE-----";

const CUT_SHORT: UnpackError = UnpackError::Malformed("cut short");

#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod tests;
