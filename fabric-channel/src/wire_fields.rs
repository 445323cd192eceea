//! Finds fields in an encoded protobuf message by their number, without decoding the message or allocating.

use fabric_proto::wire;

/// The content of each field with this number, up to the first malformed field.
pub(crate) fn contents(message: &[u8], number: u64) -> impl Iterator<Item = &[u8]> {
    wire::fields(message).flatten().filter(move |field| field.number == number).filter_map(|field| field.content())
}

/// The content of the last field with this number, which is the one that counts in protobuf. Empty if there is none.
pub(crate) fn last_content(message: &[u8], number: u64) -> &[u8] {
    contents(message, number).last().unwrap_or_default()
}

/// The last field with this number as an `int32`, which is the lower half of its varint.
pub(crate) fn last_int32(message: &[u8], number: u64) -> Option<i32> {
    let fields = wire::fields(message).flatten().filter(|field| field.number == number);
    fields.filter_map(|field| field.varint()).last().map(|varint| varint as i32)
}
