//! Finds the one bit that has changed under a CRC-32C.
//!
//! Up to 256 MiB, each single bit changes the checksum in a way of its own, and no two bits change it like one. Wider
//! damage looks like one bit in one case out of 2^32 for each bit that the checksum covers.

/// The position of a bit: the offset of its byte, and a mask that selects the bit.
pub type Bit = (usize, u8);

/// Finds the bit whose flip explains a wrong checksum. `difference` is the XOR of the stored and the computed checksum.
/// Searches the offsets `bytes`, which must be the last ones that the checksum covers.
#[must_use]
pub fn explaining(difference: u32, bytes: std::ops::Range<usize>) -> Option<Bit> {
    // A CRC is linear: flipping a bit changes it by the value that a single 1 has in the CRC register after the steps
    // for all later bits. So step that value once for each bit, from the end.
    let mut register = 1_u32;
    for from_end in 0..8 * bytes.len() {
        register = (register >> 1) ^ (POLYNOMIAL * (register & 1));
        if register == difference {
            return Some((bytes.end - 1 - from_end / 8, 0x80 >> (from_end % 8)));
        }
    }
    None
}

/// Every bit of the first `bytes` bytes.
pub fn all_of(bytes: usize) -> impl Iterator<Item = Bit> {
    (0..8 * bytes).map(|bit| (bit / 8, 1 << (bit % 8)))
}

/// Tries flipping each bit of `suspects`, and keeps the first flip after which `is_sound` accepts the bytes. Returns
/// the offset of the corrected byte.
pub fn set_back(
    bytes: &mut [u8],
    suspects: impl Iterator<Item = Bit>,
    is_sound: impl Fn(&[u8]) -> bool,
) -> Option<usize> {
    for (at, mask) in suspects {
        bytes[at] ^= mask;
        if is_sound(bytes) {
            return Some(at);
        }
        bytes[at] ^= mask;
    }
    None
}

/// The CRC-32C polynomial, lowest bit first.
const POLYNOMIAL: u32 = 0x82F6_3B78;
