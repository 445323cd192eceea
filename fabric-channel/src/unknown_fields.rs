//! Unknown fields in the form in which Go compares them: per field number, the same bytes in the same order.

use fabric_proto::wire::{self, Field};

/// The fields of a protobuf message for which `is_unknown` holds, encoded and sorted by field number. Reading stops at
/// the first malformed field.
pub(crate) fn by_number(message: &[u8], is_unknown: impl Fn(&Field<'_>) -> bool) -> Vec<u8> {
    let places = || {
        let fields = wire::fields(message).flatten();
        let placed = fields.scan(0, |end, field| Some((std::mem::replace(end, *end + field.raw().len()), field)));
        placed.filter(|(_, field)| is_unknown(field)).map(|(offset, field)| (field.number, offset))
    };
    // Count first and allocate without spare capacity, because a hostile message can have a field for every two bytes.
    let mut sorted = Vec::with_capacity(places().count());
    sorted.extend(places());
    sorted.sort_unstable();
    let mut kept = Vec::new();
    for (_, offset) in sorted {
        wire::fields(&message[offset..]).take(1).flatten().for_each(|field| field.keep(&mut kept));
    }
    kept
}
