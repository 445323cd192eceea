//! Protobuf decoding that behaves like Go's.
//!
//! Go treats a known field with the wrong wire type as an unknown field. The generated decoder refuses such a message,
//! though prost 0.14.4, which a user of this crate may have, ignores the wire type of a map field. Code that must reach
//! the same verdict as a peer decodes with this module.

use std::borrow::Cow;

use bytes::Buf;
use prost::{DecodeError, Message, Name};

use crate::wire::{self, Field, LENGTH_DELIMITED, Malformed};

/// Decodes a message. Skips fields with the wrong wire type, also in nested messages.
///
/// # Errors
/// Go would refuse the bytes too, or the message nests too deeply.
pub fn decode<M: Message + Default + Name>(bytes: impl Buf + AsRef<[u8]> + Clone) -> Result<M, DecodeError> {
    let shape = const { Shape::of(M::PACKAGE, M::NAME) };
    // Try the generated decoder first, unless the message has maps. Without maps it succeeds only if all wire types
    // match, and then Go gives the same result.
    let decoded = shape.is_some_and(|shape| !shape.has_maps).then(|| M::decode(bytes.clone()));
    if let Some(Ok(message)) = decoded {
        return Ok(message);
    }
    match shape.map(|shape| shape.fit(bytes.as_ref(), 0)) {
        Some(Ok(Cow::Owned(fitting))) => M::decode(&fitting[..]),
        // The bytes are malformed, which the generated decoder might overlook in a map. Decoding the invalid field
        // number zero produces a `DecodeError` to return.
        Some(Err(Malformed)) => M::decode(&[0][..]),
        _ => M::decode(bytes),
    }
}

/// The definition of a protobuf message: the number and the wire type of each field.
struct Shape {
    package: &'static str,
    /// The message's name, qualified by the enclosing messages: `SignaturePolicy.NOutOf`.
    name: &'static str,
    /// True if this message or a nested one has a map field.
    has_maps: bool,
    fields: &'static [(u64, Form)],
}

/// What a field looks like on the wire.
enum Form {
    /// One number, of this wire type.
    Number(u64),
    /// A repeated number: each in a field of this wire type, or packed.
    Numbers(u64),
    /// Bytes or a string.
    Content,
    /// A message or a map entry, by its index in `SHAPES`.
    Message(usize),
}

impl Shape {
    /// Finds the definition of a message by its name. Call it in a `const` block: a search at run time costs more than
    /// decoding a small message.
    const fn of(package: &str, name: &str) -> Option<&'static Self> {
        let mut rest = SHAPES.as_slice();
        while let [shape, others @ ..] = rest {
            if is_equal(shape.package.as_bytes(), package.as_bytes())
                && is_equal(shape.name.as_bytes(), name.as_bytes())
            {
                return Some(shape);
            }
            rest = others;
        }
        None
    }

    /// `bytes` without the known fields that have the wrong wire type. Borrows `bytes` if there are none.
    fn fit<'a>(&self, bytes: &'a [u8], depth: usize) -> Result<Cow<'a, [u8]>, Malformed> {
        // `fitting` stays `None` until a field has to be dropped or changed, so the usual message is not copied.
        let (mut fitting, mut read) = (None, 0);
        for field in wire::fields(bytes) {
            let field = field?;
            let action = self.action_for(&field, depth)?;
            if !matches!(action, FieldAction::Keep) {
                fitting.get_or_insert_with(|| bytes[..read].to_vec());
            }
            match (&mut fitting, action) {
                (Some(fitting), FieldAction::Keep) => fitting.extend_from_slice(field.raw()),
                (Some(fitting), FieldAction::Rewrite(content)) => wire::push_content(fitting, field.number, &content),
                _ => {}
            }
            read += field.raw().len();
        }
        Ok(fitting.map_or(Cow::Borrowed(bytes), Cow::Owned))
    }

    fn action_for(&self, field: &Field<'_>, depth: usize) -> Result<FieldAction, Malformed> {
        let Some((_, form)) = self.fields.iter().find(|(number, _)| *number == field.number) else {
            return Ok(FieldAction::Keep);
        };
        let fits = match form {
            Form::Number(wire_type) => field.is_of(*wire_type),
            Form::Numbers(wire_type) => field.is_of(*wire_type) || field.is_of(LENGTH_DELIMITED),
            Form::Content => field.is_of(LENGTH_DELIMITED),
            Form::Message(inner) => match field.content() {
                // Recurse only as deep as the generated decoder does. It refuses a message that nests deeper anyway.
                Some(content) if depth < NESTED_MAX => match SHAPES[*inner].fit(content, depth + 1)? {
                    Cow::Owned(changed) => return Ok(FieldAction::Rewrite(changed)),
                    Cow::Borrowed(_) => true,
                },
                content => content.is_some(),
            },
        };
        Ok(if fits { FieldAction::Keep } else { FieldAction::Drop })
    }
}

