//! Finds the one bit that has changed under a CRC-32C.
//!
//! Up to 256 MiB, each single bit changes the checksum in a way of its own, and no two bits change it like one. Wider
//! damage looks like one bit in one case out of 2^32 for each bit that the checksum covers.

/// A byte's offset, and a mask with one bit.
pub type Bit = (usize, u8);

/// The bit whose flip would change a checksum by `difference` (an XOR). Searches `bytes`, which must be the last bytes
/// that the checksum covers.
#[must_use]
pub fn explaining(difference: u32, bytes: std::ops::Range<usize>) -> Option<Bit> {
    // The checksum is linear: a changed bit adds what the register makes of a lone 1 in the steps that follow it.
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

/// Flips the first of the suspects that makes the bytes sound, and returns the offset of its byte.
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
