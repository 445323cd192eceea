//! Mutations of raw bytes, for input of any format.

use fastrand::Rng;

/// One change that knows nothing of the format.
pub fn bytes(random: &mut Rng, input: &[u8]) -> Vec<u8> {
    let mut out = input.to_vec();
    if out.is_empty() {
        return vec![random.u8(..); random.usize(1..9)];
    }
    let at = random.usize(..out.len());
    let until = (at + 1 + random.usize(..32)).min(out.len());
    match random.u8(..10) {
        0 | 1 => out[at] ^= 1 << random.u8(..8),
        2 => out[at] = [0, 1, 0x7f, 0x80, 0xff][random.usize(..5)],
        3 => out[at] = random.u8(..),
        4 => out[at] = out[at].wrapping_add(random.u8(..7)).wrapping_sub(3),
        5 => out.truncate(at),
        6 => drop(out.drain(at..until)),
        7 => {
            let part = out[at..until].to_vec();
            let to = random.usize(..=out.len());
            out.splice(to..to, part);
        }
        8 => out.splice(at..at, std::iter::repeat_with(|| random.u8(..)).take(8).collect::<Vec<_>>()).for_each(drop),
        _ => overwrite(random, &mut out, at),
    }
    out
}

/// Writes a number of two, four or eight bytes that limits tend to stumble over.
fn overwrite(random: &mut Rng, out: &mut [u8], at: usize) {
    let width = [2, 4, 8][random.usize(..3)].min(out.len() - at);
    let near = [0, 1, 0x7fff_ffff, 0xffff_ffff, u64::MAX, out.len() as u64, (out.len() - at) as u64];
    let number = near[random.usize(..near.len())].wrapping_add(random.u64(..3)).wrapping_sub(1).to_be_bytes();
    out[at..at + width].copy_from_slice(&number[8 - width..]);
}