/// Compares two slices in a `const` context, where `==` is not available.
const fn is_equal(a: &[u8], b: &[u8]) -> bool {
    match (a, b) {
        ([a, a_rest @ ..], [b, b_rest @ ..]) => *a == *b && is_equal(a_rest, b_rest),
        _ => a.len() == b.len(),
    }
}

/// Whether [`Shape::fit`] keeps a field, rewrites it to drop nested fields of the wrong wire type, or drops it.
enum FieldAction {
    Keep,
    Rewrite(Vec<u8>),
    Drop,
}

/// The recursion limit of the generated decoder.
const NESTED_MAX: usize = 100;

include!("../generated/shapes.rs");

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::common::{Capabilities, ConfigGroup, SignaturePolicyEnvelope};
    use crate::msp::{MspRole, SerializedIdentity};

    #[test]
    fn a_known_field_of_another_form_is_an_unknown_one() {
        let identity: SerializedIdentity = decode(&b"\x0a\x03Org\x08\x07\x12\x02id\x10\x09"[..]).unwrap();
        assert_eq!((identity.mspid.as_str(), &identity.id_bytes[..]), ("Org", &b"id"[..]));
        let role: MspRole = decode(&b"\x12\x01x\x0a\x03Org\x10\x02"[..]).unwrap();
        assert_eq!((role.msp_identifier.as_str(), role.role), ("Org", 2));
    }

    #[test]
    fn so_is_a_map_and_what_is_inside_of_messages() {
        let capabilities: Capabilities = decode(&b"\x08\x07\x0a\x06\x0a\x04V2_0"[..]).unwrap();
        assert_eq!(capabilities.capabilities.keys().collect::<Vec<_>>(), ["V2_0"]);
        let group: ConfigGroup = decode(&b"\x1a\x09\x0a\x01k\x12\x04\x0a\x02\x0a\x01\x08\x05"[..]).unwrap();
        assert_eq!((group.version, group.values.len()), (5, 1));
        let rule: SignaturePolicyEnvelope = decode(&b"\x12\x02\x0a\x00"[..]).unwrap();
        assert!(rule.rule.unwrap().r#type.is_none(), "a leaf is a number");
    }

    #[test]
    fn the_table_knows_every_message_by_its_name() {
        assert!(
            SHAPES
                .iter()
                .all(|shape| Shape::of(shape.package, shape.name).is_some_and(|found| std::ptr::eq(found, shape)))
        );
        assert!(Shape::of("common", "Envelop").is_none());
        let has_maps = |name: &str| SHAPES.iter().find(|shape| shape.name == name).map(|shape| shape.has_maps);
        assert_eq!(has_maps(Capabilities::NAME), Some(true));
        assert_eq!(has_maps(crate::common::Config::NAME), Some(true), "groups are in it");
        assert_eq!(has_maps(SerializedIdentity::NAME), Some(false));
    }

    #[test]
    fn bytes_that_are_no_message_are_refused() {
        for input in [&b"\x0a"[..], b"\x00", b"\x0a\x02\xff\xfe"] {
            assert!(decode::<SerializedIdentity>(input).is_err(), "{input:02x?}");
        }
        assert!(decode::<Capabilities>(&b"\x08\x06\x0a\x06\x0a\x04V2_0"[..]).is_ok());
        assert!(
            decode::<Capabilities>(&b"\x08\x0a\x06\x0a\x04V2_0"[..]).is_err(),
            "a number, and what follows is no field"
        );
    }
}
