//! Tests of the decoding of text.

use super::*;

/// `text` in each encoding that is read.
pub(in crate::files) fn encodings(text: &str) -> [Vec<u8>; 4] {
    let marked = format!("\u{feff}{text}");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    [text.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), marked.into_bytes()]
}

#[test]
fn a_byte_order_mark_names_the_encoding() {
    for text in ["", "site: São Paulo\r\n\n# 東京 🗼 \u{fffd}\nport:\t7050"] {
        for bytes in encodings(text) {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:x?}");
        }
    }
}

#[test]
fn any_other_encoding_is_refused_with_its_line() {
    let (windows_1252, cut_short, unmarked, utf32) = (b"a\nZ\xfcrich", b"\xff\xfe\n\0b", b"\n\0a\0", b"\xff\xfe\0\0");
    let lines = [&windows_1252[..], cut_short, unmarked, utf32].map(|bytes| decode(bytes).map_err(|it| it.line));
    assert_eq!(lines, [Err(2), Err(2), Err(2), Err(1)]);
}
