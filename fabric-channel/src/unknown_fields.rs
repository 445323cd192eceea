//! Unknown fields in the form in which Go compares them: per field number, the same bytes in the same order.

use fabric_proto::wire::{self, Field};

/// The unknown fields of a message, sorted by number. It reads up to the first malformed field.
pub(crate) fn by_number(message: &[u8], is_unknown: impl Fn(&Field<'_>) -> bool) -> Vec<u8> {
    let places = || {
        let fields = wire::fields(message).flatten();
        let placed = fields.scan(0, |end, field| Some((std::mem::replace(end, *end + field.raw().len()), field)));
        placed.filter(|(_, field)| is_unknown(field)).map(|(offset, field)| (field.number, offset))
    };
    // Size the list exactly, because a field may have as few as two bytes.
    let mut sorted = Vec::with_capacity(places().count());
    sorted.extend(places());
    sorted.sort_unstable();
    let mut kept = Vec::new();
    for (_, offset) in sorted {
        wire::fields(&message[offset..]).take(1).flatten().for_each(|field| field.keep(&mut kept));
    }
    kept
}
