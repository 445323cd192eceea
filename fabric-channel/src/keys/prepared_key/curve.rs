//! The parameters of the curve P-256, and the 64-bit limbs in which its integers are written.

use crrl::field::GFp256 as FieldElement;

use super::point::Point;

/// The number of 64-bit limbs in a 256-bit integer.
pub(super) const LIMBS: usize = 4;

// The parameters of P-256 (secp256r1) from SEC 2, section 2.4.2. Least significant limb first.
pub(super) const PRIME: [u64; LIMBS] = [0xffff_ffff_ffff_ffff, 0x0000_0000_ffff_ffff, 0, 0xffff_ffff_0000_0001];
pub(super) const ORDER: [u64; LIMBS] =
    [0xf3b9_cac2_fc63_2551, 0xbce6_faad_a717_9e84, 0xffff_ffff_ffff_ffff, 0xffff_ffff_0000_0000];
pub(super) const GENERATOR: Point = Point {
    x: FieldElement::w64le(0xf4a1_3945_d898_c296, 0x7703_7d81_2deb_33a0, 0xf8bc_e6e5_63a4_40f2, 0x6b17_d1f2_e12c_4247),
    y: FieldElement::w64le(0xcbb6_4068_37bf_51f5, 0x2bce_3357_6b31_5ece, 0x8ee7_eb4a_7c0f_9e16, 0x4fe3_42e2_fe1a_7f9b),
};

/// Little-endian octets to little-endian limbs.
pub(super) fn limbs(octets: &[u8; 32]) -> [u64; LIMBS] {
    let mut limbs = [0; LIMBS];
    for (limb, eight) in limbs.iter_mut().zip(octets.as_chunks().0) {
        *limb = u64::from_le_bytes(*eight);
    }
    limbs
}
