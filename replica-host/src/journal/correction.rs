//! Corrects single flipped bits in the journal of a group of one, which has no other member to repair it from.
//!
//! A member of a larger group does not need this correction, and would risk a vote on the small chance that wider
//! damage looks like [one bit](flipped_bit). That chance grows with the record, so large records are left alone. So is
//! a record that may be a torn write, which a crash leaves far more often than a disk flips a bit.

use super::frame::{HEAD_BYTES, Head, Stamp};
use super::segment::{self, SEGMENT_HEAD_BYTES};
use super::start::START_NAME;
use crate::disk::{Disk, DiskError, flipped_bit};

/// Corrects flipped bits in the journal on this disk, which must not be open. Returns a message for each bit.
pub(crate) fn correct_flipped_bits(disk: &dyn Disk) -> Result<Vec<String>, DiskError> {
    let mut names: Vec<String> = segment::numbers(disk)?.into_iter().map(segment::name).collect();
    let last = names.last().cloned();
    names.extend(disk.list()?.into_iter().filter(|name| name == START_NAME));
    let mut places = Vec::new();
    for name in names {
        let file = disk.open(&name)?;
        let mut bytes = vec![0; file.len()? as usize];
        file.read_at(0, &mut bytes)?;
        let corrected = match name == START_NAME {
            true => correct_head(&mut bytes).into_iter().collect(),
            false => {
                let (mut corrected, synced) = correct(&mut bytes);
                corrected.retain(|at| *at < synced || Some(&name) != last.as_ref());
                corrected
            }
        };
        for at in corrected {
            file.write_at(at as u64, &bytes[at..=at])?;
            file.sync()?;
            places.push(format!("one bit of {name} had changed at byte {at}, and is set back"));
        }
    }
    Ok(places)
}

/// Corrects flipped bits in a segment's bytes, up to the first damage of more than one bit. Returns the offsets of the
/// corrected bytes, and the offset up to which the segment's frames prove that it was synced.
fn correct(bytes: &mut [u8]) -> (Vec<usize>, usize) {
    let Some(head) = bytes.first_chunk_mut::<SEGMENT_HEAD_BYTES>() else { return (Vec::new(), 0) };
    let mut corrected = Vec::from_iter(correct_head(head));
    let (stamp, mut offset, mut synced) = (segment::stamp_of(head), SEGMENT_HEAD_BYTES, SEGMENT_HEAD_BYTES);
    loop {
        let frame = &mut bytes[offset..];
        if let Some(head) = intact(stamp, offset, frame) {
            synced = synced.max(offset.min(head.synced as usize));
            offset += HEAD_BYTES + head.length as usize;
            continue;
        }
        let Some(space) = frame.len().checked_sub(HEAD_BYTES) else { return (corrected, synced) };
        let in_payload = stamp.head(frame, space.min(PAYLOAD_BYTES_MAX) as u64).ok().and_then(|head| {
            let payload = HEAD_BYTES..HEAD_BYTES + head.length as usize;
            flipped_bit::explaining(
                head.checksum ^ stamp.checksum(offset as u32, head, &frame[payload.clone()]),
                payload,
            )
        });
        let suspects = in_payload.into_iter().chain(flipped_bit::all_of(HEAD_BYTES));
        match flipped_bit::set_back(frame, suspects, |frame| intact(stamp, offset, frame).is_some()) {
            Some(at) => corrected.push(offset + at),
            None => return (corrected, synced),
        }
    }
}

fn intact(stamp: Stamp, offset: usize, frame: &[u8]) -> Option<Head> {
    let head = stamp.head(frame, frame.len().saturating_sub(HEAD_BYTES) as u64).ok()?;
    let len = HEAD_BYTES + head.length as usize;
    stamp.is_intact(offset as u32, head, &frame[HEAD_BYTES..len]).then_some(head)
}

/// Corrects a flipped bit in a segment's head or in `journal.start`, both of which end with their checksum. Returns the
/// offset of the corrected byte.
fn correct_head(bytes: &mut [u8]) -> Option<usize> {
    let is_sound = |bytes: &[u8]| {
        bytes.split_last_chunk().is_some_and(|(content, last)| crc32c::crc32c(content) == u32::from_be_bytes(*last))
    };
    let suspects = flipped_bit::all_of(bytes.len().min(SEGMENT_HEAD_BYTES));
    if is_sound(bytes) { None } else { flipped_bit::set_back(bytes, suspects, is_sound) }
}

/// The largest record in whose payload a flipped bit is corrected. At this size, wider damage is mistaken for one
/// flipped bit in one case out of 8,192.
const PAYLOAD_BYTES_MAX: usize = 64 << 10;
